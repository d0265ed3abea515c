//! Destroying a replica or installing a snapshot leaves a gap in the AOF, which the next base file closes.

use super::super::replace::stage_snapshot;
use super::*;

fn destroy(store: &mut ArchivedStore, range: u32) {
    let process = &store.process;
    process.block_on(process.store.destroy(range)).unwrap();
    store.model.retain(|key, _| range_of_key(key) != range);
}

#[test]
fn a_destroyed_range_leaves_a_gap_until_the_aof_is_rewritten() {
    let mut store = ArchivedStore::new();
    store.set_many(20, b"v");
    store.await_sync();
    destroy(&mut store, RANGES[1]);
    let durable = store.process.storage.after_crash(CrashMode::PowerLoss);
    assert!(
        files::read(&durable).has_gap,
        "the gap must be durable before the range is destroyed"
    );
    store.wait_until(|stats| stats.aof.gap_s.is_none());
    store.check();
    assert!(!store.files().has_gap);
}

#[test]
fn rewrite_backoff_after_a_second_gap_grows_with_the_base_size() {
    for (mebibytes, delay_s) in [(0, 2.0), (8, 8.0)] {
        let mut store = ArchivedStore::new();
        let mut rng = Random::new(1);
        for n in 0..mebibytes * 16 {
            let value: Vec<u8> = (0..1 << 16).map(|_| rng.below(256) as u8).collect();
            store.set(0, n, &value);
        }
        store.set(1, 0, b"v");
        store.set(2, 0, b"v");
        destroy(&mut store, RANGES[1]);
        store.wait_until(|stats| stats.aof.gap_s.is_some());
        store.wait_until(|stats| stats.aof.gap_s.is_none());

        let rewritten_at = store.process.runtime.monotonic();
        destroy(&mut store, RANGES[2]);
        store.wait_until(|stats| stats.aof.gap_s.is_some());
        store.wait_until(|stats| stats.aof.gap_s.is_none());
        let waited_s = (store.process.runtime.monotonic() - rewritten_at).as_secs_f64();
        assert!(
            (delay_s - 0.1..delay_s + 1.5).contains(&waited_s),
            "{mebibytes} MiB: {waited_s} s"
        );
        store.check();
    }
}

#[test]
fn an_installed_range_is_archived_with_the_next_base() {
    let mut store = ArchivedStore::new();
    store.set_many(9, b"v");
    let process = &store.process;
    let open = process.store.open_snapshot(RANGES[0]);
    let snapshot = process.block_on(open).unwrap();
    let read = process.store.read_snapshot_part(&snapshot, 0, 1 << 20);
    let (part, last) = process.block_on(read).unwrap();
    assert!(last);
    // A snapshot's keys have no range prefix, so it can be installed into another range.
    store.clear(0);
    let process = &store.process;
    stage_snapshot(process, RANGES[1], 5, &[part]);
    let head = SnapshotHeader {
        id: 5,
        at: LogId { term: 8, index: 50 },
        time_ms: NOW_MS,
        configuration: single_voter(),
        config_index: 0,
    };
    process.install(RANGES[1], &head, state(9, None)).unwrap();
    store.wait_until(|stats| stats.aof.gap_s.is_none());
    store.await_sync();
    assert_eq!(store.files().model, contents(&store.process));
    let store = store.restart(CrashMode::ProcessKilled);
    assert!(!store.files().has_gap);
    store.await_sync();
    assert_eq!(store.files().model, contents(&store.process));
}
