//! Simulates compaction on abstract tables of keys and sequence numbers, without I/O. Runs the real policy, filter and
//! output splitter to measure write amplification, and to check that compaction terminates and loses no keys.

use std::ops::Bound;
use std::sync::Arc;

use super::below::TablesBelow;
use super::filter::{Decision, FilterRules, RecordFilter};
use super::leveled::choose;
use super::split::OutputSplitter;
use super::{Compaction, CompactionOptions, Merge, StoreState, debt, manual};
use crate::lsm::levels::{DeadlineStats, Edit, LAST_LEVEL, LEVELS, Levels, TableMeta};
use crate::lsm::range_deletes::RangeDeletes;
use crate::record::{Kind, Record};
use crate::sorted::{SortedMap, SortedSet};

/// A record, which counts as one byte: its key, its sequence number, and whether it is a put.
type Entry = (u32, u64, bool);

/// The number of records in a full memtable.
const MEMTABLE_RECORDS: usize = 128;

struct Tree {
    levels: Levels,
    options: CompactionOptions,
    contents: SortedMap<u64, Vec<Entry>>,
    memtable: SortedMap<u32, (u64, bool)>,
    deletes: RangeDeletes,
    next_id: u64,
    seq: u64,
    rng: u64,
    written: u64,
    table_bytes_written: u64,
    max_l0_tables: usize,
}

impl Tree {
    fn new(options: CompactionOptions) -> Self {
        Self {
            levels: Levels::default(),
            options,
            contents: SortedMap::new(),
            memtable: SortedMap::new(),
            deletes: RangeDeletes::default(),
            next_id: 1,
            seq: 0,
            rng: 0x9e37_79b9_7f4a_7c15,
            written: 0,
            table_bytes_written: 0,
            max_l0_tables: 0,
        }
    }

    fn random_below(&mut self, bound: u32) -> u32 {
        self.rng ^= self.rng << 13;
        self.rng ^= self.rng >> 7;
        self.rng ^= self.rng << 17;
        (((self.rng >> 32) * u64::from(bound)) >> 32) as u32
    }

    fn write(&mut self, key: u32, put: bool) {
        self.seq += 1;
        self.written += 1;
        self.memtable.insert(key, (self.seq, put));
        if self.memtable.len() == MEMTABLE_RECORDS {
            self.flush();
            self.quiesce();
        }
    }

    fn flush(&mut self) {
        let entries: Vec<_> = std::mem::take(&mut self.memtable)
            .into_iter()
            .map(|(key, (seq, put))| (key, seq, put))
            .collect();
        let mut edit = Edit::default();
        self.write_table(0, entries, &mut edit);
        self.levels = self.levels.apply(&edit).unwrap().levels;
        self.max_l0_tables = self.max_l0_tables.max(self.levels.tables(0).len());
    }

    fn write_table(&mut self, level: usize, entries: Vec<Entry>, edit: &mut Edit) {
        let (first, last) = (entries[0], entries[entries.len() - 1]);
        let seqs = || entries.iter().map(|entry| entry.1);
        self.table_bytes_written += entries.len() as u64;
        let table = TableMeta {
            id: self.next_id,
            bytes: entries.len() as u64,
            smallest: first.0.to_be_bytes().into(),
            largest: Bound::Included(last.0.to_be_bytes().into()),
            smallest_seq: seqs().min().unwrap(),
            largest_seq: seqs().max().unwrap(),
            entries: entries.len() as u64,
            deletes: entries.iter().filter(|entry| !entry.2).count() as u64,
            range_deletes: 0,
            deadlines: DeadlineStats::default(),
            values: Vec::new(),
        };
        self.contents.insert(self.next_id, entries);
        edit.add.push((level, Arc::new(table)));
        self.next_id += 1;
    }

    fn next_compaction(&self) -> Compaction {
        let state = StoreState::idle(0, &self.deletes);
        choose(&self.levels, &self.options, &SortedSet::new(), &state)
    }

    /// Compacts until nothing is due.
    fn quiesce(&mut self) {
        for _ in 0..1000 {
            match self.next_compaction() {
                Compaction::Nothing => return,
                choice => self.execute(choice),
            }
        }
        panic!("compaction does not terminate: {:?}", self.shape());
    }

    fn execute(&mut self, choice: Compaction) {
        let mut edit = Edit::default();
        let inputs = choice.tables().iter();
        edit.remove.extend(inputs.map(|(_, table)| table.id));
        match choice {
            Compaction::Nothing => return,
            Compaction::Move {
                tables,
                output_level,
            } => {
                edit.add = tables
                    .into_iter()
                    .map(|(_, table)| (output_level, table))
                    .collect();
            }
            Compaction::Merge(merge) => self.merge(&merge, &mut edit),
            Compaction::Drop { .. } => {}
        }
        self.levels = self.levels.apply(&edit).unwrap().levels;
        let live_ids: SortedSet<u64> = self.levels.all().map(|(_, table)| table.id).collect();
        self.contents.retain(|id, _| live_ids.contains(id));
    }

    fn merge(&mut self, merge: &Merge, edit: &mut Edit) {
        let inputs = merge.inputs.iter();
        let entries = inputs.flat_map(|(_, table)| &self.contents[&table.id]);
        let mut entries: Vec<Entry> = entries.copied().collect();
        entries.sort_by_key(|&(key, seq, _)| (key, std::cmp::Reverse(seq)));
        let mut below = TablesBelow::new(&self.levels, merge);
        let mut splitter = OutputSplitter::new(merge, &self.options);
        let mut filter = RecordFilter::new(FilterRules {
            zero_seqs: merge.output_level == LAST_LEVEL,
            ..FilterRules::default()
        });
        let mut out: Vec<Entry> = Vec::new();
        for (key, seq, put) in entries {
            let bytes = key.to_be_bytes();
            let record = Record {
                kind: if put { Kind::PUT } else { Kind::Delete },
                ..Record::put(&bytes, seq, b"")
            };
            let seq = match filter.decide(record, |key| below.may_contain(key)) {
                Decision::Drop => continue,
                Decision::KeepZeroed => 0,
                Decision::Keep | Decision::Tombstone => seq,
            };
            if splitter.should_split_before(&bytes, out.len() as u64) {
                self.write_table(merge.output_level, std::mem::take(&mut out), edit);
            }
            out.push((key, seq, put));
        }
        if !out.is_empty() {
            self.write_table(merge.output_level, out, edit);
        }
    }

    fn get(&self, key: u32) -> bool {
        if let Some((_, put)) = self.memtable.get(&key) {
            return *put;
        }
        let bytes = key.to_be_bytes();
        let mut versions = self.levels.covering(&bytes).filter_map(|(_, table)| {
            let entries = &self.contents[&table.id];
            let at = entries.binary_search_by_key(&key, |entry| entry.0).ok()?;
            Some(entries[at].2)
        });
        versions.next().unwrap_or(false)
    }

    fn shape(&self) -> Vec<(usize, u64)> {
        (0..LEVELS)
            .map(|level| (self.levels.tables(level).len(), self.levels.bytes(level)))
            .collect()
    }

    /// Returns the write amplification: bytes written to tables per byte written to the store.
    fn amplification(&self) -> f64 {
        self.table_bytes_written as f64 / self.written as f64
    }
}

fn options() -> CompactionOptions {
    CompactionOptions::for_memtables_of(MEMTABLE_RECORDS as u64)
}

/// Fills a tree with `keys` random keys, then overwrites them. Returns the write amplification of both phases, and the
/// tree.
fn run_random_writes(options: CompactionOptions, keys: u32) -> (f64, f64, Tree) {
    let mut tree = Tree::new(options);
    let write = |tree: &mut Tree, count: u32| {
        for _ in 0..count {
            let key = tree.random_below(keys);
            tree.write(key, true);
        }
        let amplification = tree.amplification();
        (tree.written, tree.table_bytes_written) = (0, 0);
        amplification
    };
    let fill = write(&mut tree, keys);
    write(&mut tree, keys * 2);
    let overwrite = write(&mut tree, keys * 2);
    (fill, overwrite, tree)
}

/// Returns options with RocksDB's default sizes: tables as large as a memtable, and a base level of at most four. This
/// compares sizes under our policy, not against RocksDB itself.
fn rocksdb_sizes() -> CompactionOptions {
    CompactionOptions {
        table_bytes: MEMTABLE_RECORDS as u64,
        base_bytes: 4 * MEMTABLE_RECORDS as u64,
        ..options()
    }
}

#[test]
fn write_amplification_is_no_higher_than_with_rocksdb_sizes() {
    for (memtables, max_fill, max_overwrite) in [(10, 2.0, 3.0), (60, 4.8, 7.4), (200, 7.6, 10.5)] {
        let keys = memtables * MEMTABLE_RECORDS as u32;
        let (fill, overwrite, tree) = run_random_writes(options(), keys);
        assert!(fill < max_fill, "filling {memtables}: {fill}");
        assert!(
            overwrite < max_overwrite,
            "overwriting {memtables}: {overwrite}"
        );
        assert!(tree.max_l0_tables <= 4);
        let total: u64 = (0..LEVELS).map(|level| tree.levels.bytes(level)).sum();
        let max_bytes = u64::from(keys) * 5 / 4 + 1000;
        assert!(total < max_bytes, "space: {:?}", tree.shape());
        let (_, baseline, _) = run_random_writes(rocksdb_sizes(), keys);
        assert!(overwrite <= baseline, "{overwrite} against {baseline}");
    }
}

#[test]
fn sequential_writes_are_never_rewritten() {
    let mut tree = Tree::new(options());
    for key in 0..300 * MEMTABLE_RECORDS as u32 {
        tree.write(key, true);
    }
    assert_eq!(tree.amplification(), 1.0);
    assert!(tree.levels.tables(0).len() < 4);
    assert_eq!(debt(&tree.levels, &tree.options).bytes, 0);
}

#[test]
fn no_key_is_lost_and_no_deleted_key_reappears() {
    let mut tree = Tree::new(options());
    let keys = 40 * MEMTABLE_RECORDS as u32;
    let mut model = vec![false; keys as usize];
    let rounds = 300 * MEMTABLE_RECORDS as u32;
    for round in 0..rounds {
        // Alternate between phases of puts and phases with deletes, some of them dense.
        let phase = round / 5000 % 4;
        let (key, put) = match phase {
            0 => (tree.random_below(keys), true),
            1 => (tree.random_below(keys / 4), tree.random_below(10) == 0),
            2 => (round % keys, tree.random_below(2) == 0),
            _ => (keys - 1 - tree.random_below(keys / 9), false),
        };
        tree.write(key, put);
        model[key as usize] = put;
        if round == 20_011 || round == rounds - 1 {
            let mismatch = (0..keys).find(|&key| tree.get(key) != model[key as usize]);
            assert_eq!(mismatch, None, "in round {round}");
        }
    }
    // Deleting every key leaves almost no data behind.
    for key in 0..keys {
        tree.write(key, false);
    }
    assert!((0..keys).all(|key| !tree.get(key)));
    let remaining_bytes: u64 = (1..LEVELS).map(|level| tree.levels.bytes(level)).sum();
    assert!(remaining_bytes < u64::from(keys) / 2, "{:?}", tree.shape());
}

#[test]
fn debt_estimates_the_backlog_and_drops_to_zero() {
    let mut tree = Tree::new(options());
    for _ in 0..40 {
        for _ in 0..MEMTABLE_RECORDS {
            let key = tree.random_below(1_000_000);
            tree.seq += 1;
            tree.memtable.insert(key, (tree.seq, true));
        }
        tree.flush();
    }
    let backlog = debt(&tree.levels, &tree.options);
    assert_eq!(backlog.l0_runs, 40, "{backlog:?}");
    assert!(backlog.bytes >= tree.levels.bytes(0), "{backlog:?}");
    let before = tree.table_bytes_written;
    tree.quiesce();
    let written = tree.table_bytes_written - before;
    assert!(written <= 2 * backlog.bytes, "{written} of {backlog:?}");
    assert_eq!(debt(&tree.levels, &tree.options).bytes, 0);
}

#[test]
fn manual_compaction_moves_all_data_to_the_last_level() {
    let (_, _, mut tree) = run_random_writes(options(), 80 * MEMTABLE_RECORDS as u32);
    for key in 0..1000 {
        tree.write(key * 3, false);
    }
    let upto_seq = tree.seq;
    let deletes = RangeDeletes::default();
    let state = StoreState::idle(0, &deletes);
    let busy = SortedSet::new();
    let mut compactions = 0;
    loop {
        let choice = manual(&tree.levels, &tree.options, &busy, &state, upto_seq);
        if matches!(choice, Compaction::Nothing) {
            break;
        }
        tree.execute(choice);
        // Writes continue during the manual compaction.
        for _ in 0..MEMTABLE_RECORDS {
            let key = tree.random_below(1_000_000);
            tree.write(key, true);
        }
        compactions += 1;
        assert!(compactions < 50);
    }
    let all = tree.levels.all();
    let old = all.filter(|(level, table)| *level < LAST_LEVEL && table.smallest_seq <= upto_seq);
    assert_eq!(old.count(), 0);
    let last = tree.levels.tables(LAST_LEVEL);
    assert!(last.iter().all(|table| table.deletes == 0));
}

#[test]
#[ignore = "takes a minute: prints the measurements behind the default options"]
fn parameter_sweep() {
    for memtables in [10u32, 60, 200, 600] {
        for base in [4, 8, 16, 32] {
            for tables_per_memtable in [1, 2, 4] {
                let mut options = options();
                options.table_bytes = MEMTABLE_RECORDS as u64 / tables_per_memtable;
                options.base_bytes = base * MEMTABLE_RECORDS as u64;
                let keys = memtables * MEMTABLE_RECORDS as u32;
                let (fill, overwrite, tree) = run_random_writes(options, keys);
                println!(
                    "{memtables:4} memtables, base {base:2}, tables 1/{tables_per_memtable}: \
                     fill {fill:5.2}, overwrite {overwrite:5.2} {:?}",
                    tree.shape()
                );
            }
        }
    }
}
