//! A fast path for threads that keep reading nonexistent keys.
//!
//! Such a read stalls on memory twice: for its hash table bucket, and then for the SSTables' filters. Checking the filters
//! while the bucket is prefetched saves one stall. That would slow reads of existing keys, so it is tried only after
//! several consecutive misses. The filters' result is valid only if the set of SSTables has not changed meanwhile.

use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use crate::db::tree::Tree;
use crate::memory::Probe;
use crate::record::MAX_SEQ;
use crate::striped::Striped;
use crate::{Runtime, Storage};

const MIN_STREAK: u8 = 4;

/// Per-thread counts of consecutive reads of nonexistent keys. Only a hint.
#[derive(Default)]
pub(in crate::db::tree) struct MissStreaks(Striped<AtomicU8>);

impl MissStreaks {
    #[inline]
    pub(super) fn predicts_miss(&self) -> bool {
        self.0.local().load(Relaxed) >= MIN_STREAK
    }

    #[inline]
    pub(super) fn record(&self, is_miss: bool) {
        let streak = self.0.local();
        let before = streak.load(Relaxed);
        let extended = MIN_STREAK.min(before + 1);
        let after = if is_miss { extended } else { 0 };
        if after != before {
            streak.store(after, Relaxed);
        }
    }
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Whether the filters and the hash table prove that the store has no version of `key`.
    pub(super) fn rules_out(&self, hash: u64, key: &[u8]) -> bool {
        self.memory.prefetch_bucket(hash);
        let view = self.view.borrow();
        let mut tables = view.tables.directory.candidates(hash, key);
        let is_absent = tables.next().is_none()
            && self.memory.probe(hash, key, MAX_SEQ, &mut ()) == Probe::Missing
            // If the view has changed, the key may have been flushed and evicted between the two checks.
            && self.view.borrow().generation == view.generation;
        if is_absent {
            self.context.counters.cold_reads.increment();
        }
        is_absent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::hash_key;
    use crate::sim::TestRuntime;
    use crate::{Db, MemoryStorage, Options};

    #[test]
    fn keys_in_any_layer_are_found_after_a_streak_of_misses() {
        let runtime = TestRuntime::new(1);
        let opening = Db::open(MemoryStorage::new(), runtime.clone(), Options::default());
        let db = runtime.block_on(opening).unwrap();
        let tree = &db.core().tree;
        let get = |key: &[u8]| runtime.block_on(db.get(key)).unwrap();
        for key in [b"a flushed", b"z flushed"] {
            runtime.block_on(db.put(key, b"value")).unwrap();
        }
        runtime.block_on(db.flush()).unwrap();
        tree.memory().evict_all_clean();
        runtime.block_on(db.put(b"unflushed", b"value")).unwrap();
        for key in [b"a flushed", b"z flushed", b"unflushed"] {
            for _ in 0..MIN_STREAK {
                assert_eq!(get(b"missing"), None);
            }
            assert!(tree.miss_streaks.predicts_miss());
            assert!(tree.rules_out(hash_key(b"missing"), b"missing"));
            assert_eq!(get(key).unwrap(), b"value"[..]);
            assert!(!tree.miss_streaks.predicts_miss());
        }
    }
}
