//! Prefetches the records of entries shortly before they run, so that their cache misses overlap.
//!
//! A record's address is in its bucket, so each record takes two prefetches, a few entries apart. A prefetch that misses
//! the TLB still waits for the page walk, and walks overlap only if their prefetches are adjacent. Entries are therefore
//! prefetched in groups.

use super::Memory;
use crate::prefetch::MAX_PREFETCH_DISTANCE;

/// While one group runs, the records of the next group and the buckets of the third are loading.
const GROUP_LEN: usize = MAX_PREFETCH_DISTANCE / 3;

/// Prefetches ahead of a sequence of entries. `F` maps an entry's index to its key's hash.
pub(crate) struct Prefetcher<'a, F> {
    memory: &'a Memory,
    hash_of: F,
    /// The hashes of the last group whose buckets were prefetched.
    hashes: [Option<u64>; GROUP_LEN],
}

impl Memory {
    pub(crate) fn prefetcher<F: Fn(usize) -> Option<u64>>(&self, hash_of: F) -> Prefetcher<'_, F> {
        let mut prefetcher = Prefetcher {
            memory: self,
            hash_of,
            hashes: [None; GROUP_LEN],
        };
        // Skip the first entry, which runs too soon to benefit.
        prefetcher.prefetch_group(1);
        prefetcher.prefetch_group(1 + GROUP_LEN);
        prefetcher
    }
}

impl<F: Fn(usize) -> Option<u64>> Prefetcher<'_, F> {
    /// Prefetches the next group when it is due. Call this before each entry runs.
    #[inline]
    pub(crate) fn advance(&mut self, index: usize) {
        if index % GROUP_LEN == GROUP_LEN / 2 {
            self.prefetch_group(1 + index.next_multiple_of(GROUP_LEN) + GROUP_LEN);
        }
    }

    /// Prefetches the buckets of the group that begins at `first`, and the records of the group before it.
    fn prefetch_group(&mut self, first: usize) {
        for &hash in self.hashes.iter().flatten() {
            self.memory.prefetch_match(hash);
        }
        for (hash, index) in self.hashes.iter_mut().zip(first..) {
            *hash = (self.hash_of)(index);
        }
        for &hash in self.hashes.iter().flatten() {
            self.memory.prefetch_bucket(hash);
        }
    }
}
