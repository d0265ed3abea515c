//! Finds the tables that a point read has to ask, with few cache misses.
//!
//! The first bytes of the tables' bounds lie in one array, and the filters of all levels are prefetched together.

use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use super::levels::{LEVELS, TableMeta};
use super::sstable::Table;
use crate::Reader;

/// See the module.
pub(crate) struct Directory<R>([Vec<Listed<R>>; LEVELS]);

/// An open table in its level.
pub(crate) struct Listed<R> {
    /// The prefixes of the keys in its span.
    prefixes: RangeInclusive<u128>,
    pub level: usize,
    pub meta: Arc<TableMeta>,
    pub table: Table<R>,
}

/// The first bytes of a key. Keys whose prefixes differ are in the same order as those.
#[inline]
fn prefix(key: &[u8]) -> u128 {
    let padded = || {
        let mut bytes = [0; size_of::<u128>()];
        bytes[..key.len()].copy_from_slice(key);
        bytes
    };
    u128::from_be_bytes(key.first_chunk().copied().unwrap_or_else(padded))
}

impl<R> Listed<R> {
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

impl<R> Default for Directory<R> {
    fn default() -> Self {
        Self(Default::default())
    }
}

impl<R: Reader> Directory<R> {
    /// Adds the next table in its level's order.
    pub(super) fn push(&mut self, level: usize, meta: &Arc<TableMeta>, table: &Table<R>) {
        let last = match meta.span().end {
            Bound::Included(key) | Bound::Excluded(key) => prefix(key),
            Bound::Unbounded => u128::MAX,
        };
        self.0[level].push(Listed {
            prefixes: prefix(&meta.smallest)..=last,
            level,
            meta: Arc::clone(meta),
            table: table.clone(),
        });
    }

    /// The tables that may have a version of `key` or a range delete over it, newest first.
    #[inline]
    pub(crate) fn candidates(&self, hash: u64, key: &[u8]) -> impl Iterator<Item = &Listed<R>> {
        self.holding(hash, key)
            .filter(move |listed| !listed.table.rules_out(hash))
    }

    /// The tables whose span has `key`, newest first.
    #[inline]
    pub(crate) fn holding(&self, hash: u64, key: &[u8]) -> impl Iterator<Item = &Listed<R>> {
        let (prefix, [level_0, sorted @ ..]) = (prefix(key), &self.0);
        let upper = level_0
            .iter()
            .filter(move |listed| listed.prefixes.contains(&prefix));
        upper
            .clone()
            .for_each(|listed| listed.table.prefetch_filter(hash));
        let lower = sorted.each_ref().map(|level| {
            let at = level.partition_point(|listed| listed.ends_before(prefix, key));
            level
                .get(at)
                .inspect(|listed| listed.table.prefetch_filter(hash))
        });
        upper
            .chain(lower.into_iter().flatten())
            .filter(move |listed| {
                !(listed.starts_after(prefix, key) || listed.ends_before(prefix, key))
            })
    }
}

#[cfg(test)]
mod tests {
    use crate::record::hash_key;
    use crate::sim::TestRuntime;
    use crate::{Db, MemoryStorage, Options};

    #[test]
    fn tables_match_the_levels_whatever_keys_have_in_common() {
        for common in [0, 14, 15, 16, 40] {
            // Trailing zeros look like the padding of a prefix.
            let key = |n: usize| [vec![b'k'; common], vec![(n / 3) as u8], vec![0; n % 3]].concat();
            let runtime = TestRuntime::new(1);
            let options = Options {
                memtable_bytes: Some(4096),
                compress: false,
                ..Options::default()
            };
            let db = runtime
                .block_on(Db::open(MemoryStorage::new(), runtime.clone(), options))
                .unwrap();
            for n in 0..600 {
                runtime
                    .block_on(db.put(&key(10 + n * 7 % 600), &[1; 100]))
                    .unwrap();
            }
            runtime.block_on(db.compact()).unwrap();
            for n in [100, 301] {
                runtime.block_on(db.put(&key(n), b"in level 0")).unwrap();
            }
            runtime.block_on(db.flush()).unwrap();
            let view = db.core().tree.view();
            assert!(view.levels.all().count() > 5);

            for key in (0..620).map(key) {
                let found = view.tables.directory.holding(hash_key(&key), &key);
                let expected = view.levels.holding(&key).map(|(_, meta)| meta.id);
                assert!(found.map(|listed| listed.meta.id).eq(expected), "{key:?}");
            }
        }
    }
}
