//! A storage that is full: reads, deletes, closing and opening go on, and all writes once there is room.

use std::time::Duration;

use trilith::db::Access;
use trilith::random::Random;
use trilith::sim::TestRuntime;
use trilith::storage::faulty::{CrashMode, Fault, Op, OpKind, Plan, When};
use trilith::{
    Db, ErrorKind, FaultyStorage, MemoryStorage, Object, Options, Range, Result, Runtime, Sync,
};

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

fn key(at: u64) -> Vec<u8> {
    format!("key {at:06}").into_bytes()
}

fn value(at: u64, len: usize) -> Vec<u8> {
    let mut random = Random::new(at);
    (0..len).map(|_| random.next() as u8).collect()
}

/// Writes until there is no room, and gives how many writes were taken.
async fn fill(db: &Store, len: usize) -> u64 {
    for at in 0.. {
        if let Err(error) = db.put(&key(at), &value(at, len)).await {
            assert_eq!(error.kind(), ErrorKind::Full, "write {at}: {error}");
            return at;
        }
    }
    unreachable!()
}

async fn is_whole(db: &Store, from: u64, to: u64, len: usize) {
    for at in from..to {
        let found = db.get(&key(at)).await.unwrap();
        assert_eq!(found.as_deref(), Some(&*value(at, len)), "{at} of {to}");
    }
    let mut scan = db.scan(Range::all()).unwrap();
    let mut count = 0;
    while scan.next().await.unwrap().is_some() {
        count += 1;
    }
    assert_eq!(count, to - from);
}

/// Waits until all writes are taken, for so many seconds at most.
async fn takes_writes_within(db: &Store, runtime: &TestRuntime, seconds: u64) {
    for _ in 0..seconds * 10 {
        if db.access() == Access::ReadWrite {
            return db.put(b"again", b"1").await.unwrap();
        }
        runtime.sleep(Duration::from_millis(100)).await;
    }
    panic!("{:?} after {seconds} s: {:?}", db.access(), db.stats());
}

/// Takes half of what it took before it was emptied, within half a minute: what was deleted may be freed only then.
async fn takes_as_much_again(db: &Store, runtime: &TestRuntime, count: u64, len: usize) {
    let until = runtime.monotonic() + Duration::from_secs(30);
    loop {
        let again = fill(db, len).await;
        if again * 2 > count {
            return;
        }
        assert!(
            runtime.monotonic() < until,
            "{count} writes, and then {again}"
        );
        db.delete_range(&key(0), None).await.unwrap();
        runtime.sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn a_store_that_has_filled_its_storage_is_deleted_from_closed_and_opened() {
    for len in [100, 5000, 65_536] {
        let runtime = TestRuntime::new(len as u64);
        let storage = storage();
        runtime.block_on(async {
            let db = open(&storage, &runtime).await.unwrap();
            let count = fill(&db, len).await;
            assert!(
                count * len as u64 > CAPACITY / 8,
                "only {count} of {len} bytes"
            );
            is_whole(&db, 0, count, len).await;
            db.delete(&key(0)).await.unwrap();
            assert!(
                db.compare_and_set(&key(1), Some(&value(1, len)), None, 0)
                    .await
                    .unwrap()
            );
            db.close().await.unwrap();
            drop(db);
            let db = open(&storage, &runtime).await.unwrap();
            is_whole(&db, 2, count, len).await;
            db.delete_range(&key(0), None).await.unwrap();
            is_whole(&db, 0, 0, len).await;
            takes_as_much_again(&db, &runtime, count, len).await;
            db.close().await.unwrap();
        });
    }
}

#[test]
fn keys_that_are_deleted_one_by_one_make_room() {
    let runtime = TestRuntime::new(1);
    let storage = storage();
    runtime.block_on(async {
        let db = open(&storage, &runtime).await.unwrap();
        let count = fill(&db, 2000).await;
        for at in 0..count {
            db.delete(&key(at)).await.unwrap();
        }
        is_whole(&db, 0, 0, 2000).await;
        takes_writes_within(&db, &runtime, 30).await;
        db.close().await.unwrap();
    });
}

#[test]
fn what_was_deleted_before_closing_makes_room_after_opening() {
    let runtime = TestRuntime::new(4);
    let storage = storage();
    runtime.block_on(async {
        let db = open(&storage, &runtime).await.unwrap();
        fill(&db, 5000).await;
        db.delete_range(&key(0), None).await.unwrap();
        db.close().await.unwrap();
        drop(db);
        let db = open(&storage, &runtime).await.unwrap();
        takes_writes_within(&db, &runtime, 30).await;
        db.close().await.unwrap();
    });
}

#[test]
fn a_store_opens_read_only_where_nothing_can_be_written() {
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
            is_whole(&db, 0, count, 5000).await;
            assert_eq!(db.access(), Access::ReadOnly);
            assert_eq!(
                db.put(b"key", b"1").await.unwrap_err().kind(),
                ErrorKind::Full
            );
            db.close().await.unwrap();
        }
        let db = open(&storage, &runtime).await.unwrap();
        storage.set_full(false);
        storage.set_capacity(None);
        takes_writes_within(&db, &runtime, 30).await;
        db.delete(b"again").await.unwrap();
        is_whole(&db, 0, count, 5000).await;
        db.close().await.unwrap();
    });
}

/// The first memtable is too large for the room that its log leaves, so it can never be flushed by itself.
#[test]
fn deleting_values_that_cannot_be_flushed_makes_room() {
    for (seed, len) in (0..12).zip([256 << 10, 1 << 20, 5 << 19].into_iter().cycle()) {
        let runtime = TestRuntime::new(seed);
        let mut storage = storage();
        storage.set_capacity(Some(len.max(1 << 20) as u64 * 7 / 4));
        storage.set_plan(Plan::slow(seed, seed % 4 * 10));
        let mut process = runtime.process();
        runtime.block_on(async {
            let mut db = open(&storage, &process).await.unwrap();
            db.put(b"first", b"stays").await.unwrap();
            let count = fill(&db, len).await;
            is_stored(&db, count, len).await;
            if seed % 2 == 0 {
                db.delete_range(&key(0), None).await.unwrap();
            } else {
                for at in 0..count {
                    db.delete(&key(at)).await.unwrap();
                }
            }
            if seed >= 6 {
                process.kill();
                storage = storage.restart(CrashMode::ProcessKilled);
                process = runtime.process();
                db = open(&storage, &process).await.unwrap();
            }
            runtime.sleep(Duration::from_secs(5)).await;
            takes_writes_within(&db, &runtime, 30).await;
            assert_eq!(db.get(&key(0)).await.unwrap(), None);
            assert_eq!(db.get(b"first").await.unwrap().unwrap(), &b"stays"[..]);
            takes_as_much_again(&db, &runtime, count, len).await;
            db.close().await.unwrap();
        });
    }
}

/// The first `count` values are there, and the next one is not.
async fn is_stored(db: &Store, count: u64, len: usize) {
    for at in 0..=count {
        let expected = (at < count).then(|| value(at, len));
        let found = db.get(&key(at)).await.unwrap();
        assert!(found.as_deref() == expected.as_deref(), "{at} of {count}");
    }
}

fn no_room_for_tables(plan: Plan) -> Plan {
    let of_table = |op: &Op| matches!(op.objects[..], [Object::Table(_)]);
    plan.always(When::kind(OpKind::Create).matching(of_table), Fault::Full)
}

#[test]
fn memtables_that_are_flushed_together_keep_what_snapshots_see() {
    let runtime = TestRuntime::new(5);
    let storage = storage();
    let len = 300 << 10;
    runtime.block_on(async {
        let db = open(&storage, &runtime).await.unwrap();
        storage.set_plan(no_room_for_tables(Plan::new()));
        db.put(b"large", &value(100, 5000)).await.unwrap();
        let snapshot = db.snapshot();
        db.put(b"large", &value(101, 5000)).await.unwrap();
        fill(&db, len).await;
        db.delete_range(&key(1), Some(b"l")).await.unwrap();
        runtime.sleep(Duration::from_secs(3)).await;
        let objects = storage.objects().len();
        runtime.sleep(Duration::from_secs(60)).await;
        assert_eq!(storage.objects().len(), objects, "retries take no room");
        // Enough for one value, and not for the first memtable.
        let used: u64 = storage.objects().iter().map(|(_, len)| len).sum();
        storage.set_capacity(Some(used + 400_000));
        storage.set_plan(Plan::new());
        runtime.sleep(Duration::from_secs(3)).await;
        assert_eq!(db.unflushed_bytes(), 0);
        assert_eq!(
            snapshot.get(b"large").await.unwrap().unwrap(),
            value(100, 5000)
        );
        let survivor = storage.survivor(CrashMode::PowerLoss);
        for db in [db, open(&survivor, &runtime).await.unwrap()] {
            is_stored(&db, 1, len).await;
            assert_eq!(db.get(b"large").await.unwrap().unwrap(), value(101, 5000));
            db.close().await.unwrap();
        }
    });
}

/// Each write of the log fails in turn, those of a rotation included, while no flush can succeed.
#[test]
fn a_log_that_finds_no_room_takes_deletes_without_a_flush() {
    let len = 20_000;
    let options = || Options {
        segment_bytes: 32 << 10,
        ..Options::default()
    };
    for (seed, nth) in (0..4).flat_map(|seed| (0..16).map(move |nth| (seed, nth))) {
        let runtime = TestRuntime::new(seed);
        let storage = storage();
        runtime.block_on(async {
            let db = Db::open(storage.clone(), runtime.clone(), options())
                .await
                .unwrap();
            let write = When::kind(OpKind::SettleWritten)
                .or_kind(OpKind::SettleSynced)
                .matching(|op| matches!(op.objects[..], [Object::Segment(_)]));
            let plan = Plan::slow(seed, seed * 5).once(write.after(nth), Fault::Full);
            storage.set_plan(no_room_for_tables(plan));
            let count = fill(&db, len).await;
            db.delete(b"absent").await.unwrap();
            db.sync().await.unwrap();
            let survivor = storage.survivor(CrashMode::PowerLoss);
            for db in [db, open(&survivor, &runtime).await.unwrap()] {
                is_stored(&db, count, len).await;
                db.close().await.unwrap();
            }
        });
    }
}

#[test]
fn a_write_is_answered_while_the_log_cannot_be_cut() {
    let runtime = TestRuntime::new(6);
    let storage = storage();
    runtime.block_on(async {
        let db = open(&storage, &runtime).await.unwrap();
        let needs_room = When::kind(OpKind::SettleWritten).or_kind(OpKind::Resume);
        storage.set_plan(Plan::new().always(needs_room, Fault::Full));
        let error = db.put(b"key", b"1").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unknown);
        db.close().await.unwrap();
    });
}

#[test]
fn a_store_without_a_reserve_takes_no_room_for_one() {
    let runtime = TestRuntime::new(3);
    runtime.block_on(async {
        let storage = MemoryStorage::new();
        let db = Db::open(storage.clone(), runtime.clone(), Options::default())
            .await
            .unwrap();
        db.put(b"key", b"value").await.unwrap();
        db.close().await.unwrap();
        drop(db);
        let bytes: u64 = trilith::Storage::load(&storage)
            .await
            .unwrap()
            .objects
            .iter()
            .map(|(_, len)| len)
            .sum();
        assert!(bytes < 1000, "{bytes} bytes");
    });
}

/// The numbers of the reserve's objects, in order.
fn reserve_pieces(storage: &FaultyStorage) -> Vec<u64> {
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
        let pieces = reserve_pieces(&storage);
        let expected: Vec<u64> = (0..pieces.len() as u64).collect();
        assert_eq!(pieces, expected, "seed {seed}");
    }
}

#[test]
fn pieces_of_the_reserve_after_a_gap_are_freed_too() {
    let runtime = TestRuntime::new(7);
    let storage = storage();
    runtime.block_on(async {
        let db = open(&storage, &runtime).await.unwrap();
        let stray = Object::Archive("reserve/40".into());
        trilith::Storage::create(&storage, stray).await.unwrap();
        db.close().await.unwrap();
        drop(db);
        let db = open(&storage, &runtime).await.unwrap();
        assert!(reserve_pieces(&storage).contains(&40));
        fill(&db, 65_536).await;
        db.close().await.unwrap();
    });
    assert!(!reserve_pieces(&storage).contains(&40));
}
