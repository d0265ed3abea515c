//! Compactions that free disk space. They run when no other is due, and each is as small as an ordinary one, so they stall
//! no writes and need little free space.

use std::sync::Arc;

use super::Strategy;
use crate::lsm::compaction::{Choice, CompactionOptions, Reason, State};
use crate::lsm::levels::{LAST, Levels, TableMeta};
use crate::sorted::{SortedMap, SortedSet};

/// What is to be compacted.
#[derive(Clone, Debug, Default)]
pub struct Reclaim {
    /// Tables with many dead records, each with a sequence number up to which the records that hide those are flushed.
    pub tables: SortedMap<u64, u64>,
    /// Everything up to a sequence number, and the id of the first table that was written after that request.
    pub full: Option<(u64, u64)>,
}

impl Reclaim {
    /// The next step. Clears `full` once that is done.
    pub fn choose(
        &mut self,
        levels: &Levels,
        options: &CompactionOptions,
        busy: &SortedSet<u64>,
        state: &State<'_>,
    ) -> Choice {
        let strategy = Strategy::new(levels, options, busy, state);
        if let Some((seq, first_id)) = self.full {
            let options = &CompactionOptions {
                garbage_percent: options.full_garbage_percent,
                ..options.clone()
            };
            match strategy.compact_fully(seq, first_id).or_else(|| {
                Strategy {
                    options,
                    ..strategy
                }
                .rotten_values()
            }) {
                Some(choice) => return choice,
                None => self.full = None,
            }
        }
        let step = |(level, table): (usize, &Arc<TableMeta>)| {
            // An older snapshot would keep the records.
            let seq = self
                .tables
                .get(&table.id)
                .filter(|&&seq| seq <= state.oldest_snapshot)?;
            strategy.purge(level, table, *seq)
        };
        levels.all().find_map(step).unwrap_or(Choice::Nothing)
    }
}

impl Strategy<'_> {
    /// Brings the records up to `seq` that lie above a table down to it, and then rewrites it.
    fn purge(&self, level: usize, table: &Arc<TableMeta>, seq: u64) -> Option<Choice> {
        let mut above = self
            .levels
            .all()
            .take_while(|&(other, _)| other < level.max(1));
        match above
            .find(|(_, other)| other.smallest_seq <= seq && other.span().overlaps(table.span()))
        {
            Some((level, other)) => self.lower(level, other),
            None => self.merge(level, vec![Arc::clone(table)], level, Reason::Dead),
        }
    }

    fn compact_fully(&self, seq: u64, first_id: u64) -> Option<Choice> {
        self.levels.all().find_map(|(level, table)| match level {
            // In the last level, a compaction zeroes the sequence numbers unless it has to keep old versions.
            LAST if table.id < first_id && table.largest_seq > 0 => {
                self.merge(LAST, vec![Arc::clone(table)], LAST, Reason::Manual)
            }
            ..LAST if table.smallest_seq <= seq => self.lower(level, table),
            _ => None,
        })
    }

    /// Merges a table into the next level.
    fn lower(&self, level: usize, table: &Arc<TableMeta>) -> Option<Choice> {
        match level {
            0 => self.merge_level_0_group(table),
            _ => self.merge(level, self.widen(level, table), level + 1, Reason::Dead),
        }
    }
}
