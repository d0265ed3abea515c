//! Regression tests for bugs found in code review.

use std::time::Duration;

use futures_lite::future;
use trilith::storage::faulty::{CrashMode, Fault, Op, OpKind, Plan, When};
use trilith::{Batch, Db, ErrorKind, FaultyStorage, Object, Options, Result, Runtime, Sync, Work};
use trilith_redis::command::Reply;
use trilith_store::sim::TestRuntime;

use crate::support::node::{Node, command};
use crate::support::{small_options, table_creations};

type Store = Db<FaultyStorage, TestRuntime>;

fn run<F: Future<Output = Result<()>>>(test: impl FnOnce(FaultyStorage, TestRuntime) -> F) {
    let runtime = TestRuntime::new(7);
    let test = test(FaultyStorage::new(), runtime.clone());
    runtime.block_on(test).unwrap();
}

async fn open(storage: &FaultyStorage, runtime: &TestRuntime, sync: Sync) -> Result<Store> {
    Db::open(storage.clone(), runtime.clone(), small_options(sync)).await
}

fn key(i: u32) -> Vec<u8> {
    format!("key:{i:06}").into_bytes()
}

fn wal_syncs() -> When {
    let is_segment = |object: &Object| matches!(object, Object::Segment(_));
    When::kind(OpKind::SettleSynced).matching(move |op: &Op| op.objects.iter().any(is_segment))
}

/// Returns a plan that fails the next sync of a WAL segment, which leaves that segment unsyncable.
fn fail_next_wal_sync() -> Plan {
    Plan::new().once(wal_syncs(), Fault::Fail)
}

async fn await_writable(db: &Store, runtime: &TestRuntime) -> Result<()> {
    for _ in 0..100 {
        if db.stats().trouble.is_none() {
            return Ok(());
        }
        runtime.sleep(Duration::from_millis(100)).await;
    }
    panic!("still rejecting writes: {:?}", db.stats().trouble);
}

#[test]
fn a_pipeline_larger_than_the_apply_queue_succeeds() {
    run(|storage, runtime| async move {
        let node = Node::open(storage, runtime, small_options(Sync::Always)).await?;
        let value = vec![7; 10_000];
        let sets = (0..100).map(|i| command(&[b"SET", &key(i), &value]));
        let replies = node.run(sets.collect()).await;
        assert!(
            replies.iter().all(|reply| *reply == Reply::OK),
            "{replies:?}"
        );
        node.close().await
    });
}

#[test]
fn a_batch_too_large_for_memory_is_rejected_before_logging() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime, Sync::Always).await?;
        let mut batch = Batch::new();
        for i in 0..20_000 {
            batch.put(&key(i), b"a value of some length, not a large one");
        }
        let error = db.write(batch).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
        let mut tiny = Batch::new();
        for i in 0..20_000u32 {
            tiny.delete(&i.to_le_bytes());
        }
        assert_eq!(db.write(tiny).await.unwrap_err().kind(), ErrorKind::Invalid);
        let long = db.put(&[b'k'; 65_535], &[0; 1000]).await;
        assert_eq!(long.unwrap_err().kind(), ErrorKind::Invalid);
        db.put(b"k", b"v").await?;
        db.close().await?;
        drop(db);
        storage.unlock();
        let db = open(&storage, &runtime, Sync::Always).await?;
        assert_eq!(db.get(b"k").await?.unwrap(), b"v"[..]);
        db.close().await
    });
}

#[test]
fn a_sync_failure_during_a_flush_is_repaired() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime, Sync::No).await?;
        for i in 0..10 {
            db.put(&key(i), b"before").await?;
        }
        storage.set_plan(fail_next_wal_sync());
        let _ = db.flush().await;
        await_writable(&db, &runtime).await?;
        db.put(b"after", b"1").await?;
        drop(db);
        let storage = storage.restart(CrashMode::ProcessKilled);
        let db = open(&storage, &runtime, Sync::No).await?;
        for i in 0..10 {
            assert_eq!(db.get(&key(i)).await?.unwrap(), b"before"[..]);
        }
        assert_eq!(db.get(b"after").await?.unwrap(), b"1"[..]);
        db.close().await
    });
}

#[test]
fn a_slow_repair_does_not_overlap_with_another() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime, Sync::EverySecond).await?;
        for i in 0..10 {
            db.put(&key(i), b"before").await?;
        }
        // The periodic sync of the segment fails permanently, and the creation of the repair's table is blocked.
        let syncs = When::kind(OpKind::SettleSynced).of(Object::Segment(1));
        let plan = Plan::new().always(syncs, Fault::Fail);
        storage.set_plan(plan.once(table_creations(), Fault::Hold));
        runtime.sleep(Duration::from_secs(5)).await;
        assert!(db.stats().trouble.is_some());
        storage.release_all();
        await_writable(&db, &runtime).await?;
        for i in 10..20 {
            db.put(&key(i), b"after").await?;
        }
        runtime.sleep(Duration::from_millis(300)).await;
        for i in 20..30 {
            db.put(&key(i), b"after").await?;
        }
        drop(db);
        let storage = storage.restart(CrashMode::ProcessKilled);
        let db = open(&storage, &runtime, Sync::EverySecond).await?;
        for i in 0..30 {
            assert!(db.get(&key(i)).await?.is_some(), "{i} was acknowledged");
        }
        db.close().await
    });
}

#[test]
fn a_crash_during_repair_loses_no_acknowledged_writes() {
    for table in 1..=2 {
        run(|storage, runtime| async move {
            let db = open(&storage, &runtime, Sync::Always).await?;
            // One memtable is full and one is not when the sync fails.
            let mut acknowledged = 0;
            while db.stats().frozen_memtables < 1 || acknowledged % 100 != 50 {
                db.put(&key(acknowledged), b"a value of no particular length")
                    .await?;
                acknowledged += 1;
            }
            // The memtables are flushed one at a time, and the power fails after the first or the second.
            let commits = storage.count(OpKind::Commit);
            let later_tables = table_creations().after(table);
            storage.set_plan(fail_next_wal_sync().always(later_tables, Fault::Hold));
            // The put waits for the repair. The power fails before the repair ends, or soon after.
            let put = async { Some(db.put(b"x", b"y").await) };
            let power_failure = async {
                runtime.sleep(Duration::from_secs(3)).await;
                None
            };
            let outcome = future::or(put, power_failure).await.transpose()?;
            assert!(outcome.is_none() || table == 2);
            assert!(storage.count(OpKind::Commit) > commits);
            let storage = storage.restart(CrashMode::PowerLoss);
            drop(db);
            let db = open(&storage, &runtime, Sync::Always).await?;
            for i in 0..acknowledged {
                assert!(db.get(&key(i)).await?.is_some(), "{i} of {acknowledged}");
            }
            assert!(db.get(b"x").await?.is_some() || outcome.is_none());
            db.close().await
        });
    }
}

#[test]
fn a_write_that_fails_during_close_is_not_acknowledged() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime, Sync::Always).await?;
        let delay = Fault::Delay {
            polls: 5..=5,
            seed: 1,
        };
        let plan = Plan::new().always(wal_syncs(), Fault::Fail);
        storage.set_plan(plan.always(wal_syncs(), delay));
        let (put, closed) = future::zip(db.put(b"k", b"v"), db.close()).await;
        assert!(put.is_err(), "acknowledged, and never synced");
        assert!(closed.is_err());
        Ok(())
    });
}

#[test]
fn a_checkpoint_opens_after_a_cancelled_write_is_synced() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime, Sync::EverySecond).await?;
        db.put(b"a", b"1").await?;
        db.flush().await?;
        {
            // The write is appended, and then its future is dropped.
            storage.set_plan(Plan::new().always(When::kind(OpKind::SettleWritten), Fault::Hold));
            let mut put = std::pin::pin!(db.put(b"b", b"2"));
            assert!(future::poll_once(put.as_mut()).await.is_none());
        }
        storage.set_plan(Plan::new());
        storage.release_all();
        db.sync().await?;
        db.compact().await?;
        db.flush().await?;
        let copy = FaultyStorage::new();
        db.checkpoint(copy.clone()).await?;
        let checkpoint_db = open(&copy, &runtime, Sync::EverySecond).await?;
        assert_eq!(checkpoint_db.get(b"a").await?.unwrap(), b"1"[..]);
        checkpoint_db.close().await?;
        db.close().await
    });
}

#[test]
fn scan_with_count_1_advances_past_the_empty_key() {
    run(|storage, runtime| async move {
        let node = Node::open(storage, runtime, small_options(Sync::No)).await?;
        node.run(vec![command(&[b"SET", b"", b"v"])]).await;
        let mut cursor = "0".to_owned();
        for _ in 0..10 {
            let scan = command(&[b"SCAN", cursor.as_bytes(), b"COUNT", b"1"]);
            let replies = node.run(vec![scan]).await;
            let Some(Reply::Array(parts)) = replies.into_iter().next() else {
                panic!("not an array")
            };
            cursor = match &parts[0] {
                Reply::Bulk(next) => String::from_utf8_lossy(next).into_owned(),
                other => format!("{other:?}"),
            };
            if cursor == "0" {
                return node.close().await;
            }
        }
        panic!("the scan does not end");
    });
}

#[test]
fn a_command_with_many_keys_runs_in_linear_time() {
    run(|storage, runtime| async move {
        let options = Options {
            memory_bytes: 64 << 20,
            ..Options::default()
        };
        let node = Node::open(storage, runtime, options).await?;
        let keys: Vec<_> = (0..20_000).map(key).collect();
        let mut args: Vec<&[u8]> = vec![b"MSET"];
        for key in &keys {
            args.extend([&key[..], b"v"]);
        }
        assert_eq!(node.run(vec![command(&args)]).await, [Reply::OK]);
        assert_eq!(node.stats().store.keys, 20_000);
        node.close().await
    });
}

#[test]
fn scans_that_pin_all_memory_fail_writes_but_not_the_store() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime, Sync::Always).await?;
        let mut scans = Vec::new();
        let mut rejection = None;
        for i in 0..20_000 {
            if let Err(error) = db.put(&key(i), &[7; 200]).await {
                rejection = Some(error);
                break;
            }
            if i % 100 == 0 {
                let mut scan = db.scan(trilith::Range::all())?;
                scan.next().await?;
                scans.push(scan);
            }
        }
        let error = rejection.expect("the scans exhaust memory");
        assert_eq!(error.kind(), ErrorKind::Full);
        drop(scans);
        for i in 0..1000 {
            db.put(&key(i), b"again").await?;
        }
        assert_eq!(db.get(&key(999)).await?.unwrap(), b"again"[..]);
        db.close().await
    });
}

/// Writes used to be rejected when a reader, or the flush itself, pinned memory only briefly.
#[test]
fn short_lived_scans_stall_writes_instead_of_failing_them() {
    run(|storage, runtime| async move {
        let db = open(&storage, &runtime, Sync::Always).await?;
        for i in 0..20_000 {
            db.put(&key(i), &[7; 200]).await?;
            if i % 100 == 0 {
                let mut scan = db.scan(trilith::Range::all())?;
                scan.next().await?;
                let clock = runtime.clone();
                runtime.spawn(Work::Upkeep, async move {
                    clock.sleep(Duration::from_millis(300)).await;
                    drop(scan);
                });
            }
        }
        assert!(db.stats().stopped_writes > 0);
        db.close().await
    });
}

/// A mostly expired table used to be compacted into itself endlessly: it was selected because of keys that only a log entry
/// may remove. The simulator detected this through its memory use.
#[test]
fn keys_that_expire_through_the_log_do_not_trigger_compaction() {
    run(|storage, runtime| async move {
        let options = small_options(Sync::Always);
        let node = Node::open(storage.clone(), runtime.clone(), options).await?;
        let sets = (0..10).map(|i| command(&[b"SET", &key(i), b"v", b"PX", b"60000"]));
        node.run(sets.collect()).await;
        let db = node.store().db();
        db.compact().await?;
        db.quiesce().await?;
        node.set_active_expiry(false);
        runtime.sleep(Duration::from_secs(120)).await;
        let compactions = db.stats().compactions;
        db.compact().await?;
        db.quiesce().await?;
        assert_eq!(db.stats().compactions, compactions);
        node.set_active_expiry(true);
        runtime.sleep(Duration::from_secs(5)).await;
        assert_eq!(node.stats().store.keys, 0);
        node.close().await
    });
}
