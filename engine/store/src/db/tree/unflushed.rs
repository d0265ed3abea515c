//! Unflushed range deletes, against which readers check the records that they find in the hash table.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;

use crate::lsm::range_deletes::RangeDeletes;
use crate::record::RangeDelete;

/// The range deletes that are only in memtables. A check costs two atomic loads unless one is newer than the record.
#[derive(Default)]
pub(crate) struct UnflushedRangeDeletes {
    newest: AtomicU64,
    /// Incremented whenever range deletes are removed.
    generation: AtomicU64,
    ranges: RwLock<Arc<RangeDeletes>>,
}

/// The state of the unflushed range deletes, captured before a hash table probe.
#[derive(Clone, Copy)]
pub(crate) struct RangeDeleteStamp {
    newest: u64,
    generation: u64,
}

impl UnflushedRangeDeletes {
    /// Captures the current state. Must be called before the hash table is probed.
    #[inline]
    pub(crate) fn stamp(&self) -> RangeDeleteStamp {
        RangeDeleteStamp {
            generation: self.generation.load(Ordering::Acquire),
            newest: self.newest.load(Ordering::Acquire),
        }
    }

    /// Whether a range delete visible at `seq_max` covers version `seq` of `key`, which was found after `stamp` was taken.
    /// Returns `None` if range deletes were removed meanwhile: the records that they covered have left the hash table, so
    /// probe again.
    #[inline]
    pub(crate) fn covers(
        &self,
        stamp: RangeDeleteStamp,
        key: &[u8],
        seq: u64,
        seq_max: u64,
    ) -> Option<bool> {
        if seq >= stamp.newest {
            return Some(false);
        }
        self.covers_slow(stamp, key, seq, seq_max)
    }

    #[cold]
    fn covers_slow(
        &self,
        stamp: RangeDeleteStamp,
        key: &[u8],
        seq: u64,
        seq_max: u64,
    ) -> Option<bool> {
        let ranges = self.ranges.read();
        let is_unchanged = self.generation.load(Ordering::Acquire) == stamp.generation;
        is_unchanged.then(|| ranges.covering_seq(key, seq_max) > seq)
    }

    /// Whether there may be unflushed range deletes. Call this before taking a view, so that any removed from this set are
    /// in the view's SSTables.
    pub(crate) fn may_exist(&self) -> bool {
        self.newest.load(Ordering::Acquire) > 0
    }

    pub(crate) fn add(&self, range: &RangeDelete) {
        let mut ranges = self.ranges.write();
        Arc::make_mut(&mut *ranges).add(&range.start, range.end.as_deref(), range.seq);
        self.newest.store(range.seq, Ordering::Release);
    }

    /// Removes the range deletes up to `flushed_upto`; memtables are flushed in order. The remainder is computed from this
    /// set only, under its lock, because a delete that is being added may not be in a memtable yet.
    pub(crate) fn remove_upto(&self, flushed_upto: u64) {
        let mut ranges = self.ranges.write();
        let mut remaining = ranges.clip(&[], None);
        remaining.retain(|range| range.seq > flushed_upto);
        let kept = RangeDeletes::from_iter(remaining);
        self.generation.fetch_add(1, Ordering::Release);
        self.newest.store(kept.newest_seq(), Ordering::Release);
        *ranges = Arc::new(kept);
    }
}
