//! Automatic RDB snapshots.

use super::*;
use crate::restore::Recovery;
use trilith_redis::archive::SavePoint;
use trilith_redis::archive::aof::names;
use trilith_store::Storage;

#[test]
fn snapshots_are_written_every_five_minutes_if_something_has_changed() {
    let mut store = ArchivedStore::new();
    store.sleep(Duration::from_secs(400));
    assert_eq!(store.stats().rdb.saves.successes, 0);
    store.set(0, 1, b"v");
    store.sleep(Duration::from_secs(2));
    let saves = store.stats().rdb.saves.successes;
    assert_eq!(saves, 1, "the interval had already elapsed");
    store.set(0, 1, b"w");
    // Each store shortens the interval by up to a quarter, so that stores do not all save at once.
    store.sleep(Duration::from_secs(220));
    assert_eq!(store.stats().rdb.saves.successes, 1);
    store.sleep(Duration::from_secs(85));
    assert_eq!(store.stats().rdb.saves.successes, 2);
    store.sleep(Duration::from_secs(700));
    assert_eq!(store.stats().rdb.saves.successes, 2);
}

#[test]
fn a_snapshot_is_written_at_the_first_save_point_reached() {
    let mut store = ArchivedStore::new();
    let point = |seconds, changes| SavePoint {
        min_interval: Duration::from_secs(seconds),
        changes,
    };
    let points = vec![point(3600, 1), point(60, 10)];
    assert!(store.archiver().set_save_points(points, true));
    let change = |store: &mut ArchivedStore, count| (0..count).for_each(|n| store.set(0, n, b"v"));
    change(&mut store, 9);
    store.sleep(Duration::from_secs(100));
    assert_eq!(store.stats().rdb.saves.successes, 0, "too few changes");
    change(&mut store, 1);
    store.sleep(Duration::from_secs(2));
    assert_eq!(store.stats().rdb.saves.successes, 1);
    change(&mut store, 10);
    store.sleep(Duration::from_secs(40));
    assert_eq!(store.stats().rdb.saves.successes, 1, "too early");
    store.sleep(Duration::from_secs(25));
    assert_eq!(store.stats().rdb.saves.successes, 2);
    change(&mut store, 1);
    store.sleep(Duration::from_secs(3605));
    assert_eq!(store.stats().rdb.saves.successes, 3);
    assert!(store.archiver().set_save_points(Vec::new(), false));
    change(&mut store, 100);
    store.sleep(Duration::from_secs(4000));
    assert_eq!(store.stats().rdb.saves.successes, 3);
}

#[test]
fn recovery_is_complete_despite_a_snapshot_with_a_future_timestamp() {
    for restarts in [false, true] {
        let mut store = ArchivedStore::new();
        store.process.runtime.step_wall_clock(3_600_000);
        store.save().unwrap().unwrap();
        store.process.runtime.step_wall_clock(-3_600_000);
        if restarts {
            store = store.restart(CrashMode::ProcessKilled);
        }
        store.set(0, 1, b"v");
        store.rewrite();
        store.await_sync();
        let disk = store.process.storage.after_crash(CrashMode::ProcessKilled);
        // With the first incremental file emptied, no commands follow on from the snapshot.
        let first = names::in_directory(&names::incremental(1));
        assert!(disk.tamper(&first, Vec::clear));
        store.process.block_on(disk.load()).unwrap();
        let recovery = store.process.block_on(Recovery::inspect(disk, |_| {}));
        let recovery = recovery.unwrap().unwrap();
        assert!(recovery.is_complete(), "restarts: {restarts}");
    }
}
