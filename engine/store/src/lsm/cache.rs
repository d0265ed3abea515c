//! The block cache: verified and decompressed SSTable blocks, bounded by their memory usage.
//!
//! Open tables may pin blocks (`sstable::pins`) and reserve part of the capacity for them; the cache only accounts for that
//! memory.
//!
//! A lookup must never return the wrong block, so the key is the table's id (never reused) and the block's offset. Cached
//! blocks and reserved memory must never exceed the capacity. The cache uses no randomness, so that the simulator can
//! replay its evictions.

use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

use super::sstable::block::Block;
use crate::striped::Striped;

/// Memory overhead per entry: the key, the handle, the cache's bookkeeping and the allocation header.
const OVERHEAD_BYTES: u64 = 160;
const SHARDS: usize = 32;
/// Pinned blocks may use up to half of the capacity.
const PINNED_SHARE_DIVISOR: u64 = 2;
/// Reservations shrink the cache in units of its capacity divided by this number, because each resize locks all shards.
const RESERVATION_UNITS: u64 = 256;

#[derive(Clone, Debug)]
pub(crate) enum CachedBlock {
    /// A data or index block.
    Entries(Block),
    /// A filter block.
    Filter(Bytes),
}

impl CachedBlock {
    fn bytes(&self) -> &Bytes {
        match self {
            Self::Entries(block) => block.bytes(),
            Self::Filter(bytes) => bytes,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Key {
    table: u64,
    offset: u64,
}

impl Hash for Key {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.table);
        state.write_u64(self.offset);
    }
}

/// An unseeded hasher for cache keys, which an attacker cannot choose.
#[derive(Clone, Copy, Debug, Default)]
struct FixedHasher(u64);

impl BuildHasher for FixedHasher {
    type Hasher = Self;

    fn build_hasher(&self) -> Self {
        Self::default()
    }
}

impl Hasher for FixedHasher {
    #[inline]
    fn write_u64(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word ^ 0x9e37_79b9_7f4a_7c15)
            .wrapping_mul(0xd6e8_feb8_6659_fd93_a5a5_a5a5_9e37_79b9);
        self.0 = (product >> 64) as u64 ^ product as u64;
    }

    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.write_u64(u64::from(byte));
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[derive(Clone, Copy, Debug)]
struct MemoryWeighter;

impl Weighter<Key, CachedBlock> for MemoryWeighter {
    fn weight(&self, _: &Key, block: &CachedBlock) -> u64 {
        // Allocators round up to a size class, with four classes per power of two. This adds up to 25%.
        let len = block.bytes().len() as u64;
        len.next_multiple_of(len.next_power_of_two().div_ceil(8)) + OVERHEAD_BYTES
    }
}

/// Block cache statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlockCacheStats {
    /// Cache hits since the store was opened.
    pub hits: u64,
    /// Cache misses since the store was opened.
    pub misses: u64,
    /// Current memory usage of cached blocks and open tables.
    pub bytes: u64,
    /// The current number of cached blocks.
    pub blocks: u64,
    /// Current memory usage of open tables: their pinned filter and index blocks, and their fixed overhead. Reading a
    /// pinned block does not count as a hit.
    pub pinned_bytes: u64,
    /// The cache's memory limit.
    pub capacity_bytes: u64,
}

/// A size-bounded block cache, shared by all tables of a store.
#[derive(Debug)]
pub struct BlockCache {
    blocks: Cache<Key, CachedBlock, MemoryWeighter, FixedHasher>,
    /// Fingerprints of the blocks that were recently denied admission.
    rejected_fingerprints: Box<[AtomicU16]>,
    /// Total size of the blocks passed to `offer`; stops growing once it reaches the capacity.
    offered_bytes: AtomicU64,
    hits: Striped,
    misses: Striped,
    /// Bytes reserved by open tables. Modified only while `reserved_bytes` is locked.
    pinned_bytes: AtomicU64,
    capacity_bytes: AtomicU64,
    /// The memory deducted from the capacity of `blocks`: `pinned_bytes`, rounded up to a reservation unit.
    reserved_bytes: Mutex<u64>,
}

impl BlockCache {
    /// Creates a cache that uses up to `capacity_bytes` of memory, including bookkeeping.
    pub fn new(capacity_bytes: u64) -> Self {
        let expected_blocks = usize::try_from(capacity_bytes / 4096).unwrap_or(usize::MAX);
        let options = OptionsBuilder::new()
            // A fixed shard count, so that simulations do not depend on the number of cores.
            .shards(SHARDS)
            .estimated_items_capacity(expected_blocks.clamp(1, 1 << 24))
            .weight_capacity(capacity_bytes)
            .build()
            .expect("both capacities are set");
        let lifecycle = DefaultLifecycle::default();
        Self {
            blocks: Cache::with_options(options, MemoryWeighter, FixedHasher::default(), lifecycle),
            rejected_fingerprints: (0..(expected_blocks / 4).clamp(64, 1 << 16))
                .map(|_| AtomicU16::new(0))
                .collect(),
            offered_bytes: AtomicU64::new(0),
            hits: Striped::default(),
            misses: Striped::default(),
            pinned_bytes: AtomicU64::new(0),
            capacity_bytes: AtomicU64::new(capacity_bytes),
            reserved_bytes: Mutex::new(0),
        }
    }

    /// Reserves `bytes` for a pinned block. Returns `false` if the share for pinned blocks is exhausted, in which case the
    /// block must go through the cache.
    pub(crate) fn pin(&self, bytes: u64) -> bool {
        let fits = |pinned: u64| pinned + bytes <= self.capacity() / PINNED_SHARE_DIVISOR;
        // Check without the lock first: once the share is exhausted, every read takes this path.
        if !fits(self.pinned_bytes.load(Ordering::Relaxed)) {
            return false;
        }
        let mut reserved = self.reserved_bytes.lock();
        let pinned = self.pinned_bytes.load(Ordering::Relaxed);
        let granted = fits(pinned);
        if granted {
            self.set_pinned(&mut reserved, pinned + bytes);
        }
        granted
    }

    /// Charges an open table's fixed overhead to the cache, regardless of the limit on pinned blocks.
    pub(crate) fn charge(&self, bytes: u64) {
        let mut reserved = self.reserved_bytes.lock();
        let pinned = self.pinned_bytes.load(Ordering::Relaxed) + bytes;
        self.set_pinned(&mut reserved, pinned);
    }

    /// Releases memory that was reserved by `pin` or `charge`.
    pub(crate) fn release(&self, bytes: u64) {
        let mut reserved = self.reserved_bytes.lock();
        let pinned = self.pinned_bytes.load(Ordering::Relaxed);
        self.set_pinned(&mut reserved, pinned.saturating_sub(bytes));
    }

    fn set_pinned(&self, reserved: &mut u64, pinned: u64) {
        self.pinned_bytes.store(pinned, Ordering::Relaxed);
        let capacity = self.capacity();
        let rounded = pinned.next_multiple_of((capacity / RESERVATION_UNITS).max(1));
        if rounded != *reserved {
            *reserved = rounded;
            self.blocks.set_capacity(capacity.saturating_sub(rounded));
        }
    }

    pub(crate) fn capacity(&self) -> u64 {
        self.capacity_bytes.load(Ordering::Relaxed)
    }

    /// Changes the memory limit. Blocks that are already pinned stay pinned.
    pub(crate) fn set_capacity(&self, capacity_bytes: u64) {
        let mut reserved = self.reserved_bytes.lock();
        self.capacity_bytes.store(capacity_bytes, Ordering::Relaxed);
        // No rounded value equals this sentinel, which forces `set_pinned` to apply the new capacity.
        *reserved = u64::MAX;
        self.set_pinned(&mut reserved, self.pinned_bytes.load(Ordering::Relaxed));
    }

    #[inline]
    pub(crate) fn get(&self, table: u64, offset: u64) -> Option<CachedBlock> {
        let found = self.blocks.get(&Key { table, offset });
        let counter = if found.is_some() {
            &self.hits
        } else {
            &self.misses
        };
        counter.increment();
        found
    }

    pub(crate) fn remove(&self, table: u64, offset: u64) {
        self.blocks.remove(&Key { table, offset });
    }

    pub(crate) fn insert(&self, table: u64, offset: u64, block: CachedBlock) {
        self.blocks.insert(Key { table, offset }, block);
    }

    /// Inserts a block that is cheap to read again. Once the cache is full, a block is admitted only when it is offered a
    /// second time; otherwise random reads would spend their time evicting unused blocks.
    pub(crate) fn offer(&self, table: u64, offset: u64, block: &CachedBlock) {
        let hash = FixedHasher::default().hash_one(Key { table, offset });
        let slot =
            &self.rejected_fingerprints[(hash >> 32) as usize % self.rejected_fingerprints.len()];
        let fingerprint = hash as u16;
        if self.offered_bytes.load(Ordering::Relaxed) < self.capacity() {
            self.offered_bytes
                .fetch_add(block.bytes().len() as u64, Ordering::Relaxed);
        } else if slot.load(Ordering::Relaxed) != fingerprint {
            return slot.store(fingerprint, Ordering::Relaxed);
        }
        self.insert(table, offset, block.clone());
    }

    /// Returns the hit and miss counts and the memory usage.
    pub fn stats(&self) -> BlockCacheStats {
        let pinned_bytes = self.pinned_bytes.load(Ordering::Relaxed);
        BlockCacheStats {
            hits: self.hits.sum(),
            misses: self.misses.sum(),
            bytes: self.blocks.weight() + pinned_bytes,
            blocks: self.blocks.len() as u64,
            pinned_bytes,
            capacity_bytes: self.capacity(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter_block(len: usize) -> CachedBlock {
        CachedBlock::Filter(Bytes::from(vec![7; len]))
    }

    /// Inserts 16 MiB of blocks.
    fn fill(cache: &BlockCache) {
        for block in 0..4096 {
            cache.insert(1, block * 4096, filter_block(4096));
        }
    }

    #[test]
    fn memory_usage_stays_within_capacity() {
        let cache = BlockCache::new(1 << 20);
        fill(&cache);
        let stats = cache.stats();
        assert!(stats.bytes <= 1 << 20, "{stats:?}");
        assert!(stats.bytes > 1 << 19, "{stats:?}");
    }

    #[test]
    fn a_block_is_charged_by_its_size_class() {
        for (len, class) in [(0, 0), (3100, 3584), (4096, 4096), (4097, 5120)] {
            let cache = BlockCache::new(1 << 20);
            cache.insert(1, 0, filter_block(len));
            assert_eq!(cache.stats().bytes, class + OVERHEAD_BYTES);
        }
    }

    #[test]
    fn pinned_memory_shrinks_the_cache_until_released() {
        let cache = BlockCache::new(1 << 20);
        fill(&cache);
        let before = cache.stats();
        let mut granted = 0;
        while cache.pin(10_000) {
            granted += 10_000;
        }
        let share = 1 << 19;
        assert!((share - 10_000..=share).contains(&granted), "{granted}");
        cache.charge(100_000);
        fill(&cache);
        let stats = cache.stats();
        assert_eq!(stats.pinned_bytes, granted + 100_000);
        assert!(stats.bytes <= 1 << 20, "{stats:?}");
        assert!(stats.blocks < before.blocks / 2, "{stats:?}");
        cache.release(granted + 100_000);
        fill(&cache);
        assert_eq!(cache.stats().pinned_bytes, 0);
        assert_eq!(cache.stats().blocks, before.blocks);
    }

    #[test]
    fn a_full_cache_can_be_resized() {
        let cache = BlockCache::new(1 << 20);
        let check_resize = |capacity: u64| {
            cache.set_capacity(capacity);
            fill(&cache);
            let bytes = cache.stats().bytes;
            let expected = capacity / 2..=capacity;
            assert!(expected.contains(&bytes), "{bytes} of {capacity}");
        };
        check_resize(4 << 20);
        check_resize(512 << 10);
        cache.charge(100_000);
        check_resize(1 << 20);
    }

    #[test]
    fn lookups_match_both_table_and_offset() {
        let cache = BlockCache::new(1 << 20);
        cache.insert(1, 4096, filter_block(10));
        assert!(cache.get(1, 4096).is_some());
        assert!(cache.get(4096, 1).is_none());
        assert!(cache.get(1, 4097).is_none());
        let stats = cache.stats();
        assert_eq!((stats.hits, stats.misses, stats.blocks), (1, 2, 1));
    }

    #[test]
    fn a_zero_capacity_cache_stores_nothing() {
        let cache = BlockCache::new(0);
        cache.insert(1, 0, filter_block(10));
        assert!(cache.get(1, 0).is_none());
    }
}
