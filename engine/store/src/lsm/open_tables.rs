//! The open tables of one version of the levels.

use hashbrown::HashMap;

use super::directory::TableDirectory;
use super::levels::Levels;
use super::sstable::Table;
use crate::record::RangeDelete;
use crate::{Error, ErrorKind, Object, Reader, Result};

/// A map keyed by object id, with a hasher that is deterministic and fast on small integers.
pub(crate) type IdMap<T> = HashMap<u64, T, foldhash::fast::FixedState>;

/// An immutable set of open tables; each change creates a new set.
pub(crate) struct OpenTables<R> {
    by_id: IdMap<Table<R>>,
    pub directory: TableDirectory<R>,
    /// The few tables that contain range deletes, listed separately because every scan needs them.
    with_range_deletes: Vec<Table<R>>,
}

impl<R> Default for OpenTables<R> {
    fn default() -> Self {
        Self {
            by_id: IdMap::default(),
            directory: TableDirectory::default(),
            with_range_deletes: Vec::new(),
        }
    }
}

impl<R: Reader> OpenTables<R> {
    /// Returns the set for `levels`, each of whose tables must be in `self` or in `opened`.
    pub(crate) fn updated(&self, levels: &Levels, opened: Vec<Table<R>>) -> Self {
        let opened = opened.into_iter().map(|table| (table.id(), table));
        let opened: IdMap<_> = opened.collect();
        let mut next = Self::default();
        for (level, meta) in levels.all() {
            let table = opened.get(&meta.id).or_else(|| self.by_id.get(&meta.id));
            debug_assert!(table.is_some(), "every live table is open");
            let Some(table) = table else { continue };
            next.by_id.insert(meta.id, table.clone());
            next.directory.push(level, meta, table);
            if meta.range_deletes > 0 {
                next.with_range_deletes.push(table.clone());
            }
        }
        next
    }

    pub(crate) fn contains(&self, id: u64) -> bool {
        self.by_id.contains_key(&id)
    }

    #[inline]
    pub(crate) fn get(&self, id: u64) -> Result<&Table<R>> {
        self.by_id.get(&id).ok_or_else(|| {
            let detail = "SSTable is in the manifest but not open";
            Error::new(ErrorKind::Missing, "reading", detail).on(Object::Table(id))
        })
    }

    /// Iterates over the range deletes of all tables.
    pub(crate) fn range_deletes(&self) -> impl Iterator<Item = &RangeDelete> {
        let tables = self.with_range_deletes.iter();
        tables.flat_map(Table::range_deletes)
    }
}
