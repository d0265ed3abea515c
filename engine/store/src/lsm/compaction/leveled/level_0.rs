//! Compaction of level 0.

use std::sync::Arc;

use super::{Picker, span_of, total_bytes};
use crate::lsm::compaction::{Compaction, MergeReason};
use crate::lsm::levels::{TableMeta, sort_by_smallest_key};
use crate::sorted::sort_short;

/// Level 0 counts as small if the base tables that it overlaps are at least this many times larger.
const SMALL_LEVEL_0_RATIO: u64 = 4;

impl Picker<'_> {
    /// Picks a trivial move for the level 0 tables that overlap nothing, once level 0 has `l0_tables` tables.
    pub(super) fn move_level_0(&self) -> Option<Compaction> {
        let tables = self.levels.tables(0);
        if tables.len() < self.options.l0_tables || self.any_busy(tables) {
            return None;
        }
        let base = self.targets.base;
        let moves: Vec<_> = overlapping_groups(tables)
            .iter()
            .filter(|group| group.len() == 1 && self.is_trivial_move(&group[0], base))
            .map(|group| (0, Arc::clone(&group[0])))
            .collect();
        (!moves.is_empty()).then_some(Compaction::Move {
            tables: moves,
            output_level: base,
        })
    }

    /// Picks a merge of as much of level 0 as possible, so that the base level is rewritten less often. Disjoint tables can
    /// go into separate merges.
    pub(super) fn pick_level_0(&self) -> Option<Compaction> {
        let tables = self.levels.tables(0);
        if self.any_busy(tables) {
            return None;
        }
        if self.is_small(tables) {
            return self.merge_within_level_0(tables);
        }
        let mut groups = overlapping_groups(tables);
        sort_short(&mut groups, |group| std::cmp::Reverse(group.len()));
        groups.iter().find_map(|group| {
            let upper = self.expand_group(group, &groups);
            self.merge(0, upper, self.targets.base, MergeReason::Level0)
        })
    }

    /// Merges a level 0 table into the base level, together with the rest of its overlapping group.
    pub(super) fn merge_level_0_group(&self, table: &TableMeta) -> Option<Compaction> {
        let groups = overlapping_groups(self.levels.tables(0));
        let is_table = |other: &Arc<TableMeta>| other.id == table.id;
        let group = groups.iter().find(|group| group.iter().any(is_table))?;
        let upper = self.expand_group(group, &groups);
        self.merge(0, upper, self.targets.base, MergeReason::DeadRecords)
    }

    /// Expands `group` with the groups that overlap the same base tables, so that those are rewritten once instead of once
    /// per group. Ingesting whole ranges creates many groups.
    fn expand_group(
        &self,
        group: &[Arc<TableMeta>],
        groups: &[Vec<Arc<TableMeta>>],
    ) -> Vec<Arc<TableMeta>> {
        let Some(span) = span_of(group) else {
            return Vec::new();
        };
        let base_span = span_of(self.levels.overlapping_run(self.targets.base, span));
        let covered = base_span.map_or(span, |base_span| base_span.join(span));
        let others = groups.iter().filter(|other| {
            let other = span_of(other.as_slice());
            other.is_some_and(|other| covered.join(other) == covered)
        });
        others.flatten().cloned().collect()
    }

    /// Whether level 0 is so small relative to the base tables it overlaps that its tables should first be merged with each
    /// other. Such tables come from flushing partly filled memtables, as when ranges are added and removed.
    fn is_small(&self, tables: &[Arc<TableMeta>]) -> bool {
        let Some(span) = span_of(tables) else {
            return false;
        };
        let base_bytes = total_bytes(self.levels.overlapping_run(self.targets.base, span));
        let bytes = total_bytes(tables);
        bytes <= self.options.table_bytes
            && bytes.saturating_mul(SMALL_LEVEL_0_RATIO) <= base_bytes
            && self.levels.level_0_runs() < self.options.l0_tables.saturating_mul(2)
    }

    /// Merges level 0 into one table, excluding tables newer than `ingest_horizon`: an ingested table may still be inserted
    /// between those.
    fn merge_within_level_0(&self, tables: &[Arc<TableMeta>]) -> Option<Compaction> {
        let newer = tables.partition_point(|table| table.largest_seq > self.state.ingest_horizon);
        let complete = tables.get(newer..).filter(|tables| tables.len() > 1)?;
        self.merge(0, complete.to_vec(), 0, MergeReason::Level0)
    }
}

/// Partitions tables into groups with disjoint key ranges. Each group is sorted by smallest key.
fn overlapping_groups(tables: &[Arc<TableMeta>]) -> Vec<Vec<Arc<TableMeta>>> {
    let mut sorted = tables.to_vec();
    sort_by_smallest_key(&mut sorted);
    let mut groups: Vec<Vec<Arc<TableMeta>>> = Vec::new();
    for table in sorted {
        let group = groups
            .last_mut()
            .filter(|group| span_of(group).is_some_and(|span| span.overlaps(table.span())));
        match group {
            Some(group) => group.push(table),
            None => groups.push(vec![table]),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::super::choose;
    use super::super::tests::{level_0, options, pick, sorted_run, summary};
    use crate::lsm::compaction::StoreState;
    use crate::lsm::levels::Levels;
    use crate::lsm::levels::tests::{table, tree};
    use crate::lsm::range_deletes::RangeDeletes;
    use crate::sorted::SortedSet;

    /// Builds four small level 0 tables above a much larger base level.
    fn small_level_0() -> Levels {
        let mut tables = level_0(4);
        for (_, table) in &mut tables {
            table.bytes = 10;
        }
        tables.extend(sorted_run(6, 50, 2));
        tree(tables)
    }

    #[test]
    fn a_small_level_0_is_first_merged_within_itself() {
        let levels = small_level_0();
        assert_eq!(pick(&levels), ("merge", vec![4, 3, 2, 1], 0), "{levels:?}");
    }

    #[test]
    fn groups_overlapping_the_same_base_table_are_merged_together() {
        let mut tables = vec![
            (6, table(50, "a", "m", 1..=9)),
            (6, table(51, "n", "z", 1..=9)),
        ];
        let mut add =
            |id, start, end| tables.push((0, table(id, start, end, id * 10..=id * 10 + 9)));
        (1..=4).for_each(|id| add(id, "c", "d"));
        add(5, "b", "b");
        add(6, "o", "p");
        // This table overlaps both base tables.
        add(7, "l", "n5");
        assert_eq!(pick(&tree(tables)), ("merge", vec![5, 4, 3, 2, 1, 50], 6));
    }

    #[test]
    fn merges_within_level_0_exclude_tables_above_the_ingest_horizon() {
        let levels = small_level_0();
        let deletes = RangeDeletes::default();
        let choice_upto = |complete_upto| {
            let mut state = StoreState::idle(1000, &deletes);
            state.ingest_horizon = complete_upto;
            summary(&choose(&levels, &options(), &SortedSet::new(), &state))
        };
        assert_eq!(choice_upto(139), ("merge", vec![4, 3, 2, 1], 0));
        assert_eq!(choice_upto(138), ("merge", vec![3, 2, 1], 0));
        assert_eq!(choice_upto(118), ("nothing", vec![], 0));
    }
}
