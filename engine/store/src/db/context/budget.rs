//! The parts of the memory budget that can change while the store is open.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::Budget;

/// The parts of the budget that limit writers, as they are now.
#[derive(Debug)]
pub(crate) struct WriteBudget {
    arena_bytes: AtomicUsize,
    memtable_bytes: AtomicUsize,
    pending_bytes: AtomicUsize,
}

impl WriteBudget {
    pub(crate) fn new(budget: &Budget) -> Self {
        Self {
            arena_bytes: AtomicUsize::new(budget.arena_bytes),
            memtable_bytes: AtomicUsize::new(budget.memtable_bytes),
            pending_bytes: AtomicUsize::new(budget.pending_bytes),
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

    /// When a memtable is frozen.
    pub(crate) fn memtable_bytes(&self) -> usize {
        self.memtable_bytes.load(Relaxed)
    }

    /// The most that may wait between the log and the memtable.
    #[inline]
    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending_bytes.load(Relaxed)
    }
}
