//! Limits the memory of the commands that are in progress.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

/// The approximate memory overhead of a command, excluding its payload.
pub const COMMAND_OVERHEAD_BYTES: usize = 512;

/// The memory budget for commands in progress: a quarter of the store's memory.
pub struct CommandMemory {
    pub max_bytes: usize,
    used_bytes: AtomicUsize,
}

/// Memory reserved for a batch, released on drop.
pub struct Reservation<'a>(&'a AtomicUsize, usize);

impl CommandMemory {
    pub fn new(store_bytes: usize) -> Self {
        Self {
            max_bytes: store_bytes / 4,
            used_bytes: AtomicUsize::new(0),
        }
    }

    /// Reserves memory for a batch, if there is enough. A batch that exceeds the whole budget is admitted when nothing else
    /// is reserved.
    #[inline]
    pub fn try_reserve(&self, bytes: usize) -> Option<Reservation<'_>> {
        let before = self.used_bytes.fetch_add(bytes, SeqCst);
        let reservation = Reservation(&self.used_bytes, bytes);
        (before == 0 || before + bytes <= self.max_bytes).then_some(reservation)
    }
}

impl Drop for Reservation<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, SeqCst);
    }
}
