//! Prefetches the records of entries shortly before they run, so that their cache misses overlap.
//!
//! A record's address is in its bucket, so each takes two prefetches, some entries apart.

use super::Memory;

/// How many entries ahead the bucket is prefetched. The record follows at half the distance.
const DISTANCE: usize = 8;

/// See the module. `F` returns the hash for an entry by its number.
pub(crate) struct Prefetcher<'a, F> {
    memory: &'a Memory,
    hash_of: F,
    /// Those of the next entries, by number modulo [`DISTANCE`].
    hashes: [Option<u64>; DISTANCE],
}

impl Memory {
    pub(crate) fn prefetcher<F: Fn(usize) -> Option<u64>>(&self, hash_of: F) -> Prefetcher<'_, F> {
        let mut prefetcher = Prefetcher {
            memory: self,
            hash_of,
            hashes: [None; DISTANCE],
        };
        // The first entry is about to miss in any case.
        (1..DISTANCE).for_each(|number| prefetcher.fetch_bucket(number));
        (1..DISTANCE / 2).for_each(|number| prefetcher.fetch_record(number));
        prefetcher
    }
}

impl<F: Fn(usize) -> Option<u64>> Prefetcher<'_, F> {
    /// Called before each entry runs.
    #[inline]
    pub(crate) fn advance(&mut self, number: usize) {
        self.fetch_bucket(number + DISTANCE);
        self.fetch_record(number + DISTANCE / 2);
    }

    #[inline]
    fn fetch_bucket(&mut self, number: usize) {
        let hash = (self.hash_of)(number);
        self.hashes[number % DISTANCE] = hash.inspect(|&hash| self.memory.prefetch_bucket(hash));
    }

    #[inline]
    fn fetch_record(&self, number: usize) {
        if let Some(hash) = self.hashes[number % DISTANCE] {
            self.memory.prefetch_match(hash);
        }
    }
}
