//! Tests of point-in-time restore over a long workload.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::restore::testing::{Pairs, aof_directory, expect_error, load};
use trilith_redis::archive::aof::{File, Kind, Manifest, Positions, encode, names};
use trilith_store::random::Random;
use trilith_store::sim::TestRuntime;
use trilith_store::storage::MemoryStorage;
use trilith_store::{ErrorKind, Runtime};

/// A random workload that writes an AOF and records the state at the end of each second.
struct Workload {
    runtime: TestRuntime,
    rng: Random,
    manifest: Manifest,
    files: BTreeMap<String, Vec<u8>>,
    /// The sequence number of the current file, and its last timestamp.
    seq: u64,
    last_timestamp_secs: u64,
    state: Pairs,
    history: BTreeMap<u64, Pairs>,
}

impl Workload {
    fn new(seed: u64) -> Self {
        let mut workload = Self {
            runtime: TestRuntime::new(seed),
            rng: Random::new(seed),
            manifest: Manifest::default(),
            files: BTreeMap::new(),
            seq: 0,
            last_timestamp_secs: 0,
            state: Pairs::new(),
            history: BTreeMap::new(),
        };
        workload.rewrite();
        workload
    }

    fn file(&mut self) -> &mut Vec<u8> {
        self.files.entry(names::incremental(self.seq)).or_default()
    }

    async fn write(&mut self) {
        let pause = match self.rng.below(100) {
            0 => self.rng.below(90_000),
            _ => self.rng.below(40),
        };
        let runtime = self.runtime.clone();
        runtime.sleep(Duration::from_millis(pause)).await;
        let now_ms = runtime.wall_ms();
        if now_ms / 1000 != self.last_timestamp_secs {
            self.last_timestamp_secs = now_ms / 1000;
            let last_timestamp_secs = self.last_timestamp_secs;
            encode::timestamp(self.file(), last_timestamp_secs);
        }
        let key = format!("key-{}", self.rng.below(700)).into_bytes();
        match self.rng.below(1000) {
            0 => {
                self.state.clear();
                encode::flush_all(self.file());
            }
            1..=250 => {
                self.state.remove(&key);
                encode::del(self.file(), &key);
            }
            _ => {
                let value: Vec<u8> = (0..self.rng.below(40))
                    .map(|_| self.rng.below(256) as u8)
                    .collect();
                let deadline_ms = match self.rng.coin_flip() {
                    true => 0,
                    false => now_ms + 1 + self.rng.below(300_000),
                };
                encode::set(self.file(), &key, &value, deadline_ms);
                self.state.insert(key, (value, deadline_ms));
            }
        }
        if self.rng.below(20) == 0 {
            let index = self.rng.next();
            Positions::encode(self.file(), [(7, index)]);
        }
        self.history
            .insert(self.last_timestamp_secs, self.state.clone());
        if self.rng.below(1500) == 0 {
            self.rewrite();
        }
    }

    /// Rewrites the AOF: writes a base file of the current state, and starts a new incremental file.
    fn rewrite(&mut self) {
        let now = self.runtime.wall_ms() / 1000;
        self.seq += 1;
        self.last_timestamp_secs = now;
        let file = self.file();
        Positions::from_iter([(7, 1)]).encode_all(file);
        encode::timestamp(file, now);
        let name = format!("appendonly.aof.{}.base.aof", self.seq);
        let mut base = Vec::new();
        encode::timestamp(&mut base, now);
        for (key, (value, deadline_ms)) in &self.state {
            encode::set(&mut base, key, value, *deadline_ms);
        }
        self.files.insert(name.clone(), base);
        let manifest = &mut self.manifest;
        let replaced = manifest.base.take().into_iter();
        let replaced = replaced
            .chain(manifest.incrementals.drain(..))
            .map(|file| File {
                kind: Kind::History,
                ..file
            });
        manifest.history.extend(replaced);
        manifest.base = Some(File {
            time: Some(now),
            first_incremental: Some(self.seq),
            ..File::new(name, self.seq, Kind::Base)
        });
        let increment = File::new(names::incremental(self.seq), self.seq, Kind::Incremental);
        manifest.incrementals.push(increment);
        self.history.insert(now, self.state.clone());
    }

    fn to_storage(&self) -> MemoryStorage {
        let files = self.files.iter();
        let files = files.map(|(name, bytes)| (name.as_str(), &bytes[..]));
        aof_directory(&self.manifest, &Vec::from_iter(files))
    }

    /// Returns the keys at the end of `second` that have not expired at `now_ms`.
    fn state_at(&self, second: u64, now_ms: u64) -> Pairs {
        let (_, pairs) = self.history.range(..=second).next_back().unwrap();
        let mut alive = pairs.clone();
        alive.retain(|_, (_, deadline_ms)| *deadline_ms == 0 || *deadline_ms > now_ms);
        alive
    }
}

#[test]
fn a_random_workload_is_restored_to_fifty_points_in_time() {
    let mut workload = Workload::new(3);
    let runtime = workload.runtime.clone();
    let workload = runtime.block_on(async move {
        for _ in 0..10_000 {
            workload.write().await;
        }
        workload
    });
    let superseded = workload.manifest.history.len();
    assert!(superseded >= 4, "the AOF should have been rewritten");
    let first = *workload.history.keys().next().unwrap();
    let last = *workload.history.keys().last().unwrap();
    let storage = workload.to_storage();
    let mut rng = Random::new(5);
    for round in 0..50 {
        let second = first + rng.below(last - first + 1);
        // Restore both immediately and much later.
        for now_ms in [second * 1000, (last + 100) * 1000] {
            let (found, report) = load(&storage, Some(second), now_ms).unwrap();
            let expected = workload.state_at(second, now_ms);
            assert_eq!(found, expected, "round {round}, second {second}");
            assert!(report.last_timestamp <= Some(second));
            let covered = &report.covered[0];
            assert_eq!((covered.from, covered.to), (first, last));
        }
    }
    for second in [0, first - 1, last + 1, u64::MAX] {
        let error = expect_error(load(&storage, Some(second), last * 1000));
        assert_eq!(error.kind(), ErrorKind::Invalid);
        let covered = format!("restorable times: {first} to {last}");
        assert!(error.to_string().contains(&covered), "{error}");
    }
    let (newest, _) = load(&storage, None, last * 1000).unwrap();
    assert_eq!(newest, workload.state_at(last, last * 1000));
}
