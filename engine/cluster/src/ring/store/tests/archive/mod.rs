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

use files::{AofContents, Model};

use super::*;
use crate::ring::store::{LocalEntry, Submission};
use trilith_redis::archive::{ArchiveOptions, ArchiveStats, Fsync, JobConflict};
use trilith_redis::archiver::Archiver;
use trilith_redis::command::{InternalKeyKind, PipelineResult, internal_key_kind};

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
        let store = Self::from_empty(Process::bootstrap_with(&RANGES, &single_voter(), options));
        store.wait_until(|stats| stats.aof.base_bytes > 0);
        store
    }

    /// Wraps a store to which nothing has been written.
    fn from_empty(process: Process) -> Self {
        Self {
            process,
            model: Model::default(),
            last_index: [0; 3],
        }
    }

    /// Replays the log of a reopened store, as a single node does.
    fn replayed(process: Process, model: Model) -> Self {
        Self {
            last_index: replay(&process),
            process,
            model,
        }
    }

    fn archiver(&self) -> &Archiver<FaultyStorage, TestRuntime> {
        self.process.store.archiver()
    }

    fn stats(&self) -> ArchiveStats {
        self.archiver().stats()
    }

    fn save(&self) -> Result<Result<()>, JobConflict> {
        self.process.block_on(self.archiver().save())
    }

    fn set_plan(&self, plan: Plan) {
        self.process.storage.set_plan(plan);
    }

    fn sleep(&self, duration: Duration) {
        self.process.sleep(duration);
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

    /// Logs and applies a command of the `nth` range, as a single node does.
    fn run(&mut self, nth: usize, command: &Command) -> Reply {
        let entry = self.next_entry(nth, command);
        let replies = self.commit(vec![entry]);
        match replies.take().requests.results.pop() {
            Some(PipelineResult::Reply(reply)) => reply,
            other => panic!("{other:?}"),
        }
    }

    fn commit(&self, entries: Vec<LocalEntry>) -> Submission<FaultyStorage, TestRuntime> {
        let (ranges, replies) = (self.process.store.ranges(), Submission::default());
        let append_end = ranges.append_local(entries.into_iter(), &replies).unwrap();
        self.process
            .block_on(ranges.await_applied(append_end))
            .unwrap();
        replies
    }

    fn next_entry(&mut self, nth: usize, command: &Command) -> LocalEntry {
        next_entry(&mut self.last_index, nth, command, &self.process.runtime)
    }

    fn set(&mut self, nth: usize, n: u64, value: &[u8]) {
        self.run(nth, &set(RANGES[nth], n, value));
        let key = key(RANGES[nth], n).to_vec();
        self.model.insert(key, (value.to_vec(), 0));
    }

    /// Sets `count` keys, spread over all ranges.
    fn set_many(&mut self, count: u64, value: &[u8]) {
        (0..count).for_each(|n| self.set(n as usize % 3, n, value));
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
        self.model.retain(|key, _| range_of_key(key) != RANGES[nth]);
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

    fn restart(self, mode: CrashMode) -> Self {
        let options = archive_options(Sync::EverySecond);
        Self::replayed(self.process.restart_with(mode, options), self.model)
    }
}

/// Returns the next entry of the `nth` range, and advances that range's last index.
fn next_entry(
    last_index: &mut [u64; 3],
    nth: usize,
    command: &Command,
    runtime: &TestRuntime,
) -> LocalEntry {
    last_index[nth] += 1;
    let entry = Entry {
        term: 1,
        index: last_index[nth],
        time_ms: runtime.wall_ms(),
        seed: last_index[nth],
        content: Content::Command(command_payload(command)),
    };
    LocalEntry::new(RANGES[nth], entry)
}

/// Applies the recovered entries. Returns the last index of each range.
fn replay(process: &Process) -> [u64; 3] {
    RANGES.map(|range| {
        process.find_range(range).map_or(0, |recovered| {
            process.apply(range, &recovered.entries);
            recovered.applied.index + recovered.entries.len() as u64
        })
    })
}

/// Returns the store's keys, with their values and deadlines.
fn contents(process: &Process) -> Model {
    let db = process.store.db();
    let scan = async {
        let mut model = Model::default();
        let mut scan = db.scan(trilith_store::Range::all()).unwrap();
        while let Some((key, value, deadline_ms)) = scan.next_with_deadline().await.unwrap() {
            if internal_key_kind(key) == Some(InternalKeyKind::Key) {
                model.insert(key[3..].to_vec(), (value.to_vec(), deadline_ms));
            }
        }
        model
    };
    process.block_on(scan)
}
