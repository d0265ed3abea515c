//! Tracks key accesses for LRU and LFU eviction. Every successful lookup and every write counts as an access.

use super::buffer::WriteBuffer;
use super::layer::Ranges;
use super::{Machine, RangeDb};
use crate::db::AccessOrder;
use crate::record::hash_key;
use crate::{Runtime, Storage};

/// The number of ranks reserved for keys that are not in the access table, as after a restart: on disk only, in memory, and
/// read from memory.
const UNTRACKED_RANKS: u64 = 3;

impl<M: Machine> Ranges<M> {
    #[inline]
    pub(super) fn record_read(&self, hash: u64, key: &[u8]) {
        if self.accesses.is_enabled() && M::is_key(key) {
            self.accesses.record(hash);
        }
    }

    #[inline]
    pub(super) fn record_writes(&self, writes: &WriteBuffer) {
        if !self.accesses.is_enabled() {
            return;
        }
        for write in writes.writes().filter(|write| M::is_key(write.key)) {
            match write.value {
                Some(_) => self.accesses.record(write.hash),
                None => self.accesses.remove(write.hash),
            }
        }
    }
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Maintains access tracking for a store with `keys` keys, or disables it if `order` is `None`. Call this several times
    /// a second.
    pub fn track_access(&self, order: Option<AccessOrder>, keys: u64, now_ms: u64) {
        let (accesses, options) = (&self.core.layer.accesses, self.core.context.options());
        match order {
            Some(order) => accesses.maintain(order, options.memory_bytes, keys, now_ms),
            None => accesses.disable(),
        }
    }

    /// Returns a key's eviction rank, below 2^49; lower ranks are evicted first. 0 means no known access. Does not count as
    /// an access.
    pub fn eviction_rank(&self, key: &[u8]) -> u64 {
        let hash = hash_key(key);
        match self.core.layer.accesses.rank(hash) {
            Some(rank) => UNTRACKED_RANKS + rank,
            None => {
                let is_referenced = self.core.tree.memory().is_referenced(hash, key);
                is_referenced.map_or(0, |is_referenced| 1 + u64::from(is_referenced))
            }
        }
    }
}
