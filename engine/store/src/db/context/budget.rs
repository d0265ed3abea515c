//! The parts of the memory budget that can change while the store is open.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use super::Budget;

/// The current memory limits that apply to writers.
#[derive(Debug)]
pub(crate) struct WriteBudget {
    arena_bytes: AtomicUsize,
    memtable_bytes: AtomicUsize,
    pending_bytes: AtomicUsize,
    live_bytes: AtomicU64,
}

impl WriteBudget {
    pub(crate) fn new(budget: &Budget) -> Self {
        Self {
            arena_bytes: AtomicUsize::new(budget.arena_bytes),
            memtable_bytes: AtomicUsize::new(budget.memtable_bytes),
            pending_bytes: AtomicUsize::new(budget.pending_bytes),
            live_bytes: AtomicU64::new(0),
        }
    }

    pub(crate) fn set(&self, budget: &Budget) {
        self.arena_bytes.store(budget.arena_bytes, Relaxed);
        self.memtable_bytes.store(budget.memtable_bytes, Relaxed);
        self.pending_bytes.store(budget.pending_bytes, Relaxed);
    }

    /// The arena's size. It holds the memtables' records, and caches flushed and read records.
    pub(crate) fn arena_bytes(&self) -> usize {
        self.arena_bytes.load(Relaxed)
    }

    pub(crate) fn set_live_bytes(&self, bytes: Option<u64>) {
        self.live_bytes.store(bytes.unwrap_or(0), Relaxed);
    }

    /// The size of the live data, if flushes and compactions must stay small relative to it.
    pub(crate) fn live_bytes(&self) -> Option<u64> {
        Some(self.live_bytes.load(Relaxed)).filter(|&bytes| bytes != 0)
    }

    /// The size at which a memtable is frozen.
    pub(crate) fn flush_bytes(&self) -> u64 {
        (self.memtable_bytes() as u64).min(self.live_bytes().unwrap_or(u64::MAX) / 32)
    }

    /// The memory limit of one memtable.
    pub(crate) fn memtable_bytes(&self) -> usize {
        self.memtable_bytes.load(Relaxed)
    }

    /// The limit on entries that are appended to the WAL but not yet applied.
    #[inline]
    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending_bytes.load(Relaxed)
    }
}
