//! Catch-up of lagging replicas: the retained WAL, resumable snapshots, and digests of spans.

use super::replace::{snapshot_header, snapshot_parts, snapshot_source, store_part};
use super::*;
use crate::ring::effect::LogRequest;
use crate::ring::message::ScrubSpan;

/// Reads as many of range 8's entries `from..=upto` as the retained WAL has.
fn read_log(process: &Process, from: u64, upto: u64) -> Vec<Arc<Entry>> {
    let mut entries: Vec<Arc<Entry>> = Vec::new();
    while from + entries.len() as u64 <= upto {
        let request = LogRequest {
            to: NODE,
            term: 0,
            from: from + entries.len() as u64,
            upto,
            max_bytes: 3_000,
            ignores_scan_limit: true,
        };
        let Some(found) = process.block_on(process.store.read_log(8, request)) else {
            break;
        };
        let term_before = entries.last().map(|last| last.term);
        assert!(term_before.is_none_or(|term| term == found.term_before));
        entries.extend(found.entries);
    }
    entries
}

/// Commits entries to ranges 8 and 9, across many segments and flushes. Some are first logged in an earlier term.
fn write_log(process: &Process, retention: u64) -> Vec<Arc<Entry>> {
    process.store.ranges().set_log_retention(retention);
    let mut entries = Vec::new();
    for index in 1..=300_u64 {
        let term = 2 + index / 10;
        if index.is_multiple_of(10) {
            let stale = [index, index + 1].map(|index| put(8, term - 1, index, b"stale"));
            process.log(8, &as_records(&stale));
            process.log(8, &[Record::Truncate(index)]);
        }
        entries.push(put(8, term, index, &[index as u8; 200]));
        process.log(8, &as_records(&entries[entries.len() - 1..]));
        process.commit(9, &[put(9, 1, index, b"another range")]);
        if index.is_multiple_of(70) {
            // The flush logs the unapplied entry again.
            process.flush();
        }
        process.apply(8, &entries[entries.len() - 1..]);
    }
    process.flush();
    entries
}

fn table_count(process: &Process) -> usize {
    let objects = process.storage.objects().into_iter();
    let tables = objects.filter(|(object, _)| matches!(object, Object::Table(_)));
    tables.count()
}

#[test]
fn the_retained_log_returns_flushed_entries_but_not_truncated_ones() {
    let process = Process::with_ranges(&[8, 9]);
    let entries = write_log(&process, 1 << 20);
    for from in [1, 2, 10, 11, 70, 71, 299] {
        assert_eq!(read_log(&process, from, 300), entries[from as usize - 1..]);
    }
    assert_eq!(read_log(&process, 5, 20), entries[4..20]);
}

#[test]
fn the_retained_log_is_bounded_and_dropped_when_the_disk_is_full() {
    let process = Process::with_ranges(&[8, 9]);
    let entries = write_log(&process, 30_000);
    let ranges = process.store.ranges();
    assert!((10_000..30_000).contains(&ranges.retained_log_bytes()));
    assert_eq!(read_log(&process, 1, 300), []);
    assert_eq!(read_log(&process, 260, 300), entries[259..]);
    process.storage.set_full(true);
    let records = as_records(&[put(8, 40, 301, b"no room")]);
    process.log_in_background(8, &records, Durability::Synced);
    process.sleep_ms(100);
    assert_eq!(ranges.retained_log_bytes(), 0);
}

#[test]
fn entries_from_before_a_restart_are_read_back() {
    let process = Process::with_ranges(&[8]);
    let entries: Vec<_> = (1..=100).map(|index| put(8, 1, index, b"x")).collect();
    process.commit(8, &entries);
    let process = process.kill();
    process.apply(8, &entries);
    assert_eq!(read_log(&process, 3, 100), entries[2..]);
}

#[test]
fn parts_belong_to_one_snapshot_and_are_stored_in_order() {
    let (at, parts) = snapshot_parts(&snapshot_source(), 8, 1000);
    let process = Process::with_ranges(&[8]);
    let store = |id, number: usize| store_part(&process, 8, (id, number), &parts[number], false);
    for (id, number, next) in [
        (1, 1, 0),
        (1, 0, 1),
        (1, 2, 1),
        (2, 1, 0),
        (1, 1, 2),
        (1, 0, 2),
        (2, 0, 1),
        (1, 2, 0),
    ] {
        assert_eq!(store(id, number).unwrap(), Some(next), "{id} {number}");
    }
    let install = process.install(8, &snapshot_header(2, at), state(1, None));
    assert_eq!(install.unwrap_err().kind(), ErrorKind::Invalid);
    for part in [&parts[0], &Bytes::from_static(b"no part")] {
        let error = store_part(&process, 8, (2, 1), part, false).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corrupt);
    }
    assert_eq!(process.kill().range(8).state.term, 0);
}

/// Options with SSTables so small that a snapshot needs several.
fn small_tables() -> Options {
    Options {
        memtable_bytes: Some(4096),
        compress: false,
        ..options(Sync::EverySecond)
    }
}

#[test]
fn a_snapshot_resumes_after_a_crash_and_stays_invisible_until_it_is_installed() {
    let snapshot_source = snapshot_source();
    let (at, all_parts) = snapshot_parts(&snapshot_source, 8, 700);
    for crash_at in [1, 5, 12, all_parts.len() - 1] {
        let target = Process::with_ranges(&[8, 9]);
        target.commit(8, &[command(1, 1, &set(8, 500, b"old"))]);
        target.flush();
        let target = target.restart_with(CrashMode::ProcessKilled, small_tables());
        for (number, part) in all_parts[..crash_at].iter().enumerate() {
            store_part(&target, 8, (7, number), part, false).unwrap();
            target.commit(9, &[put(9, 1, number as u64 + 1, &[9; 900])]);
        }
        let target = target.restart_with(CrashMode::PowerLoss, small_tables());
        let store = |number: usize| {
            let is_last = number + 1 == all_parts.len();
            store_part(&target, 8, (7, number), &all_parts[number], is_last)
        };
        let mut next = store(crash_at).unwrap();
        assert!(
            next.is_none_or(|next| next as usize + 8 > crash_at),
            "{next:?} of {crash_at}"
        );
        while let Some(number) = next {
            next = store(number as usize).unwrap();
        }
        assert_eq!(target.get(8, 1), None);
        assert_eq!(target.get(8, 500).unwrap(), b"old");
        let before = target.block_on(target.store.open_snapshot(8)).unwrap();
        let head = snapshot_header(7, at);
        target.install(8, &head, state(6, None)).unwrap();
        let pinned = target.block_on(target.store.read_snapshot_part(&before, 0, 1 << 20));
        assert!(pinned.unwrap().0.ends_with(b"old"));
        drop(before);
        let check = |target: &Process| {
            assert_eq!(snapshot_parts(target, 8, 700).1, all_parts);
            assert_eq!(target.get(8, 500), None);
            assert_eq!(target.get(8, 2).unwrap(), [2; 9000]);
            let counts = |process: &Process| process.store.ranges().counts(8);
            assert_eq!(counts(target), counts(&snapshot_source));
            target.assert_intact();
        };
        check(&target);
        let target = target.kill();
        check(&target);
        assert_eq!(target.store.receiving_ranges(), []);
        target.compact();
        check(&target);
    }
}

#[test]
fn an_abandoned_snapshot_leaves_no_files() {
    let (_, all_parts) = snapshot_parts(&snapshot_source(), 8, 700);
    let target = Process::with_ranges(&[8]);
    let target = target.restart_with(CrashMode::ProcessKilled, small_tables());
    let store_partially = |target: &Process, id| {
        for (number, part) in all_parts[..20].iter().enumerate() {
            store_part(target, 8, (id, number), part, false).unwrap();
        }
        table_count(target)
    };
    assert_eq!(store_partially(&target, 1), store_partially(&target, 2));
    let target = target.kill();
    assert!(table_count(&target) > 1 && target.store.receiving_ranges() == [8]);
    let discard = target.store.discard_snapshot_parts(8);
    target.block_on(discard).unwrap();
    assert_eq!(table_count(&target), 0);
    assert_eq!(target.kill().store.receiving_ranges(), []);
}

#[test]
fn scrub_digests_cover_every_key_and_locate_a_mismatch() {
    let digests_of = |process: &Process| {
        let snapshot = process.block_on(process.store.open_snapshot(8)).unwrap();
        let (mut digests, mut from) = (Vec::new(), Bytes::new());
        loop {
            let max_bytes = 2_000;
            let span = ScrubSpan { from, max_bytes };
            let digest = process.store.digest(&snapshot, &span);
            let (digest, next) = process.block_on(digest).unwrap();
            digests.push(digest);
            if next.is_empty() {
                return digests;
            }
            from = next;
        }
    };
    let expected = digests_of(&snapshot_source());
    assert!(expected.len() > 8);
    for n in 4..=60 {
        let other = snapshot_source();
        other.commit(8, &[command(2, 61, &set(8, n, &[0; 300]))]);
        let digests = digests_of(&other);
        let differing = digests.iter().zip(&expected).filter(|(a, b)| a != b);
        assert_eq!(differing.count(), 1, "{n}");
    }
}
