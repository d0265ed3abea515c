//! CLIENT PAUSE: delays all commands, or only those that write.

use std::time::Duration;

use bytes::Bytes;
use event_listener::Event;
use parking_lot::Mutex;
use trilith_redis::command::table::{Flag, find};

use crate::{Cause, Hub};

/// Which pauses delay a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseClass {
    /// Only CLIENT PAUSE ALL.
    Read,
    /// Any pause.
    Write,
}

impl PauseClass {
    /// Classifies a request. `None` for an unknown command, and for CLIENT, which can end the pause.
    pub fn of(words: &[Bytes]) -> Option<Self> {
        let spec = find(words.first()?)?;
        match spec.name {
            "client" => None,
            "exec" | "publish" | "spublish" | "eval" | "evalsha" | "fcall" => Some(Self::Write),
            _ if spec.is(Flag::Write) => Some(Self::Write),
            _ => Some(Self::Read),
        }
    }
}

#[derive(Debug, Default)]
pub struct Pauses {
    current: Mutex<Pause>,
    changed: Event,
}

#[derive(Clone, Copy, Debug, Default)]
struct Pause {
    /// On the host's monotonic clock.
    until: Duration,
    writes_only: bool,
}

impl Hub {
    /// Starts a pause, or extends the current one in time and scope.
    pub(crate) fn pause(&self, time: Duration, writes_only: bool) {
        let now = self.host.monotonic();
        let mut pause = self.pauses.current.lock();
        pause.writes_only = writes_only && (pause.until <= now || pause.writes_only);
        pause.until = pause.until.max(now + time);
        drop(pause);
        self.pauses.changed.notify(usize::MAX);
        self.attention.set(Cause::Pause, true);
    }

    /// Ends the pause.
    pub fn unpause(&self) {
        *self.pauses.current.lock() = Pause::default();
        self.pauses.changed.notify(usize::MAX);
        self.attention.set(Cause::Pause, false);
    }

    /// Waits until no pause applies to `class`. `sleep` is the host's timer.
    pub async fn wait_unpaused<F: Future<Output = ()>>(
        &self,
        class: PauseClass,
        sleep: impl Fn(Duration) -> F,
    ) {
        loop {
            let changed = self.pauses.changed.listen();
            let pause = *self.pauses.current.lock();
            let left = pause.until.saturating_sub(self.host.monotonic());
            if left.is_zero() {
                return self.attention.set(Cause::Pause, false);
            }
            if pause.writes_only && class == PauseClass::Read {
                return;
            }
            futures_lite::future::or(changed, sleep(left)).await;
        }
    }
}
