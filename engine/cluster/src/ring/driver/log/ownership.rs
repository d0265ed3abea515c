//! Owned ranges: single-replica ranges whose entries the driver appends and applies itself, bypassing Raft. A replica
//! that is its range's only member grants the driver ownership (`Replica::grant`), and reclaims ownership when the
//! replica has input to process.

use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::{Mutex, MutexGuard};

use crate::ring::effect::Now;
use crate::ring::ids::RangeId;
use crate::ring::replica::Ownership;
use crate::ring::store::WalAppendEnd;
use trilith_redis::slot::RANGE_COUNT;

/// The owned ranges, indexed by range ID.
pub struct OwnedRanges {
    table: Mutex<Vec<Option<OwnedRange>>>,
    atomics: Vec<RangeAtomics>,
}

pub struct OwnedRange {
    pub ownership: Ownership,
    /// The end of the range's last WAL append.
    pub append_end: Option<WalAppendEnd>,
}

/// The state of a range that can be read without a lock.
#[derive(Default)]
pub struct RangeAtomics {
    /// Incremented when the driver acquires or releases the range, so the value is odd while the range is owned.
    epoch: AtomicU64,
    /// The last value read from the range's clock.
    pub time_ms: AtomicU64,
    /// Whether the driver has released the range so that the replica can step the range's clock back.
    pub is_stepping_back: AtomicBool,
    pub writes: AtomicU64,
    pub reads: AtomicU64,
}

/// The lock guard of the table of owned ranges. The lock orders appends.
pub struct OwnedRangesGuard<'a> {
    pub table: MutexGuard<'a, Vec<Option<OwnedRange>>>,
    pub atomics: &'a [RangeAtomics],
    /// The current time, read under the lock so that entry timestamps follow log order.
    pub now: Now,
}

impl Default for OwnedRanges {
    fn default() -> Self {
        let ranges = 0..RANGE_COUNT;
        Self {
            table: Mutex::new(ranges.clone().map(|_| None).collect()),
            atomics: ranges.map(|_| RangeAtomics::default()).collect(),
        }
    }
}

impl OwnedRanges {
    #[inline]
    pub fn lock(&self, now: impl FnOnce() -> Now) -> OwnedRangesGuard<'_> {
        OwnedRangesGuard {
            table: self.table.lock(),
            atomics: &self.atomics,
            now: now(),
        }
    }

    /// Returns a range's lock-free state, or `None` for the meta range.
    #[inline]
    pub fn atomics_of(&self, range: RangeId) -> Option<&RangeAtomics> {
        self.atomics.get(range as usize)
    }
}

impl RangeAtomics {
    /// The epoch, which changes whenever the driver acquires or releases the range; `None` while the range is not
    /// owned.
    #[inline]
    pub fn epoch(&self) -> Option<u64> {
        Some(self.epoch.load(Acquire)).filter(|epoch| !epoch.is_multiple_of(2))
    }
}

impl OwnedRangesGuard<'_> {
    #[inline]
    pub fn get(&mut self, range: RangeId) -> Option<&mut OwnedRange> {
        self.table.get_mut(range as usize)?.as_mut()
    }

    pub fn insert(&mut self, range: RangeId, ownership: Ownership) {
        if let Some(state) = self.atomics.get(range as usize) {
            state.time_ms.store(ownership.time_ms(), Relaxed);
            state.is_stepping_back.store(false, Relaxed);
            let append_end = None;
            self.table[range as usize] = Some(OwnedRange {
                ownership,
                append_end,
            });
            state.epoch.fetch_add(1, AcqRel);
        }
    }

    pub fn remove(&mut self, range: RangeId) -> Option<OwnedRange> {
        let owned = self.table.get_mut(range as usize)?.take()?;
        let state = &self.atomics[range as usize];
        (state.is_stepping_back).store(owned.ownership.is_ahead(self.now), Relaxed);
        state.epoch.fetch_add(1, AcqRel);
        Some(owned)
    }

    /// Whether a range is owned and its clock must step back, which only its Raft replica can do.
    #[inline]
    pub fn is_clock_ahead(&mut self, range: RangeId) -> bool {
        let now = self.now;
        (self.get(range)).is_some_and(|owned| owned.ownership.is_ahead(now))
    }

    /// Returns the range if it is owned and its clock does not have to step back.
    #[inline]
    pub fn writable(&mut self, range: RangeId) -> Option<&mut OwnedRange> {
        let now = self.now;
        (self.get(range)).filter(|owned| !owned.ownership.is_ahead(now))
    }

    /// Moves the clock of an owned range forward to `time_ms`, and returns the clock's time.
    #[inline]
    pub fn advance_clock(&mut self, range: RangeId, time_ms: u64) -> Option<u64> {
        let now = self.now;
        let time_ms = self.get(range)?.ownership.advance_clock(time_ms, now);
        self.atomics[range as usize].time_ms.store(time_ms, Relaxed);
        Some(time_ms)
    }
}
