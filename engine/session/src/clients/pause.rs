//! CLIENT PAUSE: delays all commands, or only those that write.

use std::time::Duration;

use bytes::Bytes;
use event_listener::Event;
use parking_lot::Mutex;
use trilith_redis::command::subcommand;
use trilith_redis::command::table::{Flag, find};

use crate::{Cause, Client, Hub};

/// Which pauses delay a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseClass {
    /// Only CLIENT PAUSE ALL.
    Read,
    /// Any pause.
    Write,
}

impl PauseClass {
    pub(crate) fn of(words: &[Bytes]) -> Option<Self> {
        let spec = find(words.first()?)?;
        let flags = subcommand(words).map_or(spec.flags, |row| row.flags);
        match spec.name {
            "client" => None,
            "publish" | "spublish" | "eval" | "evalsha" | "fcall" => Some(Self::Write),
            _ if flags.contains(&Flag::Write) => Some(Self::Write),
            _ => Some(Self::Read),
        }
    }
}

impl Client {
    /// Which pauses delay a request of this client. `None` for an unknown command, and for CLIENT, which can end the
    /// pause.
    pub fn pause_class(&self, words: &[Bytes]) -> Option<PauseClass> {
        match words {
            [name] if name.eq_ignore_ascii_case(b"exec") && self.multi.has_writes() => {
                Some(PauseClass::Write)
            }
            _ => PauseClass::of(words),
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
        self.attention.set(Cause::Pause, true);
        drop(pause);
        self.pauses.changed.notify(usize::MAX);
    }

    /// Ends the pause.
    pub fn unpause(&self) {
        let mut pause = self.pauses.current.lock();
        *pause = Pause::default();
        self.attention.set(Cause::Pause, false);
        drop(pause);
        self.pauses.changed.notify(usize::MAX);
    }

    /// How much longer the pause delays a class of commands; `None` if it does not.
    pub fn pause_left(&self, class: PauseClass) -> Option<Duration> {
        let pause = self.pauses.current.lock();
        let left = pause.until.saturating_sub(self.host.monotonic());
        if left.is_zero() {
            // Under the lock, so that a new pause cannot lose the flag.
            self.attention.set(Cause::Pause, false);
            return None;
        }
        (class == PauseClass::Write || !pause.writes_only).then_some(left)
    }

    /// Waits until no pause applies to `class`. `sleep` is the host's timer.
    pub async fn wait_unpaused<F: Future<Output = ()>>(
        &self,
        class: PauseClass,
        sleep: impl Fn(Duration) -> F,
    ) {
        loop {
            let changed = self.pauses.changed.listen();
            let Some(left) = self.pause_left(class) else {
                return;
            };
            futures_lite::future::or(changed, sleep(left)).await;
        }
    }
}
