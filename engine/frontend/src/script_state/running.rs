//! Scripts that have left the serving threads: they can be seen and killed, and may make the node answer BUSY.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use trilith_redis::command::Reply;
use trilith_session::{Hub, Precheck};

use crate::live::{Live, Setting};

pub(crate) const NOT_BUSY: Reply = Reply::error("NOTBUSY No scripts in execution right now.");

/// What a client runs. Each has a KILL of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// EVAL and its variants.
    Script,
    /// FCALL and FCALL_RO.
    Function,
}

impl Kind {
    /// The command that has its KILL.
    pub(crate) fn command(self) -> &'static str {
        match self {
            Self::Script => "SCRIPT",
            Self::Function => "FUNCTION",
        }
    }

    fn busy(self) -> Reply {
        let command = self.command();
        let text = format!(
            "BUSY Redis is busy running a script. You can only call {command} KILL or SHUTDOWN NOSAVE."
        );
        Reply::Error(text.into())
    }
}

/// A script on a thread of its own, here or on a leader that runs it for this node, over all its attempts.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) kind: Kind,
    pub(crate) words: Vec<Bytes>,
    pub(crate) began: Duration,
    pub(crate) is_killed: AtomicBool,
}

impl Run {
    pub(crate) fn elapsed(&self, hub: &Hub) -> Duration {
        hub.host().monotonic().saturating_sub(self.began)
    }
}

/// See the module. The oldest is first.
#[derive(Clone, Debug, Default)]
pub struct Running(Arc<Mutex<Vec<Arc<Run>>>>);

/// Keeps a run listed until it is dropped.
pub(crate) struct Listed {
    pub(crate) run: Arc<Run>,
    running: Running,
    hub: Arc<Hub>,
}

impl Listed {
    pub(crate) fn new(run: &Arc<Run>, running: &Running, live: &Live, hub: &Arc<Hub>) -> Self {
        let mut runs = running.0.lock();
        runs.push(Arc::clone(run));
        hub.prechecks
            .set(Precheck::Script, busy_after(live).is_some());
        Self {
            run: Arc::clone(run),
            running: running.clone(),
            hub: Arc::clone(hub),
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let mut runs = self.running.0.lock();
        runs.retain(|run| !Arc::ptr_eq(run, &self.run));
        if runs.is_empty() {
            self.hub.prechecks.set(Precheck::Script, false);
        }
    }
}

/// How long a script runs before clients are answered BUSY. `None` for never, also if it is ended by then.
fn busy_after(live: &Live) -> Option<Duration> {
    Some(duration(live, Setting::BusyReplyThreshold))
        .filter(|after| *after < duration(live, Setting::ScriptTimeLimit))
}

/// A setting in milliseconds, of which 0 stands for never.
pub(crate) fn duration(live: &Live, setting: Setting) -> Duration {
    Duration::from_millis(match live.get(setting) {
        0 => u32::MAX.into(),
        time_ms => time_ms.unsigned_abs(),
    })
}

impl Running {
    /// The refusal of other commands, while a script has run for longer than `busy-reply-threshold`.
    pub fn busy(&self, live: &Live, hub: &Hub) -> Option<Reply> {
        let threshold = busy_after(live)?;
        let runs = self.0.lock();
        let late = runs
            .iter()
            .find(|run| run.elapsed(hub) >= threshold && !run.is_killed.load(SeqCst));
        late.map(|run| run.kind.busy())
    }

    pub(crate) fn oldest(&self, kind: Kind) -> Option<Arc<Run>> {
        self.0.lock().iter().find(|run| run.kind == kind).cloned()
    }

    /// Ends all of one kind.
    pub fn kill(&self, kind: Kind) -> Reply {
        let runs = self.0.lock();
        let Some(first) = runs.first() else {
            return NOT_BUSY;
        };
        let mut reply = first.kind.busy();
        for run in runs.iter().filter(|run| run.kind == kind) {
            run.is_killed.store(true, SeqCst);
            reply = Reply::OK;
        }
        reply
    }

    /// Ends all, as the server stops.
    pub fn kill_all(&self) {
        for run in self.0.lock().iter() {
            run.is_killed.store(true, SeqCst);
        }
    }
}
