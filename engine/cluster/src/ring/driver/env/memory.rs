//! Bounds the memory of the commands that are in progress.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

/// About how much memory a command takes besides its payload.
pub const COMMAND_BYTES: usize = 512;

/// Commands in progress may take a quarter of the store's memory.
pub struct CommandMemory {
    pub max_bytes: usize,
    used_bytes: AtomicUsize,
}

/// The memory of a batch, until it is dropped.
pub struct Reservation<'a>(&'a AtomicUsize, usize);

impl CommandMemory {
    pub fn new(store_bytes: usize) -> Self {
        Self {
            max_bytes: store_bytes / 4,
            used_bytes: AtomicUsize::new(0),
        }
    }

    /// Reserves memory for a batch, if there is enough. A batch that is too large by itself runs alone.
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
