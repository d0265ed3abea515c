//! Looks up one key in the memtables and SSTables, newest first, and tracks the range deletes that cover it.

use std::sync::atomic::Ordering::Acquire;

use super::KeyVersion;
use crate::db::tree::explain::DbTrace;
use crate::db::tree::{Tree, View};
use crate::lsm::directory::DirectoryEntry;
use crate::lsm::sstable::TableRecord;
use crate::record::{Kind, MAX_SEQ, Record};
use crate::{Reader, Result, Runtime, Storage};

/// The state of a lookup after a hash table miss. Range deletes found in one source also apply to all older sources.
pub(super) struct Search<'a> {
    pub(super) hash: u64,
    pub(super) key: &'a [u8],
    pub(super) seq_max: u64,
    /// The visible sequence number at the start. Versions evicted from the hash table afterwards are newer, and an older
    /// one must not be cached in their place.
    pub(super) read_seq: u64,
    /// Whether the memtables may contain range deletes.
    pub(super) has_range_deletes: bool,
    /// The sequence number of the newest range delete that covers the key.
    pub(super) range_delete_seq: u64,
    /// Versions that have expired by this time are not cached in the hash table.
    pub(super) expiry_cutoff_ms: u64,
    /// Whether the version found may be cached in the hash table.
    pub(super) may_fill: bool,
}

impl<'a> Search<'a> {
    /// Starts a search. Must be called before the view is taken.
    #[inline]
    pub(super) fn begin<S: Storage, R: Runtime>(
        tree: &Tree<S, R>,
        hash: u64,
        key: &'a [u8],
        seq_max: u64,
    ) -> Self {
        Self {
            hash,
            key,
            seq_max,
            read_seq: tree.visible_seq.load(Acquire),
            has_range_deletes: tree.unflushed_deletes.may_exist(),
            range_delete_seq: 0,
            expiry_cutoff_ms: 0,
            may_fill: true,
        }
    }

    /// Starts an unpinned search for the newest version. `probed_seq` is the sequence number that was visible before the
    /// hash table miss. A later one would cover writes in a memtable, which this search does not consult.
    #[inline]
    pub(super) fn latest<S: Storage, R: Runtime>(
        tree: &Tree<S, R>,
        hash: u64,
        key: &'a [u8],
        probed_seq: u64,
    ) -> Self {
        Self {
            read_seq: probed_seq,
            ..Self::begin(tree, hash, key, MAX_SEQ)
        }
    }

    /// Searches the memtables for range deletes and, if `for_key` is set, for the key. Returns `Some` if conclusive.
    #[inline]
    pub(super) fn search_memtables<S: Storage, T: DbTrace>(
        &mut self,
        view: &View<S>,
        for_key: bool,
        trace: &mut T,
    ) -> Result<Option<Option<KeyVersion>>> {
        if !for_key && !self.has_range_deletes {
            return Ok(None);
        }
        // Unlike an SSTable, a memtable may contain part of an entry that is still being applied.
        let max_delete_seq = self.seq_max.min(self.read_seq);
        for memtable in view.memtables() {
            if self.has_range_deletes {
                let covering = (memtable.range_deletes()).covering_seq(self.key, max_delete_seq);
                self.range_delete_seq = self.range_delete_seq.max(covering);
            }
            if !for_key {
                continue;
            }
            let record = memtable.get(self.key, self.seq_max);
            trace.on_memtable_lookup(memtable.id, record.is_some());
            if let Some(record) = record {
                return match record.seq < self.range_delete_seq {
                    true => Ok(Some(None)),
                    false => KeyVersion::in_memtable(record).map(Some),
                };
            }
        }
        Ok(None)
    }

    /// Records the range deletes of an SSTable, and returns whether to search it. SSTables are visited newest first;
    /// `false` means that no older version can be visible.
    #[inline]
    pub(super) fn enter_table<R: Reader, T: DbTrace>(
        &mut self,
        entry: &DirectoryEntry<R>,
        trace: &mut T,
    ) -> bool {
        if self.range_delete_seq > entry.meta.largest_seq && entry.level > 0 {
            return false;
        }
        for range in entry.table.range_deletes() {
            if range.seq <= self.seq_max && range.covers(self.key) {
                self.range_delete_seq = self.range_delete_seq.max(range.seq);
            }
        }
        trace.on_table_lookup(entry.meta.id, entry.level);
        true
    }

    /// Completes the search with the version found in an SSTable, and caches it in the hash table if that is safe.
    pub(super) fn finish<S: Storage, R: Runtime>(
        &self,
        tree: &Tree<S, R>,
        found: TableRecord,
        table: u64,
    ) -> Result<Option<KeyVersion>> {
        if found.seq < self.range_delete_seq {
            return Ok(None);
        }
        let is_alive = found.deadline_ms == 0 || found.deadline_ms > self.expiry_cutoff_ms;
        if matches!(found.kind, Kind::Put(_))
            && self.range_delete_seq == 0
            && self.may_fill
            && is_alive
        {
            let record = Record {
                key: self.key,
                seq: found.seq,
                kind: found.kind,
                deadline_ms: found.deadline_ms,
                value: &found.value,
            };
            (tree.memory).fill(self.hash, &record, self.read_seq.min(self.seq_max));
        }
        KeyVersion::new(found.kind, found.deadline_ms, found.value, table)
    }

    /// Searches the SSTables without blocking. Returns `None` if a block is not cached.
    #[inline]
    pub(super) fn try_search_tables<S: Storage, R: Runtime>(
        &mut self,
        tree: &Tree<S, R>,
        view: &View<S>,
    ) -> Option<Result<Option<KeyVersion>>> {
        tree.memory.prefetch_admission(self.hash);
        for entry in view.tables.directory.candidates(self.hash, self.key) {
            if !self.enter_table(entry, &mut ()) {
                break;
            }
            let DirectoryEntry { meta, table, .. } = entry;
            match table.try_get(self.hash, self.key, self.seq_max, &mut ())? {
                Ok(Some(found)) => return Some(self.finish(tree, found, meta.id)),
                Ok(None) => {}
                Err(error) => return Some(Err(error)),
            }
        }
        Some(Ok(None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::db::tree::read::MemoryLookup;
    use crate::lsm::trace::Trace;
    use crate::sim::TestRuntime;
    use crate::{Db, MemoryStorage, Options};

    /// Large enough to be separated, so that it leaves the hash table when it is flushed.
    const NEW_VALUE: [u8; 9000] = [2; 9000];

    /// Simulates a write and a flush by other threads while a reader is preempted.
    struct RacingWriter<'a>(&'a TestRuntime, &'a Db<MemoryStorage, TestRuntime>);

    impl Trace for RacingWriter<'_> {}

    impl DbTrace for RacingWriter<'_> {
        fn on_hash_lookup(&mut self, lookup: &MemoryLookup) {
            assert!(matches!(lookup, MemoryLookup::Miss));
            self.0.block_on(self.1.put(b"key", &NEW_VALUE)).unwrap();
        }

        fn on_table_lookup(&mut self, _table: u64, _level: usize) {
            self.0.block_on(self.1.flush()).unwrap();
            self.0.run_until_idle();
        }
    }

    #[test]
    fn a_read_racing_with_a_write_does_not_cache_the_stale_value() {
        let runtime = TestRuntime::new(1);
        let opening = Db::open(MemoryStorage::new(), runtime.clone(), Options::default());
        let db = runtime.block_on(opening).unwrap();
        runtime.block_on(db.put(b"key", b"old")).unwrap();
        runtime.block_on(db.flush()).unwrap();
        runtime.run_until_idle();
        let tree = &db.core().tree;
        tree.memory().evict_all_clean();

        let mut racing_writer = RacingWriter(&runtime, &db);
        futures_lite::future::block_on(tree.find_latest(b"key", &mut racing_writer)).unwrap();

        let value = runtime.block_on(db.get(b"key")).unwrap().unwrap();
        assert_eq!(value.len(), NEW_VALUE.len());
    }
}
