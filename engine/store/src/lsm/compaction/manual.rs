//! Manual compaction: moves all data to the last level, writing each record once.

use std::sync::Arc;

use super::leveled::build_merge;
use super::{Compaction, CompactionOptions, MergeReason, StoreState};
use crate::lsm::levels::{LAST_LEVEL, LEVELS, Levels, Span, TableMeta};
use crate::sorted::{SortedSet, sort_cold};

/// Picks the next compaction towards a tree in which all table data up to `upto_seq` is in the last level, without obsolete
/// tombstones. `Nothing` with an empty `busy` set means that the manual compaction is complete. To guarantee termination,
/// pass the same `upto_seq` and `state.now_ms` in every call.
///
/// Each compaction merges a set of overlapping tables from all levels, and needs free space equal to their size.
pub fn manual(
    levels: &Levels,
    options: &CompactionOptions,
    busy: &SortedSet<u64>,
    state: &StoreState<'_>,
    upto_seq: u64,
) -> Compaction {
    let mut seeds: Vec<&Arc<TableMeta>> = levels
        .all()
        .filter(|(level, table)| *level < LAST_LEVEL && table.smallest_seq <= upto_seq)
        .map(|(_, table)| table)
        .collect();
    sort_cold(&mut seeds, |a, b| {
        (&a.smallest, a.id).cmp(&(&b.smallest, b.id))
    });
    let merge = |inputs| build_merge(levels, options, inputs, LAST_LEVEL, MergeReason::Manual);
    let needs_rewrite = |table: &TableMeta| has_dead_records(table, options, state);
    for seed in seeds {
        let inputs = overlap_closure(levels, seed.span(), upto_seq);
        if inputs.iter().any(|(_, table)| busy.contains(&table.id)) {
            continue;
        }
        return match &inputs[..] {
            [(_, table)] if !needs_rewrite(table) => Compaction::Move {
                tables: inputs,
                output_level: LAST_LEVEL,
            },
            _ => Compaction::Merge(merge(inputs)),
        };
    }
    let mut tables = levels.tables(LAST_LEVEL).iter();
    match tables.find(|table| !busy.contains(&table.id) && needs_rewrite(table)) {
        Some(table) => Compaction::Merge(merge(vec![(LAST_LEVEL, Arc::clone(table))])),
        None => Compaction::Nothing,
    }
}

/// Returns all tables that must be merged together to move a table covering `span` to the last level.
fn overlap_closure(levels: &Levels, span: Span<'_>, upto_seq: u64) -> Vec<(usize, Arc<TableMeta>)> {
    let mut inputs: Vec<(usize, Arc<TableMeta>)> = Vec::new();
    loop {
        let spans = inputs.iter().map(|(_, table)| table.span());
        let joined = Span::join_all(spans).map_or(span, |inputs| inputs.join(span));
        // Newer level 0 tables may be left out, but older ones, with lower sequence numbers, must be included.
        let level_0 = levels.overlapping(0, joined).into_iter();
        let older = level_0.filter(|table| table.smallest_seq <= upto_seq);
        let mut next: Vec<_> = older.map(|table| (0, table)).collect();
        for level in 1..LEVELS {
            let run = levels.overlapping_run(level, joined).iter();
            next.extend(run.map(|table| (level, Arc::clone(table))));
        }
        if next.len() == inputs.len() {
            return inputs;
        }
        inputs = next;
    }
}

/// Whether rewriting a table of the last level would remove dead records from it.
fn has_dead_records(
    table: &TableMeta,
    options: &CompactionOptions,
    state: &StoreState<'_>,
) -> bool {
    let deadlines = table.deadlines;
    let expired = options.expire && deadlines.count > 0 && deadlines.min_ms <= state.now_ms;
    let deleted = table.deletes > 0 || table.range_deletes > 0;
    table.largest_seq <= state.oldest_snapshot && (deleted || expired)
}

#[cfg(test)]
mod tests {
    use super::super::leveled::tests::{Summary, summary};
    use super::*;
    use crate::lsm::levels::tests::{table, tree};
    use crate::lsm::range_deletes::RangeDeletes;

    fn pick(levels: &Levels, busy: &[u64], upto_seq: u64) -> Summary {
        let deletes = RangeDeletes::default();
        let state = StoreState::idle(0, &deletes);
        let options = CompactionOptions::default();
        let busy = busy.iter().copied().collect();
        summary(&manual(levels, &options, &busy, &state, upto_seq))
    }

    #[test]
    fn overlapping_tables_are_merged_together_and_others_moved() {
        let mut dead = table(6, "x", "z", 1..=2);
        dead.deletes = 1;
        let levels = tree(vec![
            (0, table(1, "a", "c", 50..=59)),
            (0, table(2, "b", "c", 90..=99)),
            (3, table(3, "c", "f", 10..=19)),
            (5, table(4, "m", "n", 10..=19)),
            (6, table(5, "f", "g", 1..=9)),
            (6, dead),
        ]);
        assert_eq!(pick(&levels, &[], 60), ("merge", vec![1, 3, 5], 6));
        assert_eq!(pick(&levels, &[], 99), ("merge", vec![2, 1, 3, 5], 6));
        assert_eq!(pick(&levels, &[5], 99), ("move", vec![4], 6));
        assert_eq!(pick(&levels, &[5, 4], 99), ("merge", vec![6], 6));
        assert_eq!(pick(&levels, &[5, 4, 6], 99), ("nothing", vec![], 0));
        assert_eq!(pick(&Levels::default(), &[], 99), ("nothing", vec![], 0));
    }
}
