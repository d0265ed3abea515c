//! Finds the tables that a point read must check, with few CPU cache misses.
//!
//! The key prefixes of the tables' bounds are stored contiguously, and the filters of all levels are prefetched together.

use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use super::levels::{LEVELS, TableMeta};
use super::sstable::Table;
use crate::Reader;

/// An index of the open tables by level and key range, for point reads.
pub(crate) struct TableDirectory<R>([Vec<DirectoryEntry<R>>; LEVELS]);

pub(crate) struct DirectoryEntry<R> {
    /// The prefixes of the table's lower and upper key bounds.
    prefixes: RangeInclusive<u128>,
    pub level: usize,
    pub meta: Arc<TableMeta>,
    pub table: Table<R>,
}

/// Returns the first 16 bytes of `key` as an integer, zero-padded. If two prefixes differ, they order like their keys.
#[inline]
fn prefix(key: &[u8]) -> u128 {
    let padded = || {
        let mut bytes = [0; size_of::<u128>()];
        bytes[..key.len()].copy_from_slice(key);
        bytes
    };
    u128::from_be_bytes(key.first_chunk().copied().unwrap_or_else(padded))
}

impl<R> DirectoryEntry<R> {
    #[inline]
    fn ends_before(&self, prefix: u128, key: &[u8]) -> bool {
        let last = *self.prefixes.end();
        last < prefix || (last == prefix && self.meta.span().ends_before(key))
    }

    #[inline]
    fn starts_after(&self, prefix: u128, key: &[u8]) -> bool {
        let first = *self.prefixes.start();
        first > prefix || (first == prefix && *self.meta.smallest > *key)
    }
}

impl<R> Default for TableDirectory<R> {
    fn default() -> Self {
        Self(Default::default())
    }
}

impl<R: Reader> TableDirectory<R> {
    /// Appends a table. Tables must be added in their level's order.
    pub(super) fn push(&mut self, level: usize, meta: &Arc<TableMeta>, table: &Table<R>) {
        let last = match meta.span().end {
            Bound::Included(key) | Bound::Excluded(key) => prefix(key),
            Bound::Unbounded => u128::MAX,
        };
        self.0[level].push(DirectoryEntry {
            prefixes: prefix(&meta.smallest)..=last,
            level,
            meta: Arc::clone(meta),
            table: table.clone(),
        });
    }

    /// Returns the tables that may contain a version of `key` or a range delete covering it, newest first.
    #[inline]
    pub(crate) fn candidates(
        &self,
        hash: u64,
        key: &[u8],
    ) -> impl Iterator<Item = &DirectoryEntry<R>> {
        self.covering(hash, key)
            .filter(move |entry| !entry.table.rules_out(hash))
    }

    /// Returns the tables whose key range covers `key`, newest first.
    #[inline]
    pub(crate) fn covering(
        &self,
        hash: u64,
        key: &[u8],
    ) -> impl Iterator<Item = &DirectoryEntry<R>> {
        let (prefix, [level_0, sorted @ ..]) = (prefix(key), &self.0);
        let prefetch = |entry: &DirectoryEntry<R>| entry.table.prefetch_filter(hash);
        let upper = level_0.iter();
        let upper = upper.filter(move |entry| entry.prefixes.contains(&prefix));
        upper.clone().for_each(prefetch);
        let lower = sorted.each_ref().map(|level| {
            let at = level.partition_point(|entry| entry.ends_before(prefix, key));
            level.get(at).inspect(|entry| prefetch(entry))
        });
        let all = upper.chain(lower.into_iter().flatten());
        all.filter(move |entry| {
            !(entry.starts_after(prefix, key) || entry.ends_before(prefix, key))
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::record::hash_key;
    use crate::sim::TestRuntime;
    use crate::{Db, MemoryStorage, Options};

    #[test]
    fn lookups_match_the_levels_for_any_common_prefix_length() {
        for len in [0, 14, 15, 16, 40] {
            // Trailing zeros are indistinguishable from a prefix's padding.
            let key = |n: usize| [vec![b'k'; len], vec![(n / 3) as u8], vec![0; n % 3]].concat();
            let runtime = TestRuntime::new(1);
            let options = Options {
                memtable_bytes: Some(4096),
                compress: false,
                ..Options::default()
            };
            let open = Db::open(MemoryStorage::new(), runtime.clone(), options);
            let db = runtime.block_on(open).unwrap();
            for n in 0..600 {
                let key = key(10 + n * 7 % 600);
                runtime.block_on(db.put(&key, &[1; 100])).unwrap();
            }
            runtime.block_on(db.compact()).unwrap();
            for n in [100, 301] {
                runtime.block_on(db.put(&key(n), b"in level 0")).unwrap();
            }
            runtime.block_on(db.flush()).unwrap();
            let view = db.core().tree.view();
            assert!(view.levels.all().count() > 5);

            for key in (0..620).map(key) {
                let found = view.tables.directory.covering(hash_key(&key), &key);
                let expected = view.levels.covering(&key).map(|(_, meta)| meta.id);
                assert!(found.map(|entry| entry.meta.id).eq(expected), "{key:?}");
            }
        }
    }
}
