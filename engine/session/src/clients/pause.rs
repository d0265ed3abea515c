//! CLIENT PAUSE: delays all commands, or only those that write.

use std::time::Duration;

use bytes::Bytes;
use event_listener::Event;
use parking_lot::Mutex;
use trilith_redis::command::table::{Flag, find};
use trilith_redis::command::{Spec, subcommand};

use crate::command_id::subcommand_error;
use crate::{Client, Hub, Precheck};

/// The class of a command, which determines the pauses that delay it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseClass {
    /// Delayed only by CLIENT PAUSE ALL.
    Read,
    /// Delayed by any pause.
    Write,
}

/// A callback that reports whether the script or function named by an EVAL or FCALL request declares flags that allow
/// writes. Returns `None` if the code is unknown or declares no flags.
pub type DeclaresWrites<'a> = &'a dyn Fn(&[Bytes]) -> Option<bool>;

/// Whether Redis pauses a command like a write, although it has no write flag.
pub(crate) fn may_replicate(spec: &Spec) -> bool {
    matches!(
        spec.name,
        "publish" | "spublish" | "pfcount" | "eval" | "evalsha" | "fcall"
    )
}

impl PauseClass {
    pub(crate) fn of(args: &[Bytes], declares_writes: DeclaresWrites<'_>) -> Option<Self> {
        let spec = find(args.first()?).filter(|spec| spec.accepts(args.len()))?;
        if spec.name == "client" || subcommand_error(spec, args).is_some() {
            return None;
        }
        let is_script = spec.name.starts_with("eval") || spec.name.starts_with("fcall");
        let declared = is_script.then(|| declares_writes(args)).flatten();
        let flags = subcommand(args).map_or(spec.flags, |row| row.flags);
        let writes = declared.unwrap_or(flags.contains(&Flag::Write) || may_replicate(spec));
        Some(if writes { Self::Write } else { Self::Read })
    }
}

impl Client {
    /// Returns the pause class of a request. `None` for an unknown command or the wrong number of arguments, and for
    /// CLIENT, which can end the pause.
    pub fn pause_class(
        &self,
        args: &[Bytes],
        declares_writes: DeclaresWrites<'_>,
    ) -> Option<PauseClass> {
        let is_exec = matches!(args, [name] if name.eq_ignore_ascii_case(b"exec"));
        if is_exec && self.multi.has_writes(declares_writes) {
            return Some(PauseClass::Write);
        }
        PauseClass::of(args, declares_writes)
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
    pub(crate) fn pause(&self, duration: Duration, writes_only: bool) {
        let now = self.host.monotonic();
        let mut pause = self.pauses.current.lock();
        pause.writes_only = writes_only && (pause.until <= now || pause.writes_only);
        pause.until = pause.until.max(now + duration);
        self.prechecks.set(Precheck::Pause, true);
        drop(pause);
        self.pauses.changed.notify(usize::MAX);
    }

    /// Ends the pause.
    pub fn unpause(&self) {
        let mut pause = self.pauses.current.lock();
        *pause = Pause::default();
        self.prechecks.set(Precheck::Pause, false);
        drop(pause);
        self.pauses.changed.notify(usize::MAX);
    }

    /// The remaining time for which commands of `class` are paused; `None` if they are not.
    pub fn pause_remaining(&self, class: PauseClass) -> Option<Duration> {
        let pause = self.pauses.current.lock();
        let left = pause.until.saturating_sub(self.host.monotonic());
        if left.is_zero() {
            // Cleared under the lock, so that the flag of a concurrent new pause is not lost.
            self.prechecks.set(Precheck::Pause, false);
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
            let Some(left) = self.pause_remaining(class) else {
                return;
            };
            futures_lite::future::or(changed, sleep(left)).await;
        }
    }
}
