//! Looks up one key in the memtables and SSTables, newest first, and tracks the range deletes that cover it.

use std::sync::atomic::Ordering::Acquire;

use super::Found;
use crate::db::tree::Tree;
use crate::db::tree::explain::DbTrace;
use crate::db::tree::view::View;
use crate::lsm::directory::Listed;
use crate::lsm::levels::TableMeta;
use crate::lsm::sstable::{self, Table};
use crate::record::{Kind, Record, SEQ_MAX};
use crate::{Reader, Result, Runtime, Storage};

/// The state of one read below the hash table: what holds for a memtable holds for every older source.
pub(super) struct Search<'a> {
    pub(super) hash: u64,
    pub(super) key: &'a [u8],
    pub(super) seq_max: u64,
    /// A version that is evicted from the hash table later is newer than this; an older one must not be filled over it.
    pub(super) read_seq: u64,
    /// Whether range deletes may be in memtables.
    pub(super) ranges: bool,
    /// The newest range delete over the key.
    pub(super) hidden_below: u64,
    /// Versions that have expired by then are not filled.
    pub(super) fill_alive_ms: u64,
}

impl<'a> Search<'a> {
    /// To be called before the view is taken.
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
            read_seq: tree.visible.load(Acquire),
            ranges: tree.unflushed_ranges.any(),
            hidden_below: 0,
            fill_alive_ms: 0,
        }
    }

    /// A search for the newest version, by a reader without a pin. `probed_seq` was visible before it missed in the hash
    /// table. A later number would vouch for writes that are in a memtable, which this search does not ask.
    #[inline]
    pub(super) fn latest<S: Storage, R: Runtime>(
        tree: &Tree<S, R>,
        hash: u64,
        key: &'a [u8],
        probed_seq: u64,
    ) -> Self {
        Self {
            read_seq: probed_seq,
            ..Self::begin(tree, hash, key, SEQ_MAX)
        }
    }

    /// Asks the memtables: for the key (if the hash table said that they know more) and for range deletes.
    /// `Some` if they decide.
    #[inline]
    pub(super) fn ask_memtables<S: Storage, T: DbTrace>(
        &mut self,
        view: &View<S>,
        for_key: bool,
        trace: &mut T,
    ) -> Result<Option<Option<Found>>> {
        if !for_key && !self.ranges {
            return Ok(None);
        }
        // Unlike a table, a memtable may hold a part of an entry that is still being applied.
        let ranges_upto = self.seq_max.min(self.read_seq);
        for memtable in view.memtables() {
            if self.ranges {
                let covering = memtable.range_deletes().covering_seq(self.key, ranges_upto);
                self.hidden_below = self.hidden_below.max(covering);
            }
            if !for_key {
                continue;
            }
            let record = memtable.get(self.key, self.seq_max);
            trace.memtable_asked(memtable.id, record.is_some());
            if let Some(record) = record {
                return if record.seq < self.hidden_below {
                    Ok(Some(None))
                } else {
                    Found::in_memtable(record).map(Some)
                };
            }
        }
        Ok(None)
    }

    /// Whether `table` is to be asked. Tables come from the newest to the oldest; `false` means that
    /// nothing further down can be visible.
    #[inline]
    pub(super) fn enter<R: Reader, T: DbTrace>(
        &mut self,
        table: &Table<R>,
        meta: &TableMeta,
        level: usize,
        trace: &mut T,
    ) -> bool {
        if self.hidden_below > meta.largest_seq && level > 0 {
            return false;
        }
        for range in table.range_deletes() {
            if range.seq <= self.seq_max && range.covers(self.key) {
                self.hidden_below = self.hidden_below.max(range.seq);
            }
        }
        trace.table_asked(meta.id, level);
        true
    }

    /// Evaluates the version that a table had, and fills it into the hash table if that is allowed.
    pub(super) fn end<S: Storage, R: Runtime>(
        &self,
        tree: &Tree<S, R>,
        found: sstable::Found,
        table: u64,
    ) -> Result<Option<Found>> {
        if found.seq < self.hidden_below {
            return Ok(None);
        }
        let is_alive = found.deadline_ms == 0 || found.deadline_ms > self.fill_alive_ms;
        if matches!(found.kind, Kind::Put(_))
            && self.hidden_below == 0
            && self.seq_max >= self.read_seq
            && is_alive
        {
            let record = Record {
                key: self.key,
                seq: found.seq,
                kind: found.kind,
                deadline_ms: found.deadline_ms,
                value: &found.value,
            };
            tree.memory.fill(self.hash, &record, self.read_seq);
        }
        Found::new(found.kind, found.deadline_ms, found.value, table)
    }

    /// Asks the tables, without waiting: `None` if a block is not cached.
    #[inline]
    pub(super) fn tables_now<S: Storage, R: Runtime>(
        &mut self,
        tree: &Tree<S, R>,
        view: &View<S>,
    ) -> Option<Result<Option<Found>>> {
        tree.memory.prefetch_admission(self.hash);
        for Listed {
            level, meta, table, ..
        } in view.tables.directory.candidates(self.hash, self.key)
        {
            if !self.enter(table, meta, *level, &mut ()) {
                break;
            }
            match table.get_now(self.hash, self.key, self.seq_max, &mut ())? {
                Ok(Some(found)) => return Some(self.end(tree, found, meta.id)),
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
    use crate::db::tree::read::Known;
    use crate::lsm::trace::Trace;
    use crate::sim::TestRuntime;
    use crate::{Db, MemoryStorage, Options};

    /// Large enough to be separated, so that it leaves the hash table when it is flushed.
    const NEW_VALUE: [u8; 9000] = [2; 9000];

    /// Does what other threads may do while a reader is preempted.
    struct Overtaker<'a>(&'a TestRuntime, &'a Db<MemoryStorage, TestRuntime>);

    impl Trace for Overtaker<'_> {}

    impl DbTrace for Overtaker<'_> {
        fn memory_asked(&mut self, known: &Known) {
            assert!(matches!(known, Known::Cold));
            self.0.block_on(self.1.put(b"key", &NEW_VALUE)).unwrap();
        }

        fn table_asked(&mut self, _table: u64, _level: usize) {
            self.0.block_on(self.1.flush()).unwrap();
            self.0.run_until_idle();
        }
    }

    #[test]
    fn a_read_that_a_write_overtakes_does_not_cache_the_old_value() {
        let runtime = TestRuntime::new(1);
        let opening = Db::open(MemoryStorage::new(), runtime.clone(), Options::default());
        let db = runtime.block_on(opening).unwrap();
        runtime.block_on(db.put(b"key", b"old")).unwrap();
        runtime.block_on(db.flush()).unwrap();
        runtime.run_until_idle();
        let tree = &db.core().tree;
        tree.memory().clear_clean();

        let mut overtaker = Overtaker(&runtime, &db);
        futures_lite::future::block_on(tree.find_latest(b"key", &mut overtaker)).unwrap();

        let value = runtime.block_on(db.get(b"key")).unwrap().unwrap();
        assert_eq!(value.len(), NEW_VALUE.len());
    }
}
