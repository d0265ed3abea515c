//! Warm restart tests that close, kill and reopen whole stores, on faulty storage and in virtual time.

mod crash;
mod load;
mod save;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_lite::future::block_on;

use super::format::{self, FilePart, KeysReader};
use crate::sim::TestRuntime;
use crate::storage::faulty::CrashMode;
use crate::{Db, FaultyStorage, Object, Options, Result, Runtime, Storage};

const SAVE_INTERVAL: Duration = Duration::from_secs(60);
const KEYS: usize = 2000;

/// A simulated process with an open store.
struct Process {
    storage: FaultyStorage,
    runtime: TestRuntime,
    db: Db<FaultyStorage, TestRuntime>,
}

fn options() -> Options {
    Options {
        memory_bytes: 8 << 20,
        warm_restart_every: Some(SAVE_INTERVAL),
        ..Options::default()
    }
}

fn with_memory(memory_bytes: usize) -> Options {
    Options {
        memory_bytes,
        ..options()
    }
}

fn key(n: usize) -> Vec<u8> {
    format!("key/{n:05}").into_bytes()
}

fn key_index(key: &[u8]) -> usize {
    std::str::from_utf8(&key[4..]).unwrap().parse().unwrap()
}

fn value(n: usize) -> Vec<u8> {
    format!("{n:0100}").into_bytes()
}

impl Process {
    fn start(storage: &FaultyStorage) -> Self {
        Self::start_with(storage, options())
    }

    fn start_with(storage: &FaultyStorage, options: Options) -> Self {
        Self::try_start(storage, options, 0).unwrap()
    }

    /// Starts a process whose wall clock is `skew_ms` ahead.
    fn try_start(storage: &FaultyStorage, options: Options, skew_ms: i64) -> Result<Self> {
        let runtime = TestRuntime::new(3);
        runtime.step_wall_clock(skew_ms);
        let opening = Db::open(storage.clone(), runtime.clone(), options);
        let db = runtime.block_on(opening)?;
        Ok(Self {
            storage: storage.clone(),
            runtime,
            db,
        })
    }

    /// Starts a process whose store has `KEYS` keys, all flushed to SSTables.
    fn start_filled(options: Options) -> Self {
        let this = Self::start_with(&FaultyStorage::new(), options);
        this.fill(0..KEYS);
        this
    }

    /// Like [`Self::start_filled`], after reading `keys` so that they are hot.
    fn with_hot_keys(keys: Range<usize>) -> Self {
        let this = Self::start_filled(options());
        this.read(keys);
        this
    }

    fn fill(&self, keys: Range<usize>) {
        self.block_on(async {
            for n in keys {
                self.db.put(&key(n), &value(n)).await?;
            }
            self.db.flush().await
        })
        .unwrap();
    }

    fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.runtime.block_on(future)
    }

    fn wait(&self, duration: Duration) {
        self.block_on(self.runtime.sleep(duration));
    }

    /// Waits until the saved hot keys are loaded.
    fn await_preload(self) -> Self {
        while self.db.stats().warm.is_loading {
            self.wait(Duration::from_millis(1));
        }
        self
    }

    fn close(self) -> FaultyStorage {
        self.block_on(self.db.close()).unwrap();
        self.exit()
    }

    /// Kills the process without closing the store.
    fn kill(self) -> FaultyStorage {
        self.runtime.kill_all();
        self.storage.restart(CrashMode::ProcessKilled)
    }

    fn exit(self) -> FaultyStorage {
        drop(self.db);
        self.runtime.kill_all();
        self.storage.unlock();
        self.storage
    }

    fn get(&self, n: usize) -> Option<Bytes> {
        self.block_on(self.db.get(&key(n))).unwrap()
    }

    /// Reads `keys`, and checks that they have the values written by `fill`.
    fn read(&self, keys: Range<usize>) {
        for n in keys {
            assert_eq!(self.get(n).as_deref(), Some(&value(n)[..]), "key {n}");
        }
    }

    /// Reads `keys`, and returns how many were served from memory.
    fn count_in_memory(&self, keys: Range<usize>) -> usize {
        let count = keys.len();
        let before = self.db.stats().cold_reads;
        self.read(keys);
        count - (self.db.stats().cold_reads - before) as usize
    }
}

/// Returns the indexes of the keys in the hot-key file, or `None` if there is no file.
fn saved_keys(storage: &FaultyStorage) -> Option<Result<BTreeSet<usize>>> {
    let is_hot_key_file = |(object, _): &(Object, u64)| *object == format::object();
    storage.objects().iter().any(is_hot_key_file).then(|| {
        block_on(async {
            let mut file = KeysReader::open(storage.open(format::object()).await?).await?;
            let mut keys = BTreeSet::new();
            loop {
                match file.next().await? {
                    FilePart::Keys(mut section) => {
                        while let Some(key) = section.next() {
                            keys.insert(key_index(key));
                        }
                    }
                    FilePart::End(count) => {
                        assert_eq!(count, keys.len() as u64);
                        return Ok(keys);
                    }
                }
            }
        })
    })
}

fn key_set(keys: Range<usize>) -> BTreeSet<usize> {
    keys.collect()
}

#[track_caller]
fn assert_saved(storage: &FaultyStorage, keys: Range<usize>) {
    assert_eq!(saved_keys(storage).unwrap().unwrap(), key_set(keys));
}
