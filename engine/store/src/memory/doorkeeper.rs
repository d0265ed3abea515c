//! Cache admission filter: a key read from disk may cause an eviction only if it was also read recently.
//!
//! The filter is a direct-mapped array of fingerprints. A key is admitted if its entry holds its fingerprint; otherwise the
//! fingerprint is stored. Later keys overwrite entries, which ages them out. False positives and negatives affect only the
//! hit rate.

use std::sync::atomic::{AtomicU16, Ordering};

use super::region::Region;
use crate::Result;
use crate::prefetch::prefetch;

pub(super) struct Doorkeeper {
    fingerprints: Region<AtomicU16>,
}

impl Doorkeeper {
    pub(super) fn new(entries: usize) -> Result<Self> {
        let fingerprints = Region::new(entries)?;
        Ok(Self { fingerprints })
    }

    /// Returns a key's entry and fingerprint.
    #[inline]
    fn locate(&self, hash: u64) -> Option<(&AtomicU16, u16)> {
        // Remix the hash, to be independent of the bits that select the hash table's bucket and tag.
        let mixed = (hash ^ (hash >> 29)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let index = (u128::from(mixed) * self.fingerprints.len() as u128) >> 64;
        // Never zero, which marks an empty entry.
        let fingerprint = (mixed as u16) | 1;
        Some((self.fingerprints.get(index as usize)?, fingerprint))
    }

    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        if let Some((entry, _)) = self.locate(hash) {
            prefetch(entry.as_ptr().cast_const().cast());
        }
    }

    /// Records an access to the key with this hash. Returns whether the key was also accessed recently.
    pub(super) fn admits(&self, hash: u64) -> bool {
        let Some((entry, fingerprint)) = self.locate(hash) else {
            return false;
        };
        let admits = entry.load(Ordering::Relaxed) == fingerprint;
        entry.store(fingerprint, Ordering::Relaxed);
        admits
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::hash_key;

    #[test]
    fn a_key_is_admitted_on_its_second_access_and_ages_out() {
        let doorkeeper = Doorkeeper::new(1024).unwrap();
        let hash = |i: u32| hash_key(&i.to_le_bytes());
        assert!(!doorkeeper.admits(hash(0)));
        assert!(doorkeeper.admits(hash(0)));
        let admitted = (1..100_000).filter(|&i| doorkeeper.admits(hash(i))).count();
        assert!(admitted < 100, "{admitted} of keys seen once were admitted");
        assert!(!doorkeeper.admits(hash(0)));
    }
}
