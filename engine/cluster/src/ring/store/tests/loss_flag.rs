//! Tests of when recovery marks a replica as having possibly lost entries (rule 9).

use super::*;

/// Returns a store with a hard state and an entry that other nodes may rely on.
fn store_with_logged_entry(sync: Sync) -> Process {
    let process = Process::bootstrap_with(&[5], &two_voters(), options(sync));
    process.log(5, &[Record::HardState(state(4, Some(7)))]);
    process.log(5, &as_records(&[put(5, 4, 1, b"x")]));
    process
}

fn is_lossy(process: &Process) -> bool {
    process.range(5).state.may_have_lost_entries
}

#[test]
fn a_process_crash_does_not_set_the_loss_flag() {
    for sync in [Sync::Always, Sync::EverySecond, Sync::No] {
        let process =
            store_with_logged_entry(sync).restart_with(CrashMode::ProcessKilled, options(sync));
        assert!(!is_lossy(&process));
        assert_eq!(process.entry_ids(5), [(4, 1)]);
    }
}

#[test]
fn a_power_loss_sets_the_loss_flag_unless_every_write_is_synced() {
    for (sync, may_lose) in [
        (Sync::Always, false),
        (Sync::EverySecond, true),
        (Sync::No, true),
    ] {
        let process =
            store_with_logged_entry(sync).restart_with(CrashMode::PowerLoss, options(Sync::Always));
        assert_eq!(is_lossy(&process), may_lose, "{sync:?}");
        if !may_lose {
            assert_eq!(process.entry_ids(5), [(4, 1)]);
        }
    }
}

#[test]
fn setting_and_clearing_the_loss_flag_both_survive_restarts() {
    let process = store_with_logged_entry(Sync::No).restart(CrashMode::PowerLoss);
    assert!(is_lossy(&process));
    let process = process.kill().restart(CrashMode::PowerLoss).kill();
    assert!(is_lossy(&process));
    let cleared = [Record::HardState(state(4, None))];
    process
        .log_with_durability(5, &cleared, Durability::Synced)
        .unwrap();
    let process = process.kill();
    assert!(!is_lossy(&process));
    assert_eq!(process.range(5).state, state(4, None));
    // Another power loss marks the replica as lossy again, overriding the record that cleared the flag.
    assert!(is_lossy(&process.restart(CrashMode::PowerLoss)));
}

#[test]
fn a_power_loss_after_a_clean_shutdown_does_not_set_the_loss_flag() {
    let process = store_with_logged_entry(Sync::No);
    process.block_on(process.store.close()).unwrap();
    let process = process.restart(CrashMode::PowerLoss);
    assert!(!is_lossy(&process));
    assert_eq!(process.entry_ids(5), [(4, 1)]);
    // The second run does not shut down cleanly.
    assert!(is_lossy(&process.restart(CrashMode::PowerLoss)));
}

#[test]
fn a_torn_wal_tail_sets_the_loss_flag() {
    let process = store_with_logged_entry(Sync::Always);
    process.runtime.kill_all();
    let storage = process.storage.restart(CrashMode::ProcessKilled);
    let mut objects = storage.objects().into_iter().map(|(object, _)| object);
    let segment = objects.find(|object| matches!(object, Object::Segment(_)));
    // Append garbage, as a torn write would, and leave the synced bytes intact.
    storage.tamper(&segment.unwrap(), |bytes| bytes.extend_from_slice(&[9; 20]));
    let process = Process::start_with(&storage, options(Sync::Always)).unwrap();
    assert!(is_lossy(&process));
    assert_eq!(process.entry_ids(5), [(4, 1)]);
    let process = process.restart_with(CrashMode::ProcessKilled, options(Sync::Always));
    assert!(is_lossy(&process));
}

#[test]
fn unsynced_records_are_synced_when_reopening_with_sync_always() {
    let process = store_with_logged_entry(Sync::No).kill();
    // The next run syncs the existing WAL before it records the stricter sync policy.
    let process = process.restart_with(CrashMode::ProcessKilled, options(Sync::Always));
    assert!(!is_lossy(&process));
    let process = process.restart_with(CrashMode::PowerLoss, options(Sync::Always));
    assert!(!is_lossy(&process));
    assert_eq!(process.entry_ids(5), [(4, 1)]);
}

#[test]
fn a_failed_wal_repair_stops_writes_and_sets_the_loss_flag() {
    for mode in [CrashMode::ProcessKilled, CrashMode::PowerLoss] {
        let process = store_with_logged_entry(Sync::Always);
        let plan = Plan::new().always(When::kind(OpKind::SettleSynced), Fault::Fail);
        process.storage.set_plan(plan);
        let records = as_records(&[put(5, 4, 2, b"y")]);
        let failed = process.log_with_durability(5, &records, Durability::Synced);
        assert_eq!(failed.unwrap_err().kind(), ErrorKind::Unknown);
        assert!(process.store.append(5, LogId::default(), &records).is_err());
        // The applied state is still readable.
        assert_eq!(process.get(5, 1), None);
        process.storage.set_plan(Plan::new());
        let process = process.restart_with(mode, options(Sync::Always));
        assert!(is_lossy(&process), "{mode:?}");
        assert!(process.entry_ids(5).starts_with(&[(4, 1)]), "{mode:?}");
        // The WAL is usable again.
        let next = process.entry_ids(5).len() as u64 + 1;
        let records = as_records(&[put(5, 5, next, b"z")]);
        process
            .log_with_durability(5, &records, Durability::Synced)
            .unwrap();
        let process = process.restart_with(CrashMode::PowerLoss, options(Sync::Always));
        assert_eq!(process.entry_ids(5).len() as u64, next, "{mode:?}");
    }
}
