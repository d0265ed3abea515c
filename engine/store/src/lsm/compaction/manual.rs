//! Manual compaction: moves all data to the last level, writing each record once.

use std::sync::Arc;

use super::leveled::build_merge;
use super::{Choice, CompactionOptions, Reason, StoreState};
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
) -> Choice {
    let mut seeds: Vec<&Arc<TableMeta>> = levels
        .all()
        .filter(|(level, table)| *level < LAST_LEVEL && table.smallest_seq <= upto_seq)
        .map(|(_, table)| table)
        .collect();
    sort_cold(&mut seeds, |a, b| {
        (&a.smallest, a.id).cmp(&(&b.smallest, b.id))
    });
    let idle = |inputs: &[(usize, Arc<TableMeta>)]| {
        !inputs.iter().any(|(_, table)| busy.contains(&table.id))
    };
    for seed in seeds {
        let inputs = overlap_closure(levels, seed.span(), upto_seq);
        if !idle(&inputs) {
            continue;
        }
        return match &inputs[..] {
            [(_, table)] if !has_droppable_records(table, options, state) => Choice::Move {
                tables: inputs,
                to: LAST_LEVEL,
            },
            _ => Choice::Merge(build_merge(
                levels,
                options,
                inputs,
                LAST_LEVEL,
                Reason::Manual,
            )),
        };
    }
    let needs_rewrite = |table: &&Arc<TableMeta>| {
        !busy.contains(&table.id) && has_droppable_records(table, options, state)
    };
    match levels.tables(LAST_LEVEL).iter().find(needs_rewrite) {
        Some(table) => {
            let inputs = vec![(LAST_LEVEL, Arc::clone(table))];
            Choice::Merge(build_merge(
                levels,
                options,
                inputs,
                LAST_LEVEL,
                Reason::Manual,
            ))
        }
        None => Choice::Nothing,
    }
}

/// Returns all tables that must be merged together to move a table covering `span` to the last level.
fn overlap_closure(levels: &Levels, span: Span<'_>, upto_seq: u64) -> Vec<(usize, Arc<TableMeta>)> {
    let mut inputs: Vec<(usize, Arc<TableMeta>)> = Vec::new();
    loop {
        let spans = inputs.iter().map(|(_, table)| table.span());
        let joined = Span::join_all(spans).map_or(span, |inputs| inputs.join(span));
        let mut next = Vec::new();
        // Newer level 0 tables may be left out, but older ones, with lower sequence numbers, must be included.
        let level_0 = levels.overlapping(0, joined).into_iter();
        next.extend(
            level_0
                .filter(|table| table.smallest_seq <= upto_seq)
                .map(|table| (0, table)),
        );
        for level in 1..LEVELS {
            next.extend(
                levels
                    .run(level, joined)
                    .iter()
                    .map(|table| (level, Arc::clone(table))),
            );
        }
        if next.len() == inputs.len() {
            return inputs;
        }
        inputs = next;
    }
}

/// Whether rewriting a table of the last level would remove dead records from it.
fn has_droppable_records(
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
    use super::*;
    use crate::lsm::levels::tests::{table, tree};
    use crate::lsm::range_deletes::RangeDeletes;

    fn pick(levels: &Levels, busy: &[u64], upto_seq: u64) -> (usize, Vec<u64>) {
        let deletes = RangeDeletes::default();
        let state = StoreState {
            oldest_snapshot: u64::MAX,
            now_ms: 0,
            deletes: &deletes,
            complete_upto: u64::MAX,
        };
        let busy = busy.iter().copied().collect();
        let choice = manual(
            levels,
            &CompactionOptions::default(),
            &busy,
            &state,
            upto_seq,
        );
        let kind = match choice {
            Choice::Nothing => 0,
            Choice::Move { .. } => 1,
            Choice::Merge(_) => 2,
            Choice::Drop { .. } => 3,
        };
        (
            kind,
            choice.tables().iter().map(|(_, table)| table.id).collect(),
        )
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
        assert_eq!(pick(&levels, &[], 60), (2, vec![1, 3, 5]));
        assert_eq!(pick(&levels, &[], 99), (2, vec![2, 1, 3, 5]));
        assert_eq!(pick(&levels, &[5], 99), (1, vec![4]));
        assert_eq!(pick(&levels, &[5, 4], 99), (2, vec![6]));
        assert_eq!(pick(&levels, &[5, 4, 6], 99), (0, vec![]));
        assert_eq!(pick(&Levels::default(), &[], 99), (0, vec![]));
    }
}
