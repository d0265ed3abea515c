//! Tests of whole stores of ranges, on storage that fails and in virtual time.

mod amnesia;
mod archive;
mod backup;
mod catch_up;
mod crash;
mod flush;
mod local;
mod members;
mod overload;
mod records;
mod repair;
mod replace;
mod replace_readers;
mod state;
mod steps;
mod warm;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::collection::{Namespace, Type};

use super::{KeyBudget, RangeStore};
use crate::ring::Quorum;
use crate::ring::effect::{HardState, Record};
use crate::ring::entry::{Content, Entry};
use crate::ring::ids::{LogId, META, NodeId, RangeId};
use crate::ring::membership::{Configuration, Member};
use crate::ring::message::SnapshotHead;
use crate::ring::replica::Recovered;
use trilith_redis::command::{Command, Expiry, Reply, command_payload};
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_store::db::{Options, Sync};
use trilith_store::random::Random;
use trilith_store::sim::TestRuntime;
use trilith_store::storage::Durability;
use trilith_store::storage::faulty::{CrashMode, Plan};
use trilith_store::{ErrorKind, FaultyStorage, Object, Result};

const NODE: NodeId = NodeId(7);
const NOW_MS: u64 = 1_700_000_000_000;

/// One process that holds a store.
struct Process {
    storage: FaultyStorage,
    runtime: TestRuntime,
    store: RangeStore<FaultyStorage, TestRuntime>,
    found: Vec<Recovered>,
}

fn options(sync: Sync) -> Options {
    Options {
        sync,
        memory_bytes: 4 << 20,
        segment_bytes: 8 << 10,
        ..Options::default()
    }
}

/// For tests that open a store at every crash point. Opening zeroes the whole budget.
fn crash_options(sync: Sync) -> Options {
    Options {
        memory_bytes: 1 << 20,
        ..options(sync)
    }
}

impl Process {
    fn keys(&self, range: RangeId, now_ms: u64) -> Vec<(Bytes, Type)> {
        let (home, mut found) = (
            Namespace {
                range: range as u16,
                database: 0,
            },
            Vec::new(),
        );
        let add = |key: &[u8], of| found.push((Bytes::copy_from_slice(key), of));
        self.do_(
            self.store
                .keys(home, (b"", None), &mut KeyBudget::of(100), now_ms, add),
        )
        .unwrap();
        found
    }

    fn start(storage: &FaultyStorage) -> Self {
        Self::start_with(storage, options(Sync::EverySecond)).unwrap()
    }

    fn start_with(storage: &FaultyStorage, options: Options) -> Result<Self> {
        let runtime = TestRuntime::new(3);
        let (store, found) =
            runtime.block_on(RangeStore::open(storage.clone(), runtime.clone(), options))?;
        Ok(Self {
            storage: storage.clone(),
            runtime,
            store,
            found,
        })
    }

    /// A new store that holds these ranges.
    fn with(ranges: &[RangeId]) -> Self {
        Self::founded(ranges, &replicated())
    }

    fn founded(ranges: &[RangeId], members: &Configuration) -> Self {
        let this = Self::start(&FaultyStorage::new());
        this.do_(this.store.found_all(ranges, founder(), members))
            .unwrap();
        this
    }

    fn do_<F: Future>(&self, future: F) -> F::Output {
        self.runtime.block_on(future)
    }

    /// Ends the process, and what a crash leaves is opened anew.
    fn restart(self, mode: CrashMode) -> Self {
        self.restart_with(mode, options(Sync::EverySecond)).unwrap()
    }

    fn restart_with(self, mode: CrashMode, options: Options) -> Result<Self> {
        self.runtime.kill_all();
        let survivor = self.storage.restart(mode);
        Self::start_with(&survivor, options)
    }

    fn kill(self) -> Self {
        self.restart(CrashMode::ProcessKilled)
    }

    fn log(&self, range: RangeId, records: &[Record]) {
        self.log_until(range, records, Durability::Written).unwrap();
    }

    fn log_until(&self, range: RangeId, records: &[Record], to: Durability) -> Result<()> {
        let ticket = self.store.append(range, LogId::default(), records)?;
        self.do_(self.store.ranges().await_durable(ticket, to))
    }

    fn apply(&self, range: RangeId, entries: &[Arc<Entry>]) -> Vec<Reply> {
        let replies = self.do_(self.store.apply(range, entries)).unwrap();
        replies.into_iter().map(|(_, reply)| reply).collect()
    }

    /// Logs and applies.
    fn commit(&self, range: RangeId, entries: &[Arc<Entry>]) {
        self.log(range, &as_records(entries));
        self.apply(range, entries);
    }

    fn get(&self, range: RangeId, n: u64) -> Option<Vec<u8>> {
        let command = Command::Get(key(range, n));
        match self.do_(self.store.read(&command, NOW_MS)).unwrap() {
            Reply::Bulk(value) => Some(value.to_vec()),
            Reply::Null => None,
            reply => panic!("{reply:?}"),
        }
    }

    fn flush(&self) {
        self.do_(self.store.db().flush()).unwrap();
    }

    fn range(&self, range: RangeId) -> &Recovered {
        self.found
            .iter()
            .find(|found| found.range == range)
            .unwrap()
    }

    /// (term, index) of the entries found.
    fn ids(&self, range: RangeId) -> Vec<(u64, u64)> {
        let entries = self.range(range).entries.iter();
        entries.map(|entry| (entry.term, entry.index)).collect()
    }
}

fn founder() -> Member {
    Member {
        node: NODE,
        incarnation: LogId::default(),
    }
}

/// Other nodes vote in the range: its log is applied when the ring says so.
fn replicated() -> Configuration {
    Configuration::founding(&[NODE, NodeId(8)], Quorum::new(2, 2, 1).unwrap())
}

/// The log is all there is of the range: it is applied as soon as it is durable.
fn alone() -> Configuration {
    Configuration::founding(&[NODE], Quorum::ALONE)
}

thread_local! {
    /// A hash tag of each range, cached because searching for it would dominate the crash tests.
    static TAGS: RefCell<BTreeMap<RangeId, String>> = RefCell::default();
}

/// The `n`th key of a range.
fn key(range: RangeId, n: u64) -> Bytes {
    let in_range = |key: &String| u32::from(range_of_slot(slot_of(key.as_bytes()))) == range;
    let search = || {
        (0..)
            .map(|tag| format!("{{{tag}}}"))
            .find(in_range)
            .unwrap()
    };
    TAGS.with_borrow_mut(|tags| format!("{}{n}", tags.entry(range).or_insert_with(search)).into())
}

/// The modes to crash in: the exact ones and one torn one that is drawn, or all if there is time.
fn modes_to_check(dice: &mut Random) -> Vec<CrashMode> {
    let mut modes: Vec<CrashMode> = CrashMode::all(0..4).collect();
    if std::env::var("TRILITH_LONG").is_err() {
        let drawn = dice.index(modes.len());
        modes = modes
            .into_iter()
            .enumerate()
            .filter(|&(number, _)| number < 2 || number == drawn)
            .map(|(_, mode)| mode)
            .collect();
    }
    modes
}

fn set(range: RangeId, n: u64, value: &[u8]) -> Command {
    set_for(range, n, value, Expiry::Clear)
}

fn set_for(range: RangeId, n: u64, value: &[u8], expiry: Expiry) -> Command {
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

fn empty(term: u64, index: u64) -> Arc<Entry> {
    entry(term, index, Content::Empty)
}

/// Sets the key of the entry's own number.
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
