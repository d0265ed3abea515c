//! The tree's structure: its tables, with their levels and key ranges.
//!
//! A [`Levels`] is an immutable version, which readers hold while an [`Edit`] produces the next. This module opens no
//! tables and does no I/O: it relies only on the [`TableMeta`] stored in the manifest.

use std::cmp::Reverse;
use std::ops::{Deref, Range};
use std::sync::Arc;

pub use super::span::Span;
pub use super::table_meta::{DeadlineStats, TableMeta, ValuesFile, ValuesFileRef};
use crate::sorted::{SortedMap, SortedSet, sort_cold, sort_cold_by_key};
use crate::storage::Object;
use crate::{Error, Result};

/// The number of levels, including level 0.
pub const LEVELS: usize = 7;

/// The index of the bottommost level.
pub const LAST_LEVEL: usize = LEVELS - 1;

/// The size of a values file, and how much of it is still referenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValuesUsage {
    /// The file's size.
    pub bytes: u64,
    /// The bytes that tables reference.
    pub referenced_bytes: u64,
    /// The number of tables that reference the file.
    pub ref_count: u64,
}

impl ValuesUsage {
    /// Returns the number of unreferenced bytes.
    pub fn garbage(&self) -> u64 {
        self.bytes.saturating_sub(self.referenced_bytes)
    }
}

/// A version edit: the difference between one version and the next. Removing and re-adding a table moves it.
#[derive(Clone, Debug, Default)]
pub struct Edit {
    /// Ids of tables to remove.
    pub remove: Vec<u64>,
    /// Tables to add, and their level.
    pub add: Vec<(usize, Arc<TableMeta>)>,
    /// Values files to add.
    pub values: Vec<ValuesFile>,
}

impl Edit {
    /// Returns the files that the edit adds.
    pub fn added_files(&self) -> Vec<Object> {
        let tables = self.add.iter().map(|(_, table)| table.id);
        let values = self.values.iter().map(|file| file.id);
        tables.chain(values).map(Object::Table).collect()
    }
}

/// The result of applying an [`Edit`].
#[derive(Clone, Debug)]
pub struct EditResult {
    /// The next version.
    pub levels: Levels,
    /// Values files that are no longer referenced. They can be deleted once no reader holds an earlier version.
    pub dead_values: Vec<u64>,
}

/// An immutable version of the tree. Clones share their data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Levels {
    levels: [Arc<Vec<Arc<TableMeta>>>; LEVELS],
    bytes: [u64; LEVELS],
    values: Arc<SortedMap<u64, ValuesUsage>>,
}

/// Non-overlapping tables sorted by key, as a slice of a level's shared table list.
#[derive(Clone, Debug)]
pub(crate) struct SortedRun {
    level: Arc<Vec<Arc<TableMeta>>>,
    indices: Range<usize>,
}

impl From<Vec<Arc<TableMeta>>> for SortedRun {
    fn from(tables: Vec<Arc<TableMeta>>) -> Self {
        Self {
            indices: 0..tables.len(),
            level: Arc::new(tables),
        }
    }
}

impl Deref for SortedRun {
    type Target = [Arc<TableMeta>];

    fn deref(&self) -> &Self::Target {
        &self.level[self.indices.clone()]
    }
}

const CHECK_CONTEXT: &str = "checking the levels";
const UPDATE_CONTEXT: &str = "updating the levels";

fn corrupt(operation: &'static str, detail: &str, id: u64) -> Error {
    Error::corrupt(operation, detail).on(Object::Table(id))
}

impl Levels {
    /// Returns the tables of a level: newest first in level 0, in key order otherwise.
    ///
    /// # Panics
    /// If there is no such level.
    pub fn tables(&self, level: usize) -> &[Arc<TableMeta>] {
        &self.levels[level]
    }

    /// Iterates over all tables with their levels.
    pub fn all(&self) -> impl Iterator<Item = (usize, &Arc<TableMeta>)> {
        let levels = self.levels.iter().enumerate();
        levels.flat_map(|(level, tables)| tables.iter().map(move |table| (level, table)))
    }

    /// Returns the values files by id.
    pub fn values(&self) -> &SortedMap<u64, ValuesUsage> {
        &self.values
    }

    /// Returns the total size of a level's tables.
    pub fn bytes(&self, level: usize) -> u64 {
        self.bytes[level]
    }

    /// Returns the total size of all tables and values files.
    pub fn total_bytes(&self) -> u64 {
        let tables = self.bytes.iter().copied();
        let values = self.values.values().map(|file| file.bytes);
        tables.chain(values).fold(0, u64::saturating_add)
    }

    /// Returns the read cost of level 0 in sorted runs: the maximum number of tables that overlap one key. Ingesting whole
    /// ranges creates many disjoint tables, which cost a comparison each, so every eight tables count as at least one run.
    pub fn level_0_runs(&self) -> usize {
        const TABLES_PER_RUN: usize = 8;
        let mut tables: Vec<Span<'_>> = self.levels[0].iter().map(|table| table.span()).collect();
        sort_cold_by_key(&mut tables, |span| span.start);
        let (mut max_overlap, mut active) = (0, Vec::<Span<'_>>::new());
        for &span in &tables {
            active.retain(|other| !other.ends_before(span.start));
            active.push(span);
            max_overlap = active.len().max(max_overlap);
        }
        max_overlap.max(tables.len() / TABLES_PER_RUN)
    }

    /// Returns the tables that may contain `key` in lookup order: the first with a version of the key has the newest. The
    /// reference implementation for `TableDirectory`, which reads use.
    #[cfg(test)]
    pub(crate) fn covering(&self, key: &[u8]) -> impl Iterator<Item = (usize, &Arc<TableMeta>)> {
        self.all()
            .filter(move |(_, table)| table.span().contains(key))
    }

    /// Returns the only table in `level` that may contain `key`. Not for level 0.
    pub(crate) fn covering_table(&self, level: usize, key: &[u8]) -> Option<&Arc<TableMeta>> {
        let tables = &self.levels[level];
        let at = tables.partition_point(|table| table.span().ends_before(key));
        tables.get(at).filter(|table| *table.smallest <= *key)
    }

    /// Returns the tables in `level` that overlap `span`, by binary search. Not for level 0.
    pub fn overlapping_run(&self, level: usize, span: Span<'_>) -> &[Arc<TableMeta>] {
        &self.levels[level][self.overlapping_indices(level, span)]
    }

    /// Like [`Self::overlapping_run`], but returns an owned run, or `None` if it is empty.
    pub(crate) fn shared_run(&self, level: usize, span: Span<'_>) -> Option<SortedRun> {
        let indices = self.overlapping_indices(level, span);
        (!indices.is_empty()).then(|| SortedRun {
            level: Arc::clone(&self.levels[level]),
            indices,
        })
    }

    fn overlapping_indices(&self, level: usize, span: Span<'_>) -> Range<usize> {
        debug_assert!(level > 0, "level 0 is not sorted by key");
        let tables = &self.levels[level];
        let from = tables.partition_point(|table| table.span().ends_before(span.start));
        let to = tables.partition_point(|table| !span.ends_before(&table.smallest));
        from..to.max(from)
    }

    /// Returns the tables in `level`, which may be 0, that overlap `span`, in the level's order.
    pub fn overlapping(&self, level: usize, span: Span<'_>) -> Vec<Arc<TableMeta>> {
        if level > 0 {
            return self.overlapping_run(level, span).to_vec();
        }
        let tables = self.levels[0].iter();
        let overlapping = tables.filter(|table| table.span().overlaps(span));
        overlapping.cloned().collect()
    }

    /// Applies `edit` and returns the next version. Fails if the edit would violate an invariant.
    pub fn apply(&self, edit: &Edit) -> Result<EditResult> {
        let mut next = self.clone();
        next.remove(&edit.remove)?;
        let values = Arc::make_mut(&mut next.values);
        for file in &edit.values {
            let usage = ValuesUsage {
                bytes: file.bytes,
                referenced_bytes: 0,
                ref_count: 0,
            };
            if values.insert(file.id, usage).is_some() {
                return Err(corrupt(UPDATE_CONTEXT, "duplicate values file", file.id));
            }
        }
        for (level, table) in &edit.add {
            next.add(*level, table)?;
        }
        let values = Arc::make_mut(&mut next.values);
        let dead = values.iter().filter(|(_, file)| file.ref_count == 0);
        let dead_values: Vec<u64> = dead.map(|(&id, _)| id).collect();
        values.retain(|_, file| file.ref_count > 0);
        next.sort();
        next.check_invariants()?;
        Ok(EditResult {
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
                let removed = ids.remove(&table.id);
                if removed {
                    self.bytes[level] = self.bytes[level].saturating_sub(table.bytes);
                    for used in &table.values {
                        if let Some(file) = values.get_mut(&used.id) {
                            file.referenced_bytes =
                                file.referenced_bytes.saturating_sub(used.bytes);
                            file.ref_count = file.ref_count.saturating_sub(1);
                        }
                    }
                }
                !removed
            });
        }
        match ids.first() {
            None => Ok(()),
            Some(&id) => Err(corrupt(
                UPDATE_CONTEXT,
                "SSTable to remove is in no level",
                id,
            )),
        }
    }

    fn add(&mut self, level: usize, table: &Arc<TableMeta>) -> Result<()> {
        let reject = |detail| Err(corrupt(UPDATE_CONTEXT, detail, table.id));
        let Some(tables) = self.levels.get_mut(level) else {
            return reject("no such level");
        };
        let values = Arc::make_mut(&mut self.values);
        for used in &table.values {
            let Some(file) = values.get_mut(&used.id) else {
                return reject("SSTable refers to a missing values file");
            };
            file.referenced_bytes = file.referenced_bytes.saturating_add(used.bytes);
            file.ref_count += 1;
        }
        self.bytes[level] = self.bytes[level].saturating_add(table.bytes);
        Arc::make_mut(tables).push(Arc::clone(table));
        Ok(())
    }

    fn sort(&mut self) {
        let [level_0, rest @ ..] = &mut self.levels;
        // Check the order first, so that unchanged levels stay shared. The sort is stable, and levels are nearly sorted.
        if !level_0.is_sorted_by(|a, b| recency(a) >= recency(b)) {
            let tables = Arc::make_mut(level_0).as_mut_slice();
            sort_cold_by_key(tables, |table| Reverse(recency(table)));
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
        let reject = |detail, id| Err(corrupt(CHECK_CONTEXT, detail, id));
        let mut ids: Vec<u64> = self.all().map(|(_, table)| table.id).collect();
        sort_cold(&mut ids, Ord::cmp);
        if let Some(duplicate) = ids.windows(2).find(|pair| pair[0] == pair[1]) {
            return reject("duplicate SSTable", duplicate[0]);
        }
        self.check_order()?;
        for (&id, file) in self.values.iter() {
            if ids.binary_search(&id).is_ok() {
                return reject("values file and SSTable share an ID", id);
            }
            if referenced.remove(&id) != Some((file.referenced_bytes, file.ref_count)) {
                return reject("wrong reference count for values file", id);
            }
        }
        match referenced.first_key_value() {
            None => Ok(()),
            Some((&id, _)) => reject("referenced values file is missing", id),
        }
    }

    fn check_order(&self) -> Result<()> {
        let violation = |level: usize, a: &TableMeta, b: &TableMeta, problem: &str| {
            let detail = format!("SSTables {} and {} in level {level} {problem}", a.id, b.id);
            Err(corrupt(CHECK_CONTEXT, &detail, b.id))
        };
        for (i, newer) in self.levels[0].iter().enumerate() {
            for older in &self.levels[0][i + 1..] {
                if recency(newer) < recency(older) {
                    return violation(0, newer, older, "are out of order");
                }
                let seqs_overlap = older.largest_seq >= newer.smallest_seq;
                if seqs_overlap && newer.span().overlaps(older.span()) {
                    return violation(0, newer, older, "overlap in keys and sequence numbers");
                }
            }
        }
        for level in 1..LEVELS {
            for pair in self.levels[level].windows(2) {
                if !pair[0].span().ends_before(&pair[1].smallest) {
                    return violation(level, &pair[0], &pair[1], "overlap");
                }
            }
        }
        Ok(())
    }
}

pub(in crate::lsm) fn sort_by_smallest_key(tables: &mut [Arc<TableMeta>]) {
    sort_cold(tables, |a, b| a.smallest.cmp(&b.smallest));
}

/// Returns the sort key for level 0, which is sorted in descending order (newest first).
fn recency(table: &TableMeta) -> (u64, u64) {
    (table.largest_seq, table.id)
}

#[cfg(test)]
pub(crate) mod tests;
