//! Tests of `Levels`, and tree builders that are shared with the compaction tests.

use std::ops::{Bound, RangeInclusive};

use super::*;
use crate::ErrorKind;

/// Builds a table covering `start..=end` with the sequence numbers `seqs`.
pub(crate) fn table(id: u64, start: &str, end: &str, seqs: RangeInclusive<u64>) -> TableMeta {
    TableMeta {
        id,
        bytes: 100,
        smallest: start.as_bytes().into(),
        largest: Bound::Included(end.as_bytes().into()),
        smallest_seq: *seqs.start(),
        largest_seq: *seqs.end(),
        entries: 10,
        deletes: 0,
        range_deletes: 0,
        deadlines: DeadlineStats::default(),
        values: Vec::new(),
    }
}

/// Builds a tree from `(level, table)` pairs.
pub(crate) fn tree(tables: Vec<(usize, TableMeta)>) -> Levels {
    try_tree(tables).unwrap()
}

fn try_tree(tables: Vec<(usize, TableMeta)>) -> Result<Levels> {
    let mut edit = Edit::default();
    for (level, table) in tables {
        edit.add.push((level, Arc::new(table)));
    }
    Ok(Levels::default().apply(&edit)?.levels)
}

fn ids<'a>(tables: impl IntoIterator<Item = &'a Arc<TableMeta>>) -> Vec<u64> {
    tables.into_iter().map(|table| table.id).collect()
}

fn sample() -> Levels {
    tree(vec![
        (0, table(1, "a", "m", 50..=59)),
        (0, table(2, "k", "z", 60..=69)),
        (1, table(3, "a", "c", 40..=49)),
        (1, table(4, "d", "f", 30..=49)),
        (6, table(5, "b", "e", 1..=9)),
    ])
}

#[test]
fn lookups_check_the_newest_table_first() {
    let levels = sample();
    let lookup = |key: &str| ids(levels.covering(key.as_bytes()).map(|(_, table)| table));
    assert_eq!(lookup("l"), [2, 1]);
    assert_eq!(lookup("c"), [1, 3, 5]);
    assert_eq!(lookup("cc"), [1, 5]);
    assert_eq!(lookup("zz"), [] as [u64; 0]);
}

#[test]
fn overlap_search_respects_every_kind_of_bound() {
    let levels = sample();
    let run = |start: &'static [u8], end| ids(levels.overlapping_run(1, Span { start, end }));
    assert_eq!(run(b"c", Bound::Included(b"d")), [3, 4]);
    assert_eq!(run(b"c", Bound::Excluded(b"d")), [3]);
    assert_eq!(run(b"ca", Bound::Excluded(b"d")), [] as [u64; 0]);
    assert_eq!(run(b"", Bound::Unbounded), [3, 4]);
    assert_eq!(run(b"x", Bound::Excluded(b"b")), [] as [u64; 0]);
    let level_0 = levels.overlapping(0, Span::between(b"l", None));
    assert_eq!(ids(&level_0), [2, 1]);
}

#[test]
fn a_moved_table_keeps_its_id() {
    let levels = sample();
    let moved = Arc::clone(&levels.tables(1)[0]);
    let edit = Edit {
        remove: vec![3],
        add: vec![(5, moved)],
        ..Edit::default()
    };
    let next = levels.apply(&edit).unwrap().levels;
    assert_eq!(ids(next.tables(5)), [3]);
    assert_eq!((next.bytes(1), next.bytes(5)), (100, 100));
    assert_eq!(next.total_bytes(), levels.total_bytes());
}

#[test]
fn overlapping_tables_below_level_0_are_rejected() {
    let overlap = try_tree(vec![
        (1, table(1, "a", "c", 1..=2)),
        (1, table(2, "c", "d", 3..=4)),
    ]);
    assert_eq!(overlap.unwrap_err().kind(), ErrorKind::Corrupt);
    let mut exclusive_end = table(1, "a", "c", 1..=2);
    exclusive_end.largest = Bound::Excluded(b"c".as_slice().into());
    try_tree(vec![(1, exclusive_end), (1, table(2, "c", "d", 3..=4))]).unwrap();
    let mut unbounded = table(1, "a", "c", 1..=2);
    unbounded.largest = Bound::Unbounded;
    assert!(try_tree(vec![(1, unbounded), (1, table(2, "x", "z", 3..=4))]).is_err());
}

#[test]
fn disjoint_level_0_tables_count_as_one_run() {
    let wide = (0, table(1, "a", "z", 1..=5));
    let disjoint = |from: u64| {
        (from..from + 9).map(move |n| {
            let key = format!("k{n:02}");
            (0, table(n, &key, &key, 10..=10))
        })
    };
    let runs = |tables: Vec<_>| tree(tables).level_0_runs();
    assert_eq!(runs(vec![]), 0);
    assert_eq!(runs(vec![wide.clone()]), 1);
    assert_eq!(runs(disjoint(10).collect()), 1);
    assert_eq!(runs(disjoint(10).chain([wide.clone()]).collect()), 2);
    assert_eq!(
        runs((0..3).flat_map(|n| disjoint(10 + 9 * n)).collect()),
        3,
        "every eight disjoint tables count as a run"
    );
    let overlapping = [
        (0, table(1, "a", "c", 1..=5)),
        (0, table(2, "c", "d", 6..=9)),
    ];
    assert_eq!(runs(overlapping.to_vec()), 2);
}

#[test]
fn overlapping_level_0_tables_need_disjoint_sequence_numbers() {
    let with_second = |second| try_tree(vec![(0, table(1, "a", "c", 1..=5)), (0, second)]);
    assert!(with_second(table(2, "b", "d", 5..=9)).is_err());
    with_second(table(2, "d", "e", 5..=9)).unwrap();
}

#[test]
fn invalid_edits_are_rejected() {
    let levels = sample();
    let mut edit = Edit {
        remove: vec![99],
        ..Edit::default()
    };
    assert!(levels.apply(&edit).is_err());
    edit.remove.clear();
    edit.add = vec![(2, Arc::new(table(5, "q", "r", 1..=2)))];
    assert!(levels.apply(&edit).is_err(), "duplicate id");
    edit.add = vec![(7, Arc::new(table(9, "q", "r", 1..=2)))];
    assert!(levels.apply(&edit).is_err(), "no such level");
    edit.add = vec![(2, Arc::new(table(9, "r", "q", 1..=2)))];
    assert!(levels.apply(&edit).is_err(), "keys out of order");
}

#[test]
fn a_values_file_lives_as_long_as_a_table_refers_to_it() {
    let mut first = table(1, "a", "b", 1..=2);
    first.values = vec![ValuesFileRef { id: 100, bytes: 60 }];
    let edit = Edit {
        add: vec![(0, Arc::new(first.clone()))],
        values: vec![
            ValuesFile { id: 100, bytes: 90 },
            ValuesFile { id: 101, bytes: 5 },
        ],
        ..Edit::default()
    };
    let applied = Levels::default().apply(&edit).unwrap();
    assert_eq!(applied.dead_values, [101]);
    assert_eq!(applied.levels.values()[&100].garbage(), 30);
    assert_eq!(applied.levels.total_bytes(), 190);

    let mut second = table(2, "a", "b", 1..=2);
    second.values = vec![ValuesFileRef { id: 100, bytes: 20 }];
    let edit = Edit {
        remove: vec![1],
        add: vec![(1, Arc::new(second))],
        ..Edit::default()
    };
    let applied = applied.levels.apply(&edit).unwrap();
    assert_eq!(applied.levels.values()[&100].garbage(), 70);
    let edit = Edit {
        remove: vec![2],
        ..Edit::default()
    };
    assert_eq!(applied.levels.apply(&edit).unwrap().dead_values, [100]);

    first.values[0].id = 7;
    let dangling = try_tree(vec![(0, first)]);
    assert!(dangling.is_err(), "references a missing values file");
}
