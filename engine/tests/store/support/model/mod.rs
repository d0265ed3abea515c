//! The model test: applies the same operations to a store and a `BTreeMap`, and checks that they agree.
//!
//! It is independent of the host. A [`World`] supplies the storage, the passage of time and process restarts, so the same
//! operations run in memory, on files and on wasm32.

// Proptest does not compile for browsers, where the operations are generated separately.
mod operations;
mod oracle;
#[cfg(not(all(target_arch = "wasm32", target_os = "unknown")))]
mod strategy;
mod subject;

use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use trilith::{Db, Options, Range, Runtime, Scan, Snapshot, Storage, Sync};
use trilith_store::lsm::compaction::CompactionOptions;

#[allow(unused_imports, reason = "not every test generates keys")]
pub use operations::{KEY_COUNT, Operation, Write, key, value};
pub use oracle::Oracle;
#[allow(unused_imports, reason = "not every test uses proptest")]
#[cfg(not(all(target_arch = "wasm32", target_os = "unknown")))]
pub use strategy::operations;
pub use subject::Subject;

/// The environment of the model test. Each world holds one store, which is opened and closed many times.
pub trait World {
    type Storage: Storage;
    type Runtime: Runtime;

    /// Returns the storage from which the current process opens the store.
    fn storage(&self) -> Self::Storage;
    /// Returns the runtime of the current process.
    fn runtime(&self) -> Self::Runtime;
    /// Ends the current process, whether or not it closed the store, and starts a new one.
    fn simulate_restart(&mut self);
    /// Returns an empty checkpoint destination, and a storage for opening the checkpoint.
    fn checkpoint_target(&mut self) -> (<Self::Storage as Storage>::Place, Self::Storage);
    /// Advances time by at most about `time`.
    fn advance_time(&self, time: Duration) -> impl Future<Output = ()>;
}

/// Returns options so small that a few hundred operations cause memtable freezes, flushes, compactions, evictions and WAL
/// rotations.
pub fn options(sync: Sync) -> Options {
    let mut compaction = CompactionOptions::for_memtables_of(12 << 10);
    compaction.base_bytes = 32 << 10;
    Options {
        sync,
        memory_bytes: 1 << 20,
        memtable_bytes: Some(12 << 10),
        large_value_bytes: 700,
        segment_bytes: 16 << 10,
        compaction: Some(compaction),
        ..Options::default()
    }
}

/// Counts of the events that a run exercised, which tests assert on over many runs.
#[derive(Clone, Copy, Debug, Default)]
#[allow(dead_code, reason = "each host checks only some counters")]
pub struct Coverage {
    pub flushes: u64,
    pub compactions: u64,
    pub moves: u64,
    pub evicted: u64,
    pub cold_reads: u64,
    pub reopenings: u64,
    pub checkpoints: u64,
    pub large_values: u64,
    pub range_deletes: u64,
    pub snapshot_reads: u64,
    pub expired: u64,
    pub dropped_writes: u64,
}

impl Coverage {
    #[allow(dead_code, reason = "each host checks only some counters")]
    pub fn add(&mut self, other: &Self) {
        self.flushes += other.flushes;
        self.compactions += other.compactions;
        self.moves += other.moves;
        self.evicted += other.evicted;
        self.cold_reads += other.cold_reads;
        self.reopenings += other.reopenings;
        self.checkpoints += other.checkpoints;
        self.large_values += other.large_values;
        self.range_deletes += other.range_deletes;
        self.snapshot_reads += other.snapshot_reads;
        self.expired += other.expired;
        self.dropped_writes += other.dropped_writes;
    }
}

/// A snapshot, its expected contents, and the wall-clock times just before and after it was taken.
type TrackedSnapshot<S, R, L> = (Snapshot<S, R, L>, Oracle, (u64, u64));

/// The state of one run of the model test.
pub struct Run<W: World, T: Subject<W::Storage, W::Runtime>> {
    world: W,
    sync: Sync,
    /// The open store; `None` during a restart.
    store: Option<T>,
    oracle: Oracle,
    snapshots: Vec<TrackedSnapshot<W::Storage, W::Runtime, T::Layer>>,
    coverage: Coverage,
}

/// Applies `operations` to an embedded store in `world`. Panics if the store and the model differ.
pub async fn run<W: World>(world: W, sync: Sync, operations: &[Operation]) -> Coverage {
    run_on::<W, Db<_, _>>(world, sync, operations).await
}

/// Like [`run`], for any kind of store.
pub async fn run_on<W: World, T: Subject<W::Storage, W::Runtime>>(
    world: W,
    sync: Sync,
    steps: &[Operation],
) -> Coverage {
    let store = T::open(world.storage(), world.runtime(), options(sync)).await;
    let mut run = Run {
        world,
        sync,
        store: Some(store),
        oracle: Oracle::default(),
        snapshots: Vec::new(),
        coverage: Coverage::default(),
    };
    for (seed, operation) in steps.iter().enumerate() {
        run.apply(seed as u64, operation).await;
    }
    run.check_store(run.db(), "at the end").await;
    run.snapshots.clear();
    run.db().close().await.unwrap();
    run.record_coverage();
    run.coverage
}

impl<W: World, T: Subject<W::Storage, W::Runtime>> Run<W, T> {
    async fn apply(&mut self, seed: u64, operation: &Operation) {
        match operation {
            Operation::Write(write) => self.write(write).await,
            Operation::Fill { first, count, len } => self.fill(seed, *first, *count, *len).await,
            Operation::ConcurrentPuts(puts) => self.concurrent_puts(seed, puts).await,
            Operation::CancelledPut(put) => self.cancelled_put(*put).await,
            Operation::Get(key_id) => self.get(&key(*key_id)).await,
            Operation::GetAll => self.get_all().await,
            Operation::Scan { range, writes } => self.scan(range.clone(), writes).await,
            Operation::Snapshot => self.snapshot(),
            Operation::ReadSnapshot { index, range } => self.read_snapshot(*index, range).await,
            Operation::DropSnapshot(index) => self.drop_snapshot(*index),
            Operation::AdvanceTime(ms) => self.world.advance_time(Duration::from_millis(*ms)).await,
            Operation::Flush => self.db().flush().await.unwrap(),
            Operation::Compact => self.db().compact().await.unwrap(),
            Operation::Sync => self.db().sync().await.unwrap(),
            Operation::Checkpoint => self.checkpoint().await,
            Operation::Reopen { close } => self.reopen(*close).await,
            Operation::Verify => self.verify().await,
        }
    }

    fn store(&self) -> &T {
        self.store.as_ref().unwrap()
    }

    fn db(&self) -> &Db<W::Storage, W::Runtime, T::Layer> {
        self.store().db()
    }

    fn now(&self) -> u64 {
        self.world.runtime().wall_ms()
    }

    /// Checks the result of a read of `key` that began at `before` and has just ended.
    fn check_get(&self, key: &[u8], found: Option<&[u8]>, before: u64) {
        self.oracle.check_get(key, found, (before, self.now()));
    }

    async fn write(&mut self, write: &Write) {
        let before = self.now();
        self.coverage.large_values += u64::from(matches!(write, Write::Put { len: 700.., .. }));
        self.coverage.range_deletes += u64::from(matches!(write, Write::DeleteRange { .. }));
        self.store().write(write, before).await;
        let after = self.now();
        self.oracle.write(write, (before, after));
    }

    async fn fill(&mut self, seed: u64, first: u16, count: u16, len: u16) {
        for i in 0..count {
            let key_id = first.wrapping_add(i.wrapping_mul(37)) % KEY_COUNT;
            let seed = seed << 16 | u64::from(i);
            self.write(&Write::Put { key_id, len, seed }).await;
        }
    }

    /// Runs concurrent puts of distinct keys.
    async fn concurrent_puts(&mut self, seed: u64, puts: &BTreeMap<u16, u16>) {
        let pair = |(&key_id, &len)| (key(key_id), value(len, seed));
        let pairs: Vec<_> = puts.iter().map(pair).collect();
        let mut pending: Vec<_> = (pairs.iter())
            .map(|(key, value)| Box::pin(self.store().put(key, value)))
            .collect();
        std::future::poll_fn(|context| {
            pending.retain_mut(|put| put.as_mut().poll(context).is_pending());
            match pending.is_empty() {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
        drop(pending);
        let now = self.now();
        for (&key_id, &len) in puts {
            let put = Write::Put { key_id, len, seed };
            self.oracle.write(&put, (now, now));
        }
    }

    /// Cancels a put after one poll. The put must take effect entirely or not at all, before the next write.
    async fn cancelled_put(&mut self, (key_id, len): (u16, u16)) {
        let new_value = value(len, 77);
        let key = key(key_id);
        {
            let mut put = pin!(self.store().put(&key, &new_value));
            let _ = put.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        }
        self.store().put(b"~behind", b"").await;
        let now = self.now();
        self.oracle.put(b"~behind", b"", None);
        let found = self.db().get(&key).await.unwrap();
        if found.as_deref() == Some(&new_value[..]) {
            self.oracle.put(&key, &new_value, None);
            self.coverage.dropped_writes += 1;
        }
        self.check_get(&key, found.as_deref(), now);
    }

    async fn get(&self, key: &[u8]) {
        let before = self.now();
        let found = self.db().get(key).await.unwrap();
        self.check_get(key, found.as_deref(), before);
        let before = self.now();
        let mut out = b"before".to_vec();
        if let Some(exists) = self.db().try_get(key, &mut out).unwrap() {
            let found = exists.then(|| out.strip_prefix(b"before").unwrap());
            self.check_get(key, found, before);
        }
        let before = self.now();
        let explained = self.db().explain(key).await.unwrap();
        let found = explained.found.then_some(explained.value_bytes);
        self.oracle.check_len(key, found, (before, self.now()));
    }

    async fn get_all(&self) {
        let keys: Vec<_> = (0..KEY_COUNT).map(key).collect();
        for key in &keys {
            let before = self.now();
            let found = self.db().get(key).await.unwrap();
            self.check_get(key, found.as_deref(), before);
        }
        let before = self.now();
        let found = self.db().get_many(&keys).await.unwrap();
        assert_eq!(found.len(), keys.len());
        for (key, found) in keys.iter().zip(found) {
            self.check_get(key, found.as_deref(), before);
        }
    }

    /// Scans `range` with interleaved writes, which the scan must not see.
    async fn scan(&mut self, range: Range, writes: &[Write]) {
        let oracle = self.oracle.clone();
        let before = self.now();
        let mut scan = self.db().scan(range.clone()).unwrap();
        let window = (before, self.now());
        let mut found = Vec::new();
        let mut writes = writes.iter();
        while let Some((key, value)) = scan.next().await.unwrap() {
            found.push((key.to_vec(), value.to_vec()));
            if found.len() % 5 == 1
                && let Some(write) = writes.next()
            {
                self.write(write).await;
            }
        }
        oracle.check_scan(&range, &found, window);
        self.coverage.expired += oracle.expired_count(window.0);
    }

    fn snapshot(&mut self) {
        if self.snapshots.len() < 3 {
            let before = self.now();
            let snapshot = self.db().snapshot();
            let window = (before, self.now());
            self.snapshots.push((snapshot, self.oracle.clone(), window));
        }
    }

    async fn read_snapshot(&mut self, index: usize, range: &Range) {
        if self.snapshots.is_empty() {
            return;
        }
        self.coverage.snapshot_reads += 1;
        let (snapshot, oracle, window) = &self.snapshots[index % self.snapshots.len()];
        let mut scan = snapshot.scan(range.clone()).unwrap();
        oracle.check_scan(range, &collect(&mut scan).await, *window);
        for key_id in (0..KEY_COUNT).step_by(11) {
            let key = key(key_id);
            let found = snapshot.get(&key).await.unwrap();
            oracle.check_get(&key, found.as_deref(), *window);
        }
    }

    fn drop_snapshot(&mut self, index: usize) {
        if !self.snapshots.is_empty() {
            let index = index % self.snapshots.len();
            self.snapshots.swap_remove(index);
        }
    }

    async fn checkpoint(&mut self) {
        self.coverage.checkpoints += 1;
        let (destination, storage) = self.world.checkpoint_target();
        self.db().checkpoint(destination).await.unwrap();
        let copy = T::open(storage, self.world.runtime(), options(self.sync)).await;
        self.check_store(copy.db(), "in the checkpoint").await;
        // A checkpoint is an independent store.
        copy.put(b"only in the copy", b"v").await;
        assert_eq!(self.db().get(b"only in the copy").await.unwrap(), None);
        copy.db().close().await.unwrap();
    }

    async fn reopen(&mut self, close: bool) {
        self.coverage.reopenings += 1;
        self.snapshots.clear();
        if close {
            self.db().close().await.unwrap();
        }
        self.record_coverage();
        self.store = None;
        self.world.simulate_restart();
        let opening = T::open(
            self.world.storage(),
            self.world.runtime(),
            options(self.sync),
        );
        self.store = Some(opening.await);
        let truncations = self.db().stats().cuts;
        assert!(truncations.is_empty(), "{truncations:?}");
        self.check_store(self.db(), "after reopening").await;
    }

    async fn verify(&self) {
        let verified = self.db().verify().await.unwrap();
        assert!(verified.is_sound(), "{:?}", verified.problems);
    }

    /// Checks full forward and reverse scans against the oracle, and verifies all checksums.
    async fn check_store(&self, db: &Db<W::Storage, W::Runtime, T::Layer>, context: &str) {
        for range in [Range::all(), Range::all().reversed()] {
            let before = self.now();
            let mut scan = db.scan(range.clone()).unwrap();
            let window = (before, self.now());
            let found = collect(&mut scan).await;
            self.oracle.check_scan(&range, &found, window);
        }
        let verified = db.verify().await.unwrap();
        assert!(verified.is_sound(), "{context}: {:?}", verified.problems);
    }

    fn record_coverage(&mut self) {
        let stats = self.db().stats();
        self.coverage.flushes += stats.flushes;
        self.coverage.compactions += stats.compactions;
        self.coverage.moves += stats.moves;
        self.coverage.evicted += stats.memory.evicted;
        self.coverage.cold_reads += stats.cold_reads;
    }
}

async fn collect<S: Storage, R: Runtime, L>(scan: &mut Scan<S, R, L>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found = Vec::new();
    while let Some((key, value)) = scan.next().await.unwrap() {
        found.push((key.to_vec(), value.to_vec()));
    }
    found
}
