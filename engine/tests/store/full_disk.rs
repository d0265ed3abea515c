//! Tests on a full storage: reads, deletes, closing and opening still work, and all writes resume once space is freed.

use std::time::Duration;

use trilith::storage::faulty::{CrashMode, Fault, OpKind, Plan, When};
use trilith::{
    Db, ErrorKind, FaultyStorage, MemoryStorage, Object, Options, Range, Result, Runtime, Storage,
    Sync,
};
use trilith_store::db::Access;
use trilith_store::random::Random;
use trilith_store::sim::TestRuntime;

use crate::support::table_creations;

type Store = Db<FaultyStorage, TestRuntime>;

const CAPACITY: u64 = 4 << 20;

fn storage() -> FaultyStorage {
    let storage = FaultyStorage::new();
    storage.set_reserve(true);
    storage.set_capacity(Some(CAPACITY));
    storage
}

async fn open(storage: &FaultyStorage, runtime: &TestRuntime) -> Result<Store> {
    let options = Options {
        sync: Sync::EverySecond,
        memory_bytes: 4 << 20,
        segment_bytes: 512 << 10,
        ..Options::default()
    };
    Db::open(storage.clone(), runtime.clone(), options).await
}

fn key(key_id: u64) -> Vec<u8> {
    format!("key {key_id:06}").into_bytes()
}

fn value(key_id: u64, len: usize) -> Vec<u8> {
    let mut random = Random::new(key_id);
    (0..len).map(|_| random.next() as u8).collect()
}

/// Writes until the storage is full. Returns the number of accepted writes.
async fn fill(db: &Store, len: usize) -> u64 {
    for key_id in 0.. {
        if let Err(error) = db.put(&key(key_id), &value(key_id, len)).await {
            assert_eq!(error.kind(), ErrorKind::Full, "write {key_id}: {error}");
            return key_id;
        }
    }
    unreachable!()
}

async fn assert_contents(db: &Store, from: u64, to: u64, len: usize) {
    for key_id in from..to {
        let found = db.get(&key(key_id)).await.unwrap();
        assert_eq!(found, Some(value(key_id, len).into()), "{key_id} of {to}");
    }
    let mut scan = db.scan(Range::all()).unwrap();
    let mut count = 0;
    while scan.next().await.unwrap().is_some() {
        count += 1;
    }
    assert_eq!(count, to - from);
}

/// Waits up to `seconds` for the store to become writable, and then writes a key.
async fn await_writable(db: &Store, runtime: &TestRuntime, seconds: u64) {
    for _ in 0..seconds * 10 {
        if db.access() == Access::ReadWrite {
            return db.put(b"again", b"1").await.unwrap();
        }
        runtime.sleep(Duration::from_millis(100)).await;
    }
    panic!("{:?} after {seconds} s: {:?}", db.access(), db.stats());
}

/// Checks that the emptied store accepts over half of its earlier `count` writes. Retries for 30 s, because deleted data
/// may take that long to be freed.
async fn assert_space_reclaimed(db: &Store, runtime: &TestRuntime, count: u64, len: usize) {
    let deadline = runtime.monotonic() + Duration::from_secs(30);
    loop {
        let accepted = fill(db, len).await;
        if accepted * 2 > count {
            return;
        }
        let is_in_time = runtime.monotonic() < deadline;
        assert!(is_in_time, "{count} writes, and then {accepted}");
        db.delete_range(&key(0), None).await.unwrap();
        runtime.sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn a_full_store_supports_deletes_close_and_reopen() {
    for len in [100, 5000, 65_536] {
        let runtime = TestRuntime::new(len as u64);
        let storage = storage();
        runtime.block_on(async {
            let db = open(&storage, &runtime).await.unwrap();
            let count = fill(&db, len).await;
            let bytes = count * len as u64;
            assert!(bytes > CAPACITY / 8, "only {count} of {len} bytes");
            assert_contents(&db, 0, count, len).await;
            db.delete(&key(0)).await.unwrap();
            let (second, expected) = (key(1), value(1, len));
            let deleted = db.compare_and_set(&second, Some(&expected), None, 0);
            assert!(deleted.await.unwrap());
            db.close().await.unwrap();
            drop(db);
            let db = open(&storage, &runtime).await.unwrap();
            assert_contents(&db, 2, count, len).await;
            db.delete_range(&key(0), None).await.unwrap();
            assert_contents(&db, 0, 0, len).await;
            assert_space_reclaimed(&db, &runtime, count, len).await;
            db.close().await.unwrap();
        });
    }
}

#[test]
fn point_deletes_free_space() {
    let runtime = TestRuntime::new(1);
    let storage = storage();
    runtime.block_on(async {
        let db = open(&storage, &runtime).await.unwrap();
        let count = fill(&db, 2000).await;
        for key_id in 0..count {
            db.delete(&key(key_id)).await.unwrap();
        }
        assert_contents(&db, 0, 0, 2000).await;
        await_writable(&db, &runtime, 30).await;
        db.close().await.unwrap();
    });
}

#[test]
fn deletes_before_close_free_space_after_reopen() {
    let runtime = TestRuntime::new(4);
    let storage = storage();
    runtime.block_on(async {
        let db = open(&storage, &runtime).await.unwrap();
        fill(&db, 5000).await;
        db.delete_range(&key(0), None).await.unwrap();
        db.close().await.unwrap();
        drop(db);
        let db = open(&storage, &runtime).await.unwrap();
        await_writable(&db, &runtime, 30).await;
        db.close().await.unwrap();
    });
}

#[test]
fn a_store_opens_read_only_on_a_full_disk() {
    let runtime = TestRuntime::new(2);
    let storage = storage();
    runtime.block_on(async {
        let db = open(&storage, &runtime).await.unwrap();
        let count = fill(&db, 5000).await;
        db.close().await.unwrap();
        drop(db);
        storage.set_full(true);
        for _ in 0..2 {
            let db = open(&storage, &runtime).await.unwrap();
            assert_contents(&db, 0, count, 5000).await;
            assert_eq!(db.access(), Access::ReadOnly);
            let error = db.put(b"key", b"1").await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Full);
            db.close().await.unwrap();
        }
        let db = open(&storage, &runtime).await.unwrap();
        storage.set_full(false);
        storage.set_capacity(None);
        await_writable(&db, &runtime, 30).await;
        db.delete(b"again").await.unwrap();
        assert_contents(&db, 0, count, 5000).await;
        db.close().await.unwrap();
    });
}

/// The first memtable is larger than the space that its WAL leaves free, so it can never be flushed on its own.
#[test]
fn deleting_unflushable_values_frees_space() {
    for (seed, len) in (0..12).zip([256 << 10, 1 << 20, 5 << 19].into_iter().cycle()) {
        let runtime = TestRuntime::new(seed);
        let mut storage = storage();
        storage.set_capacity(Some(len.max(1 << 20) as u64 * 7 / 4));
        storage.set_plan(Plan::slow(seed, seed % 4 * 10));
        let mut process = runtime.new_process();
        runtime.block_on(async {
            let mut db = open(&storage, &process).await.unwrap();
            db.put(b"first", b"stays").await.unwrap();
            let count = fill(&db, len).await;
            assert_stored(&db, count, len).await;
            if seed % 2 == 0 {
                db.delete_range(&key(0), None).await.unwrap();
            } else {
                for key_id in 0..count {
                    db.delete(&key(key_id)).await.unwrap();
                }
            }
            if seed >= 6 {
                process.kill();
                storage = storage.restart(CrashMode::ProcessKilled);
                process = runtime.new_process();
                db = open(&storage, &process).await.unwrap();
            }
            runtime.sleep(Duration::from_secs(5)).await;
            await_writable(&db, &runtime, 30).await;
            assert_eq!(db.get(&key(0)).await.unwrap(), None);
            assert_eq!(db.get(b"first").await.unwrap().unwrap(), &b"stays"[..]);
            assert_space_reclaimed(&db, &runtime, count, len).await;
            db.close().await.unwrap();
        });
    }
}

/// Checks that the first `count` values are present, and that the next is absent.
async fn assert_stored(db: &Store, count: u64, len: usize) {
    for key_id in 0..=count {
        let expected = (key_id < count).then(|| value(key_id, len));
        let found = db.get(&key(key_id)).await.unwrap();
        assert!(found == expected.map(Into::into), "{key_id} of {count}");
    }
}

#[test]
fn flushing_memtables_together_preserves_snapshots() {
    let runtime = TestRuntime::new(5);
    let storage = storage();
    let len = 300 << 10;
    runtime.block_on(async {
        let db = open(&storage, &runtime).await.unwrap();
        storage.set_plan(Plan::new().always(table_creations(), Fault::Full));
        db.put(b"large", &value(100, 5000)).await.unwrap();
        let snapshot = db.snapshot();
        db.put(b"large", &value(101, 5000)).await.unwrap();
        fill(&db, len).await;
        db.delete_range(&key(1), Some(b"l")).await.unwrap();
        runtime.sleep(Duration::from_secs(3)).await;
        let objects = storage.objects().len();
        runtime.sleep(Duration::from_secs(60)).await;
        let after = storage.objects().len();
        assert_eq!(after, objects, "retries must not leave objects behind");
        // Enough space for one value, but not for the first memtable.
        let used: u64 = storage.objects().iter().map(|(_, len)| len).sum();
        storage.set_capacity(Some(used + 400_000));
        storage.set_plan(Plan::new());
        runtime.sleep(Duration::from_secs(3)).await;
        assert_eq!(db.unflushed_bytes(), 0);
        let old = snapshot.get(b"large").await.unwrap();
        assert_eq!(old.unwrap(), value(100, 5000));
        let survivor = storage.after_crash(CrashMode::PowerLoss);
        for db in [db, open(&survivor, &runtime).await.unwrap()] {
            assert_stored(&db, 1, len).await;
            assert_eq!(db.get(b"large").await.unwrap().unwrap(), value(101, 5000));
            db.close().await.unwrap();
        }
    });
}

/// Fails each WAL write in turn, including those of a rotation, while no flush can succeed.
#[test]
fn deletes_succeed_without_a_flush_after_the_wal_runs_out_of_space() {
    let len = 20_000;
    let options = || Options {
        segment_bytes: 32 << 10,
        ..Options::default()
    };
    for (seed, nth) in (0..4).flat_map(|seed| (0..16).map(move |nth| (seed, nth))) {
        let runtime = TestRuntime::new(seed);
        let storage = storage();
        runtime.block_on(async {
            let opening = Db::open(storage.clone(), runtime.clone(), options());
            let db = opening.await.unwrap();
            let write = When::kind(OpKind::SettleWritten)
                .or_kind(OpKind::SettleSynced)
                .matching(|op| matches!(op.objects[..], [Object::Segment(_)]));
            let plan = Plan::slow(seed, seed * 5).once(write.after(nth), Fault::Full);
            storage.set_plan(plan.always(table_creations(), Fault::Full));
            let count = fill(&db, len).await;
            db.delete(b"absent").await.unwrap();
            db.sync().await.unwrap();
            let survivor = storage.after_crash(CrashMode::PowerLoss);
            for db in [db, open(&survivor, &runtime).await.unwrap()] {
                assert_stored(&db, count, len).await;
                db.close().await.unwrap();
            }
        });
    }
}

#[test]
fn a_write_returns_unknown_if_the_wal_cannot_be_truncated() {
    let runtime = TestRuntime::new(6);
    let storage = storage();
    runtime.block_on(async {
        let db = open(&storage, &runtime).await.unwrap();
        let write_or_truncate = When::kind(OpKind::SettleWritten).or_kind(OpKind::Resume);
        storage.set_plan(Plan::new().always(write_or_truncate, Fault::Full));
        let error = db.put(b"key", b"1").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unknown);
        db.close().await.unwrap();
    });
}

#[test]
fn no_space_is_reserved_unless_the_storage_requests_it() {
    let runtime = TestRuntime::new(3);
    runtime.block_on(async {
        let storage = MemoryStorage::new();
        let opening = Db::open(storage.clone(), runtime.clone(), Options::default());
        let db = opening.await.unwrap();
        db.put(b"key", b"value").await.unwrap();
        db.close().await.unwrap();
        drop(db);
        let objects = storage.load().await.unwrap().objects;
        let bytes: u64 = objects.iter().map(|(_, len)| len).sum();
        assert!(bytes < 1000, "{bytes} bytes");
    });
}

/// Returns the sorted numbers of the space reserve's objects.
fn reserve_object_numbers(storage: &FaultyStorage) -> Vec<u64> {
    let number = |(object, _): (Object, u64)| match object {
        Object::Archive(name) => name.strip_prefix("reserve/")?.parse().ok(),
        _ => None,
    };
    let mut numbers: Vec<u64> = storage.objects().into_iter().filter_map(number).collect();
    numbers.sort_unstable();
    numbers
}

#[test]
fn a_reserve_that_grows_while_the_storage_fills_up_has_no_gap() {
    for seed in 0..60 {
        let runtime = TestRuntime::new(seed);
        let storage = storage();
        storage.set_capacity(Some((2 << 20) + seed * 40_000));
        storage.set_plan(Plan::slow(seed, 1 + seed % 4 * 10));
        runtime.block_on(async {
            let db = open(&storage, &runtime).await.unwrap();
            fill(&db, [65_536, 300 << 10, 1 << 20][seed as usize % 3]).await;
            db.close().await.unwrap();
        });
        let pieces = reserve_object_numbers(&storage);
        let expected: Vec<u64> = (0..pieces.len() as u64).collect();
        assert_eq!(pieces, expected, "seed {seed}");
    }
}

#[test]
fn reserve_pieces_after_a_gap_are_also_freed() {
    let runtime = TestRuntime::new(7);
    let storage = storage();
    runtime.block_on(async {
        let db = open(&storage, &runtime).await.unwrap();
        let stray = Object::Archive("reserve/40".into());
        storage.create(stray).await.unwrap();
        db.close().await.unwrap();
        drop(db);
        let db = open(&storage, &runtime).await.unwrap();
        assert!(reserve_object_numbers(&storage).contains(&40));
        fill(&db, 65_536).await;
        db.close().await.unwrap();
    });
    assert!(!reserve_object_numbers(&storage).contains(&40));
}
