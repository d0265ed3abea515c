//! The hash table: an array of buckets, indexed by the upper half of a key's hash, with linear probing.
//!
//! A key is in its home bucket or a later one, and keeps its slot until it is removed. A writer that changes a key's slot
//! holds the lock of its home bucket, and claims empty slots of other buckets by compare-and-swap. Readers therefore need
//! to validate only the home bucket's version.

use std::sync::atomic::{AtomicUsize, Ordering, fence};

use super::bucket::{Bucket, BucketGuard, Overflow, SLOTS, Slot};
use super::layout::Addr;
use super::region::Region;
use crate::Result;

pub(super) struct Table {
    buckets: Region<Bucket>,
    used_slots: AtomicUsize,
}

/// The location of a matching slot, and its contents at the time.
#[derive(Clone, Copy)]
pub(super) struct SlotMatch {
    pub(super) bucket: usize,
    pub(super) slot: usize,
    pub(super) contents: Slot,
}

/// A key's locked home bucket.
pub(super) struct HomeBucket<'a> {
    table: &'a Table,
    index: usize,
    tag: u16,
    guard: BucketGuard<'a>,
}

#[inline]
pub(super) fn tag(hash: u64) -> u16 {
    hash as u16
}

impl Table {
    pub(super) fn new(buckets: usize) -> Result<Self> {
        Ok(Self {
            buckets: Region::new(buckets)?,
            used_slots: AtomicUsize::new(0),
        })
    }

    pub(super) fn region(&self) -> (*const u8, usize) {
        (self.buckets.as_ptr().cast(), self.buckets.bytes())
    }

    pub(super) fn slots(&self) -> usize {
        self.buckets.len() * SLOTS
    }

    pub(super) fn used_slots(&self) -> usize {
        self.used_slots.load(Ordering::Relaxed)
    }

    pub(super) fn bucket_count(&self) -> usize {
        self.buckets.len()
    }

    #[inline]
    pub(super) fn home_index(&self, hash: u64) -> usize {
        // The bucket count fits in 32 bits, so the upper half of the product is a valid index.
        (((hash >> 32) * self.buckets.len() as u64) >> 32) as usize
    }

    #[inline]
    pub(super) fn bucket(&self, index: usize) -> &Bucket {
        &self.buckets[index]
    }

    /// Returns the index `distance` buckets after `index`, wrapping around.
    #[inline]
    pub(super) fn index_after(&self, index: usize, distance: usize) -> usize {
        let sum = index + distance;
        if sum < self.buckets.len() {
            sum
        } else {
            sum - self.buckets.len()
        }
    }

    /// Returns the number of buckets to search after a home bucket with this `overflow`.
    #[inline]
    pub(super) fn probe_distance(&self, overflow: Overflow) -> usize {
        let others = self.buckets.len() - 1;
        overflow.max_distance().unwrap_or(others).min(others)
    }

    #[inline]
    pub(super) fn lock(&self, hash: u64) -> HomeBucket<'_> {
        let index = self.home_index(hash);
        HomeBucket {
            table: self,
            index,
            tag: tag(hash),
            guard: self.bucket(index).lock(),
        }
    }
}

impl HomeBucket<'_> {
    /// Finds the slot with this key's tag whose address satisfies `is_match`.
    ///
    /// A slot with the same tag but another home bucket may change concurrently, and the bytes it points to may come to
    /// resemble this key. Checking afterwards that the slot is unchanged rules out such false matches.
    #[inline]
    pub(super) fn find(&self, is_match: impl Fn(Addr) -> bool) -> Option<SlotMatch> {
        for distance in 0..=self.table.probe_distance(self.guard.overflow) {
            let index = self.table.index_after(self.index, distance);
            let bucket = self.table.bucket(index);
            let mut bits = bucket.matches(self.tag);
            while bits != 0 {
                let slot = bits.trailing_zeros() as usize;
                bits &= bits - 1;
                let contents = bucket.slot(slot);
                fence(Ordering::Acquire);
                if !contents.addr().is_some_and(&is_match) {
                    continue;
                }
                fence(Ordering::Acquire);
                if bucket.slot(slot) == contents {
                    return Some(SlotMatch {
                        bucket: index,
                        slot,
                        contents,
                    });
                }
            }
        }
        None
    }

    /// Points a slot to the record at `addr`.
    #[inline]
    pub(super) fn redirect(&self, found: SlotMatch, addr: Addr) {
        let slot = Slot::new(self.tag, addr);
        self.table.bucket(found.bucket).set(found.slot, Some(slot));
    }

    pub(super) fn is_referenced(&self, found: SlotMatch) -> bool {
        self.table.bucket(found.bucket).is_referenced(found.slot)
    }

    pub(super) fn clear_referenced(&self, found: SlotMatch) {
        let bucket = self.table.bucket(found.bucket);
        bucket.set_referenced(found.slot, false);
    }

    pub(super) fn remove(&mut self, found: SlotMatch) {
        self.table.bucket(found.bucket).set(found.slot, None);
        if found.bucket != self.index {
            self.guard.overflow = self.guard.overflow.decremented();
        }
        self.table.used_slots.fetch_sub(1, Ordering::Relaxed);
    }

    /// Inserts a slot for a key that has none. Returns `false` only if the hash table is completely full.
    pub(super) fn insert(&mut self, addr: Addr) -> bool {
        let slot = Slot::new(self.tag, addr);
        for distance in 0..self.table.buckets.len() {
            let index = self.table.index_after(self.index, distance);
            if self.table.bucket(index).claim(slot) {
                if distance != 0 {
                    self.guard.overflow = self.guard.overflow.incremented(distance);
                }
                self.table.used_slots.fetch_add(1, Ordering::Relaxed);
                return true;
            }
        }
        false
    }
}
