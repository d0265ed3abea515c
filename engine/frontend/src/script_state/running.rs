//! Slow scripts, which have moved off the serving threads. They can be listed and killed, and may make the node reply BUSY.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use trilith_redis::command::Reply;
use trilith_session::{Hub, Precheck};

use crate::live_settings::{LiveSettings, Setting};

pub(crate) const NOT_BUSY: Reply = Reply::error("NOTBUSY No scripts in execution right now.");

/// Distinguishes scripts from functions, each of which has its own KILL command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScriptKind {
    /// EVAL and its variants.
    Script,
    /// FCALL and FCALL_RO.
    Function,
}

impl ScriptKind {
    /// The name of the command whose KILL subcommand stops this kind.
    pub(crate) fn command(self) -> &'static str {
        match self {
            Self::Script => "SCRIPT",
            Self::Function => "FUNCTION",
        }
    }

    fn busy_error(self) -> Reply {
        let command = self.command();
        let text = format!(
            "BUSY Redis is busy running a script. You can only call {command} KILL or SHUTDOWN NOSAVE."
        );
        Reply::Error(text.into())
    }
}

/// A slow script across all its attempts, whether it runs on a local thread or on a leader on behalf of this node.
#[derive(Debug)]
pub(crate) struct SlowScript {
    pub(crate) kind: ScriptKind,
    pub(crate) args: Vec<Bytes>,
    pub(crate) start: Duration,
    pub(crate) is_killed: AtomicBool,
}

impl SlowScript {
    pub(crate) fn elapsed(&self, hub: &Hub) -> Duration {
        hub.host().monotonic().saturating_sub(self.start)
    }
}

/// The registry of this node's slow scripts, oldest first.
#[derive(Clone, Debug, Default)]
pub struct SlowScripts(Arc<Mutex<Vec<Arc<SlowScript>>>>);

/// Keeps a slow script registered until the guard is dropped.
pub(crate) struct SlowScriptGuard {
    pub(crate) script: Arc<SlowScript>,
    registry: SlowScripts,
    hub: Arc<Hub>,
}

impl SlowScriptGuard {
    pub(crate) fn new(
        run: &Arc<SlowScript>,
        running: &SlowScripts,
        settings: &LiveSettings,
        hub: &Arc<Hub>,
    ) -> Self {
        let mut runs = running.0.lock();
        runs.push(Arc::clone(run));
        hub.prechecks
            .set(Precheck::Script, busy_threshold(settings).is_some());
        Self {
            script: Arc::clone(run),
            registry: running.clone(),
            hub: Arc::clone(hub),
        }
    }
}

impl Drop for SlowScriptGuard {
    fn drop(&mut self) {
        let mut runs = self.registry.0.lock();
        runs.retain(|run| !Arc::ptr_eq(run, &self.script));
        if runs.is_empty() {
            self.hub.prechecks.set(Precheck::Script, false);
        }
    }
}

/// How long a script runs before other clients get BUSY. `None` if never, which includes a threshold at or above the time
/// limit.
fn busy_threshold(settings: &LiveSettings) -> Option<Duration> {
    let threshold = duration_setting(settings, Setting::BusyReplyThreshold);
    (threshold < duration_setting(settings, Setting::ScriptTimeLimit)).then_some(threshold)
}

/// Reads a setting in milliseconds, where 0 means unlimited.
pub(crate) fn duration_setting(settings: &LiveSettings, setting: Setting) -> Duration {
    Duration::from_millis(match settings.get(setting) {
        0 => u32::MAX.into(),
        time_ms => time_ms.unsigned_abs(),
    })
}

impl SlowScripts {
    /// Returns the BUSY error for other commands, if a script has run for longer than `busy-reply-threshold`.
    pub fn busy_error(&self, settings: &LiveSettings, hub: &Hub) -> Option<Reply> {
        let threshold = busy_threshold(settings)?;
        let runs = self.0.lock();
        let overdue = runs
            .iter()
            .find(|run| run.elapsed(hub) >= threshold && !run.is_killed.load(SeqCst));
        overdue.map(|run| run.kind.busy_error())
    }

    pub(crate) fn oldest(&self, kind: ScriptKind) -> Option<Arc<SlowScript>> {
        self.0.lock().iter().find(|run| run.kind == kind).cloned()
    }

    /// Kills all slow scripts of one kind.
    pub fn kill(&self, kind: ScriptKind) -> Reply {
        let runs = self.0.lock();
        let Some(first) = runs.first() else {
            return NOT_BUSY;
        };
        let mut reply = first.kind.busy_error();
        for run in runs.iter().filter(|run| run.kind == kind) {
            run.is_killed.store(true, SeqCst);
            reply = Reply::OK;
        }
        reply
    }

    /// Kills all slow scripts, at shutdown.
    pub fn kill_all(&self) {
        for run in self.0.lock().iter() {
            run.is_killed.store(true, SeqCst);
        }
    }
}
