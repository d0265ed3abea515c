//! Tests of a store's archive: during normal operation, after a restart, and when its files fail.
//!
//! The archive's contents are determined from its files alone, by replaying their commands on a map.

mod atomic;
mod crash;
mod failures;
mod files;
mod gaps;
mod lists;
mod live;
mod replace;
mod saves;
mod stalls;

use std::time::Duration;

use files::{AofContents, Model};

use super::*;
use crate::ring::entry::{Content, Entry};
use crate::ring::store::{LocalEntry, Submission};
use trilith_redis::archive::{ArchiveOptions, ArchiveStats, Fsync};
use trilith_redis::command::Deadline;
use trilith_store::Runtime;

/// The ranges that are written to.
const RANGES: [RangeId; 3] = [3, 4, 200];

fn archive_options(sync: Sync) -> Options {
    Options {
        archive: ArchiveOptions {
            aof: true,
            save_every: Some(Duration::from_secs(300)),
            ..ArchiveOptions::default()
        },
        ..options(sync)
    }
}

/// A process with an archived store, and a model of the store's expected contents.
struct ArchivedStore {
    process: Process,
    model: Model,
    /// The last index of each range in `RANGES`.
    last_index: [u64; 3],
}

impl ArchivedStore {
    /// Creates a store, and waits until its AOF has a base.
    fn new() -> Self {
        Self::with_options(archive_options(Sync::EverySecond))
    }

    fn with_options(options: Options) -> Self {
        let process = Process::start_with(&FaultyStorage::new(), options).unwrap();
        process
            .block_on(
                process
                    .store
                    .create_replicas(&RANGES, initial_member(), &single_voter()),
            )
            .unwrap();
        let store = Self {
            process,
            model: Model::default(),
            last_index: [0; 3],
        };
        store.wait_until(|stats| stats.aof.base_bytes > 0);
        store
    }

    fn stats(&self) -> ArchiveStats {
        self.process.store.archiver().stats()
    }

    fn sleep(&self, duration: Duration) {
        self.process.block_on(self.process.runtime.sleep(duration));
    }

    /// Waits until the archive's statistics satisfy `condition`.
    fn wait_until(&self, condition: impl Fn(&ArchiveStats) -> bool) {
        for _ in 0..40_000 {
            if condition(&self.stats()) {
                return;
            }
            self.sleep(Duration::from_millis(10));
        }
        panic!("timed out waiting for the archive: {:?}", self.stats());
    }

    /// Waits until all writes so far are archived and synced.
    fn await_sync(&self) {
        self.sleep(Duration::from_millis(2_100));
    }

    /// Logs and applies a command of the `nth` range on the local path.
    fn run(&mut self, nth: usize, command: &Command) -> Reply {
        self.last_index[nth] += 1;
        let replies = Submission::default();
        let entry = self.entry(nth, command);
        let ticket = self
            .process
            .store
            .ranges()
            .append_local([entry].into_iter(), &replies);
        self.process
            .block_on(self.process.store.ranges().finish(ticket.unwrap()))
            .unwrap();
        match replies.take().requests.results.pop() {
            Some(trilith_redis::command::PipelineResult::Reply(reply)) => reply,
            other => panic!("{other:?}"),
        }
    }

    fn entry(&self, nth: usize, command: &Command) -> LocalEntry {
        let index = self.last_index[nth];
        let entry = Entry {
            term: 1,
            index,
            time_ms: self.process.runtime.wall_ms(),
            seed: index,
            content: Content::Command(command_payload(command)),
        };
        LocalEntry::new(RANGES[nth], entry)
    }

    fn set(&mut self, nth: usize, n: u64, value: &[u8]) {
        self.run(nth, &set(RANGES[nth], n, value));
        let key = key(RANGES[nth], n).to_vec();
        self.model.insert(key, (value.to_vec(), 0));
    }

    fn set_with_deadline(&mut self, nth: usize, n: u64, value: &[u8], deadline_ms: u64) {
        let expiry = Expiry::Set(Deadline::At(deadline_ms as i64));
        self.run(nth, &set_with_expiry(RANGES[nth], n, value, expiry));
        let key = key(RANGES[nth], n).to_vec();
        self.model.insert(key, (value.to_vec(), deadline_ms));
    }

    fn del(&mut self, nth: usize, n: u64) {
        let key = key(RANGES[nth], n);
        self.run(nth, &Command::Del(vec![key.clone()]));
        self.model.remove(&key[..]);
    }

    /// Removes all keys of a range.
    fn clear(&mut self, nth: usize) {
        self.run(nth, &Command::FlushAll);
        let range = RANGES[nth];
        self.model
            .retain(|key, _| u32::from(range_of_slot(slot_of(key))) != range);
    }

    fn files(&self) -> AofContents {
        files::read(&self.process.storage)
    }

    /// Asserts that the archive's contents equal the model.
    #[track_caller]
    fn check(&self) {
        self.await_sync();
        assert_eq!(self.files().model, self.model);
    }

    fn rewrite(&self) {
        let before = self.stats().aof.rewrites.successes;
        self.process.store.archiver().rewrite_aof().unwrap();
        self.wait_until(|stats| stats.aof.rewrites.successes > before);
    }

    /// Crashes and reopens the store, and replays its log as a single node does.
    fn restart(self, mode: CrashMode) -> Self {
        let process = self
            .process
            .restart_with(mode, archive_options(Sync::EverySecond))
            .unwrap();
        let last_index = replay(&process);
        Self {
            process,
            model: self.model,
            last_index,
        }
    }
}

/// Applies the recovered entries. Returns the last index of each range.
fn replay(process: &Process) -> [u64; 3] {
    RANGES.map(|range| {
        let Some(recovered) = process
            .recovered
            .iter()
            .find(|recovered| recovered.range == range)
        else {
            return 0;
        };
        process
            .block_on(process.store.apply(range, &recovered.entries))
            .unwrap();
        recovered.applied.index + recovered.entries.len() as u64
    })
}

/// Returns the store's keys, with their values and deadlines.
fn contents(process: &Process) -> Model {
    let db = process.store.db();
    let scan = async {
        let mut model = Model::default();
        let mut scan = db.scan(trilith_store::Range::all()).unwrap();
        while let Some((key, value, deadline_ms)) = scan.next_until().await.unwrap() {
            if trilith_redis::command::internal_key_kind(key)
                == Some(trilith_redis::command::InternalKeyKind::Key)
            {
                model.insert(key[3..].to_vec(), (value.to_vec(), deadline_ms));
            }
        }
        model
    };
    process.block_on(scan)
}
