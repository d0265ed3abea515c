//! Flags for the checks that precede a command. With none set, the cost is one load and one branch.

use std::sync::atomic::{AtomicU8, Ordering::Relaxed, Ordering::SeqCst};

/// A reason to check or delay a command before it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precheck {
    /// Some users are restricted, or authentication is required.
    Access = 1,
    /// A client has sent MONITOR.
    Monitor = 2,
    /// CLIENT PAUSE.
    Pause = 4,
    /// SLOWLOG records every command.
    SlowLog = 8,
    /// A running script may exceed `busy-reply-threshold`.
    Script = 16,
}

/// The set of enabled [`Precheck`]s.
#[derive(Debug, Default)]
pub struct Prechecks(AtomicU8);

impl Prechecks {
    /// Enables or disables a check.
    pub fn set(&self, check: Precheck, is_enabled: bool) {
        if is_enabled {
            self.0.fetch_or(check as u8, SeqCst);
        } else {
            self.0.fetch_and(!(check as u8), SeqCst);
        }
    }

    /// Whether any check is enabled.
    #[inline]
    pub fn any(&self) -> bool {
        self.0.load(Relaxed) != 0
    }

    /// Whether `check` is enabled.
    #[inline]
    pub fn contains(&self, check: Precheck) -> bool {
        self.0.load(Relaxed) & check as u8 != 0
    }
}
