//! Compaction of level 0.

use std::sync::Arc;

use super::{Strategy, span_of, total};
use crate::lsm::compaction::{Choice, Reason};
use crate::lsm::levels::{TableMeta, sort_by_smallest_key};
use crate::sorted::sort_short;

/// Level 0 is light if the tables it is to be merged with are so many times as large.
const LIGHT_TIMES: u64 = 4;

impl Strategy<'_> {
    /// Tables of level 0 that overlap nothing just move, once there are some.
    pub(super) fn move_level_0(&self) -> Option<Choice> {
        let tables = self.levels.tables(0);
        if tables.len() < self.options.l0_tables || self.any_busy(tables) {
            return None;
        }
        let base = self.targets.base;
        let moves: Vec<_> = overlapping_groups(tables)
            .iter()
            .filter(|group| group.len() == 1 && self.moves_freely(&group[0], base))
            .map(|group| (0, Arc::clone(&group[0])))
            .collect();
        (!moves.is_empty()).then_some(Choice::Move {
            tables: moves,
            to: base,
        })
    }

    /// Merges as much of level 0 at once as possible: the base is then rewritten less often. Tables that do not overlap
    /// each other can go into separate merges.
    pub(super) fn pick_level_0(&self) -> Option<Choice> {
        let tables = self.levels.tables(0);
        if self.any_busy(tables) {
            return None;
        }
        if self.is_light(tables) {
            return self.gather_level_0(tables);
        }
        let mut groups = overlapping_groups(tables);
        sort_short(&mut groups, |group| std::cmp::Reverse(group.len()));
        groups.iter().find_map(|group| {
            let upper = self.come_along(group, &groups);
            self.merge(0, upper, self.targets.base, Reason::Level0)
        })
    }

    /// Merges a table into the base level, with those that have to go along.
    pub(super) fn merge_level_0_group(&self, table: &TableMeta) -> Option<Choice> {
        let groups = overlapping_groups(self.levels.tables(0));
        let group = groups
            .iter()
            .find(|group| group.iter().any(|other| other.id == table.id))?;
        self.merge(
            0,
            self.come_along(group, &groups),
            self.targets.base,
            Reason::Dead,
        )
    }

    /// A group, and those that lie over the same tables below: these are then rewritten once, and not for each group.
    /// Where ranges arrive whole there are many groups.
    fn come_along(
        &self,
        group: &[Arc<TableMeta>],
        groups: &[Vec<Arc<TableMeta>>],
    ) -> Vec<Arc<TableMeta>> {
        let Some(span) = span_of(group) else {
            return Vec::new();
        };
        let below = span_of(self.levels.run(self.targets.base, span));
        let reach = below.map_or(span, |below| below.join(span));
        let others = groups.iter().filter(|other| {
            let other = span_of(other.as_slice());
            other.is_some_and(|other| reach.join(other) == reach)
        });
        others.flatten().cloned().collect()
    }

    /// Whether level 0 is so small, compared with what it would be merged with, that its tables are better merged with
    /// each other first. Flushes that do not wait for a full memtable make such tables, as when ranges come and go.
    fn is_light(&self, tables: &[Arc<TableMeta>]) -> bool {
        let Some(span) = span_of(tables) else {
            return false;
        };
        let below = total(self.levels.run(self.targets.base, span));
        let bytes = total(tables);
        bytes <= self.options.table_bytes
            && bytes.saturating_mul(LIGHT_TIMES) <= below
            && self.levels.level_0_runs() < self.options.l0_tables.saturating_mul(2)
    }

    /// Merges level 0 into one table, except tables that are too new: an older one may yet come between.
    fn gather_level_0(&self, tables: &[Arc<TableMeta>]) -> Option<Choice> {
        let newer = tables.partition_point(|table| table.largest_seq > self.state.complete_upto);
        let complete = tables.get(newer..).filter(|tables| tables.len() > 1)?;
        self.merge(0, complete.to_vec(), 0, Reason::Level0)
    }
}

/// Divides tables into groups that share no key with each other; each in order of smallest key.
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
    use super::super::tests::{choice, level_0, options, outline, run};
    use crate::lsm::compaction::State;
    use crate::lsm::levels::Levels;
    use crate::lsm::levels::tests::{table, tree};
    use crate::lsm::range_deletes::RangeDeletes;
    use crate::sorted::SortedSet;

    /// Four small tables of level 0 over a base that is much larger.
    fn light() -> Levels {
        let mut tables = level_0(4);
        for (_, table) in &mut tables {
            table.bytes = 10;
        }
        tables.extend(run(6, 50, 2));
        tree(tables)
    }

    #[test]
    fn little_over_much_is_made_one_table_before_it_is_merged_with_it() {
        let levels = light();
        assert_eq!(
            outline(&choice(&levels)),
            ("merge", vec![4, 3, 2, 1], 0),
            "{levels:?}"
        );
    }

    #[test]
    fn ranges_that_lie_over_one_table_are_merged_with_it_at_once() {
        let mut tables = vec![
            (6, table(50, "a", "m", 1..=9)),
            (6, table(51, "n", "z", 1..=9)),
        ];
        let mut add =
            |id, start, end| tables.push((0, table(id, start, end, id * 10..=id * 10 + 9)));
        (1..=4).for_each(|id| add(id, "c", "d"));
        add(5, "b", "b");
        add(6, "o", "p");
        // It lies over both.
        add(7, "l", "n5");
        assert_eq!(
            outline(&choice(&tree(tables))),
            ("merge", vec![5, 4, 3, 2, 1, 50], 6)
        );
    }

    #[test]
    fn tables_of_level_0_that_something_older_may_come_between_are_not_made_one() {
        let levels = light();
        let deletes = RangeDeletes::default();
        let upto = |complete_upto| {
            let state = State {
                oldest_snapshot: u64::MAX,
                now_ms: 1000,
                deletes: &deletes,
                complete_upto,
            };
            outline(&choose(&levels, &options(), &SortedSet::new(), &state))
        };
        assert_eq!(upto(139), ("merge", vec![4, 3, 2, 1], 0));
        assert_eq!(upto(138), ("merge", vec![3, 2, 1], 0));
        assert_eq!(upto(118), ("nothing", vec![], 0));
    }
}
