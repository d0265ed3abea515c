//! A transaction is loaded completely or not at all, wherever the AOF ends and whichever second is the recovery target.

use futures_lite::future::block_on;

use super::lists::LoadedKeyspace;
use super::*;
use crate::restore::{self, AofDir, ScanDepth};
use trilith_redis::archive::aof::{Manifest, names};
use trilith_redis::command::Transaction;

/// The values of two keys in each of the three ranges.
type State = Vec<Reply>;

fn reads() -> impl Iterator<Item = Command> {
    let keys = RANGES.map(|range| [0, 1].map(|n| key(range, n)));
    keys.into_iter().flatten().map(Command::Get)
}

fn state_of(mut loaded: LoadedKeyspace) -> State {
    reads().map(|read| loaded.0.run(&read, 0)).collect()
}

/// Returns the state that `--recover-from-archive` loads.
fn recovered_state(storage: &FaultyStorage) -> State {
    state_of(LoadedKeyspace::from(storage.clone()))
}

/// Returns the state that `restore` loads.
fn restored_state(storage: &FaultyStorage, until: Option<u64>) -> State {
    let mut loaded = LoadedKeyspace::default();
    block_on(async {
        let log = AofDir::open(storage.clone(), names::manifest()).await?;
        let summary = log.scan(ScanDepth::Headers, until, |_| {}).await?;
        let options = restore::Options {
            until,
            ..Default::default()
        };
        log.load(&summary, options, &mut loaded, |_| {}).await
    })
    .unwrap();
    state_of(loaded)
}

/// A store, and every state that it has had.
struct History {
    store: ArchivedStore,
    states: Vec<State>,
}

impl History {
    fn new() -> Self {
        let mut store = ArchivedStore::new();
        // Keeps the store from becoming empty, which would be archived as one FLUSHALL.
        store.run(0, &set(RANGES[0], 9, b"stays").in_database(1));
        Self {
            store,
            states: vec![vec![Reply::Null; 6]],
        }
    }

    /// Sets both keys of each range in one atomic batch, whose entries' timestamps are `spacing_ms` apart.
    fn write(&mut self, value: &[u8], flushes: bool, spacing_ms: u64) {
        let store = &mut self.store;
        let mut entries = Vec::new();
        for (nth, range) in RANGES.into_iter().enumerate() {
            let mut commands = Vec::from_iter(flushes.then_some(Command::FlushDb));
            commands.extend([0, 1].map(|n| set(range, n, value)));
            let transaction = Command::Exec(Transaction::new(Vec::new(), commands).into());
            let mut entry = store.next_entry(nth, &transaction);
            entry.entry.time_ms += nth as u64 * spacing_ms;
            entry.atomic_with_next = true;
            entries.push(entry);
        }
        store.commit(entries);
        let value = Reply::Bulk(value.to_vec().into());
        self.states.push(vec![value; 6]);
    }

    fn crash_image(&self) -> FaultyStorage {
        let storage = &self.store.process.storage;
        storage.after_crash(CrashMode::ProcessKilled)
    }

    /// Truncates the newest incremental file before each command and annotation in turn, and loads the rest.
    fn assert_never_torn(&self) {
        self.store.await_sync();
        assert!(Some(&recovered_state(&self.crash_image())) == self.states.last());
        let storage = self.crash_image();
        let manifest = Manifest::decode(&storage.bytes_of(&names::manifest()).unwrap()).unwrap();
        for file in manifest.incrementals.iter().rev() {
            let object = names::in_directory(&file.name);
            let bytes = storage.bytes_of(&object).unwrap();
            let is_start = |&at: &usize| bytes[at - 1] == b'\n' && b"*#".contains(&bytes[at]);
            for len in (1..bytes.len()).rev().filter(is_start) {
                storage.tamper(&object, |bytes| bytes.truncate(len));
                for state in [recovered_state(&storage), restored_state(&storage, None)] {
                    assert!(self.states.contains(&state), "{object} cut at {len}");
                }
            }
            // Drop this file from the manifest, so that the preceding file becomes the newest.
            let mut shorter = manifest.clone();
            shorter.incrementals.retain(|other| other.seq < file.seq);
            storage.tamper(&names::manifest(), |bytes| *bytes = shorter.encode());
        }
    }

    fn assert_atomic_at_every_second(&self) {
        self.store.await_sync();
        let storage = self.crash_image();
        let summary = block_on(async {
            let log = AofDir::open(storage.clone(), names::manifest()).await?;
            log.scan(ScanDepth::Headers, None, |_| {}).await
        });
        let covered = summary.unwrap().covered()[0];
        assert!(covered.from < covered.to);
        for second in covered.from..=covered.to {
            let state = restored_state(&storage, Some(second));
            assert!(self.states.contains(&state), "at {second}");
        }
    }
}

#[test]
fn a_file_that_ends_within_a_transaction_loads_none_of_it() {
    let mut history = History::new();
    for value in [b"1", b"2", b"3"] {
        history.write(value, false, 0);
    }
    history.assert_never_torn();
}

#[test]
fn a_transaction_that_flushes_a_database_is_not_torn() {
    let mut history = History::new();
    for (value, flushes) in [(b"1", false), (b"2", true), (b"3", true), (b"4", false)] {
        history.write(value, flushes, 0);
        history.store.sleep(Duration::from_millis(700));
    }
    history.assert_never_torn();
    history.assert_atomic_at_every_second();
}

#[test]
fn a_transaction_that_is_written_in_parts_is_not_torn() {
    let mut history = History::new();
    history.write(b"1", false, 0);
    history.write(&[b'2'; 150 << 10], false, 0);
    history.assert_never_torn();
}

#[test]
fn a_point_in_time_restore_never_splits_a_transaction() {
    let mut history = History::new();
    for value in [b"1", b"2", b"3"] {
        history.write(value, false, 1_000);
        history.store.sleep(Duration::from_secs(3));
    }
    history.assert_atomic_at_every_second();
}

#[test]
fn a_transaction_that_is_archived_by_replay_is_not_torn() {
    let mut history = History::new();
    history.write(b"1", false, 0);
    history.store.await_sync();
    history.write(b"2", false, 1_000);
    assert!(recovered_state(&history.crash_image()) == history.states[1]);
    history.store = history.store.restart(CrashMode::ProcessKilled);
    history.assert_never_torn();
    history.assert_atomic_at_every_second();
}

#[test]
fn a_store_opens_only_when_its_last_transaction_is_replayed_completely() {
    let mut history = History::new();
    // Each entry fills a memtable, so that replay has to wait for a flush within the batch.
    let value = vec![b'v'; 150 << 10];
    history.write(&value, false, 0);
    let options = Options {
        memtable_bytes: Some(256 << 10),
        ..archive_options(Sync::EverySecond)
    };
    let process = history.store.process;
    let process = process.restart_with(CrashMode::ProcessKilled, options);
    let contents = contents(&process);
    let written = contents.values().filter(|(found, _)| *found == value);
    assert_eq!(written.count(), 6);
}
