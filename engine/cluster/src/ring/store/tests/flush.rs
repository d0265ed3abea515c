//! Flushes, and the WAL segments that they release.

use super::*;

fn segment_count(process: &Process) -> usize {
    process.store.db().stats().segments
}

/// Commits `count` entries after index `from`, and returns the last index.
fn commit_entries(process: &Process, range: RangeId, from: u64, count: u64) -> u64 {
    for index in from + 1..=from + count {
        process.commit(range, &[put(range, 1, index, &[index as u8; 500])]);
    }
    from + count
}

#[test]
fn a_flush_persists_and_reports_the_applied_index() {
    let process = Process::with_ranges(&[1, 2]);
    let (flushes_before, before) = process.store.ranges().flushed_indexes();
    assert_eq!(before, [(1, 0), (2, 0)]);
    process.log(1, &[Record::HardState(state(5, Some(7)))]);
    process.commit(1, &[put(1, 5, 1, b"x"), no_op(5, 2)]);
    process.log(1, &as_records(&[put(1, 5, 3, b"later")]));
    process.flush();
    let (flushes, after) = process.store.ranges().flushed_indexes();
    assert!(flushes > flushes_before);
    assert_eq!(after, [(1, 2), (2, 0)]);
    let process = process.kill();
    let recovered = process.range(1);
    assert_eq!(recovered.applied, LogId { term: 5, index: 2 });
    assert_eq!(recovered.applied_time_ms, NOW_MS + 2);
    assert_eq!(recovered.base, recovered.applied);
    assert_eq!(recovered.state, state(5, Some(7)));
    assert_eq!(process.entry_ids(1), [(5, 3)]);
    assert_eq!(process.get(1, 1).unwrap(), b"x");
}

#[test]
fn an_idle_range_does_not_pin_the_log() {
    let process = Process::with_ranges(&[1, 2]);
    process.log(2, &[Record::HardState(state(9, Some(3)))]);
    let waiting = [put(2, 9, 1, b"waits"), put(2, 9, 2, b"waits too")];
    process.log(2, &as_records(&waiting));
    commit_entries(&process, 1, 0, 100);
    process.flush();
    assert!(segment_count(&process) <= 2, "{}", segment_count(&process));
    let mut objects = process.storage.objects().into_iter();
    let first = objects.find_map(|(object, _)| match object {
        Object::Segment(id) => Some(id),
        _ => None,
    });
    assert!(first.unwrap() > 1, "the first segment is still there");
    for mode in [CrashMode::ProcessKilled, CrashMode::PowerLoss] {
        let survivor = process.storage.after_crash(mode);
        let restarted = Process::start(&survivor);
        assert_eq!(restarted.range(2).entries, waiting);
        assert_eq!(restarted.range(2).state.term, 9);
        assert_eq!(restarted.range(2).state.vote, Some(NodeId(3)));
        assert_eq!(restarted.range(1).applied.index, 100);
        restarted.runtime.kill_all();
    }
}

#[test]
fn overwritten_entries_do_not_reappear_when_a_segment_is_deleted() {
    let process = Process::with_ranges(&[1, 2]);
    // The two overwritten entries are in different segments.
    process.log(2, &as_records(&[put(2, 1, 1, b"dead")]));
    commit_entries(&process, 1, 0, 20);
    process.log(2, &as_records(&[put(2, 1, 2, b"dead")]));
    process.log(2, &as_records(&[put(2, 2, 1, b"alive")]));
    assert!(segment_count(&process) > 1);
    process.flush();
    assert_eq!(segment_count(&process), 1);
    let process = process.kill();
    assert_eq!(process.entry_ids(2), [(2, 1)]);
}

#[test]
fn the_wal_is_trimmed_even_if_no_key_changes() {
    let process = Process::with_ranges(&[1]);
    for index in 1..=2000 {
        process.commit(1, &[no_op(1, index)]);
    }
    process.runtime.run_until_idle();
    process.runtime.advance(Duration::from_secs(3));
    assert!(segment_count(&process) <= 6, "{}", segment_count(&process));
    let process = process.kill();
    assert!(process.range(1).applied.index > 0);
    let last = process.range(1).entries.last().map(|entry| entry.index);
    assert_eq!(last.unwrap_or(process.range(1).applied.index), 2000);
}

#[test]
fn a_large_unapplied_backlog_keeps_its_segments_and_is_not_copied() {
    let process = Process::with_ranges(&[1, 2]);
    for index in 1..=400 {
        process.log(2, &as_records(&[put(2, 1, index, &[1; 500])]));
    }
    let before = process.store.db().stats().log_bytes;
    commit_entries(&process, 1, 0, 5);
    process.flush();
    let written = process.store.db().stats().log_bytes - before;
    assert!(written < 100 << 10, "{written} bytes were written again");
    let process = process.kill();
    assert_eq!(process.entry_ids(2).len(), 400);
}

#[test]
fn compaction_and_flushes_leave_the_store_intact() {
    let process = Process::with_ranges(&[1, 2]);
    let mut upto = 0;
    for _ in 0..6 {
        upto = commit_entries(&process, 1, upto, 50);
        process.flush();
    }
    process.compact();
    process.assert_intact();
    let process = process.restart(CrashMode::PowerLoss);
    assert_eq!(process.range(1).applied.index, upto);
    assert_eq!(process.store.dbsize(), upto);
}

#[test]
fn replicas_destroyed_in_quick_succession_share_one_flush() {
    let process = Process::with_ranges(&[1, 2, 3, 4]);
    for range in 1..=4 {
        commit_entries(&process, range, 0, 3);
    }
    let flushes = || process.store.db().stats().flushes;
    let before = flushes();
    let destroy = |range: RangeId, after_ms| {
        let (store, runtime) = (&process.store, &process.runtime);
        async move {
            runtime.sleep(Duration::from_millis(after_ms)).await;
            store.destroy(range).await.unwrap();
            runtime.monotonic()
        }
    };
    let both = futures_lite::future::zip(destroy(1, 0), destroy(2, 1_000));
    let (first, second) = process.block_on(both);
    assert_eq!(first, second);
    assert_eq!(flushes(), before + 1);
    // A caller that cannot wait for the batch to fill can start it early.
    let expedite = async {
        process.runtime.sleep(Duration::from_millis(100)).await;
        process.store.ranges().expedite_destroys();
    };
    let (third, ()) = process.block_on(futures_lite::future::zip(destroy(3, 0), expedite));
    assert!(third < second + Duration::from_secs(1));
    let process = process.kill();
    assert_eq!(process.recovered.len(), 1);
}

#[test]
fn a_sole_voter_replays_out_of_order_wal_entries_in_index_order() {
    let process = Process::bootstrap(&[5], &single_voter());
    for index in [3, 1, 2] {
        process.log(5, &as_records(&[put(5, 1, index, b"v")]));
    }
    assert_eq!(process.kill().entry_ids(5), [(1, 1), (1, 2), (1, 3)]);
}
