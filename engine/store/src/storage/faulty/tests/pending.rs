//! Tests of delayed and blocked operations.

use std::time::Duration;

use super::*;
use crate::sim::TestRuntime;
use crate::{Runtime, Work};

fn block_syncs() -> Plan {
    Plan::new().always(When::kind(OpKind::SettleSynced), Fault::Hold)
}

#[test]
fn concurrent_sync_requests_share_one_sync() {
    let runtime = TestRuntime::new(1);
    let (storage, mut writer) = storage_with_segment(b"", b"", b"");
    storage.set_plan(block_syncs());
    for _ in 0..5 {
        let upto = writer.append(b"ab").unwrap();
        let sync = writer.settle(upto, Synced);
        runtime.spawn(Work::Upkeep, async move { sync.await.unwrap() });
    }
    runtime.run_until_idle();
    assert_eq!((storage.held().len(), runtime.task_count()), (5, 5));
    assert_eq!(storage.durable_objects(), []);
    storage.release_all();
    runtime.run_until_idle();
    assert_eq!(runtime.task_count(), 0);
    assert_eq!(storage.count(OpKind::SettleSynced), 5);
    assert_eq!(storage.syncs(), 1);
    assert_eq!(storage.durable_objects(), [(Segment(1), 10)]);
}

#[test]
fn a_dropped_sync_request_still_takes_effect() {
    let runtime = TestRuntime::new(1);
    let (storage, writer) = storage_with_segment(b"", b"", b"bytes");
    storage.set_plan(block_syncs());
    let sync = writer.settle(5, Synced);
    runtime.spawn(Work::Upkeep, async move { sync.await.unwrap() });
    runtime.run_until_idle();
    runtime.kill_all();
    assert_eq!(storage.durable_objects(), [(Segment(1), 5)]);
    assert!(storage.held().is_empty());
}

#[test]
fn an_unpolled_sync_request_has_no_effect() {
    let (storage, writer) = storage_with_segment(b"", b"", b"bytes");
    let operations = storage.operations();
    drop(writer.settle(5, Synced));
    assert_eq!(storage.operations(), operations);
    assert_eq!(storage.durable_objects(), []);
}

#[test]
fn a_sync_request_outlives_its_writer() {
    let (storage, writer) = storage_with_segment(b"", b"", b"bytes");
    let sync = writer.settle(5, Synced);
    drop(writer);
    block_on(sync).unwrap();
    assert_eq!(storage.durable_objects(), [(Segment(1), 5)]);
}

#[test]
fn a_crash_wakes_all_waiters() {
    let runtime = TestRuntime::new(1);
    let (storage, writer) = storage_with_segment(b"", b"", b"bytes");
    storage.set_plan(block_syncs());
    let sync = writer.settle(5, Synced);
    runtime.spawn(Work::Upkeep, async move {
        assert_fails(sync.await, Lost);
    });
    runtime.run_until_idle();
    storage.crash();
    runtime.run_until_idle();
    assert_eq!(runtime.task_count(), 0);
    assert_eq!(storage.restart(PowerLoss).objects(), []);
}

#[test]
fn a_failed_sync_fails_all_later_waiters() {
    let runtime = TestRuntime::new(1);
    let (storage, mut writer) = storage_with_segment(b"", b"", b"");
    let first_sync = When::kind(OpKind::SettleSynced);
    storage.set_plan(block_syncs().once(first_sync, Fault::Fail));
    for _ in 0..3 {
        let upto = writer.append(b"ab").unwrap();
        let sync = writer.settle(upto, Synced);
        runtime.spawn(Work::Upkeep, async move {
            assert_fails(sync.await, Failed);
        });
        runtime.run_until_idle();
    }
    for index in storage.held() {
        storage.release(index);
        runtime.run_until_idle();
    }
    assert_eq!(runtime.task_count(), 0);
    assert_eq!(storage.durable_objects(), []);
}

/// Runs four tasks that each write a segment on a slow storage. Returns the operation log, the schedule's fingerprint, and
/// segment 1 after a torn power failure.
fn trace(seed: u64) -> (Vec<Op>, u64, Option<Vec<u8>>) {
    let runtime = TestRuntime::new(seed);
    let storage = FaultyStorage::with_plan(Plan::slow(seed, 3));
    for id in 0..4 {
        let (storage, task_runtime) = (storage.clone(), runtime.clone());
        runtime.spawn(Work::Upkeep, async move {
            let mut writer = storage.create(Segment(id)).await.unwrap();
            for round in 0..5 {
                let upto = writer.append(&[round; 300]).unwrap();
                let to = if round % 2 == 0 { Written } else { Synced };
                writer.settle(upto, to).await.unwrap();
                task_runtime.sleep(Duration::from_millis(1)).await;
            }
        });
    }
    runtime.advance(Duration::from_secs(1));
    assert_eq!(runtime.task_count(), 0);
    let segment = segment_bytes(&storage.restart(PowerLossTorn { seed }));
    (storage.log(), runtime.fingerprint(), segment)
}

#[test]
fn the_same_seed_gives_the_same_trace_and_another_seed_another() {
    assert_eq!(trace(1), trace(1));
    assert_ne!(trace(1).0, trace(2).0);
}

#[test]
fn every_operation_can_be_slow() {
    let delay = Fault::Delay {
        polls: 2..=2,
        seed: 0,
    };
    let storage = FaultyStorage::with_plan(Plan::new().always(When::any(), delay));
    let mut polls = 0;
    let mut load = std::pin::pin!(storage.load());
    block_on(std::future::poll_fn(|context| {
        polls += 1;
        load.as_mut().poll(context)
    }))
    .unwrap();
    assert_eq!(polls, 3);
}
