//! Checks whether a key may exist below a merge's output level. If it cannot, its tombstones can be dropped.

use std::sync::Arc;

use super::Merge;
use crate::lsm::levels::{LEVELS, Levels, Span, TableMeta};

/// The tables below a merge's output level, queried with keys in ascending order.
#[derive(Clone, Debug)]
pub struct TablesBelow {
    /// For each level, the tables that overlap the merge in key order, and the number that end before the last queried key.
    levels: Vec<(Vec<Arc<TableMeta>>, usize)>,
}

impl TablesBelow {
    /// Collects the tables below the outputs of `merge` from `levels`, the version that the merge was chosen from. The
    /// result stays valid in later versions, which can only add tables above or move the same records further down.
    pub fn new(levels: &Levels, merge: &Merge) -> Self {
        let span = merge.span();
        let mut below = Vec::new();
        if merge.output_level == 0 {
            // Level 0 is sorted newest first, so the tables after the inputs are older. They may overlap each other, so
            // each gets its own list.
            let is_input =
                |table: &Arc<TableMeta>| merge.inputs.iter().any(|(_, input)| input.id == table.id);
            let tables = levels.tables(0);
            let last = tables.iter().rposition(is_input).map_or(0, |at| at + 1);
            let older = tables[last..].iter();
            let older = older.filter(|table| table.span().overlaps(span));
            below.extend(older.map(|table| (vec![Arc::clone(table)], 0)));
        }
        for level in merge.output_level + 1..LEVELS {
            let run = levels.overlapping_run(level, span);
            if !run.is_empty() {
                below.push((run.to_vec(), 0));
            }
        }
        Self { levels: below }
    }

    /// Whether a lower table may contain `key`. Successive calls must pass keys in ascending order.
    #[inline]
    pub fn may_contain(&mut self, key: &[u8]) -> bool {
        self.levels.iter_mut().any(|(tables, at)| {
            while let Some(table) = tables.get(*at)
                && table.span().ends_before(key)
            {
                *at += 1;
            }
            tables.get(*at).is_some_and(|table| *table.smallest <= *key)
        })
    }

    /// Whether a lower table may contain a key in `span`. Spans may be queried in any order.
    pub fn may_overlap(&self, span: Span<'_>) -> bool {
        self.levels.iter().any(|(tables, _)| {
            let at = tables.partition_point(|table| table.span().ends_before(span.start));
            let table = tables.get(at);
            table.is_some_and(|table| !span.ends_before(&table.smallest))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::compaction::MergeReason;
    use crate::lsm::levels::tests::{table, tree};
    use crate::sorted::SortedSet;

    fn merge(levels: &Levels, id: u64, output_level: usize) -> Merge {
        let (level, table) = levels.all().find(|(_, table)| table.id == id).unwrap();
        Merge {
            inputs: vec![(level, Arc::clone(table))],
            output_level,
            grandparents: Vec::new(),
            rewrite_values: SortedSet::new(),
            reason: MergeReason::Manual,
        }
    }

    #[test]
    fn only_older_tables_count_as_below() {
        let levels = tree(vec![
            (0, table(1, "a", "c", 90..=99)),
            (0, table(2, "a", "z", 80..=89)),
            (0, table(3, "e", "f", 70..=79)),
            (1, table(4, "k", "m", 60..=69)),
            (3, table(5, "m", "q", 50..=59)),
        ]);
        let mut below = TablesBelow::new(&levels, &merge(&levels, 2, 0));
        assert!(
            !below.may_contain(b"b"),
            "a newer table of level 0 is not below"
        );
        assert!(below.may_contain(b"e"));
        assert!(below.may_contain(b"k"));
        assert!(below.may_contain(b"n"));
        assert!(!below.may_contain(b"x"));
        let mut below = TablesBelow::new(&levels, &merge(&levels, 2, 1));
        assert!(!below.may_contain(b"k"));
        assert!(below.may_contain(b"m"));
        assert!(below.may_overlap(Span::between(b"a", Some(b"n"))));
        assert!(!below.may_overlap(Span::between(b"a", Some(b"m"))));
    }
}
