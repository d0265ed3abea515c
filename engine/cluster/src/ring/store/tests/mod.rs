//! Tests of `RangeStore`, on fault-injecting storage and in virtual time.

mod apply_batches;
mod archive;
mod backup;
mod catch_up;
mod crash;
mod flush;
mod local;
mod loss_flag;
mod members;
mod overload;
mod records;
mod repair;
mod replace;
mod replace_readers;
mod state;
mod warm_restart;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use trilith_redis::collection::{Namespace, Type};

use super::{KeyBudget, RangeStore};
use crate::ring::Quorum;
use crate::ring::effect::{HardState, Record};
use crate::ring::entry::{Content, Entry};
use crate::ring::ids::{LogId, META, NodeId, RangeId};
use crate::ring::membership::{Configuration, Member};
use crate::ring::message::SnapshotHeader;
use crate::ring::replica::RecoveredReplica;
use trilith_redis::command::{Command, Deadline, Expiry, Reply, command_payload};
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_store::db::{Options, Sync};
use trilith_store::random::Random;
use trilith_store::sim::TestRuntime;
use trilith_store::storage::Durability;
use trilith_store::storage::faulty::{CrashMode, Fault, OpKind, Plan, When};
use trilith_store::{ErrorKind, FaultyStorage, Object, Result, Runtime};

type Store = RangeStore<FaultyStorage, TestRuntime>;

const NODE: NodeId = NodeId(7);
const NOW_MS: u64 = 1_700_000_000_000;

/// A simulated process with an open store.
struct Process {
    storage: FaultyStorage,
    runtime: TestRuntime,
    store: Store,
    recovered: Vec<RecoveredReplica>,
}

fn options(sync: Sync) -> Options {
    Options {
        sync,
        memory_bytes: 4 << 20,
        segment_bytes: 8 << 10,
        ..Options::default()
    }
}

/// Options with a small memory budget, for tests that open a store at every crash point: each open zeroes that memory.
fn crash_options(sync: Sync) -> Options {
    Options {
        memory_bytes: 1 << 20,
        ..options(sync)
    }
}

impl Process {
    fn start(storage: &FaultyStorage) -> Self {
        Self::start_with(storage, options(Sync::EverySecond)).unwrap()
    }

    fn start_with(storage: &FaultyStorage, options: Options) -> Result<Self> {
        let runtime = TestRuntime::new(3);
        let (store, recovered) =
            runtime.block_on(RangeStore::open(storage.clone(), runtime.clone(), options))?;
        Ok(Self {
            storage: storage.clone(),
            runtime,
            store,
            recovered,
        })
    }

    /// Creates a store with replicas of these ranges.
    fn with_ranges(ranges: &[RangeId]) -> Self {
        Self::bootstrap(ranges, &two_voters())
    }

    fn bootstrap(ranges: &[RangeId], members: &Configuration) -> Self {
        Self::bootstrap_with(ranges, members, options(Sync::EverySecond))
    }

    fn bootstrap_with(ranges: &[RangeId], members: &Configuration, options: Options) -> Self {
        let process = Self::start_with(&FaultyStorage::new(), options).unwrap();
        process.create_replicas(ranges, members).unwrap();
        process
    }

    fn create_replicas(&self, ranges: &[RangeId], members: &Configuration) -> Result<()> {
        let me = initial_member();
        self.block_on(self.store.create_replicas(ranges, me, members))
    }

    fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.runtime.block_on(future)
    }

    fn sleep(&self, duration: Duration) {
        self.block_on(self.runtime.sleep(duration));
    }

    fn sleep_ms(&self, time_ms: u64) {
        self.sleep(Duration::from_millis(time_ms));
    }

    /// Crashes the process, and reopens the store from the surviving data.
    fn restart(self, mode: CrashMode) -> Self {
        self.restart_with(mode, options(Sync::EverySecond))
    }

    fn restart_with(self, mode: CrashMode, options: Options) -> Self {
        self.runtime.kill_all();
        Self::start_with(&self.storage.restart(mode), options).unwrap()
    }

    fn kill(self) -> Self {
        self.restart(CrashMode::ProcessKilled)
    }

    fn log(&self, range: RangeId, records: &[Record]) {
        self.log_with_durability(range, records, Durability::Written)
            .unwrap();
    }

    fn log_with_durability(
        &self,
        range: RangeId,
        records: &[Record],
        durability: Durability,
    ) -> Result<()> {
        let append_end = self.store.append(range, LogId::default(), records)?;
        self.block_on(self.store.ranges().await_durable(append_end, durability))
    }

    fn apply(&self, range: RangeId, entries: &[Arc<Entry>]) -> Vec<Reply> {
        let replies = self.block_on(self.store.apply(range, entries)).unwrap();
        replies.into_iter().map(|(_, reply)| reply).collect()
    }

    /// Appends entries to the WAL, and applies them.
    fn commit(&self, range: RangeId, entries: &[Arc<Entry>]) {
        self.log(range, &as_records(entries));
        self.apply(range, entries);
    }

    fn get(&self, range: RangeId, n: u64) -> Option<Vec<u8>> {
        let command = Command::Get(key(range, n));
        match self.block_on(self.store.read(&command, NOW_MS)).unwrap() {
            Reply::Bulk(value) => Some(value.to_vec()),
            Reply::Null => None,
            reply => panic!("{reply:?}"),
        }
    }

    fn keys(&self, range: RangeId, now_ms: u64) -> Vec<(Bytes, Type)> {
        let (range, database) = (range as u16, 0);
        let namespace = Namespace { range, database };
        let (mut keys, mut budget) = (Vec::new(), KeyBudget::new(100));
        let add = |key: &[u8], key_type| keys.push((Bytes::copy_from_slice(key), key_type));
        let listing = self
            .store
            .keys(namespace, (b"", None), &mut budget, now_ms, add);
        self.block_on(listing).unwrap();
        keys
    }

    fn flush(&self) {
        self.block_on(self.store.db().flush()).unwrap();
    }

    fn compact(&self) {
        self.block_on(self.store.db().compact()).unwrap();
    }

    #[track_caller]
    fn assert_intact(&self) {
        let report = self.block_on(self.store.db().verify()).unwrap();
        assert!(report.is_sound(), "{:?}", report.problems);
    }

    fn install(&self, range: RangeId, head: &SnapshotHeader, state: HardState) -> Result<()> {
        self.block_on(self.store.install_snapshot(range, head, state))
    }

    fn find_range(&self, range: RangeId) -> Option<&RecoveredReplica> {
        self.recovered.iter().find(|replica| replica.range == range)
    }

    fn range(&self, range: RangeId) -> &RecoveredReplica {
        self.find_range(range).unwrap()
    }

    /// The (term, index) of each recovered entry.
    fn entry_ids(&self, range: RangeId) -> Vec<(u64, u64)> {
        let entries = self.range(range).entries.iter();
        entries.map(|entry| (entry.term, entry.index)).collect()
    }
}

/// Appends entries to the WAL, and applies them, from within a task.
async fn commit(store: &Store, range: RangeId, entries: &[Arc<Entry>]) -> Result<()> {
    let append_end = store.append(range, LogId::default(), &as_records(entries))?;
    let written = store
        .ranges()
        .await_durable(append_end, Durability::Written);
    written.await?;
    store.apply(range, entries).await.map(drop)
}

fn member(incarnation: LogId) -> Member {
    Member {
        node: NODE,
        incarnation,
    }
}

fn initial_member() -> Member {
    member(LogId::default())
}

/// A configuration with a second voter, so that entries are applied only once they are declared committed.
fn two_voters() -> Configuration {
    Configuration::initial(&[NODE, NodeId(8)], Quorum::new(2, 2, 1).unwrap())
}

/// A configuration with one voter, so that entries are applied as soon as they are durable.
fn single_voter() -> Configuration {
    Configuration::initial(&[NODE], Quorum::SINGLE)
}

thread_local! {
    /// A hash tag of each range, cached because searching for it would dominate the crash tests.
    static TAGS: RefCell<BTreeMap<RangeId, String>> = RefCell::default();
}

/// The `n`th key of a range.
fn key(range: RangeId, n: u64) -> Bytes {
    let in_range = |key: &String| range_of_key(key.as_bytes()) == range;
    let tag = |number| format!("{{{number}}}");
    let search = || (0..).map(tag).find(in_range).unwrap();
    TAGS.with_borrow_mut(|tags| format!("{}{n}", tags.entry(range).or_insert_with(search)).into())
}

fn range_of_key(key: &[u8]) -> RangeId {
    range_of_slot(slot_of(key)).into()
}

/// The crash modes to test: a process kill, a power loss and a random torn write, or all if `TRILITH_LONG` is set.
fn crash_modes_to_check(rng: &mut Random) -> Vec<CrashMode> {
    let modes: Vec<CrashMode> = CrashMode::all(0..4).collect();
    if std::env::var("TRILITH_LONG").is_ok() {
        return modes;
    }
    let chosen = rng.index(modes.len());
    let numbers = (0..modes.len()).filter(|&number| number < 2 || number == chosen);
    numbers.map(|number| modes[number]).collect()
}

fn set(range: RangeId, n: u64, value: &[u8]) -> Command {
    set_with_expiry(range, n, value, Expiry::Clear)
}

fn set_with_expiry(range: RangeId, n: u64, value: &[u8], expiry: Expiry) -> Command {
    Command::set(key(range, n), Bytes::copy_from_slice(value), expiry)
}

fn entry(term: u64, index: u64, content: Content) -> Arc<Entry> {
    Arc::new(Entry {
        term,
        index,
        time_ms: NOW_MS + index,
        seed: index,
        content,
    })
}

fn no_op(term: u64, index: u64) -> Arc<Entry> {
    entry(term, index, Content::NoOp)
}

/// Returns an entry that sets key number `index` of the range.
fn put(range: RangeId, term: u64, index: u64, value: &[u8]) -> Arc<Entry> {
    command(term, index, &set(range, index, value))
}

fn command(term: u64, index: u64, command: &Command) -> Arc<Entry> {
    entry(term, index, Content::Command(command_payload(command)))
}

fn as_records(entries: &[Arc<Entry>]) -> Vec<Record> {
    entries.iter().cloned().map(Record::Entry).collect()
}

fn state(term: u64, vote: Option<u64>) -> HardState {
    HardState {
        term,
        vote: vote.map(NodeId),
        ..HardState::default()
    }
}
