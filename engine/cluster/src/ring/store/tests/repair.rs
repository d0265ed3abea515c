//! Tests of repairing the WAL online, after a full disk or a failed fsync.

use super::overload::TaskResult;
use super::replace::{snapshot_parts, snapshot_source};
use super::*;

impl Process {
    /// Appends records to the WAL, and waits in a background task until they are durable.
    pub(super) fn log_in_background(
        &self,
        range: RangeId,
        records: &[Record],
        durability: Durability,
    ) -> TaskResult {
        let append_end = self.store.append(range, LogId::default(), records).unwrap();
        self.spawn_task(|store| async move {
            store.ranges().await_durable(append_end, durability).await
        })
    }

    fn write_in_background(&self, range: RangeId, records: &[Record]) -> TaskResult {
        self.log_in_background(range, records, Durability::Written)
    }

    /// Returns a store of two ranges with some entries flushed, some applied and some only logged.
    fn populated() -> Self {
        let process = Self::with_ranges(&[5, 6]);
        process.log(5, &[Record::HardState(state(1, Some(7)))]);
        process.commit(5, &[put(5, 1, 1, b"in tables")]);
        process.commit(6, &[no_op(1, 1)]);
        process.flush();
        process.commit(5, &[put(5, 1, 2, b"applied")]);
        let logged = [put(5, 1, 3, b"logged"), put(5, 1, 4, b"to be replaced")];
        process.log(5, &as_records(&logged));
        process
    }
}

fn has_succeeded(outcome: &TaskResult) -> bool {
    matches!(&*outcome.lock(), Some(Ok(())))
}

/// Restarts the store and checks the final state, which must not depend on the injected faults.
fn check_recovery(process: Process, mode: CrashMode) {
    let process = process.restart(mode);
    assert_eq!(process.entry_ids(5), [(1, 3), (2, 4), (2, 5)]);
    // With this sync policy, power loss discards unsynced writes, so the replica may have lost entries.
    let may_have_lost_entries = mode == CrashMode::PowerLoss;
    let expected = HardState {
        may_have_lost_entries,
        ..state(2, Some(7))
    };
    assert_eq!(process.range(5).state, expected);
    assert_eq!(process.range(5).applied.index, 2);
    assert_eq!(process.entry_ids(6), [(1, 2)]);
    assert_eq!(process.get(5, 1).as_deref(), Some(&b"in tables"[..]));
    assert_eq!(process.get(5, 2).as_deref(), Some(&b"applied"[..]));
    // The repaired WAL accepts further appends.
    process.log(5, &as_records(&[put(5, 3, 6, b"next")]));
    let process = process.kill();
    assert_eq!(process.entry_ids(5).last(), Some(&(3, 6)));
}

#[test]
fn a_full_disk_stalls_appends_until_space_is_freed() {
    for mode in [CrashMode::ProcessKilled, CrashMode::PowerLoss] {
        let process = Process::populated();
        process.storage.set_full(true);
        let first = process.write_in_background(5, &as_records(&[put(5, 2, 4, &[1; 3000])]));
        process.sleep_ms(50);
        let error = process.store.transient_error().unwrap();
        assert_eq!(error.kind(), ErrorKind::Full);
        // Appends queued in the meantime keep their order.
        let second = process.write_in_background(5, &[Record::HardState(state(2, Some(7)))]);
        let third = process.write_in_background(6, &as_records(&[no_op(1, 2), no_op(1, 3)]));
        let fourth = process.write_in_background(6, &[Record::Truncate(3)]);
        let fifth = process.write_in_background(5, &as_records(&[put(5, 2, 5, b"last")]));
        process.sleep_ms(10_000);
        let all = [&first, &second, &third, &fourth, &fifth];
        assert!(all.iter().all(|outcome| outcome.lock().is_none()));
        assert_eq!(process.get(5, 2).as_deref(), Some(&b"applied"[..]));
        process.storage.set_full(false);
        process.sleep_ms(3_000);
        assert!(all.iter().all(|outcome| has_succeeded(outcome)));
        assert!(process.store.transient_error().is_none());
        check_recovery(process, mode);
    }
}

#[test]
fn appends_stalled_by_a_full_disk_may_be_lost_in_a_crash() {
    let process = Process::populated();
    process.storage.set_full(true);
    let lost = process.write_in_background(5, &as_records(&[put(5, 2, 4, &[1; 3000])]));
    process.sleep_ms(5_000);
    assert!(lost.lock().is_none());
    process.storage.set_full(false);
    let process = process.kill();
    assert_eq!(process.entry_ids(5)[..2], [(1, 2), (1, 3)]);
}

#[test]
fn a_failed_sync_is_repaired_without_losing_entries() {
    for mode in [CrashMode::ProcessKilled, CrashMode::PowerLoss] {
        let process = Process::populated();
        let plan = Plan::new().once(When::kind(OpKind::SettleSynced), Fault::Fail);
        process.storage.set_plan(plan);
        process.log(6, &as_records(&[no_op(1, 2)]));
        let sync = |record| {
            process
                .log_with_durability(5, &[record], Durability::Synced)
                .unwrap()
        };
        sync(Record::Entry(put(5, 2, 4, b"in doubt")));
        assert!(process.store.transient_error().is_none());
        sync(Record::HardState(state(2, Some(7))));
        sync(Record::Entry(put(5, 2, 5, b"last")));
        check_recovery(process, mode);
    }
}

#[test]
fn destroys_and_snapshot_parts_wait_for_free_space() {
    let process = Process::populated();
    process.storage.set_full(true);
    let destroyed = process.spawn_task(|store| async move { store.destroy(6).await });
    let part = snapshot_parts(&snapshot_source(), 8, 1 << 20).1.remove(0);
    let staged = process.spawn_task(|store| async move {
        let stored = store.store_snapshot_part(5, (1, 0), part, true).await;
        stored.map(drop)
    });
    process.sleep_ms(1_000);
    process.store.ranges().expedite_destroys();
    process.sleep_ms(4_000);
    assert!(destroyed.lock().is_none() && staged.lock().is_none());
    assert!(process.store.transient_error().is_some());
    process.storage.set_full(false);
    process.sleep_ms(3_000);
    process.store.ranges().expedite_destroys();
    process.sleep_ms(100);
    assert!(has_succeeded(&destroyed) && has_succeeded(&staged));
    assert!(process.store.transient_error().is_none());
    assert!(process.kill().find_range(6).is_none());
}

#[test]
fn a_store_can_be_closed_while_its_disk_is_full() {
    let process = Process::populated();
    process.storage.set_full(true);
    let pending = process.write_in_background(5, &as_records(&[put(5, 2, 4, &[1; 3000])]));
    process.sleep_ms(2_000);
    let closed = process.block_on(process.store.close());
    assert!(closed.is_err());
    process.sleep_ms(100);
    let outcome = pending.lock().take();
    assert_eq!(outcome.unwrap().unwrap_err().kind(), ErrorKind::Unknown);
}
