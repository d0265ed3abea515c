//! The ranges under exclusive ownership. A replica that is its range's only member grants that ownership
//! (`Replica::grant`), and reclaims it when it has input to process.

use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::{Mutex, MutexGuard};

use crate::ring::effect::Now;
use crate::ring::ids::RangeId;
use crate::ring::replica::Ownership;
use crate::ring::store::Ticket;
use trilith_redis::slot::RANGE_COUNT;

/// The owned ranges, by number.
pub struct OwnedRanges {
    table: Mutex<Vec<Option<Owned>>>,
    slots: Vec<Slot>,
}

pub struct Owned {
    pub ownership: Ownership,
    /// The ticket of the last append.
    pub ticket: Option<Ticket>,
}

/// What can be read of a range without a lock.
#[derive(Default)]
pub struct Slot {
    /// Counts up when ownership is granted and when it is reclaimed, so it is odd while the range is owned.
    epoch: AtomicU64,
    /// The time of its clock when that was last read.
    pub time_ms: AtomicU64,
    /// It was reclaimed for a step back of its clock.
    pub steps_back: AtomicBool,
    pub writes: AtomicU64,
    pub reads: AtomicU64,
}

/// The owned ranges under their lock, which orders appends.
pub struct Locked<'a> {
    pub table: MutexGuard<'a, Vec<Option<Owned>>>,
    pub slots: &'a [Slot],
    /// Read under the lock, so that the times of entries are in their order.
    pub now: Now,
}

impl Default for OwnedRanges {
    fn default() -> Self {
        let ranges = 0..RANGE_COUNT;
        Self {
            table: Mutex::new(ranges.clone().map(|_| None).collect()),
            slots: ranges.map(|_| Slot::default()).collect(),
        }
    }
}

impl OwnedRanges {
    #[inline]
    pub fn lock(&self, now: impl FnOnce() -> Now) -> Locked<'_> {
        Locked {
            table: self.table.lock(),
            slots: &self.slots,
            now: now(),
        }
    }

    /// `None` for the meta range.
    #[inline]
    pub fn slot(&self, range: RangeId) -> Option<&Slot> {
        self.slots.get(range as usize)
    }
}

impl Slot {
    /// Changes whenever ownership is granted or reclaimed; `None` while it is not granted.
    #[inline]
    pub fn epoch(&self) -> Option<u64> {
        Some(self.epoch.load(Acquire)).filter(|epoch| !epoch.is_multiple_of(2))
    }
}

impl Locked<'_> {
    #[inline]
    pub fn get(&mut self, range: RangeId) -> Option<&mut Owned> {
        self.table.get_mut(range as usize)?.as_mut()
    }

    pub fn insert(&mut self, range: RangeId, ownership: Ownership) {
        if let Some(slot) = self.slots.get(range as usize) {
            slot.time_ms.store(ownership.time_ms(), Relaxed);
            slot.steps_back.store(false, Relaxed);
            let ticket = None;
            self.table[range as usize] = Some(Owned { ownership, ticket });
            slot.epoch.fetch_add(1, AcqRel);
        }
    }

    pub fn remove(&mut self, range: RangeId) -> Option<Owned> {
        let owned = self.table.get_mut(range as usize)?.take()?;
        let slot = &self.slots[range as usize];
        (slot.steps_back).store(owned.ownership.is_ahead(self.now), Relaxed);
        slot.epoch.fetch_add(1, AcqRel);
        Some(owned)
    }

    /// Whether a range is owned, and its clock has to step back. Only its replica can do that.
    #[inline]
    pub fn is_ahead(&mut self, range: RangeId) -> bool {
        let now = self.now;
        self.get(range).is_some_and(|it| it.ownership.is_ahead(now))
    }

    /// The range, if it is owned and can be written to at this time.
    #[inline]
    pub fn writable(&mut self, range: RangeId) -> Option<&mut Owned> {
        let now = self.now;
        self.get(range).filter(|it| !it.ownership.is_ahead(now))
    }

    /// Moves the clock of an owned range forward to `time_ms`, and returns its time.
    #[inline]
    pub fn advance_clock(&mut self, range: RangeId, time_ms: u64) -> Option<u64> {
        let now = self.now;
        let time_ms = self.get(range)?.ownership.advance_clock(time_ms, now);
        self.slots[range as usize].time_ms.store(time_ms, Relaxed);
        Some(time_ms)
    }
}
