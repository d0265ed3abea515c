//! Compaction: which tables to merge, and which records survive it. Policy only: a worker carries a [`Choice`] out.
//! Nothing here opens a table, reads a clock or does I/O.

pub mod below;
pub mod cut;
pub mod filter;
pub mod leveled;
mod manual;
#[cfg(test)]
mod simulation;
mod targets;

use std::sync::Arc;

use super::levels::{Levels, Span, TableMeta};
use super::range_deletes::RangeDeletes;
use crate::sorted::{SortedSet, sort_short};

pub use manual::manual;
pub use targets::{Debt, Targets, debt, targets};

const MIN_TABLE_BYTES: u64 = 1 << 20;
const MIN_BASE_BYTES: u64 = 8 << 20;

/// The parameters of a strategy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactionOptions {
    /// So many tables of level 0 over one key start a compaction.
    pub l0_tables: usize,
    /// Where an output is cut.
    pub table_bytes: u64,
    /// The level that level 0 is merged into is at most about this large; a larger one gets another
    /// level above it.
    pub base_bytes: u64,
    /// How many times larger each further level is.
    pub level_ratio: u64,
    /// A merge is not widened beyond this many bytes of input.
    pub merge_bytes_max: u64,
    /// An output overlaps at most this much of the level below its own.
    pub grandparent_bytes_max: u64,
    /// A table with at least this share of dead records (tombstones, expired) is compacted for that alone.
    pub dead_percent: u64,
    /// A values file with more than this share of garbage is emptied.
    pub garbage_percent: u64,
    /// The same in a full compaction.
    pub full_garbage_percent: u64,
    /// One merge empties values files with about this many live bytes at most.
    pub max_rewritten_bytes: u64,
    /// Whether compaction removes what has expired: then the worker gives [`filter::Rules::expire_at_ms`] the
    /// clock of the [`State`] that the merge was chosen by, or a later one.
    pub expire: bool,
}

impl Default for CompactionOptions {
    fn default() -> Self {
        Self::for_memtables_of(64 << 20)
    }
}

impl CompactionOptions {
    /// All sizes in proportion to the largest flush. The factors come from the survey of `simulation.rs`: with tables
    /// of half a memtable each merge overlaps less at its edges, and a base of sixteen memtables saves a level that
    /// would be rewritten with every merge of level 0.
    pub fn for_memtables_of(bytes: u64) -> Self {
        let table_bytes = (bytes / 2).max(1);
        Self {
            l0_tables: 4,
            table_bytes,
            base_bytes: bytes.saturating_mul(16),
            level_ratio: 10,
            merge_bytes_max: table_bytes.saturating_mul(25),
            grandparent_bytes_max: table_bytes.saturating_mul(10),
            dead_percent: 50,
            garbage_percent: 50,
            full_garbage_percent: 5,
            max_rewritten_bytes: u64::MAX,
            expire: true,
        }
    }

    /// These options for a small memory budget. Each output costs an fsync, and with tiny tables a merge of level 0 has so many
    /// that writers wait seconds for it.
    #[must_use]
    pub fn with_min_sizes(self) -> Self {
        Self {
            base_bytes: self.base_bytes.max(MIN_BASE_BYTES),
            ..Self::for_memtables_of(2 * self.table_bytes.max(MIN_TABLE_BYTES))
        }
    }

    /// These options for a store that has about `live_bytes`, and must not need much more space. The inputs and outputs of a merge
    /// are on disk together, so no merge may cover more than a fraction of it.
    #[must_use]
    pub fn within(&self, live_bytes: u64) -> Self {
        let scaled = Self::for_memtables_of((live_bytes / 96).min(2 * self.table_bytes));
        Self {
            garbage_percent: 30,
            full_garbage_percent: 20,
            max_rewritten_bytes: live_bytes / 8,
            expire: self.expire,
            ..scaled
        }
    }

    /// These options for a store whose storage is full. Files of large values are rewritten for little garbage, and one at
    /// a time, as only the released reserve is free.
    #[must_use]
    pub fn when_full(self) -> Self {
        Self {
            garbage_percent: self.full_garbage_percent,
            max_rewritten_bytes: 1,
            ..self
        }
    }
}

/// The state of the store that a strategy needs besides the levels.
#[derive(Clone, Copy, Debug)]
pub struct State<'a> {
    /// The oldest sequence number that a reader holds; `u64::MAX` without readers.
    pub oldest_snapshot: u64,
    /// The clock by which records expire. No reader's clock may show less.
    pub now_ms: u64,
    /// The range deletes in tables, and only those: the reason for dropping a table must not be undone by the loss of
    /// an unsynced log.
    pub deletes: &'a RangeDeletes,
    /// Everything up to this sequence number is in the levels, or is yet to come from a memtable: no table that is
    /// being written elsewhere belongs among these. `u64::MAX` where there are no such tables.
    pub complete_upto: u64,
}

/// Why tables are merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Level 0 has too many tables.
    Level0,
    /// A level has outgrown its target.
    Size,
    /// Many records are tombstones or have expired.
    Dead,
    /// A file of large values is mostly garbage.
    Values,
    /// A caller requested it.
    Manual,
}

/// Tables to merge into others.
#[derive(Clone, Debug)]
pub struct Merge {
    /// The tables and their levels, in the order of [`Levels::all`].
    pub inputs: Vec<(usize, Arc<TableMeta>)>,
    /// The level of the outputs.
    pub to: usize,
    /// The tables of the level below that the outputs may overlap, by key: see [`cut::Cutter`].
    pub grandparents: Vec<Arc<TableMeta>>,
    /// Values in these files are to be copied to a new one.
    pub rewrite_values: SortedSet<u64>,
    /// Why.
    pub reason: Reason,
}

impl Merge {
    /// The keys that inputs and outputs lie in.
    pub fn span(&self) -> Span<'_> {
        let spans = self.inputs.iter().map(|(_, table)| table.span());
        Span::join_all(spans).unwrap_or(Span::between(b"", Some(b"")))
    }

    /// Bytes to be read.
    pub fn bytes(&self) -> u64 {
        self.inputs.iter().map(|(_, table)| table.bytes).sum()
    }
}

/// What to do next.
#[derive(Clone, Debug)]
pub enum Choice {
    /// Nothing is due, or it waits for tables that are busy.
    Nothing,
    /// Put tables into another level as they are.
    Move {
        /// The tables and their levels.
        tables: Vec<(usize, Arc<TableMeta>)>,
        /// Where to.
        to: usize,
    },
    /// Merge tables.
    Merge(Merge),
    /// Remove tables: range deletes hide all that is in them from every reader.
    Drop {
        /// The tables and their levels.
        tables: Vec<(usize, Arc<TableMeta>)>,
    },
}

impl Choice {
    /// The tables it concerns: busy until it is done.
    pub fn tables(&self) -> &[(usize, Arc<TableMeta>)] {
        match self {
            Self::Nothing => &[],
            Self::Move { tables, .. } | Self::Drop { tables } => tables,
            Self::Merge(merge) => &merge.inputs,
        }
    }
}

/// Files of large values that are mostly garbage; the worst of them, if they are too many for one merge.
fn garbage_files(levels: &Levels, options: &CompactionOptions) -> SortedSet<u64> {
    let files = levels.values().iter();
    let rotten = files.filter(|(_, file)| {
        u128::from(file.garbage()) * 100
            > u128::from(file.bytes) * u128::from(options.garbage_percent)
    });
    let mut rotten: Vec<_> = rotten
        .map(|(&id, file)| (id, file.bytes.saturating_sub(file.garbage()), file.bytes))
        .collect();
    if options.max_rewritten_bytes != u64::MAX {
        sort_short(&mut rotten, |&(_, live, all)| live / (all / 100).max(1));
    }
    let mut bytes = 0;
    rotten.retain(|&(_, live, _)| {
        bytes += live;
        bytes - live < options.max_rewritten_bytes
    });
    rotten.into_iter().map(|(id, ..)| id).collect()
}
