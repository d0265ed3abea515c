//! Tests of the store's basic API, on in-memory storage and in virtual time.

use std::time::Duration;

use trilith::storage::faulty::{Op, OpKind};
use trilith::{Batch, Db, FaultyStorage, MemoryStorage, Object, Range, Result, Sync};
use trilith_store::db::Step;
use trilith_store::sim::TestRuntime;

use crate::support::{created_segments, small_options};

type Store = Db<MemoryStorage, TestRuntime>;

async fn open(storage: &MemoryStorage, runtime: &TestRuntime) -> Result<Store> {
    let options = small_options(Sync::Always);
    Db::open(storage.clone(), runtime.clone(), options).await
}

fn run<F: Future<Output = Result<()>>>(test: impl FnOnce(MemoryStorage, TestRuntime) -> F) {
    let runtime = TestRuntime::new(7);
    let test = test(MemoryStorage::new(), runtime.clone());
    runtime.block_on(test).unwrap();
}

async fn collect(db: &Store, range: Range) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut scan = db.scan(range)?;
    let mut found = Vec::new();
    while let Some((key, value)) = scan.next().await? {
        found.push((key.to_vec(), value.to_vec()));
    }
    Ok(found)
}

async fn assert_intact(db: &Store) {
    let verified = db.verify().await.unwrap();
    assert!(verified.is_sound(), "{:?}", verified.problems);
}

fn key(i: u64) -> Vec<u8> {
    format!("key:{:06}", i * 7919 % 10_000).into_bytes()
}

#[test]
fn get_returns_the_last_put_until_a_delete() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        assert_eq!(db.get(b"a").await?, None);
        db.put(b"a", b"1").await?;
        db.put(b"", b"empty key").await?;
        db.put(b"b", b"").await?;
        assert_eq!(db.get(b"a").await?.unwrap(), b"1"[..]);
        assert_eq!(db.get(b"").await?.unwrap(), b"empty key"[..]);
        assert_eq!(db.get(b"b").await?.unwrap(), b""[..]);
        db.put(b"a", b"2").await?;
        assert_eq!(db.get(b"a").await?.unwrap(), b"2"[..]);
        db.delete(b"a").await?;
        assert_eq!(db.get(b"a").await?, None);
        db.close().await
    });
}

#[test]
fn data_survives_flushes_compactions_and_reopening() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        let value = |i: u64| format!("value {i}").into_bytes();
        for i in 0..10_000 {
            db.put(&key(i), &value(i)).await?;
        }
        let stats = db.stats();
        assert!(stats.flushes > 3 && stats.compactions > 0, "{stats:?}");
        db.close().await?;
        drop(db);
        storage.unlock();
        let db = open(&storage, &runtime).await?;
        for i in 0..10_000 {
            assert_eq!(db.get(&key(i)).await?.unwrap(), value(i), "{i}");
        }
        assert_eq!(collect(&db, Range::all()).await?.len(), 10_000);
        assert_intact(&db).await;
        db.compact().await?;
        for i in 0..10_000 {
            assert_eq!(db.get(&key(i)).await?.unwrap(), value(i), "{i}");
        }
        db.close().await
    });
}

#[test]
fn unflushed_writes_are_recovered_from_the_wal() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        db.put(b"k", b"v").await?;
        drop(db);
        runtime.run_until_idle();
        storage.unlock();
        let db = open(&storage, &runtime).await?;
        assert_eq!(db.get(b"k").await?.unwrap(), b"v"[..]);
        db.close().await
    });
}

#[test]
fn scans_in_both_directions_ignore_later_writes() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        for i in 0..3000 {
            db.put(&key(i), b"old").await?;
        }
        let mut forward = db.scan(Range::all())?;
        let mut backward = db.scan(Range::all().reversed())?;
        for i in 0..6000 {
            db.put(&key(i), b"new").await?;
        }
        db.flush().await?;
        let (mut keys, mut reverse) = (Vec::new(), Vec::new());
        while let Some((key, value)) = forward.next().await? {
            assert_eq!(value, b"old");
            keys.push(key.to_vec());
        }
        while let Some((key, value)) = backward.next().await? {
            assert_eq!(value, b"old");
            reverse.push(key.to_vec());
        }
        reverse.reverse();
        assert_eq!(keys.len(), 3000);
        assert!(keys.is_sorted());
        assert_eq!(keys, reverse);
        drop((forward, backward));
        db.close().await
    });
}

#[test]
fn a_snapshot_is_stable_across_compaction() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        db.put(b"a", b"1").await?;
        db.put(b"gone", b"1").await?;
        let before = db.snapshot();
        db.put(b"a", b"2").await?;
        db.delete(b"gone").await?;
        db.delete_range(b"", None).await?;
        db.compact().await?;
        assert_eq!(before.get(b"a").await?.unwrap(), b"1"[..]);
        assert_eq!(before.get(b"gone").await?.unwrap(), b"1"[..]);
        assert_eq!(db.get(b"a").await?, None);
        drop(before);
        db.compact().await?;
        assert_eq!(collect(&db, Range::all()).await?.len(), 0);
        db.close().await
    });
}

#[test]
fn a_range_delete_hides_only_earlier_writes() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        for i in 0..1000 {
            db.put(&key(i), b"1").await?;
            if i == 500 {
                db.flush().await?;
            }
        }
        db.delete_range(b"key:002000", Some(b"key:004000")).await?;
        db.put(b"key:003000", b"again").await?;
        let check = async |db: &Store| -> Result<()> {
            assert_eq!(db.get(b"key:003000").await?.unwrap(), b"again"[..]);
            let found = collect(db, Range::between(b"key:002000", b"key:004000")).await?;
            assert_eq!(found.len(), 1);
            Ok(())
        };
        check(&db).await?;
        db.flush().await?;
        check(&db).await?;
        db.compact().await?;
        check(&db).await?;
        db.close().await
    });
}

#[test]
fn large_values_round_trip_through_value_files() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        let value = |i: u64| vec![i as u8; 2000 + i as usize];
        for i in 0..200 {
            db.put(&key(i), &value(i)).await?;
        }
        for i in 0..200 {
            assert_eq!(db.get(&key(i)).await?.unwrap(), value(i));
        }
        db.flush().await?;
        assert!(db.stats().values_bytes > 0);
        for i in 0..150 {
            db.put(&key(i), b"small").await?;
        }
        db.compact().await?;
        for i in 150..200 {
            assert_eq!(db.get(&key(i)).await?.unwrap(), value(i));
        }
        let all = collect(&db, Range::all()).await?;
        let large = all.iter().filter(|(_, value)| value.len() > 1000);
        assert_eq!(large.count(), 50);
        assert_intact(&db).await;
        db.close().await
    });
}

#[test]
fn expired_keys_are_hidden_and_dropped_by_compaction() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        db.put_for(b"soon", b"v", Duration::from_millis(500))
            .await?;
        db.put(b"never", b"v").await?;
        assert!(db.get(b"soon").await?.is_some());
        trilith::Runtime::sleep(&runtime, Duration::from_secs(5)).await;
        assert_eq!(db.get(b"soon").await?, None);
        assert_eq!(collect(&db, Range::all()).await?.len(), 1);
        db.compact().await?;
        assert_eq!(db.stats().records_estimate, 1);
        db.close().await
    });
}

#[test]
fn a_batch_applies_its_changes_in_order() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        db.put(b"b", b"old").await?;
        let mut batch = Batch::new();
        batch
            .put(b"a", b"1")
            .put(b"b", b"2")
            .delete(b"b")
            .delete_range(b"a", Some(b"b"))
            .put(b"c", b"3");
        db.write(batch).await?;
        let found = collect(&db, Range::all()).await?;
        assert_eq!(found, [(b"c".to_vec(), b"3".to_vec())]);
        db.close().await
    });
}

#[test]
fn explain_reports_hash_table_hits_and_misses() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        db.put(b"k", b"v").await?;
        let explained = db.explain(b"k").await?;
        assert_eq!(explained.steps, [Step::HashTable { answer: "hit" }]);
        db.flush().await?;
        let explained = db.explain(b"missing").await?;
        assert_eq!(explained.steps[0], Step::HashTable { answer: "miss" });
        assert!(!explained.found);
        db.close().await
    });
}

#[test]
fn a_checkpoint_is_an_independent_store() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        for i in 0..3000 {
            db.put(&key(i), b"1").await?;
        }
        let copy = MemoryStorage::new();
        db.checkpoint(copy.clone()).await?;
        db.delete_range(b"", None).await?;
        let other = open(&copy, &runtime).await?;
        assert_eq!(collect(&other, Range::all()).await?.len(), 3000);
        assert_intact(&other).await;
        other.close().await?;
        db.close().await
    });
}

/// Appends wait for a segment's final sync during rotation, so that sync must have little left to do.
#[test]
fn a_segment_is_mostly_synced_before_rotation() {
    let storage = FaultyStorage::new();
    let runtime = TestRuntime::new(7);
    let options = small_options(Sync::No);
    let max_bytes = options.segment_bytes / 10;
    runtime.block_on(async {
        let db = Db::open(storage.clone(), runtime.clone(), options).await;
        let db: Db<_, _> = db.unwrap();
        for i in 0..3_000 {
            db.put(&key(i), &[7; 100]).await.unwrap();
        }
        db.close().await.unwrap();
    });
    let log = storage.log();
    let last_sync = |segment: u64| {
        let is_sync =
            |op: &&Op| op.kind == OpKind::SettleSynced && op.objects == [Object::Segment(segment)];
        log.iter().rfind(is_sync).map(|op| op.bytes)
    };
    let segments = created_segments(&storage);
    assert!(segments.len() > 3, "{segments:?}");
    for &segment in &segments[..segments.len() - 1] {
        let bytes = last_sync(segment).unwrap();
        assert!(bytes < max_bytes, "{bytes}");
    }
}

#[test]
fn a_write_after_close_fails_with_closed() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime).await?;
        db.close().await?;
        let error = db.put(b"k", b"v").await.unwrap_err();
        assert_eq!(error.kind(), trilith::ErrorKind::Closed);
        Ok(())
    });
}
