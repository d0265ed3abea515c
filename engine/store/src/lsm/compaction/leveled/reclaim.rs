//! Compactions that reclaim disk space. They run only when no other compaction is due, and are no larger than ordinary
//! ones, so they do not stall writes and need little free space.

use std::sync::Arc;

use super::Picker;
use crate::lsm::compaction::{Compaction, CompactionOptions, MergeReason, StoreState};
use crate::lsm::levels::{LAST_LEVEL, Levels, TableMeta};
use crate::sorted::{SortedMap, SortedSet};

/// Pending requests to reclaim disk space.
#[derive(Clone, Debug, Default)]
pub struct ReclaimRequests {
    /// The ids of tables with many dead records, each with a sequence number up to which the records that hide them are
    /// flushed.
    pub tables: SortedMap<u64, u64>,
    /// A pending full compaction: the sequence number to compact up to, and the id of the first table written after the
    /// request.
    pub full_compaction: Option<(u64, u64)>,
}

impl ReclaimRequests {
    /// Picks the next compaction. Clears `full_compaction` once that is complete.
    pub fn choose(
        &mut self,
        levels: &Levels,
        options: &CompactionOptions,
        busy: &SortedSet<u64>,
        state: &StoreState<'_>,
    ) -> Compaction {
        let picker = Picker::new(levels, options, busy, state);
        if let Some((seq, first_id)) = self.full_compaction {
            let options = &CompactionOptions {
                garbage_percent: options.full_garbage_percent,
                ..options.clone()
            };
            let choice = picker.compact_fully(seq, first_id);
            match choice.or_else(|| Picker { options, ..picker }.pick_by_values_garbage()) {
                Some(choice) => return choice,
                None => self.full_compaction = None,
            }
        }
        let try_purge = |(level, table): (usize, &Arc<TableMeta>)| {
            // An older snapshot would prevent the dead records from being dropped.
            let seq = self.tables.get(&table.id);
            let seq = seq.filter(|&&seq| seq <= state.oldest_snapshot)?;
            picker.purge(level, table, *seq)
        };
        levels
            .all()
            .find_map(try_purge)
            .unwrap_or(Compaction::Nothing)
    }
}

impl Picker<'_> {
    /// Pushes the overlapping records up to `seq` down from the levels above `table`; once none remain, rewrites the table.
    fn purge(&self, level: usize, table: &Arc<TableMeta>, seq: u64) -> Option<Compaction> {
        let all = self.levels.all();
        let mut above = all.take_while(|&(other, _)| other < level.max(1));
        let span = table.span();
        match above.find(|(_, other)| other.smallest_seq <= seq && other.span().overlaps(span)) {
            Some((level, other)) => self.merge_down(level, other),
            None => self.rewrite(level, table, MergeReason::DeadRecords),
        }
    }

    fn compact_fully(&self, seq: u64, first_id: u64) -> Option<Compaction> {
        self.levels.all().find_map(|(level, table)| match level {
            // In the last level, compaction zeroes the sequence numbers unless it must keep old versions.
            LAST_LEVEL if table.id < first_id && table.largest_seq > 0 => {
                self.rewrite(level, table, MergeReason::Manual)
            }
            ..LAST_LEVEL if table.smallest_seq <= seq => self.merge_down(level, table),
            _ => None,
        })
    }

    fn merge_down(&self, level: usize, table: &Arc<TableMeta>) -> Option<Compaction> {
        if level == 0 {
            return self.merge_level_0_group(table);
        }
        let upper = self.expand_inputs(level, table);
        self.merge(level, upper, level + 1, MergeReason::DeadRecords)
    }
}
