//! A workload that exercises all of a store's disk activity within a few hundred storage operations, and the valid states
//! after it is interrupted.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::Duration;

use trilith::{FaultyStorage, Options, Range, Result, Runtime, Stats, Sync};
use trilith_store::lsm::compaction::CompactionOptions;
use trilith_store::random::Random;
use trilith_store::sim::TestRuntime;

use super::store::{Kind, Store};

/// The contents of a store.
pub type State = BTreeMap<Vec<u8>, Vec<u8>>;

/// Returns options so small that flushes, compactions and WAL rotations happen early.
pub fn options(sync: Sync) -> Options {
    let compaction = CompactionOptions {
        l0_tables: 2,
        base_bytes: 4 << 10,
        ..CompactionOptions::for_memtables_of(4 << 10)
    };
    Options {
        sync,
        memory_bytes: 1 << 20,
        memtable_bytes: Some(4 << 10),
        large_value_bytes: 500,
        segment_bytes: 2500,
        compaction: Some(compaction),
        ..Options::default()
    }
}

/// Opens a store with the workload's options.
pub async fn open(
    kind: Kind,
    storage: &FaultyStorage,
    runtime: &TestRuntime,
    sync: Sync,
) -> Result<Store> {
    Store::open(kind, storage.clone(), runtime.clone(), options(sync)).await
}

#[derive(Clone, Debug)]
pub enum Change {
    Put(Vec<u8>, Vec<u8>),
    Delete(Vec<u8>),
    DeleteRange(Vec<u8>, Vec<u8>),
}

#[derive(Clone, Debug)]
pub enum Action {
    /// An atomic write of one or more changes.
    Write(Vec<Change>),
    Flush,
    Compact,
    Checkpoint,
    /// Reads every key.
    Read,
    /// Closes the store cleanly and reopens it.
    CloseAndOpen,
    /// Drops the store and opens it again.
    DropAndOpen,
}

impl Change {
    pub fn apply(&self, state: &mut State) {
        match self {
            Self::Put(key, value) => _ = state.insert(key.clone(), value.clone()),
            Self::Delete(key) => _ = state.remove(key),
            Self::DeleteRange(start, end) => state.retain(|key, _| key < start || key >= end),
        }
    }
}

pub fn key(key_id: usize) -> Vec<u8> {
    format!("key/{key_id:02}").into_bytes()
}

fn random_change(random: &mut Random, n: usize) -> Change {
    let key_id = random.index(60);
    let value = |random: &mut Random, len: usize| -> Vec<u8> {
        let mut value = format!("{n}:").into_bytes();
        value.extend((0..len).map(|_| random.below(200) as u8));
        value
    };
    match random.below(24) {
        0..=1 => Change::Put(key(key_id), value(random, 600)),
        2..=4 => Change::Delete(key(key_id)),
        5 => Change::DeleteRange(key(key_id), key(key_id + 9)),
        _ => {
            let len = random.index(120);
            Change::Put(key(key_id), value(random, len))
        }
    }
}

/// Generates `rounds` rounds of 24 writes, each followed by a flush, compaction, checkpoint or reopen.
pub fn generate_actions(seed: u64, rounds: usize) -> Vec<Action> {
    let mut random = Random::new(seed);
    let mut actions = Vec::new();
    for round in 0..rounds {
        for n in 0..24 {
            let len = if n % 8 == 5 { 4 } else { 1 };
            let changes = (0..len).map(|_| random_change(&mut random, round * 24 + n));
            actions.push(Action::Write(changes.collect()));
        }
        actions.extend(match round % 5 {
            0 => vec![Action::Flush],
            1 => vec![Action::DropAndOpen],
            2 => vec![Action::Checkpoint, Action::Read],
            3 => vec![Action::Compact],
            _ => vec![Action::CloseAndOpen],
        });
    }
    actions
}

/// Returns the expected state after each number of writes.
pub fn expected_states(actions: &[Action]) -> Vec<State> {
    let mut states = vec![State::new()];
    for action in actions {
        if let Action::Write(changes) = action {
            let mut state = states.last().cloned().unwrap_or_default();
            changes.iter().for_each(|change| change.apply(&mut state));
            states.push(state);
        }
    }
    states
}

#[derive(Default)]
pub struct Progress {
    /// The number of writes started.
    pub writes_started: Cell<usize>,
    /// The time at which each write was acknowledged.
    pub ack_times: RefCell<Vec<Duration>>,
    /// Checkpoints, each with the number of writes that preceded it.
    pub checkpoints: RefCell<Vec<(FaultyStorage, usize)>>,
    /// The store's statistics before each reopen and at the end of the run.
    pub stats: RefCell<Vec<Stats>>,
}

/// Performs `actions` in order, `interval` apart, and stops at the first error. Returns the store, still open.
pub async fn run_workload(
    kind: Kind,
    storage: &FaultyStorage,
    runtime: &TestRuntime,
    sync: Sync,
    actions: &[Action],
    interval: Duration,
    progress: &Progress,
) -> Result<Store> {
    let mut db = open(kind, storage, runtime, sync).await?;
    for (index, action) in actions.iter().enumerate() {
        let _case = label_action(index, action);
        match action {
            Action::Write(changes) => {
                progress
                    .writes_started
                    .set(progress.writes_started.get() + 1);
                db.write(changes).await?;
                progress.ack_times.borrow_mut().push(runtime.monotonic());
            }
            Action::Flush => db.flush().await?,
            Action::Compact => db.compact().await?,
            Action::Checkpoint => {
                let checkpoint = FaultyStorage::new();
                let entry = (checkpoint.clone(), progress.writes_started.get());
                progress.checkpoints.borrow_mut().push(entry);
                db.checkpoint(checkpoint).await?;
            }
            Action::Read => _ = contents(&db).await?,
            Action::CloseAndOpen | Action::DropAndOpen => {
                progress.stats.borrow_mut().push(db.stats());
                if matches!(action, Action::CloseAndOpen) {
                    db.close().await?;
                }
                drop(db);
                runtime.kill_all();
                storage.unlock();
                db = open(kind, storage, runtime, sync).await?;
            }
        }
        if !interval.is_zero() {
            runtime.sleep(interval).await;
        }
    }
    progress.stats.borrow_mut().push(db.stats());
    Ok(db)
}

/// Returns the store's contents from a forward scan, after checking them against a reverse scan and point reads.
pub async fn contents(db: &Store) -> Result<State> {
    let (mut forward, mut backward) = (Vec::new(), Vec::new());
    db.scan(Range::all(), &mut forward).await?;
    db.scan(Range::all().reversed(), &mut backward).await?;
    backward.reverse();
    assert_eq!(forward, backward, "the two directions differ");
    let state: State = forward.into_iter().collect();
    for key_id in 0..70 {
        let key = key(key_id);
        let (found, expected) = (db.get(&key).await?, state.get(&key).map(Vec::as_slice));
        assert_eq!(found.as_deref(), expected, "get of {key_id}");
    }
    Ok(state)
}

/// A guard that prints the current test case if the test panics while the guard is alive.
pub struct CaseLabel<T: Display>(pub T);

impl<T: Display> Drop for CaseLabel<T> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("in this case: {}", self.0);
        }
    }
}

pub fn label_action(index: usize, action: &Action) -> CaseLabel<impl Display> {
    CaseLabel(fmt::from_fn(move |f| write!(f, "act {index}: {action:?}")))
}

/// Whether `TRILITH_LONG=1` selects the whole test matrix.
pub fn is_long_run() -> bool {
    std::env::var_os("TRILITH_LONG").is_some_and(|long| long == "1")
}

/// Whether every crash and error point is tried instead of a sample, as in `tests/all --full`.
pub fn is_full_run() -> bool {
    is_long_run() || std::env::var_os("TRILITH_FULL").is_some_and(|full| full == "1")
}
