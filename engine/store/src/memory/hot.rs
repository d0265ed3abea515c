//! Lists the keys in use, and limits what is cached ahead of need: for a store that is opened again.
//!
//! A key is in use if it has the mark that spares its record when the chunk is evicted, so this costs readers nothing.

use std::sync::atomic::{Ordering, fence};

use super::Memory;
use super::bucket::SLOTS;
use crate::prefetch::prefetch;
use crate::record::Kind;

/// How many buckets are gone through before fills and evictions may run.
const BUCKETS_AT_ONCE: usize = 256;

/// How far ahead of the present bucket records are prefetched.
const FETCHED_AHEAD: usize = 8;

/// A key in use.
#[derive(Clone, Copy, Debug)]
pub struct Hot<'a> {
    /// The key.
    pub key: &'a [u8],
    /// When it expires, in milliseconds since the Unix epoch; 0 for never.
    pub deadline_ms: u64,
    /// Bytes of its record in the arena.
    pub record_bytes: usize,
}

impl Memory {
    /// Whether a key has the mark, or `None` if it is not in memory. Unlike a read, this does not set the mark.
    pub(crate) fn is_referenced(&self, hash: u64, key: &[u8]) -> Option<bool> {
        let home = self.table.lock(hash);
        let found = home.find(|addr| self.arena.has_key(addr, self.arena.header(addr), key))?;
        Some(home.is_referenced(found))
    }

    /// Calls `each` for the keys of some buckets, from `from` (0 at first) on, whose values are not separated and that
    /// were read since they came, or since they were last spared. Returns where to go on; `None` at the end. The table
    /// has no order: any part of it is a fair sample.
    pub fn hot_keys(&self, from: usize, mut each: impl FnMut(Hot<'_>)) -> Option<usize> {
        let all = self.table.bucket_count();
        let end = from.saturating_add(BUCKETS_AT_ONCE).min(all);
        // While this is held no clean chunk is reused: any record seen in a slot stays readable.
        let mut filler = self.filler.lock();
        for index in from..end {
            self.prefetch_hot(index + FETCHED_AHEAD);
            let bucket = self.table.bucket(index);
            for slot in 0..SLOTS {
                let Some(addr) = bucket
                    .slot(slot)
                    .addr()
                    .filter(|_| bucket.is_referenced(slot))
                else {
                    continue;
                };
                fence(Ordering::Acquire);
                let header = self.arena.header(addr);
                if !matches!(header.kind(), Some(Kind::Put(_))) {
                    continue;
                }
                self.arena.copy_key(addr, header, &mut filler.key);
                each(Hot {
                    key: &filler.key,
                    deadline_ms: self.arena.deadline_ms(addr, header),
                    record_bytes: header.words() * 8,
                });
            }
        }
        (end < all).then_some(end)
    }

    fn prefetch_hot(&self, index: usize) {
        if index >= self.table.bucket_count() {
            return;
        }
        let bucket = self.table.bucket(index);
        for slot in 0..SLOTS {
            if bucket.is_referenced(slot)
                && let Some(addr) = bucket.slot(slot).addr()
            {
                prefetch(self.arena.pointer(addr));
            }
        }
    }

    /// The most records, and the most bytes of them, that are cached ahead of need: a quarter of arena and table is
    /// left to reads and writes.
    pub fn most_ahead(&self) -> (usize, usize) {
        let bytes = self.chunks_most().saturating_sub(self.chunks_left()) * self.chunk_bytes();
        (self.slots_limit / 4 * 3, bytes)
    }

    /// Whether there is room for one more record ahead of need, for which nothing is evicted.
    pub fn has_room_ahead(&self) -> bool {
        self.free.load(Ordering::Relaxed) > self.chunks_left()
            && self.table.used() < self.slots_limit / 4 * 3
    }

    /// Chunks that stay free. A fill evicts nothing as long as there are more than one.
    fn chunks_left(&self) -> usize {
        (self.chunks_most() / 4).max(2)
    }
}
