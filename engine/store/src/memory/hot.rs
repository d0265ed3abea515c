//! Cache warming after a restart: lists the hot keys, and limits how many records are preloaded.
//!
//! A key is hot if its reference bit is set. Eviction needs that bit anyway, so tracking costs readers nothing.

use std::sync::atomic::{Ordering, fence};

use super::Memory;
use super::bucket::SLOTS;
use crate::prefetch::prefetch;
use crate::record::Kind;

/// The number of buckets scanned before fills and evictions may run.
const SCAN_BATCH_BUCKETS: usize = 256;

const PREFETCH_DISTANCE_BUCKETS: usize = 8;

/// A recently read key.
#[derive(Clone, Copy, Debug)]
pub struct HotKey<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The expiry time in milliseconds since the Unix epoch; 0 for none.
    pub deadline_ms: u64,
    /// The size of the key's record in the arena.
    pub record_bytes: usize,
}

impl Memory {
    /// Returns a key's reference bit, or `None` if the key is not in memory. Unlike a read, this does not set the bit.
    pub(crate) fn is_referenced(&self, hash: u64, key: &[u8]) -> Option<bool> {
        let home = self.table.lock(hash);
        let found = home.find(|addr| self.arena.has_key(addr, self.arena.header(addr), key))?;
        Some(home.is_referenced(found))
    }

    /// Scans some buckets, starting at `from` (initially 0), and calls `visit` for each key that has an inline value and
    /// its reference bit set. Returns the next bucket, or `None` at the end. The hash table is unordered, so any part of it
    /// is an unbiased sample.
    pub fn hot_keys(&self, from: usize, mut visit: impl FnMut(HotKey<'_>)) -> Option<usize> {
        let bucket_count = self.table.bucket_count();
        let end = from.saturating_add(SCAN_BATCH_BUCKETS).min(bucket_count);
        // This lock prevents the reuse of clean chunks, so any record found in a slot stays readable.
        let mut filler = self.filler.lock();
        for index in from..end {
            self.prefetch_hot(index + PREFETCH_DISTANCE_BUCKETS);
            let bucket = self.table.bucket(index);
            for slot in 0..SLOTS {
                let addr = bucket.slot(slot).addr();
                let Some(addr) = addr.filter(|_| bucket.is_referenced(slot)) else {
                    continue;
                };
                fence(Ordering::Acquire);
                let header = self.arena.header(addr);
                if !matches!(header.kind(), Some(Kind::Put(_))) {
                    continue;
                }
                self.arena.copy_key(addr, header, &mut filler.key);
                visit(HotKey {
                    key: &filler.key,
                    deadline_ms: self.arena.deadline_ms(addr, header),
                    record_bytes: header.words() * 8,
                });
            }
        }
        (end < bucket_count).then_some(end)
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

    /// Returns the maximum number of records and of bytes to preload. A quarter of the arena and of the hash table is left
    /// for reads and writes.
    pub fn preload_limits(&self) -> (usize, usize) {
        let bytes = self.max_chunks().saturating_sub(self.reserved_chunks()) * self.chunk_bytes();
        (self.max_used_slots / 4 * 3, bytes)
    }

    /// Whether one more record can be preloaded, without any eviction.
    pub fn can_preload(&self) -> bool {
        self.free_count.load(Ordering::Relaxed) > self.reserved_chunks()
            && self.table.used_slots() < self.max_used_slots / 4 * 3
    }

    /// The number of chunks that preloading leaves free. A fill does not evict while more than one is free.
    fn reserved_chunks(&self) -> usize {
        (self.max_chunks() / 4).max(2)
    }
}
