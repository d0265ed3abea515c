//! Compaction policy: which tables to merge, and which records survive. A worker executes the resulting [`Compaction`]; this
//! module opens no tables, reads no clocks and does no I/O.

pub mod below;
pub mod filter;
pub mod leveled;
mod manual;
#[cfg(test)]
mod simulation;
pub mod split;
mod targets;

use std::sync::Arc;

use super::levels::{Levels, Span, TableMeta};
use super::range_deletes::RangeDeletes;
use crate::sorted::{SortedSet, sort_short};

pub use manual::manual;
pub use targets::{Debt, LevelTargets, debt, targets};

const MIN_TABLE_BYTES: u64 = 1 << 20;
const MIN_BASE_BYTES: u64 = 8 << 20;

/// Tuning parameters of the compaction policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactionOptions {
    /// The number of level 0 tables overlapping one key that triggers a compaction.
    pub l0_tables: usize,
    /// The target size of an output table.
    pub table_bytes: u64,
    /// The approximate maximum size of the base level, which level 0 is merged into. Beyond this size, the level above
    /// becomes the base.
    pub base_bytes: u64,
    /// The size ratio between adjacent levels.
    pub level_ratio: u64,
    /// A merge's inputs are not expanded beyond this size.
    pub merge_bytes_max: u64,
    /// The maximum overlap of an output table with the level below the output level.
    pub grandparent_bytes_max: u64,
    /// The percentage of dead records (tombstones and expired records) that triggers a table's compaction.
    pub dead_percent: u64,
    /// A values file is garbage-collected once its garbage exceeds this percentage.
    pub garbage_percent: u64,
    /// Replaces `garbage_percent` during a full compaction.
    pub full_garbage_percent: u64,
    /// The approximate limit on the live bytes of the values files that one merge garbage-collects.
    pub max_rewritten_bytes: u64,
    /// Whether compaction removes expired records. If so, the worker sets [`filter::FilterRules::expire_at_ms`] to the time
    /// in the [`StoreState`] that the merge was chosen with, or to a later time.
    pub expire: bool,
}

impl Default for CompactionOptions {
    fn default() -> Self {
        Self::for_memtables_of(64 << 20)
    }
}

impl CompactionOptions {
    /// Scales all sizes to the largest flush. The factors come from the parameter sweep in `simulation.rs`: tables of half
    /// a memtable reduce the overlap at the boundaries of each merge, and a base of sixteen memtables saves a level that
    /// every level 0 merge would rewrite.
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

    /// Applies minimum sizes, for small memory budgets. Each output costs an fsync, and with tiny tables a level 0 merge
    /// has so many outputs that writers stall for seconds.
    #[must_use]
    pub fn with_min_sizes(self) -> Self {
        Self {
            base_bytes: self.base_bytes.max(MIN_BASE_BYTES),
            ..Self::for_memtables_of(2 * self.table_bytes.max(MIN_TABLE_BYTES))
        }
    }

    /// Adapts the options to a store of about `live_bytes` that must not use much more disk space. A merge's inputs and
    /// outputs coexist on disk, so each merge may cover only a fraction of the store.
    #[must_use]
    pub fn for_limited_space(&self, live_bytes: u64) -> Self {
        let scaled = Self::for_memtables_of((live_bytes / 96).min(2 * self.table_bytes));
        Self {
            garbage_percent: 30,
            full_garbage_percent: 20,
            max_rewritten_bytes: live_bytes / 8,
            expire: self.expire,
            ..scaled
        }
    }

    /// Adapts the options to a full disk. Values files are rewritten at a low garbage threshold, and one at a time, because
    /// the released reserve is the only free space.
    #[must_use]
    pub fn for_full_disk(self) -> Self {
        Self {
            garbage_percent: self.full_garbage_percent,
            max_rewritten_bytes: 1,
            ..self
        }
    }
}

/// The store's state that the compaction policy needs in addition to the levels.
#[derive(Clone, Copy, Debug)]
pub struct StoreState<'a> {
    /// The sequence number of the oldest snapshot; `u64::MAX` if there are no readers.
    pub oldest_snapshot: u64,
    /// The time used for expiry. Must not be later than any reader's clock.
    pub now_ms: u64,
    /// The range deletes in tables. Unflushed ones are excluded: a crash could lose one with the unsynced WAL after it has
    /// caused a table to be dropped.
    pub deletes: &'a RangeDeletes,
    /// Above this sequence number, a table that is older than existing ones may still be added, because of an ingestion.
    /// `u64::MAX` if that cannot happen.
    pub ingest_horizon: u64,
}

#[cfg(test)]
impl<'a> StoreState<'a> {
    /// The state of a store with no readers and no ingestion in progress.
    fn idle(now_ms: u64, deletes: &'a RangeDeletes) -> Self {
        Self {
            oldest_snapshot: u64::MAX,
            now_ms,
            deletes,
            ingest_horizon: u64::MAX,
        }
    }
}

/// The trigger of a merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeReason {
    /// Level 0 has too many tables.
    Level0,
    /// A level exceeds its target size.
    Size,
    /// Many records are tombstones or have expired.
    DeadRecords,
    /// A values file is mostly garbage.
    ValuesGarbage,
    /// A caller requested the compaction.
    Manual,
}

/// A compaction that merges input tables into new output tables.
#[derive(Clone, Debug)]
pub struct Merge {
    /// The input tables with their levels, in the order of [`Levels::all`].
    pub inputs: Vec<(usize, Arc<TableMeta>)>,
    /// The output level.
    pub output_level: usize,
    /// The tables in the level below the output level that the outputs may overlap, in key order. See
    /// [`split::OutputSplitter`].
    pub grandparents: Vec<Arc<TableMeta>>,
    /// The values files whose live values are copied to a new file.
    pub rewrite_values: SortedSet<u64>,
    /// The trigger of this merge.
    pub reason: MergeReason,
}

impl Merge {
    /// Returns the key range that covers the inputs and outputs.
    pub fn span(&self) -> Span<'_> {
        let spans = self.inputs.iter().map(|(_, table)| table.span());
        Span::join_all(spans).unwrap_or(Span::between(b"", Some(b"")))
    }

    /// Returns the total size of the inputs.
    pub fn bytes(&self) -> u64 {
        self.inputs.iter().map(|(_, table)| table.bytes).sum()
    }
}

/// The next compaction, as chosen by the policy.
#[derive(Clone, Debug)]
pub enum Compaction {
    /// No compaction is due, or the tables that it needs are busy.
    Nothing,
    /// A trivial move: tables change level without being rewritten.
    Move {
        /// The tables and their levels.
        tables: Vec<(usize, Arc<TableMeta>)>,
        /// The destination level.
        output_level: usize,
    },
    /// Merges tables into new ones.
    Merge(Merge),
    /// Drops tables whose contents are hidden from every reader by range deletes.
    Drop {
        /// The tables and their levels.
        tables: Vec<(usize, Arc<TableMeta>)>,
    },
}

impl Compaction {
    /// Returns the input tables, which are busy until the compaction finishes.
    pub fn tables(&self) -> &[(usize, Arc<TableMeta>)] {
        match self {
            Self::Nothing => &[],
            Self::Move { tables, .. } | Self::Drop { tables } => tables,
            Self::Merge(merge) => &merge.inputs,
        }
    }
}

/// Returns the values files above the garbage threshold. If they are too many for one merge, selects those with the most
/// garbage.
fn garbage_files(levels: &Levels, options: &CompactionOptions) -> SortedSet<u64> {
    let files = levels.values().iter();
    let candidates = files.filter(|(_, file)| {
        u128::from(file.garbage()) * 100
            > u128::from(file.bytes) * u128::from(options.garbage_percent)
    });
    let mut candidates: Vec<_> = candidates
        .map(|(&id, file)| (id, file.bytes.saturating_sub(file.garbage()), file.bytes))
        .collect();
    if options.max_rewritten_bytes != u64::MAX {
        sort_short(&mut candidates, |&(_, live, total)| {
            live / (total / 100).max(1)
        });
    }
    let mut bytes = 0;
    candidates.retain(|&(_, live, _)| {
        bytes += live;
        bytes - live < options.max_rewritten_bytes
    });
    candidates.into_iter().map(|(id, ..)| id).collect()
}
