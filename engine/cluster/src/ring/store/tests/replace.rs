//! Tests of installing snapshots and destroying replicas.

use std::pin::Pin;
use std::task::Poll;

use trilith_redis::command::Paging;

use super::*;

pub(super) fn snapshot_header(id: u64, at: LogId) -> SnapshotHeader {
    SnapshotHeader {
        id,
        at,
        time_ms: NOW_MS + 1000,
        configuration: two_voters(),
        config_index: 3,
    }
}

/// Returns the ID of the last entry in a snapshot of `range`, and all of the snapshot's parts.
pub(super) fn snapshot_parts(
    process: &Process,
    range: RangeId,
    max_bytes: usize,
) -> (LogId, Vec<Bytes>) {
    let store = &process.store;
    let snapshot = process.block_on(store.open_snapshot(range)).unwrap();
    let mut parts = Vec::new();
    loop {
        let read = store.read_snapshot_part(&snapshot, parts.len() as u64, max_bytes);
        let (part, is_last) = process.block_on(read).unwrap();
        parts.push(part);
        if is_last {
            return (snapshot.at(), parts);
        }
    }
}

pub(super) fn stage_snapshot(process: &Process, range: RangeId, id: u64, parts: &[Bytes]) {
    for (number, part) in parts.iter().enumerate() {
        let is_last = number + 1 == parts.len();
        store_part(process, range, (id, number), part, is_last).unwrap();
    }
}

pub(super) fn store_part(
    process: &Process,
    range: RangeId,
    (id, number): (u64, usize),
    part: &Bytes,
    is_last: bool,
) -> Result<Option<u64>> {
    let store = &process.store;
    process.block_on(store.store_snapshot_part(range, (id, number as u64), part.clone(), is_last))
}

/// Creates an empty replica of a range, as on a node that is added to it.
fn add_replica(process: &Process, range: RangeId, incarnation: LogId) -> Result<()> {
    let (me, unknown) = (member(incarnation), Configuration::unknown());
    process.block_on(process.store.create_replica(range, me, &unknown))
}

/// Returns a snapshot source whose range 8 has small, large and expiring values, in memory and in SSTables.
pub(super) fn snapshot_source() -> Process {
    let process = Process::with_ranges(&[7, 8]);
    let expiry = Expiry::Set(Deadline::At(NOW_MS as i64 + 10));
    process.commit(7, &[put(7, 1, 1, b"another range")]);
    process.commit(8, &[put(8, 1, 1, b"small")]);
    process.commit(8, &[put(8, 1, 2, &[2; 9000])]);
    process.flush();
    let expiring = set_with_expiry(8, 3, b"expires", expiry);
    process.commit(8, &[command(1, 3, &expiring)]);
    for index in 4..=60 {
        process.commit(8, &[put(8, 2, index, &[index as u8; 300])]);
    }
    process
}

#[test]
fn a_snapshot_is_the_state_at_its_index() {
    let process = snapshot_source();
    let snapshot = process.block_on(process.store.open_snapshot(8)).unwrap();
    assert_eq!(snapshot.at(), LogId { term: 2, index: 60 });
    let read = |number| process.block_on(process.store.read_snapshot_part(&snapshot, number, 2000));
    let (first, is_last) = read(0).unwrap();
    assert!(!is_last && first.len() < 12_000);
    assert!(read(2).is_err(), "a part was skipped");
    // Entries applied later are not in the snapshot, and rereading a part returns the same bytes.
    process.commit(8, &[command(2, 61, &Command::FlushAll)]);
    process.flush();
    process.compact();
    read(1).unwrap();
    assert_eq!(read(0).unwrap().0, first);
    let mut bytes = 0;
    for number in 0.. {
        let (part, is_last) = read(number).unwrap();
        bytes += part.len();
        if is_last {
            break;
        }
    }
    assert!(bytes > 57 * 300 + 9000);
}

#[test]
fn an_install_replaces_data_log_and_hard_state() {
    let snapshot_source = snapshot_source();
    for max_bytes in [500, 5000, 1 << 20] {
        let (last_id, parts) = snapshot_parts(&snapshot_source, 8, max_bytes);
        let target = Process::with_ranges(&[8, 9]);
        // Write keys that the snapshot lacks: some flushed to SSTables, some in memory, and some only logged.
        for index in 100..130 {
            let entries = [command(1, index - 99, &set(8, index, b"old"))];
            target.commit(8, &entries);
            if index == 115 {
                target.flush();
                assert_eq!(target.get(8, 101).unwrap(), b"old");
            }
        }
        target.commit(9, &[put(9, 1, 1, b"stays")]);
        target.log(8, &as_records(&[put(8, 1, 31, b"void")]));
        target.log(8, &[Record::HardState(state(1, Some(1)))]);
        stage_snapshot(&target, 8, 77, &parts);
        let (head, hard_state) = (snapshot_header(77, last_id), state(6, Some(2)));
        target.install(8, &head, hard_state).unwrap();
        let check = |target: &Process| {
            assert_eq!(target.get(8, 1).unwrap(), b"small");
            assert_eq!(target.get(8, 2).unwrap(), [2; 9000]);
            assert_eq!(target.get(8, 60).unwrap(), [60; 300]);
            assert_eq!(target.get(8, 100), None);
            assert_eq!(target.get(8, 129), None);
            // The install flushed the other range.
            assert_eq!(target.get(9, 1).unwrap(), b"stays");
        };
        check(&target);
        assert_eq!(target.store.dbsize(), 61);
        // Both replicas have the same records, including expired keys.
        let records = |process| snapshot_parts(process, 8, 1 << 20).1;
        assert_eq!(records(&target), records(&snapshot_source));
        target.assert_intact();
        // The log continues after the snapshot's last entry.
        target.commit(8, &[put(8, 6, 61, b"next")]);
        let target = target.restart(CrashMode::ProcessKilled);
        let recovered = target.range(8);
        assert_eq!(recovered.applied, last_id);
        assert_eq!(recovered.applied_time_ms, NOW_MS + 1000);
        assert_eq!(recovered.state, hard_state);
        assert_eq!(recovered.configurations, [(3, two_voters())]);
        assert_eq!(target.entry_ids(8), [(6, 61)]);
        check(&target);
        // Entry 61 is logged, but has not been applied since the restart.
        assert_eq!(target.store.dbsize(), 61);
        target.flush();
        target.compact();
        check(&target);
    }
}

#[test]
fn an_install_may_lower_the_applied_index() {
    let process = Process::with_ranges(&[8]);
    process.commit(8, &[put(8, 1, 1, b"one")]);
    let (last_id, parts) = snapshot_parts(&process, 8, 1000);
    let more: Vec<_> = (2..=20).map(|index| put(8, 1, index, b"more")).collect();
    process.commit(8, &more);
    process.flush();
    stage_snapshot(&process, 8, 1, &parts);
    let head = snapshot_header(1, last_id);
    process.install(8, &head, state(3, None)).unwrap();
    assert_eq!(process.store.dbsize(), 1);
    assert_eq!(process.store.ranges().flushed_indexes().1, [(8, 1)]);
    process.commit(8, &[put(8, 3, 2, b"other")]);
    let process = process.kill();
    assert_eq!(process.entry_ids(8), [(3, 2)]);
}

#[test]
fn a_destroyed_replica_stays_destroyed_after_a_restart() {
    let process = Process::with_ranges(&[8, 9]);
    process.commit(8, &[put(8, 1, 1, b"x"), put(8, 1, 2, b"y")]);
    process.commit(9, &[put(9, 1, 1, b"stays")]);
    process.log(8, &as_records(&[put(8, 1, 3, b"z")]));
    process.block_on(process.store.destroy(8)).unwrap();
    let (store, get) = (&process.store, Command::Get(key(8, 1)));
    let read = process.block_on(store.read_range(8, &get, 0, || NOW_MS, Paging::Never));
    assert!(read.is_err());
    assert_eq!(process.store.dbsize(), 1);
    assert!(process.block_on(process.store.destroy(8)).is_err());
    assert!(process.store.append(8, LogId::default(), &[]).is_err());
    let process = process.restart(CrashMode::PowerLoss);
    assert_eq!(process.recovered.len(), 1);
    assert_eq!(process.store.destroyed(), [(8, initial_member())]);
    assert_eq!(process.get(8, 1), None);
    // The node may create an empty replica of the range again, with a later incarnation.
    assert!(add_replica(&process, 8, LogId::default()).is_err());
    let later = LogId { term: 2, index: 12 };
    add_replica(&process, 8, later).unwrap();
    let process = process.kill();
    assert_eq!(process.range(8).me.incarnation, later);
    assert_eq!(process.entry_ids(8), []);
    assert!(process.store.destroyed().is_empty());
}

#[test]
fn a_recreated_replica_has_no_data_of_its_earlier_incarnation() {
    let (last_id, parts) = snapshot_parts(&snapshot_source(), 8, 1 << 20);
    for is_read_before in [true, false] {
        let process = Process::with_ranges(&[8, 9]);
        process.commit(9, &[put(9, 1, 1, b"stays")]);
        let old: Vec<_> = (1..=61).map(|n| put(8, 1, n, b"old")).collect();
        process.commit(8, &old);
        process.block_on(process.store.destroy(8)).unwrap();
        add_replica(&process, 8, LogId { term: 2, index: 12 }).unwrap();
        if is_read_before {
            assert_eq!((process.get(8, 1), process.get(8, 61)), (None, None));
        }
        // Install before any other flush: the deletion of the old incarnation must not hide the snapshot's keys.
        stage_snapshot(&process, 8, 77, &parts);
        let head = snapshot_header(77, last_id);
        process.install(8, &head, state(6, Some(2))).unwrap();
        let check = |process: &Process| {
            assert_eq!(process.get(8, 1).unwrap(), b"small");
            assert_eq!(process.get(8, 60).unwrap(), [60; 300]);
            assert_eq!(process.get(8, 61), None);
            assert_eq!(process.get(9, 1).unwrap(), b"stays");
            assert_eq!(process.store.dbsize(), 61);
        };
        check(&process);
        process.flush();
        process.compact();
        check(&process);
        check(&process.kill());
    }
}

#[test]
fn replicas_recreated_in_sequence_share_one_hash_table_sweep() {
    let process = Process::with_ranges(&[7, 8, 9]);
    let destroy = |range| process.block_on(process.store.destroy(range)).unwrap();
    let recreate = |range, index| {
        add_replica(&process, range, LogId { term: 2, index }).unwrap();
        assert_eq!(process.get(range, 1), None);
    };
    for range in [7, 8, 9] {
        process.commit(range, &[put(range, 1, 1, b"old")]);
    }
    destroy(7);
    destroy(8);
    let sweeps = || process.store.db().stats().memory.sweeps;
    let before = sweeps();
    recreate(8, 12);
    recreate(7, 12);
    assert_eq!(sweeps(), before + 1);
    assert_eq!(process.get(9, 1).unwrap(), b"old");
    // Destroying and recreating a replica again needs another scan of the hash table for stale entries.
    destroy(7);
    recreate(7, 20);
    assert_eq!(sweeps(), before + 2);
}

#[test]
fn the_first_replica_of_a_range_is_installed_without_a_flush() {
    let (last_id, parts) = snapshot_parts(&snapshot_source(), 8, 1 << 20);
    let process = Process::with_ranges(&[8, 9]);
    process.commit(9, &[put(9, 1, 1, b"stays")]);
    stage_snapshot(&process, 8, 77, &parts);
    let flushes = || process.store.db().stats().flushes;
    let before = flushes();
    let head = snapshot_header(77, last_id);
    process.install(8, &head, state(6, Some(2))).unwrap();
    assert_eq!(flushes(), before);
    // Later writes are newer than the snapshot, in whichever level they end up.
    let n = last_id.index + 1;
    process.commit(8, &[put(8, 6, n, b"newer")]);
    process.commit(9, &[put(9, 1, 2, b"stays too")]);
    process.flush();
    process.compact();
    assert_eq!(process.get(8, n).unwrap(), b"newer");
    assert_eq!(process.get(8, 60).unwrap(), [60; 300]);
    assert_eq!(process.get(9, 1).unwrap(), b"stays");
    process.assert_intact();
}

/// A future, with a number that identifies it.
type NumberedFuture<'a> = (u32, Pin<Box<dyn Future<Output = ()> + 'a>>);

/// Polls the futures concurrently until all complete, and returns their numbers in order of completion.
fn join_all<'a>(process: &Process, mut pending: Vec<NumberedFuture<'a>>) -> Vec<u32> {
    let mut order = Vec::new();
    process.block_on(std::future::poll_fn(|context| {
        pending.retain_mut(|(number, future)| {
            let ready = future.as_mut().poll(context).is_ready();
            if ready {
                order.push(*number);
            }
            !ready
        });
        match pending.is_empty() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }));
    order
}

#[test]
fn concurrent_destroys_share_two_flushes() {
    let ranges: Vec<RangeId> = (0..40).collect();
    let process = Process::with_ranges(&ranges);
    for &range in &ranges {
        process.commit(range, &[put(range, 1, 1, b"x")]);
    }
    let flushes = || process.store.db().stats().flushes;
    let before = flushes();
    let store = &process.store;
    let destroys = ranges[1..].iter().map(|&range| -> NumberedFuture<'_> {
        let destroy = async move { store.destroy(range).await.unwrap() };
        (range, Box::pin(destroy))
    });
    join_all(&process, destroys.collect());
    // The first destroy runs by itself, and all others in the next batch.
    assert!(flushes() <= before + 2, "{}", flushes() - before);
    assert_eq!(process.store.dbsize(), 1);
    let process = process.restart(CrashMode::PowerLoss);
    assert_eq!(process.recovered.len(), 1);
    assert_eq!(process.store.destroyed().len(), 39);
    assert_eq!(process.get(0, 1).unwrap(), b"x");
    assert!((1..40).all(|range| process.get(range, 1).is_none()));
}

#[test]
fn a_failed_destroy_does_not_affect_the_rest_of_its_batch() {
    let process = Process::with_ranges(&[1, 2]);
    let store = &process.store;
    let results = parking_lot::Mutex::new(Vec::new());
    let destroys = [1, 9, 2, 1].into_iter().enumerate().map(|(index, range)| {
        let results = &results;
        let future: Pin<Box<dyn Future<Output = ()> + '_>> = Box::pin(async move {
            let is_ok = store.destroy(range).await.is_ok();
            results.lock().push((index, is_ok));
        });
        (range, future)
    });
    join_all(&process, destroys.collect());
    let mut results = results.into_inner();
    results.sort_unstable();
    assert_eq!(results, [(0, true), (1, false), (2, true), (3, false)]);
}

#[test]
fn concurrent_snapshot_installs_share_two_flushes() {
    let snapshot_source = snapshot_source();
    let (last_id, parts) = snapshot_parts(&snapshot_source, 8, 1 << 20);
    // One snapshot serves for all ranges, because installing does not inspect its keys.
    let ranges: Vec<RangeId> = (0..20).collect();
    let target = Process::with_ranges(&ranges);
    target.commit(0, &[put(0, 1, 1, b"in memory")]);
    target.commit(19, &[put(19, 1, 1, b"in memory")]);
    for &range in &ranges[1..19] {
        stage_snapshot(&target, range, 77, &parts);
    }
    let before = target.store.db().stats().flushes;
    let (head, store) = (snapshot_header(77, last_id), &target.store);
    let installs = ranges[1..19].iter().map(|&range| {
        let head = &head;
        let future: Pin<Box<dyn Future<Output = ()> + '_>> = Box::pin(async move {
            let installed = store.install_snapshot(range, head, state(6, None)).await;
            installed.unwrap();
        });
        (range, future)
    });
    join_all(&target, installs.collect());
    assert!(store.db().stats().flushes <= before + 2);
    // Entries applied before and after such an install are never flushed to the same SSTable.
    target.commit(0, &[put(0, 1, 2, b"later")]);
    target.commit(19, &[put(19, 1, 2, b"later")]);
    target.flush();
    target.compact();
    let target = target.kill();
    assert_eq!(target.get(8, 60).unwrap(), [60; 300]);
    assert_eq!(target.get(0, 1).unwrap(), b"in memory");
    assert_eq!(target.get(19, 2).unwrap(), b"later");
    assert_eq!(target.range(8).applied, last_id);
}

#[test]
fn a_range_that_catches_up_yields_to_other_ranges() {
    let process = Process::with_ranges(&[7, 8]);
    let many: Vec<_> = (1..=1000).map(|index| put(7, 1, index, b"x")).collect();
    let one = [put(8, 1, 1, b"y")];
    process.log(7, &as_records(&many));
    process.log(8, &as_records(&one));
    let apply = async |range, entries| drop(process.store.apply(range, entries).await.unwrap());
    let applies: Vec<NumberedFuture<'_>> = vec![
        (7, Box::pin(apply(7, &many))),
        (8, Box::pin(apply(8, &one))),
    ];
    assert_eq!(join_all(&process, applies), [8, 7]);
    assert_eq!(process.get(7, 1000).unwrap(), b"x");
    assert_eq!(process.get(8, 1).unwrap(), b"y");
}
