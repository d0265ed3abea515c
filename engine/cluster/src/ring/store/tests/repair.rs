//! Tests of repairing the WAL online, after a full disk or a failed fsync.

use std::time::Duration;

use parking_lot::Mutex;

use super::*;
use trilith_store::storage::faulty::{Fault, OpKind, When};
use trilith_store::{Runtime, Work};

type Outcome = Arc<Mutex<Option<Result<()>>>>;

impl Process {
    pub(super) fn sleep_ms(&self, time_ms: u64) {
        self.block_on(self.runtime.sleep(Duration::from_millis(time_ms)));
    }

    /// Appends records to the WAL, and waits in a background task until they are written.
    fn log_in_background(&self, range: RangeId, records: &[Record]) -> Outcome {
        let ticket = self.store.append(range, LogId::default(), records).unwrap();
        let store = self.store.clone();
        self.in_background(async move {
            store
                .ranges()
                .await_durable(ticket, Durability::Written)
                .await
        })
    }

    pub(super) fn in_background(
        &self,
        work: impl Future<Output = Result<()>> + trilith_store::MaybeSend + 'static,
    ) -> Outcome {
        let outcome = Outcome::default();
        let slot = Arc::clone(&outcome);
        self.runtime.spawn(Work::Ring, async move {
            let result = work.await;
            *slot.lock() = Some(result);
        });
        outcome
    }

    /// Returns a store of two ranges with some entries flushed, some applied and some only logged.
    fn populated() -> Self {
        let process = Self::with_ranges(&[5, 6]);
        process.log(5, &[Record::HardState(state(1, Some(7)))]);
        process.commit(5, &[put(5, 1, 1, b"in tables")]);
        process.commit(6, &[empty(1, 1)]);
        process.flush();
        process.commit(5, &[put(5, 1, 2, b"applied")]);
        process.log(
            5,
            &as_records(&[put(5, 1, 3, b"logged"), put(5, 1, 4, b"to be replaced")]),
        );
        process
    }
}

fn has_succeeded(outcome: &Outcome) -> bool {
    matches!(&*outcome.lock(), Some(Ok(())))
}

/// Restarts the store and checks the final state, which must not depend on the injected faults.
fn check_recovery(process: Process, mode: CrashMode) {
    let process = process.restart(mode);
    assert_eq!(process.entry_ids(5), [(1, 3), (2, 4), (2, 5)]);
    // With this sync policy, power loss discards unsynced writes, so the replica may have lost entries.
    let flagged = mode == CrashMode::PowerLoss;
    let expected = HardState {
        flagged,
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
        let first = process.log_in_background(5, &as_records(&[put(5, 2, 4, &[1; 3000])]));
        process.sleep_ms(50);
        assert_eq!(
            process.store.transient_error().map(|error| error.kind()),
            Some(ErrorKind::Full)
        );
        // Appends queued in the meantime keep their order.
        let second = process.log_in_background(5, &[Record::HardState(state(2, Some(7)))]);
        let third = process.log_in_background(6, &as_records(&[empty(1, 2), empty(1, 3)]));
        let fourth = process.log_in_background(6, &[Record::Truncate(3)]);
        let fifth = process.log_in_background(5, &as_records(&[put(5, 2, 5, b"last")]));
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
    let lost = process.log_in_background(5, &as_records(&[put(5, 2, 4, &[1; 3000])]));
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
        let failing = When::kind(OpKind::SettleSynced);
        process
            .storage
            .set_plan(Plan::new().once(failing, Fault::Fail));
        process.log(6, &as_records(&[empty(1, 2)]));
        let records = as_records(&[put(5, 2, 4, b"in doubt")]);
        process.log_until(5, &records, Durability::Synced).unwrap();
        assert!(process.store.transient_error().is_none());
        process
            .log_until(
                5,
                &[Record::HardState(state(2, Some(7)))],
                Durability::Synced,
            )
            .unwrap();
        process
            .log_until(5, &as_records(&[put(5, 2, 5, b"last")]), Durability::Synced)
            .unwrap();
        check_recovery(process, mode);
    }
}

#[test]
fn destroys_and_snapshot_parts_wait_for_free_space() {
    let process = Process::populated();
    process.storage.set_full(true);
    let store = process.store.clone();
    let destroyed = process.in_background(async move { store.destroy(6).await });
    let store = process.store.clone();
    let part = super::replace::snapshot_parts(&super::replace::source(), 8, 1 << 20)
        .1
        .remove(0);
    let staged = process.in_background(async move {
        store
            .store_snapshot_part(5, (1, 0), part, true)
            .await
            .map(drop)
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
    let process = process.kill();
    assert!(
        process
            .recovered
            .iter()
            .all(|recovered| recovered.range != 6)
    );
}

#[test]
fn a_store_can_be_closed_while_its_disk_is_full() {
    let process = Process::populated();
    process.storage.set_full(true);
    let pending = process.log_in_background(5, &as_records(&[put(5, 2, 4, &[1; 3000])]));
    process.sleep_ms(2_000);
    let closed = process.block_on(process.store.close());
    assert!(closed.is_err());
    process.sleep_ms(100);
    let outcome = pending.lock().take();
    assert_eq!(outcome.unwrap().unwrap_err().kind(), ErrorKind::Unknown);
}
