//! The archive of a store: what it holds while the store works, when it is opened again, and when its files fail.
//!
//! What it says is found out without the store, from its files alone, by carrying out on a map what stands in them.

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

use files::{Archived, Model};

use super::*;
use crate::ring::entry::{Content, Entry};
use crate::ring::store::{LocalEntry, Submission};
use trilith_redis::archive::{ArchiveOptions, ArchiveStats, Fsync};
use trilith_redis::command::Deadline;
use trilith_store::Runtime;

/// The ranges that are written to.
const RANGES: [RangeId; 3] = [3, 4, 200];

fn archived(sync: Sync) -> Options {
    Options {
        archive: ArchiveOptions {
            aof: true,
            save_every: Some(Duration::from_secs(300)),
            ..ArchiveOptions::default()
        },
        ..options(sync)
    }
}

/// A process whose store is archived, and what it is to hold.
struct Archiving {
    process: Process,
    model: Model,
    /// Entries so far.
    index: [u64; 3],
}

impl Archiving {
    /// A new store, whose archive has begun.
    fn new() -> Self {
        Self::with(archived(Sync::EverySecond))
    }

    fn with(options: Options) -> Self {
        let process = Process::start_with(&FaultyStorage::new(), options).unwrap();
        process
            .do_(process.store.found_all(&RANGES, founder(), &alone()))
            .unwrap();
        let this = Self {
            process,
            model: Model::default(),
            index: [0; 3],
        };
        this.until(|stats| stats.aof.base_bytes > 0);
        this
    }

    fn stats(&self) -> ArchiveStats {
        self.process.store.archiver().stats()
    }

    fn sleep(&self, time: Duration) {
        self.process.do_(self.process.runtime.sleep(time));
    }

    /// Waits until the archive stands so.
    fn until(&self, holds: impl Fn(&ArchiveStats) -> bool) {
        for _ in 0..40_000 {
            if holds(&self.stats()) {
                return;
            }
            self.sleep(Duration::from_millis(10));
        }
        panic!("it never came to that: {:?}", self.stats());
    }

    /// Waits until everything so far is in files that are synced.
    fn settle(&self) {
        self.sleep(Duration::from_millis(2_100));
    }

    /// Logs and applies a command of the `nth` range on the local path.
    fn run(&mut self, nth: usize, command: &Command) -> Reply {
        self.index[nth] += 1;
        let replies = Submission::default();
        let entry = self.entry(nth, command);
        let ticket = self
            .process
            .store
            .ranges()
            .append_local([entry].into_iter(), &replies);
        self.process
            .do_(self.process.store.ranges().finish(ticket.unwrap()))
            .unwrap();
        match replies.take().requests.results.pop() {
            Some(trilith_redis::command::PipelineResult::Reply(reply)) => reply,
            other => panic!("{other:?}"),
        }
    }

    fn entry(&self, nth: usize, command: &Command) -> LocalEntry {
        let index = self.index[nth];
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

    fn set_until(&mut self, nth: usize, n: u64, value: &[u8], deadline_ms: u64) {
        let expiry = Expiry::Set(Deadline::At(deadline_ms as i64));
        self.run(nth, &set_for(RANGES[nth], n, value, expiry));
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

    fn files(&self) -> Archived {
        files::read(&self.process.storage)
    }

    /// The archive has exactly what the store is to hold.
    #[track_caller]
    fn check(&self) {
        self.settle();
        assert_eq!(self.files().model, self.model);
    }

    fn rewrite(&self) {
        let before = self.stats().aof.rewrites.successes;
        self.process.store.archiver().rewrite_aof().unwrap();
        self.until(|stats| stats.aof.rewrites.successes > before);
    }

    /// Ends the process, opens what a crash leaves and goes on with it, as a node that holds its ranges alone does.
    fn restart(self, mode: CrashMode) -> Self {
        let process = self
            .process
            .restart_with(mode, archived(Sync::EverySecond))
            .unwrap();
        let index = replay(&process);
        Self {
            process,
            model: self.model,
            index,
        }
    }
}

/// Applies what the log holds; the last entry of each range.
fn replay(process: &Process) -> [u64; 3] {
    RANGES.map(|range| {
        let Some(found) = process.found.iter().find(|found| found.range == range) else {
            return 0;
        };
        process
            .do_(process.store.apply(range, &found.entries))
            .unwrap();
        found.applied.index + found.entries.len() as u64
    })
}

/// What the store holds of the ranges that are written to.
fn contents(process: &Process) -> Model {
    let db = process.store.db();
    let scan = async {
        let mut model = Model::default();
        let mut scan = db.scan(trilith_store::Range::all()).unwrap();
        while let Some((place, value, deadline_ms)) = scan.next_until().await.unwrap() {
            if trilith_redis::command::internal_key_kind(place)
                == Some(trilith_redis::command::InternalKeyKind::Key)
            {
                model.insert(place[3..].to_vec(), (value.to_vec(), deadline_ms));
            }
        }
        model
    };
    process.do_(scan)
}
