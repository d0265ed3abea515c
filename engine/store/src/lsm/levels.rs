//! The shape of the tree: which tables exist, at which level, over which keys.
//!
//! A [`Levels`] is one immutable version; readers hold it while an [`Edit`] makes the next. Nothing here
//! opens a table or does I/O: everything is decided from [`TableMeta`], which the manifest keeps.

use std::cmp::Reverse;
use std::ops::{Deref, Range};
use std::sync::Arc;

pub use super::span::Span;
pub use super::table_meta::{Deadlines, TableMeta, ValuesFile, ValuesRef};
use crate::sorted::{SortedMap, SortedSet, sort_cold, sort_cold_by_key};
use crate::storage::Object;
use crate::{Error, Result};

/// How many levels there are, level 0 included.
pub const LEVELS: usize = 7;

/// The deepest level.
pub const LAST: usize = LEVELS - 1;

/// How much of one file of large values is still used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValuesUse {
    /// Bytes in it.
    pub bytes: u64,
    /// Bytes that tables refer to.
    pub referenced: u64,
    /// Tables that refer to it.
    pub referrers: u64,
}

impl ValuesUse {
    /// Bytes that nothing refers to.
    pub fn garbage(&self) -> u64 {
        self.bytes.saturating_sub(self.referenced)
    }
}

/// A step from one version to the next. A table that is removed and added again has moved.
#[derive(Clone, Debug, Default)]
pub struct Edit {
    /// Ids of tables to remove.
    pub remove: Vec<u64>,
    /// Tables to add, and their level.
    pub add: Vec<(usize, Arc<TableMeta>)>,
    /// Files of large values to add.
    pub values: Vec<ValuesFile>,
}

impl Edit {
    /// The files that it adds.
    pub fn added(&self) -> Vec<Object> {
        let tables = self.add.iter().map(|(_, table)| table.id);
        let values = self.values.iter().map(|file| file.id);
        tables.chain(values).map(Object::Table).collect()
    }
}

/// What an [`Edit`] made.
#[derive(Clone, Debug)]
pub struct Applied {
    /// The next version.
    pub levels: Levels,
    /// Files of large values that no table refers to any more: to be removed once no reader holds an earlier version.
    pub dead_values: Vec<u64>,
}

/// One version of the tree. Cloning shares.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Levels {
    levels: [Arc<Vec<Arc<TableMeta>>>; LEVELS],
    bytes: [u64; LEVELS],
    values: Arc<SortedMap<u64, ValuesUse>>,
}

/// Tables that are sorted by key and do not overlap. Shares the list of the level that it is a part of.
#[derive(Clone, Debug)]
pub(crate) struct SortedRun {
    level: Arc<Vec<Arc<TableMeta>>>,
    part: Range<usize>,
}

impl From<Vec<Arc<TableMeta>>> for SortedRun {
    fn from(tables: Vec<Arc<TableMeta>>) -> Self {
        Self {
            part: 0..tables.len(),
            level: Arc::new(tables),
        }
    }
}

impl Deref for SortedRun {
    type Target = [Arc<TableMeta>];

    fn deref(&self) -> &Self::Target {
        &self.level[self.part.clone()]
    }
}

const CHECKING: &str = "checking the levels";

impl Levels {
    /// The tables of a level: level 0 newest first, the others by key.
    ///
    /// # Panics
    /// If there is no such level.
    pub fn tables(&self, level: usize) -> &[Arc<TableMeta>] {
        &self.levels[level]
    }

    /// Every table with its level.
    pub fn all(&self) -> impl Iterator<Item = (usize, &Arc<TableMeta>)> {
        self.levels
            .iter()
            .enumerate()
            .flat_map(|(level, tables)| tables.iter().map(move |table| (level, table)))
    }

    /// Files of large values, by id.
    pub fn values(&self) -> &SortedMap<u64, ValuesUse> {
        &self.values
    }

    /// Bytes in a level's tables.
    pub fn bytes(&self, level: usize) -> u64 {
        self.bytes[level]
    }

    /// Bytes in all tables and files of large values.
    pub fn total_bytes(&self) -> u64 {
        let values = self.values.values().map(|file| file.bytes);
        self.bytes
            .iter()
            .copied()
            .chain(values)
            .fold(0, u64::saturating_add)
    }

    /// The read cost of level 0 in sorted runs: the largest number of its tables that hold the same key. Where ranges
    /// arrive whole there are many tables beside each other, which cost a comparison each.
    pub fn level_0_runs(&self) -> usize {
        const BESIDE: usize = 8;
        let mut tables: Vec<Span<'_>> = self.levels[0].iter().map(|table| table.span()).collect();
        sort_cold_by_key(&mut tables, |span| span.start);
        let (mut most, mut open) = (0, Vec::<Span<'_>>::new());
        for &span in &tables {
            open.retain(|other| !other.ends_before(span.start));
            open.push(span);
            most = open.len().max(most);
        }
        most.max(tables.len() / BESIDE)
    }

    /// The tables that may hold `key`, in the order to ask them: the first that has a version of the key
    /// has the newest. The reference for `Directory`, which reads use.
    #[cfg(test)]
    pub(crate) fn holding(&self, key: &[u8]) -> impl Iterator<Item = (usize, &Arc<TableMeta>)> {
        self.all()
            .filter(move |(_, table)| table.span().contains(key))
    }

    /// The one table of a level below 0 that may hold `key`.
    pub(crate) fn holder(&self, level: usize, key: &[u8]) -> Option<&Arc<TableMeta>> {
        let tables = &self.levels[level];
        let at = tables.partition_point(|table| table.span().ends_before(key));
        tables.get(at).filter(|table| *table.smallest <= *key)
    }

    /// The tables of a level below 0 that share a key with `span`; a binary search.
    pub fn run(&self, level: usize, span: Span<'_>) -> &[Arc<TableMeta>] {
        &self.levels[level][self.positions_of(level, span)]
    }

    /// As [`Self::run`], without a borrow. `None` if it is empty.
    pub(crate) fn shared_run(&self, level: usize, span: Span<'_>) -> Option<SortedRun> {
        let part = self.positions_of(level, span);
        (!part.is_empty()).then(|| SortedRun {
            level: Arc::clone(&self.levels[level]),
            part,
        })
    }

    fn positions_of(&self, level: usize, span: Span<'_>) -> Range<usize> {
        debug_assert!(level > 0, "level 0 is not sorted by key");
        let tables = &self.levels[level];
        let from = tables.partition_point(|table| table.span().ends_before(span.start));
        let to = tables.partition_point(|table| !span.ends_before(&table.smallest));
        from..to.max(from)
    }

    /// The tables of any level that share a key with `span`, in the level's order.
    pub fn overlapping(&self, level: usize, span: Span<'_>) -> Vec<Arc<TableMeta>> {
        if level > 0 {
            return self.run(level, span).to_vec();
        }
        let tables = self.levels[0].iter();
        tables
            .filter(|table| table.span().overlaps(span))
            .cloned()
            .collect()
    }

    /// The version that an edit results in; an error if it would break an invariant.
    pub fn apply(&self, edit: &Edit) -> Result<Applied> {
        let mut next = self.clone();
        next.remove(&edit.remove)?;
        let values = Arc::make_mut(&mut next.values);
        for file in &edit.values {
            let fresh = ValuesUse {
                bytes: file.bytes,
                referenced: 0,
                referrers: 0,
            };
            if values.insert(file.id, fresh).is_some() {
                return Err(
                    Error::corrupt("updating the levels", "duplicate values file")
                        .on(Object::Table(file.id)),
                );
            }
        }
        for (level, table) in &edit.add {
            next.add(*level, table)?;
        }
        let values = Arc::make_mut(&mut next.values);
        let dead = values.iter().filter(|(_, file)| file.referrers == 0);
        let dead_values: Vec<u64> = dead.map(|(&id, _)| id).collect();
        values.retain(|_, file| file.referrers > 0);
        next.sort();
        next.check_invariants()?;
        Ok(Applied {
            levels: next,
            dead_values,
        })
    }

    fn remove(&mut self, ids: &[u64]) -> Result<()> {
        let mut ids: SortedSet<u64> = ids.iter().copied().collect();
        let values = Arc::make_mut(&mut self.values);
        for (level, tables) in self.levels.iter_mut().enumerate() {
            if !tables.iter().any(|table| ids.contains(&table.id)) {
                continue;
            }
            Arc::make_mut(tables).retain(|table| {
                let goes = ids.remove(&table.id);
                if goes {
                    self.bytes[level] = self.bytes[level].saturating_sub(table.bytes);
                    for used in &table.values {
                        if let Some(file) = values.get_mut(&used.id) {
                            file.referenced = file.referenced.saturating_sub(used.bytes);
                            file.referrers = file.referrers.saturating_sub(1);
                        }
                    }
                }
                !goes
            });
        }
        match ids.first() {
            None => Ok(()),
            Some(&id) => Err(Error::corrupt(
                "updating the levels",
                "SSTable to remove is in no level",
            )
            .on(Object::Table(id))),
        }
    }

    fn add(&mut self, level: usize, table: &Arc<TableMeta>) -> Result<()> {
        let refused =
            |detail| Err(Error::corrupt("updating the levels", detail).on(Object::Table(table.id)));
        let Some(tables) = self.levels.get_mut(level) else {
            return refused("no such level");
        };
        let values = Arc::make_mut(&mut self.values);
        for used in &table.values {
            let Some(file) = values.get_mut(&used.id) else {
                return refused("SSTable refers to a missing values file");
            };
            file.referenced = file.referenced.saturating_add(used.bytes);
            file.referrers += 1;
        }
        self.bytes[level] = self.bytes[level].saturating_add(table.bytes);
        Arc::make_mut(tables).push(Arc::clone(table));
        Ok(())
    }

    fn sort(&mut self) {
        let (first, rest) = self.levels.split_at_mut(1);
        // Sorting is stable and levels are nearly sorted, but a level that did not change stays shared.
        for tables in first {
            if !tables.is_sorted_by(|a, b| age(a) >= age(b)) {
                sort_cold_by_key(Arc::make_mut(tables).as_mut_slice(), |table| {
                    Reverse(age(table))
                });
            }
        }
        for tables in rest {
            if !tables.is_sorted_by(|a, b| a.smallest <= b.smallest) {
                sort_by_smallest_key(Arc::make_mut(tables).as_mut_slice());
            }
        }
    }

    /// Checks every invariant of this type; the error names the table that breaks one.
    pub fn check_invariants(&self) -> Result<()> {
        let mut referenced: SortedMap<u64, (u64, u64)> = SortedMap::new();
        for (_, table) in self.all() {
            table.check()?;
            for used in &table.values {
                let sum = referenced.entry(used.id).or_default();
                *sum = (sum.0.saturating_add(used.bytes), sum.1 + 1);
            }
        }
        let mut ids: Vec<u64> = self.all().map(|(_, table)| table.id).collect();
        sort_cold(&mut ids, Ord::cmp);
        if let Some(twice) = ids.windows(2).find(|pair| pair[0] == pair[1]) {
            let detail = "duplicate SSTable";
            return Err(Error::corrupt(CHECKING, detail).on(Object::Table(twice[0])));
        }
        self.check_order()?;
        for (&id, file) in self.values.iter() {
            if ids.binary_search(&id).is_ok() {
                let detail = "values file and SSTable share an ID";
                return Err(Error::corrupt(CHECKING, detail).on(Object::Table(id)));
            }
            if referenced.remove(&id) != Some((file.referenced, file.referrers)) {
                let detail = "wrong reference count for values file";
                return Err(Error::corrupt(CHECKING, detail).on(Object::Table(id)));
            }
        }
        match referenced.first_key_value() {
            None => Ok(()),
            Some((&id, _)) => Err(
                Error::corrupt(CHECKING, "referenced values file is missing").on(Object::Table(id)),
            ),
        }
    }

    fn check_order(&self) -> Result<()> {
        let clash = |level: usize, a: &TableMeta, b: &TableMeta, how: &str| {
            let detail = format!("SSTables {} and {} in level {level} {how}", a.id, b.id);
            Err(Error::corrupt(CHECKING, detail).on(Object::Table(b.id)))
        };
        for (i, newer) in self.levels[0].iter().enumerate() {
            for older in &self.levels[0][i + 1..] {
                if age(newer) < age(older) {
                    return clash(0, newer, older, "are out of order");
                }
                let mixed = older.largest_seq >= newer.smallest_seq;
                if mixed && newer.span().overlaps(older.span()) {
                    return clash(0, newer, older, "overlap in keys and sequence numbers");
                }
            }
        }
        for level in 1..LEVELS {
            for pair in self.levels[level].windows(2) {
                if !pair[0].span().ends_before(&pair[1].smallest) {
                    return clash(level, &pair[0], &pair[1], "overlap");
                }
            }
        }
        Ok(())
    }
}

/// Sorts tables by their smallest keys.
pub(in crate::lsm) fn sort_by_smallest_key(tables: &mut [Arc<TableMeta>]) {
    sort_cold(tables, |a, b| a.smallest.cmp(&b.smallest));
}

/// What level 0 is sorted by, newest first.
fn age(table: &TableMeta) -> (u64, u64) {
    (table.largest_seq, table.id)
}

#[cfg(test)]
pub(crate) mod tests;
