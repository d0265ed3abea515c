//! A hash table bucket: one cache line with seven slots, a lock, a version and reference bits.
//!
//! A slot holds the record's tag (16 bits of the key's hash) and its address plus one; zero means empty. The version and
//! the overflow state cover the keys whose *home* is this bucket: the version changes whenever one of their slots does, in
//! any bucket. The reference bits are hints, and are updated without synchronisation, because a locked instruction in a
//! probe would cost more than a lost bit.

use std::sync::atomic::{AtomicU8, AtomicU16, AtomicU32, AtomicU64, Ordering, fence};

use super::layout::Addr;
use super::region::Zeroable;

pub(super) const SLOTS: usize = 7;

const ADDR_BITS: u32 = 48;
const ADDR_MASK: u64 = (1 << ADDR_BITS) - 1;

/// The contents of a slot: a tag and a record address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Slot(u64);

impl Slot {
    pub(super) fn new(tag: u16, addr: Addr) -> Self {
        Self(u64::from(tag) << ADDR_BITS | (addr.raw() + 1))
    }

    #[inline]
    pub(super) fn addr(self) -> Option<Addr> {
        Some(Addr::from_raw((self.0 & ADDR_MASK).checked_sub(1)?))
    }
}

/// A bucket's version: odd while locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version(u32);

impl Version {
    #[inline]
    pub(super) fn is_locked(self) -> bool {
        self.0 & 1 != 0
    }
}

/// Tracks the keys displaced from their home bucket to later ones: their count (low byte), and an upper bound on their
/// distance in buckets (high byte).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Overflow(u16);

impl Overflow {
    const MAX_COUNT: u8 = u8::MAX;
    /// Means that the distance is unbounded.
    const MAX_DISTANCE: u8 = u8::MAX;

    fn parts(self) -> (u8, u8) {
        let [count, max_distance] = self.0.to_le_bytes();
        (count, max_distance)
    }

    fn new(count: u8, max_distance: u8) -> Self {
        Self(u16::from_le_bytes([count, max_distance]))
    }

    /// Returns the number of buckets to search after the home bucket; `None` for all.
    #[inline]
    pub(super) fn max_distance(self) -> Option<usize> {
        let (_, max_distance) = self.parts();
        (max_distance != Self::MAX_DISTANCE).then_some(usize::from(max_distance))
    }

    /// Accounts for a key that was stored `distance` buckets after its home bucket.
    pub(super) fn incremented(self, distance: usize) -> Self {
        let (count, max_distance) = self.parts();
        let distance = u8::try_from(distance).unwrap_or(Self::MAX_DISTANCE);
        Self::new(count.saturating_add(1), max_distance.max(distance))
    }

    /// Accounts for the removal of a displaced key.
    pub(super) fn decremented(self) -> Self {
        match self.parts() {
            // A saturated count is inexact, so it is never decremented.
            (Self::MAX_COUNT, _) => self,
            (0 | 1, _) => Self::new(0, 0),
            (count, max_distance) => Self::new(count - 1, max_distance),
        }
    }
}

/// A bucket of slots, which occupies exactly one cache line.
#[repr(C, align(64))]
pub(super) struct Bucket {
    version: AtomicU32,
    overflow: AtomicU16,
    /// One reference bit per slot.
    referenced: AtomicU8,
    slots: [AtomicU64; SLOTS],
}

// SAFETY: all zeroes is an unlocked bucket of empty slots.
unsafe impl Zeroable for Bucket {}

impl Bucket {
    #[inline]
    pub(super) fn version(&self, ordering: Ordering) -> Version {
        Version(self.version.load(ordering))
    }

    #[inline]
    pub(super) fn overflow(&self) -> Overflow {
        Overflow(self.overflow.load(Ordering::Relaxed))
    }

    #[inline]
    pub(super) fn slot(&self, i: usize) -> Slot {
        Slot(self.slots[i].load(Ordering::Relaxed))
    }

    /// Returns a bit mask of the slots with this tag.
    #[inline]
    pub(super) fn matches(&self, tag: u16) -> u32 {
        let mut bits = 0;
        for (i, slot) in self.slots.iter().enumerate() {
            let word = slot.load(Ordering::Relaxed);
            bits |= u32::from((word >> ADDR_BITS) as u16 == tag) << i;
        }
        bits
    }

    /// Whether the slot was read recently.
    pub(super) fn is_referenced(&self, i: usize) -> bool {
        self.referenced.load(Ordering::Relaxed) >> i & 1 != 0
    }

    /// Sets or clears the slot's reference bit.
    #[inline]
    pub(super) fn set_referenced(&self, i: usize, is_referenced: bool) {
        let old = self.referenced.load(Ordering::Relaxed);
        let new = old & !(1 << i) | u8::from(is_referenced) << i;
        if new != old {
            self.referenced.store(new, Ordering::Relaxed);
        }
    }

    /// Stores `slot` in any empty slot. Returns `false` if the bucket is full.
    pub(super) fn claim(&self, slot: Slot) -> bool {
        for (i, candidate) in self.slots.iter().enumerate() {
            if candidate.load(Ordering::Relaxed) == 0
                && candidate
                    .compare_exchange(0, slot.0, Ordering::Release, Ordering::Relaxed)
                    .is_ok()
            {
                self.set_referenced(i, false);
                return true;
            }
        }
        false
    }

    /// Sets a slot, or empties it with `None`. The key's home bucket must be locked.
    pub(super) fn set(&self, i: usize, slot: Option<Slot>) {
        let word = slot.map_or(0, |slot| slot.0);
        self.slots[i].store(word, Ordering::Release);
    }

    /// Locks all keys whose home is this bucket against other writers. Readers wait or retry.
    #[inline]
    pub(super) fn lock(&self) -> BucketGuard<'_> {
        let mut backoff = Backoff::default();
        loop {
            let old = self.version(Ordering::Relaxed);
            let locked = Version(old.0 | 1);
            if !old.is_locked()
                && self
                    .version
                    .compare_exchange_weak(old.0, locked.0, Ordering::Acquire, Ordering::Relaxed)
                    .is_ok()
            {
                // Ensures that a thread which sees any later store also sees the lock.
                fence(Ordering::Release);
                return BucketGuard {
                    bucket: self,
                    version: locked,
                    overflow: self.overflow(),
                };
            }
            backoff.wait();
        }
    }
}

/// The lock guard of a home bucket. Dropping it unlocks the bucket and increments its version.
pub(super) struct BucketGuard<'a> {
    bucket: &'a Bucket,
    version: Version,
    pub(super) overflow: Overflow,
}

impl Drop for BucketGuard<'_> {
    fn drop(&mut self) {
        let overflow = self.overflow.0;
        self.bucket.overflow.store(overflow, Ordering::Relaxed);
        let version = self.version.0.wrapping_add(1);
        self.bucket.version.store(version, Ordering::Release);
    }
}

/// Spins, then yields, while another thread holds a bucket lock: tens of nanoseconds, unless that thread is preempted.
#[derive(Default)]
pub(super) struct Backoff(u32);

impl Backoff {
    #[cold]
    pub(super) fn wait(&mut self) {
        self.0 += 1;
        if self.0.is_multiple_of(64) {
            std::thread::yield_now();
        } else {
            std::hint::spin_loop();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_is_one_cache_line() {
        assert_eq!(size_of::<Bucket>(), 64);
    }

    #[test]
    fn overflow_counts_displaced_keys_and_resets_after_the_last_is_removed() {
        let overflow = Overflow(0).incremented(3).incremented(1);
        assert_eq!((overflow.parts().0, overflow.max_distance()), (2, Some(3)));
        let overflow = overflow.decremented();
        assert_eq!((overflow.parts().0, overflow.max_distance()), (1, Some(3)));
        assert_eq!(overflow.decremented(), Overflow(0));
        assert_eq!(overflow.incremented(1 << 20).max_distance(), None);
    }

    #[test]
    fn a_saturated_overflow_count_is_never_reset() {
        let overflow = (0..300).fold(Overflow(0), |overflow, _| overflow.incremented(2));
        let overflow = (0..300).fold(overflow, |overflow, _| overflow.decremented());
        assert_eq!(overflow.max_distance(), Some(2));
    }

    #[test]
    fn the_version_wraps() {
        let bucket = Bucket {
            version: AtomicU32::new(u32::MAX - 1),
            overflow: AtomicU16::new(0),
            referenced: AtomicU8::new(0),
            slots: Default::default(),
        };
        drop(bucket.lock());
        assert_eq!(bucket.version(Ordering::Relaxed), Version(0));
    }
}
