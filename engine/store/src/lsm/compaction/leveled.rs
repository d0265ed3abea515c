//! Leveled compaction. Tables in level 0 may overlap; each further level is one sorted run, ten times as large as the level
//! above.
//!
//! Target sizes are set from the bottom up, so that the last level holds 90% of the data at any size. Level 0 is merged
//! into the first level with a non-zero target (the base). To minimise write amplification, the table with the least
//! overlap in the next level is merged first.

mod level_0;
pub mod reclaim;

use std::cmp::Reverse;
use std::sync::Arc;

use super::{
    Compaction, CompactionOptions, LevelTargets, Merge, MergeReason, StoreState, garbage_files,
    targets,
};
use crate::lsm::levels::{LAST_LEVEL, LEVELS, Levels, Span, TableMeta};
use crate::sorted::{SortedSet, sort_cold_by_key, sort_short};

/// Picks the next compaction, avoiding the `busy` tables.
pub fn choose(
    levels: &Levels,
    options: &CompactionOptions,
    busy: &SortedSet<u64>,
    state: &StoreState<'_>,
) -> Compaction {
    let picker = Picker::new(levels, options, busy, state);
    let choice = picker.drop_deleted().or_else(|| picker.pick_by_size());
    choice
        .or_else(|| picker.pick_by_dead_records())
        .or_else(|| picker.pick_by_values_garbage())
        .unwrap_or(Compaction::Nothing)
}

/// The sort key of a candidate table: least overlap first, then oldest.
type Rank = (u128, u64, u64);

struct Picker<'a> {
    levels: &'a Levels,
    options: &'a CompactionOptions,
    busy: &'a SortedSet<u64>,
    state: &'a StoreState<'a>,
    targets: LevelTargets,
}

/// The score, in thousandths, at which a level is due for compaction.
const DUE_SCORE: u128 = 1000;

impl<'a> Picker<'a> {
    fn new(
        levels: &'a Levels,
        options: &'a CompactionOptions,
        busy: &'a SortedSet<u64>,
        state: &'a StoreState<'a>,
    ) -> Self {
        Self {
            levels,
            options,
            busy,
            state,
            targets: targets(levels, options),
        }
    }

    fn is_busy(&self, table: &TableMeta) -> bool {
        self.busy.contains(&table.id)
    }

    fn any_busy<'t>(&self, tables: impl IntoIterator<Item = &'t Arc<TableMeta>>) -> bool {
        tables.into_iter().any(|table| self.is_busy(table))
    }

    /// Drops the tables that are entirely covered by a newer range delete which is visible to every reader.
    fn drop_deleted(&self) -> Option<Compaction> {
        let deletes = self.state.deletes;
        if deletes.is_empty() {
            return None;
        }
        let hidden = |table: &TableMeta| {
            deletes.covers_span(table.span(), self.state.oldest_snapshot, table.largest_seq)
        };
        let all = self.levels.all();
        let tables: Vec<_> = all
            .filter(|(_, table)| !self.is_busy(table) && hidden(table))
            .map(|(level, table)| (level, Arc::clone(table)))
            .collect();
        (!tables.is_empty()).then_some(Compaction::Drop { tables })
    }

    /// Picks a compaction for the level that is furthest above its target and can be compacted now.
    fn pick_by_size(&self) -> Option<Compaction> {
        if let Some(choice) = self.move_level_0() {
            return Some(choice);
        }
        let mut due: Vec<(u128, usize)> = (0..LAST_LEVEL)
            .map(|level| (self.score(level), level))
            .filter(|&(score, _)| score >= DUE_SCORE)
            .collect();
        sort_short(&mut due, |&(score, level)| (Reverse(score), level));
        let mut level_0_is_waiting = false;
        for (_, level) in due {
            let choice = match level {
                0 => self.pick_level_0(),
                // Skip the base level while level 0 waits for it: another merge there would delay level 0 further.
                _ if level_0_is_waiting && level == self.targets.base => None,
                _ => self.pick_table(level),
            };
            if choice.is_some() {
                return choice;
            }
            level_0_is_waiting |= level == 0;
        }
        None
    }

    fn score(&self, level: usize) -> u128 {
        if level == 0 {
            let runs = self.levels.level_0_runs() as u128;
            return runs * DUE_SCORE / self.options.l0_tables.max(1) as u128;
        }
        let tables = self.levels.tables(level).iter();
        let idle_bytes: u64 = tables
            .filter(|table| !self.is_busy(table))
            .map(|table| table.bytes)
            .sum();
        match self.targets.bytes[level] {
            0 => 0,
            // A level exactly at its target is not due.
            target => (u128::from(idle_bytes) * DUE_SCORE).saturating_sub(1) / u128::from(target),
        }
    }

    /// Whether `table` can move to level `to` without being rewritten.
    fn is_trivial_move(&self, table: &TableMeta, to: usize) -> bool {
        self.levels.overlapping_run(to, table.span()).is_empty()
            && overlap_bytes(self.levels, to + 1, table.span())
                <= self.options.grandparent_bytes_max
    }

    /// Moves `table` to the next level, if that needs no rewrite.
    fn move_down(&self, level: usize, table: &Arc<TableMeta>) -> Option<Compaction> {
        let output_level = level + 1;
        self.is_trivial_move(table, output_level)
            .then(|| Compaction::Move {
                tables: vec![(level, Arc::clone(table))],
                output_level,
            })
    }

    /// Picks a compaction for the table in `level` with the least overlap in the next level.
    fn pick_table(&self, level: usize) -> Option<Compaction> {
        let mut best: Option<(Rank, &Arc<TableMeta>)> = None;
        for table in self.levels.tables(level) {
            let below = self.levels.overlapping_run(level + 1, table.span());
            if self.is_busy(table) || self.any_busy(below) {
                continue;
            }
            let overlap = total_bytes(below);
            // Compacting dead records frees space in lower levels, so they weigh up to four times their size.
            let dead_percent = self.dead_percent(table);
            let weight = u128::from(table.bytes.max(1)) * (100 + 3 * u128::from(dead_percent));
            let cost = (u128::from(overlap) << 32) / weight;
            let rank = (cost, table.largest_seq, table.id);
            if best.as_ref().is_none_or(|(best_rank, _)| rank < *best_rank) {
                best = Some((rank, table));
            }
        }
        let (_, table) = best?;
        if let Some(choice) = self.move_down(level, table) {
            return Some(choice);
        }
        let upper = self.expand_inputs(level, table);
        self.merge(level, upper, level + 1, MergeReason::Size)
    }

    /// Expands the inputs to further tables of `level`, provided that this adds no tables from the next level.
    fn expand_inputs(&self, level: usize, table: &Arc<TableMeta>) -> Vec<Arc<TableMeta>> {
        let unexpanded = vec![Arc::clone(table)];
        let lower = self.levels.overlapping_run(level + 1, table.span());
        let Some(lower_span) = span_of(lower) else {
            return unexpanded;
        };
        let upper = self
            .levels
            .overlapping_run(level, lower_span.join(table.span()));
        let Some(span) = span_of(upper) else {
            return unexpanded;
        };
        let expanded_lower = self.levels.overlapping_run(level + 1, span);
        let bytes = total_bytes(upper) + total_bytes(lower);
        if expanded_lower.len() != lower.len()
            || bytes > self.options.merge_bytes_max
            || self.any_busy(upper)
        {
            return unexpanded;
        }
        upper.to_vec()
    }

    /// Builds a merge of `upper` with all tables that it overlaps in level `to`. Returns `None` if an input is busy.
    fn merge(
        &self,
        level: usize,
        upper: Vec<Arc<TableMeta>>,
        to: usize,
        reason: MergeReason,
    ) -> Option<Compaction> {
        let lower = if to > level {
            self.levels.overlapping_run(to, span_of(&upper)?).to_vec()
        } else {
            Vec::new()
        };
        let upper = upper.into_iter().map(|table| (level, table));
        let lower = lower.into_iter().map(|table| (to, table));
        let inputs: Vec<_> = upper.chain(lower).collect();
        if self.any_busy(inputs.iter().map(|(_, table)| table)) {
            return None;
        }
        let mut merge = build_merge(self.levels, self.options, inputs, to, reason);
        if level == to {
            // A table that is rewritten in place is not split at grandparent boundaries.
            merge.grandparents.clear();
        }
        Some(Compaction::Merge(merge))
    }

    /// Builds a merge that rewrites `table` in place.
    fn rewrite(
        &self,
        level: usize,
        table: &Arc<TableMeta>,
        reason: MergeReason,
    ) -> Option<Compaction> {
        self.merge(level, vec![Arc::clone(table)], level, reason)
    }

    /// Picks a table that consists mostly of tombstones or expired records, and pushes it down, or rewrites it in place if
    /// nothing is below it. Skips tables that are newer than the oldest snapshot, since neither would free any space.
    fn pick_by_dead_records(&self) -> Option<Compaction> {
        for (level, table) in self.levels.all() {
            let is_mostly_dead = self.dead_percent(table) >= self.options.dead_percent;
            let needed_by_snapshot = table.largest_seq > self.state.oldest_snapshot;
            if level == 0 || !is_mostly_dead || needed_by_snapshot || self.is_busy(table) {
                continue;
            }
            let mut deeper = level + 1..LEVELS;
            let choice = if deeper
                .any(|lower| !self.levels.overlapping_run(lower, table.span()).is_empty())
            {
                self.push_down(level, table)
            } else {
                self.rewrite(level, table, MergeReason::DeadRecords)
            };
            if choice.is_some() {
                return choice;
            }
        }
        None
    }

    fn push_down(&self, level: usize, table: &Arc<TableMeta>) -> Option<Compaction> {
        if let Some(choice) = self.move_down(level, table) {
            return Some(choice);
        }
        let upper = vec![Arc::clone(table)];
        self.merge(level, upper, level + 1, MergeReason::DeadRecords)
    }

    fn dead_percent(&self, table: &TableMeta) -> u64 {
        let expired = match self.options.expire {
            true => table.deadlines.estimate_expired(self.state.now_ms),
            false => 0,
        };
        // Range deletes count as tombstones, but are not included in `entries`.
        let dead =
            u128::from(table.deletes) + u128::from(expired) + u128::from(table.range_deletes);
        let total = u128::from(table.entries) + u128::from(table.range_deletes);
        (dead * 100 / total.max(1)).min(100) as u64
    }

    /// Picks a table that references a values file above the garbage threshold, and rewrites the table in place.
    fn pick_by_values_garbage(&self) -> Option<Compaction> {
        let files = garbage_files(self.levels, self.options);
        if files.is_empty() {
            return None;
        }
        let has_garbage =
            |table: &TableMeta| table.values.iter().any(|used| files.contains(&used.id));
        let mut all = self.levels.all();
        let (level, table) = all.find(|(_, table)| !self.is_busy(table) && has_garbage(table))?;
        self.rewrite(level, table, MergeReason::ValuesGarbage)
    }
}

/// Builds a [`Merge`] of `inputs`, adding its grandparents and the values files to rewrite.
pub(super) fn build_merge(
    levels: &Levels,
    options: &CompactionOptions,
    mut inputs: Vec<(usize, Arc<TableMeta>)>,
    output_level: usize,
    reason: MergeReason,
) -> Merge {
    // Level 0 groups are in key order, but the worker needs them newest first.
    sort_cold_by_key(&mut inputs, |(level, table)| match level {
        0 => (0, Reverse((table.largest_seq, table.id))),
        _ => (*level, Reverse((0, 0))),
    });
    let mut merge = Merge {
        inputs,
        output_level,
        grandparents: Vec::new(),
        rewrite_values: garbage_files(levels, options),
        reason,
    };
    if output_level < LAST_LEVEL && output_level > 0 {
        merge.grandparents = levels
            .overlapping_run(output_level + 1, merge.span())
            .to_vec();
    }
    merge
}

/// Returns the key range that covers `tables`, or `None` if there are none.
fn span_of(tables: &[Arc<TableMeta>]) -> Option<Span<'_>> {
    Span::join_all(tables.iter().map(|table| table.span()))
}

fn total_bytes(tables: &[Arc<TableMeta>]) -> u64 {
    tables.iter().map(|table| table.bytes).sum()
}

fn overlap_bytes(levels: &Levels, level: usize, span: Span<'_>) -> u64 {
    if level > LAST_LEVEL {
        0
    } else {
        total_bytes(levels.overlapping_run(level, span))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::lsm::compaction::{Debt, debt};
    use crate::lsm::levels::tests::{table, tree};
    use crate::lsm::levels::{DeadlineStats, Edit, EditResult, ValuesFile, ValuesFileRef};
    use crate::lsm::range_deletes::RangeDeletes;

    pub(crate) fn options() -> CompactionOptions {
        let mut options = CompactionOptions::for_memtables_of(200);
        options.base_bytes = 400;
        options
    }

    /// The kind of a compaction, the ids of its input tables and its output level.
    pub(crate) type Summary = (&'static str, Vec<u64>, usize);

    pub(crate) fn summary(choice: &Compaction) -> Summary {
        let ids = choice.tables().iter().map(|(_, table)| table.id).collect();
        match choice {
            Compaction::Nothing => ("nothing", ids, 0),
            Compaction::Move { output_level, .. } => ("move", ids, *output_level),
            Compaction::Merge(merge) => ("merge", ids, merge.output_level),
            Compaction::Drop { .. } => ("drop", ids, 0),
        }
    }

    fn choose_with(
        levels: &Levels,
        busy: &[u64],
        snapshot: u64,
        deletes: &RangeDeletes,
    ) -> Compaction {
        let mut state = StoreState::idle(1000, deletes);
        state.oldest_snapshot = snapshot;
        choose(levels, &options(), &busy.iter().copied().collect(), &state)
    }

    pub(super) fn pick(levels: &Levels) -> Summary {
        let choice = choose_with(levels, &[], u64::MAX, &RangeDeletes::default());
        summary(&choice)
    }

    pub(super) fn level_0(count: u64) -> Vec<(usize, TableMeta)> {
        (0..count)
            .map(|i| (0, table(i + 1, "a", "z", 100 + i * 10..=109 + i * 10)))
            .collect()
    }

    /// Builds a sorted run of `count` tables in `level`, starting at the keys "k00", "k01" and so on.
    pub(crate) fn sorted_run(level: usize, first_id: u64, count: u64) -> Vec<(usize, TableMeta)> {
        let nth_table = |i| {
            let (start, end) = (format!("k{i:02}"), format!("k{i:02}z"));
            table(first_id + i, &start, &end, 1..=9)
        };
        (0..count).map(|i| (level, nth_table(i))).collect()
    }

    #[test]
    fn an_empty_tree_needs_no_compaction() {
        assert_eq!(pick(&Levels::default()).0, "nothing");
        assert_eq!(debt(&Levels::default(), &options()), Debt::default());
    }

    #[test]
    fn four_level_0_tables_are_merged_into_the_base_together() {
        assert_eq!(pick(&tree(level_0(3))).0, "nothing");
        let mut tables = level_0(4);
        assert_eq!(pick(&tree(tables.clone())), ("merge", vec![4, 3, 2, 1], 6));
        tables.extend(sorted_run(6, 50, 2));
        let levels = tree(tables);
        assert_eq!(pick(&levels), ("merge", vec![4, 3, 2, 1, 50, 51], 6));
        assert_eq!(debt(&levels, &options()).bytes, 600);
        let blocked = choose_with(&levels, &[51], u64::MAX, &RangeDeletes::default());
        assert_eq!(summary(&blocked).0, "nothing");
    }

    #[test]
    fn sequential_writes_use_trivial_moves() {
        let mut tables = sorted_run(0, 1, 5);
        for (i, (_, table)) in tables.iter_mut().enumerate() {
            (table.smallest_seq, table.largest_seq) = (i as u64 * 10, i as u64 * 10 + 9);
        }
        assert_eq!(pick(&tree(tables)), ("move", vec![1, 2, 3, 4, 5], 6));
    }

    #[test]
    fn disjoint_level_0_tables_are_not_merged_together() {
        let tables = vec![
            (0, table(1, "a", "c", 10..=19)),
            (0, table(2, "b", "d", 20..=29)),
            (0, table(3, "x", "y", 30..=39)),
            (0, table(4, "a", "d", 40..=49)),
            (0, table(7, "b", "c", 50..=59)),
            (6, table(5, "d", "f", 1..=9)),
            (6, table(6, "x", "z", 1..=9)),
        ];
        assert_eq!(pick(&tree(tables)), ("merge", vec![7, 4, 2, 1, 5], 6));
    }

    #[test]
    fn the_table_with_the_least_overlap_is_picked_first() {
        let mut tables = sorted_run(6, 1, 30);
        tables.push((5, table(40, "k00", "k09", 20..=29)));
        tables.push((5, table(41, "k10", "k12", 20..=29)));
        tables.push((5, table(42, "k13", "k29", 20..=29)));
        tables.push((5, table(43, "k30", "k31", 20..=29)));
        let levels = tree(tables);
        assert_eq!(pick(&levels), ("move", vec![43], 6));
        let next = choose_with(&levels, &[43], u64::MAX, &RangeDeletes::default());
        assert_eq!(
            summary(&next).0,
            "nothing",
            "busy tables do not count towards the score"
        );
        let mut tables: Vec<_> = levels
            .all()
            .map(|(level, table)| (level, (**table).clone()))
            .collect();
        tables.last_mut().unwrap().1.id = 99;
        let (_, last) = tables.iter_mut().find(|(_, t)| t.id == 43).unwrap();
        last.largest = std::ops::Bound::Unbounded;
        tables.push((6, table(98, "k31", "k33", 1..=9)));
        tables.push((6, table(97, "k34", "k35", 1..=9)));
        assert_eq!(pick(&tree(tables)), ("merge", vec![43, 98, 97], 6));
    }

    #[test]
    fn inputs_expand_to_neighbours_that_add_no_overlap() {
        let mut tables = sorted_run(6, 1, 30);
        tables.push((6, table(60, "m", "p", 1..=9)));
        tables.push((5, table(40, "k00", "k14", 20..=29)));
        tables.push((5, table(41, "k15", "k29", 20..=29)));
        tables.push((5, table(42, "m", "n", 20..=29)));
        tables.push((5, table(43, "n1", "n2", 20..=29)));
        assert_eq!(pick(&tree(tables)), ("merge", vec![42, 43, 60], 6));
    }

    #[test]
    fn tombstones_are_pushed_down_or_dropped_in_place_at_the_bottom() {
        let mut dense = table(1, "a", "c", 10..=19);
        dense.deletes = 6;
        let bottom = tree(vec![(6, dense.clone())]);
        assert_eq!(pick(&bottom), ("merge", vec![1], 6));
        let (next, ..) = summary(&choose_with(&bottom, &[], 15, &RangeDeletes::default()));
        assert_eq!(next, "nothing", "a snapshot still needs the tombstones");
        let levels = tree(vec![(4, dense.clone()), (6, table(2, "b", "d", 1..=9))]);
        assert_eq!(pick(&levels), ("move", vec![1], 5));
        let levels = tree(vec![(5, dense), (6, table(2, "b", "d", 1..=9))]);
        assert_eq!(pick(&levels), ("merge", vec![1, 2], 6));
    }

    #[test]
    fn expired_tables_are_rewritten() {
        let mut expired = table(1, "a", "c", 10..=19);
        expired.deadlines = DeadlineStats {
            count: 8,
            min_ms: 1,
            max_ms: 900,
        };
        let levels = tree(vec![(6, expired.clone())]);
        assert_eq!(pick(&levels), ("merge", vec![1], 6));
        expired.deadlines.max_ms = 100_000;
        assert_eq!(pick(&tree(vec![(6, expired)])).0, "nothing");
    }

    #[test]
    fn deleted_tables_are_dropped_unread_unless_a_snapshot_sees_them() {
        let levels = tree(vec![
            (5, table(1, "b", "c", 10..=19)),
            (5, table(2, "d", "f", 10..=19)),
            (6, table(3, "b", "e", 1..=9)),
        ]);
        let mut deletes = RangeDeletes::default();
        deletes.add(b"a", Some(b"e"), 30);
        let found = choose_with(&levels, &[], u64::MAX, &deletes);
        assert_eq!(summary(&found), ("drop", vec![1], 0));
        deletes.add(b"e", None, 31);
        let found = choose_with(&levels, &[2], u64::MAX, &deletes);
        assert_eq!(summary(&found), ("drop", vec![1, 3], 0));
        assert_ne!(summary(&choose_with(&levels, &[], 29, &deletes)).0, "drop");
    }

    #[test]
    fn tables_referencing_garbage_values_files_are_rewritten_in_place() {
        let mut first = table(1, "a", "c", 10..=19);
        first.values = vec![ValuesFileRef { id: 9, bytes: 20 }];
        let edit = Edit {
            add: vec![
                (6, Arc::new(first)),
                (6, Arc::new(table(2, "d", "e", 1..=2))),
            ],
            values: vec![ValuesFile { id: 9, bytes: 50 }],
            ..Edit::default()
        };
        let EditResult { levels, .. } = Levels::default().apply(&edit).unwrap();
        let found = choose_with(&levels, &[], u64::MAX, &RangeDeletes::default());
        assert_eq!(summary(&found), ("merge", vec![1], 6));
        let Compaction::Merge(merge) = found else {
            unreachable!()
        };
        assert_eq!(merge.reason, MergeReason::ValuesGarbage);
        assert_eq!(merge.rewrite_values, SortedSet::from([9]));
    }
}
