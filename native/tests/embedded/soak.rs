//! Soak test of the embedded store with many threads: readers never see a counter decrease, despite concurrent flushes,
//! compactions and checkpoints.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use trilith::{Batch, Options, Range};
use trilith_server::{Store, open_with};

const WRITERS: u64 = 4;
const READERS: u64 = 4;
/// The number of keys per writer. Each key holds a counter, and has a twin key that always holds the same value.
const KEYS_PER_WRITER: u64 = 500;
const KEYS: u64 = WRITERS * KEYS_PER_WRITER;

fn options() -> Options {
    Options {
        memory_bytes: 4 << 20,
        memtable_bytes: Some(256 << 10),
        segment_bytes: 1 << 20,
        ..Options::default()
    }
}

/// The last acknowledged counter value of each key.
struct Counters(Vec<AtomicU64>);

impl Counters {
    fn get(&self, key: u64) -> u64 {
        self.0[key as usize].load(Ordering::Acquire)
    }

    fn snapshot(&self) -> Vec<u64> {
        (0..KEYS).map(|key| self.get(key)).collect()
    }
}

fn key_of(key: u64) -> Vec<u8> {
    format!("a:{key:06}").into_bytes()
}

fn twin_of(key: u64) -> Vec<u8> {
    format!("b:{key:06}").into_bytes()
}

/// Returns a padded counter value, occasionally large enough to be stored in a value file.
fn value_of(counter: u64) -> Vec<u8> {
    let len = if counter % 97 == 13 { 6000 } else { 40 };
    let mut value = counter.to_le_bytes().to_vec();
    value.resize(8 + len, counter as u8);
    value
}

fn counter_in(value: &[u8]) -> u64 {
    let counter = u64::from_le_bytes(value[..8].try_into().unwrap());
    assert!(value == value_of(counter), "the value is torn");
    counter
}

fn stored_counter(store: &Store, key: u64) -> u64 {
    let value = store.get(&key_of(key)).unwrap();
    value.map_or(0, |value| counter_in(&value))
}

fn next_random(rng: &mut u64) -> u64 {
    *rng = rng
        .wrapping_mul(6_364_136_223_846_793_005)
        .wrapping_add(1_442_695_040_888_963_407);
    *rng >> 33
}

/// Increments the counters of one writer's keys, writing each key and its twin in one batch.
fn write(store: &Store, counters: &Counters, writer: u64, done: &AtomicBool) {
    let mut rng = writer + 1;
    while !done.load(Ordering::Relaxed) {
        let key = writer * KEYS_PER_WRITER + next_random(&mut rng) % KEYS_PER_WRITER;
        let counter = counters.get(key) + 1;
        let value = value_of(counter);
        let mut batch = Batch::new();
        batch.put(&key_of(key), &value).put(&twin_of(key), &value);
        store.write(batch).unwrap();
        counters.0[key as usize].store(counter, Ordering::Release);
    }
}

/// Checks that each read returns at least the last acknowledged value, and at least the value read before.
fn read(store: &Store, counters: &Counters, reader: u64, done: &AtomicBool) -> u64 {
    let mut rng = reader + 100;
    let mut seen = vec![0; counters.0.len()];
    let mut reads = 0;
    while !done.load(Ordering::Relaxed) {
        let key = next_random(&mut rng) % KEYS;
        let acknowledged = counters.get(key);
        let found = stored_counter(store, key);
        let minimum = acknowledged.max(seen[key as usize]);
        assert!(found >= minimum, "key {key}: read {found} after {minimum}");
        seen[key as usize] = found;
        reads += 1;
    }
    reads
}

/// Scans snapshots in alternating directions. Checks that each key matches its twin, and that no value is stale.
fn scan(store: &Store, counters: &Counters, done: &AtomicBool) -> u64 {
    let mut scans = 0;
    while !done.load(Ordering::Relaxed) {
        let minimum = counters.snapshot();
        let snapshot = store.snapshot();
        let range = if scans % 2 == 0 {
            Range::all()
        } else {
            Range::all().reversed()
        };
        let mut found = [vec![0; minimum.len()], vec![0; minimum.len()]];
        for pair in snapshot.scan(range).unwrap() {
            let (key, value) = pair.unwrap();
            let number: usize = std::str::from_utf8(&key[2..]).unwrap().parse().unwrap();
            found[usize::from(key[0] == b'b')][number] = counter_in(&value);
        }
        assert!(found[0] == found[1], "a batch was partially visible");
        for (key, (found, least)) in found[0].iter().zip(&minimum).enumerate() {
            assert!(found >= least, "key {key}: scanned {found} after {least}");
        }
        scans += 1;
    }
    scans
}

/// Flushes, compacts and takes checkpoints. Checks that each checkpoint is intact, and has all writes acknowledged before
/// it began.
fn maintain(store: &Store, counters: &Counters, directory: &Path, done: &AtomicBool) -> u64 {
    let mut rounds = 0;
    while !done.load(Ordering::Relaxed) {
        store.flush().unwrap();
        if rounds % 3 == 0 {
            store.compact().unwrap();
        }
        let minimum = counters.snapshot();
        let to = directory.join(format!("copy-{rounds}"));
        store.checkpoint(&to).unwrap();
        let copy = open_with(&to, options()).unwrap();
        for (key, least) in (0..).zip(minimum) {
            let found = stored_counter(&copy, key);
            assert!(found >= least, "key {key}: copied {found} after {least}");
        }
        let verified = copy.verify().unwrap();
        assert!(verified.is_sound(), "{:?}", verified.problems);
        copy.close().unwrap();
        drop(copy);
        std::fs::remove_dir_all(to).unwrap();
        rounds += 1;
    }
    rounds
}

fn soak(duration: Duration) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("store");
    let store = open_with(&path, options()).unwrap();
    let counters = Counters((0..KEYS).map(|_| AtomicU64::new(0)).collect());
    let done = AtomicBool::new(false);
    let (reads, scans, rounds) = thread::scope(|scope| {
        let (store, counters, done) = (&store, &counters, &done);
        let directory = directory.path();
        for writer in 0..WRITERS {
            spawn(scope, done, move || write(store, counters, writer, done));
        }
        let readers: Vec<_> = (0..READERS)
            .map(|reader| spawn(scope, done, move || read(store, counters, reader, done)))
            .collect();
        let scanner = spawn(scope, done, || scan(store, counters, done));
        let maintenance = spawn(scope, done, || maintain(store, counters, directory, done));
        let start = Instant::now();
        while start.elapsed() < duration && !done.load(Ordering::Relaxed) {
            thread::sleep(Duration::from_millis(20));
        }
        done.store(true, Ordering::Relaxed);
        let reads = readers.into_iter().map(|reader| reader.join().unwrap());
        let reads: u64 = reads.sum();
        (reads, scanner.join().unwrap(), maintenance.join().unwrap())
    });
    let stats = store.stats();
    let writes: u64 = counters.snapshot().iter().sum();
    println!(
        "{writes} writes, {reads} reads, {scans} scans, {rounds} copies, {} flushes, {} compactions",
        stats.flushes, stats.compactions
    );
    assert!(stats.flushes > 0 && stats.compactions > 0 && scans > 0 && rounds > 0);

    store.close().unwrap();
    drop(store);
    let store = open_with(&path, options()).unwrap();
    for key in 0..KEYS {
        assert_eq!(stored_counter(&store, key), counters.get(key), "key {key}");
    }
    store.close().unwrap();
}

/// Spawns a thread that stops all others when it returns or panics, so that a failure ends the test.
fn spawn<'scope, T: Send + 'scope>(
    scope: &'scope thread::Scope<'scope, '_>,
    done: &'scope AtomicBool,
    work: impl FnOnce() -> T + Send + 'scope,
) -> thread::ScopedJoinHandle<'scope, T> {
    struct Guard<'a>(&'a AtomicBool);
    impl Drop for Guard<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    scope.spawn(move || {
        let _guard = Guard(done);
        work()
    })
}

#[test]
fn no_reader_sees_a_counter_decrease() {
    soak(Duration::from_secs(4));
}

#[test]
#[ignore = "takes minutes"]
fn no_reader_sees_a_counter_decrease_for_minutes() {
    soak(Duration::from_secs(600));
}
