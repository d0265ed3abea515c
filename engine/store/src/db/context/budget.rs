//! The parts of the memory budget that can change while the store is open.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use super::Budget;

/// The parts of the budget that limit writers, as they are now.
#[derive(Debug)]
pub(crate) struct WriteBudget {
    arena_bytes: AtomicUsize,
    memtable_bytes: AtomicUsize,
    pending_bytes: AtomicUsize,
    space_bytes: AtomicU64,
}

impl WriteBudget {
    pub(crate) fn new(budget: &Budget) -> Self {
        Self {
            arena_bytes: AtomicUsize::new(budget.arena_bytes),
            memtable_bytes: AtomicUsize::new(budget.memtable_bytes),
            pending_bytes: AtomicUsize::new(budget.pending_bytes),
            space_bytes: AtomicU64::new(0),
        }
    }

    pub(crate) fn set(&self, budget: &Budget) {
        self.arena_bytes.store(budget.arena_bytes, Relaxed);
        self.memtable_bytes.store(budget.memtable_bytes, Relaxed);
        self.pending_bytes.store(budget.pending_bytes, Relaxed);
    }

    /// Records: memtables, and the cache of what was flushed or read.
    pub(crate) fn arena_bytes(&self) -> usize {
        self.arena_bytes.load(Relaxed)
    }

    pub(crate) fn set_space_bytes(&self, bytes: Option<u64>) {
        self.space_bytes.store(bytes.unwrap_or(0), Relaxed);
    }

    /// The size of the live data, if flushes and compactions have to stay small beside it.
    pub(crate) fn space_bytes(&self) -> Option<u64> {
        Some(self.space_bytes.load(Relaxed)).filter(|&bytes| bytes != 0)
    }

    /// When a memtable is frozen.
    pub(crate) fn flush_bytes(&self) -> u64 {
        (self.memtable_bytes() as u64).min(self.space_bytes().unwrap_or(u64::MAX) / 32)
    }

    /// The memory of one memtable.
    pub(crate) fn memtable_bytes(&self) -> usize {
        self.memtable_bytes.load(Relaxed)
    }

    /// The most that may wait between the log and the memtable.
    #[inline]
    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending_bytes.load(Relaxed)
    }
}
