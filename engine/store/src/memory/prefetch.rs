//! Prefetches the records of entries shortly before they run, so that their cache misses overlap.
//!
//! A record's address is in its bucket, so each takes two prefetches, some entries apart. A prefetch that misses the TLB
//! still waits for the page walk, and walks overlap only if their prefetches are adjacent. Entries therefore go in groups.

use super::Memory;
use crate::prefetch::MAX_PREFETCH_DISTANCE;

/// One group runs, while the records of the next and the buckets of the third arrive.
const GROUP_LEN: usize = MAX_PREFETCH_DISTANCE / 3;

/// See the module. `F` returns the hash for an entry by its number.
pub(crate) struct Prefetcher<'a, F> {
    memory: &'a Memory,
    hash_of: F,
    /// Those of the last group whose buckets were prefetched.
    hashes: [Option<u64>; GROUP_LEN],
}

impl Memory {
    pub(crate) fn prefetcher<F: Fn(usize) -> Option<u64>>(&self, hash_of: F) -> Prefetcher<'_, F> {
        let mut prefetcher = Prefetcher {
            memory: self,
            hash_of,
            hashes: [None; GROUP_LEN],
        };
        // The first entry is about to miss in any case.
        prefetcher.fetch_group(1);
        prefetcher.fetch_group(1 + GROUP_LEN);
        prefetcher
    }
}

impl<F: Fn(usize) -> Option<u64>> Prefetcher<'_, F> {
    /// Called before each entry runs.
    #[inline]
    pub(crate) fn advance(&mut self, number: usize) {
        if number % GROUP_LEN == GROUP_LEN / 2 {
            self.fetch_group(1 + number.next_multiple_of(GROUP_LEN) + GROUP_LEN);
        }
    }

    /// Prefetches the buckets of the group that begins at `first`, and the records of the group before it.
    fn fetch_group(&mut self, first: usize) {
        for &hash in self.hashes.iter().flatten() {
            self.memory.prefetch_match(hash);
        }
        for (hash, number) in self.hashes.iter_mut().zip(first..) {
            *hash = (self.hash_of)(number);
        }
        for &hash in self.hashes.iter().flatten() {
            self.memory.prefetch_bucket(hash);
        }
    }
}
