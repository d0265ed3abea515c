//! Whether anything has to be checked or waited for before a command is run: one load and one branch where nothing has.

use std::sync::atomic::{AtomicU8, Ordering::Relaxed, Ordering::SeqCst};

/// What a command may have to wait for, or be checked against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Users that may not do everything, or have to authenticate.
    Access = 1,
    /// A client has sent MONITOR.
    Monitor = 2,
    /// CLIENT PAUSE.
    Pause = 4,
    /// SLOWLOG is to have every command.
    SlowLog = 8,
    /// A script runs that may pass `busy-reply-threshold`.
    Script = 16,
}

/// The causes that there are.
#[derive(Debug, Default)]
pub struct Attention(AtomicU8);

impl Attention {
    /// Adds or removes a cause.
    pub fn set(&self, cause: Cause, is_there: bool) {
        if is_there {
            self.0.fetch_or(cause as u8, SeqCst);
        } else {
            self.0.fetch_and(!(cause as u8), SeqCst);
        }
    }

    /// Whether there is any.
    #[inline]
    pub fn is_needed(&self) -> bool {
        self.0.load(Relaxed) != 0
    }

    /// Whether there is this one.
    #[inline]
    pub fn is_for(&self, cause: Cause) -> bool {
        self.0.load(Relaxed) & cause as u8 != 0
    }
}
