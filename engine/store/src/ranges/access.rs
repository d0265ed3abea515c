//! Tracks the use of a node's keys for LRU and LFU eviction. Every look-up that finds a key counts, and so does every write.

use super::buffer::WriteBuffer;
use super::layer::Ranges;
use super::{Machine, RangeDb};
use crate::db::AccessOrder;
use crate::record::hash_key;
use crate::{Runtime, Storage};

/// The ranks of keys that the access table does not have, as after a restart: on disk only, in memory, and read from memory.
const UNTRACKED_RANKS: u64 = 3;

impl<M: Machine> Ranges<M> {
    /// Records that a look-up has found this record.
    #[inline]
    pub(super) fn record_read(&self, hash: u64, key: &[u8]) {
        if self.accesses.is_enabled() && M::is_key(key) {
            self.accesses.record(hash);
        }
    }

    /// Records the writes of a step.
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
    /// Tracks the use of the store's `keys` keys, or with `None` stops. Call it several times a second.
    pub fn track_access(&self, order: Option<AccessOrder>, keys: u64, now_ms: u64) {
        let (accesses, options) = (&self.core.layer.accesses, self.core.context.options());
        match order {
            Some(order) => accesses.maintain(order, options.memory_bytes, keys, now_ms),
            None => accesses.disable(),
        }
    }

    /// How much a key is worth keeping, below 2^49. 0 means that nothing is known of its use. This is not itself a use.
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
