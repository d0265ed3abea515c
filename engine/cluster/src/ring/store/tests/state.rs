//! Tests of the effects of applied entries, and of their visibility to reads.

use super::*;
use crate::ring::store::{LOST_WRITES_FILE, SweepCursor};

fn expiring_entry(range: RangeId, index: u64, at_ms: u64) -> Arc<Entry> {
    let expiry = Expiry::Set(Deadline::At(at_ms as i64));
    command(1, index, &set_with_expiry(range, index, b"short", expiry))
}

#[test]
fn a_clear_affects_only_its_range() {
    let process = Process::with_ranges(&[3, 4]);
    for range in [3, 4] {
        let entries: Vec<_> = (1..=3).map(|index| put(range, 1, index, b"x")).collect();
        process.commit(range, &entries);
    }
    assert_eq!(process.store.dbsize(), 6);
    process.commit(3, &[command(1, 4, &Command::FlushAll)]);
    assert_eq!(process.store.dbsize(), 3);
    assert_eq!(process.get(3, 1), None);
    assert_eq!(process.get(4, 1).unwrap(), b"x");
    process.flush();
    let process = process.kill();
    assert_eq!(process.store.dbsize(), 3);
}

#[test]
fn key_counts_are_exact_after_a_crash_between_flushes() {
    let mut process = Process::with_ranges(&[3, 4]);
    let mut entries = [Vec::new(), Vec::new()];
    for index in 1..=40 {
        for range in [3, 4] {
            let entry = put(range, 1, index, &[1; 100]);
            process.commit(range, std::slice::from_ref(&entry));
            entries[range as usize - 3].push(entry);
        }
        if index % 9 == 0 {
            process.flush();
        }
        if index % 7 == 0 {
            process = process.kill();
            for range in [3, 4] {
                let applied = process.range(range).applied.index as usize;
                let range_entries = &entries[range as usize - 3];
                assert_eq!(process.range(range).entries, range_entries[applied..]);
                process.apply(range, &range_entries[applied..]);
            }
        }
        assert_eq!(process.store.dbsize(), 2 * index);
    }
}

#[test]
fn reads_use_the_callers_time_and_expired_keys_are_listed_for_removal() {
    let process = Process::with_ranges(&[6]);
    process.commit(
        6,
        &[expiring_entry(6, 1, NOW_MS + 500), put(6, 1, 2, b"long")],
    );
    let get = Command::Get(key(6, 1));
    let read = |now_ms| process.block_on(process.store.read(&get, now_ms)).unwrap();
    assert_eq!(read(NOW_MS + 499), Reply::Bulk("short".into()));
    assert_eq!(read(NOW_MS + 500), Reply::Null);
    let expired = |now_ms| {
        let mut cursor = SweepCursor::default();
        let due = process.block_on(process.store.next_removals(6, &mut cursor, now_ms));
        due.unwrap().0.pop()
    };
    assert_eq!(expired(NOW_MS + 499), None);
    let keys = |now_ms| process.keys(6, now_ms);
    assert_eq!(keys(NOW_MS + 499).len(), 2);
    assert_eq!(keys(NOW_MS + 500), [(key(6, 2), Type::String)]);
    let payload = expired(NOW_MS + 500).unwrap();
    let removal = Arc::new(Entry {
        time_ms: NOW_MS + 500,
        ..(*entry(1, 3, Content::Command(payload))).clone()
    });
    process.commit(6, &[removal]);
    assert_eq!(process.store.dbsize(), 1);
    assert_eq!(expired(NOW_MS + 600), None);
}

/// Starting each batch at the first deadline would scan the tombstones of all earlier batches.
#[test]
fn a_sweep_never_visits_a_deadline_twice() {
    let process = Process::with_ranges(&[6]);
    let deadline_ms = |index| NOW_MS + 5_000 + index / 1_000;
    let entries = (1..1_200).map(|index| expiring_entry(6, index, deadline_ms(index)));
    process.commit(6, &entries.collect::<Vec<_>>());
    let batches = |from_ms| {
        let mut cursor = SweepCursor::from_deadline(from_ms);
        let next = || {
            let due = process.block_on(process.store.next_removals(6, &mut cursor, NOW_MS + 6_000));
            due.unwrap().0.pop()
        };
        std::iter::from_fn(next).take(10).count()
    };
    let counts = [5_000, 5_001, 5_002].map(|ms| batches(NOW_MS + ms));
    assert_eq!(counts, [3, 1, 0]);
}

#[test]
fn the_read_path_rejects_write_commands() {
    let process = Process::with_ranges(&[6]);
    let read = process.block_on(process.store.read(&set(6, 1, b"x"), NOW_MS));
    assert_eq!(read.unwrap_err().kind(), ErrorKind::Invalid);
}

#[test]
fn applying_meta_entries_updates_and_persists_the_meta_state() {
    let process = Process::with_ranges(&[META]);
    let add = |index, bytes: &'static [u8]| entry(1, index, Content::Command(bytes.into()));
    let entries = [add(1, b"a"), no_op(1, 2), add(3, b"b")];
    let apply = |state: Option<Bytes>, entry: &Entry| {
        let Content::Command(payload) = &entry.content else {
            panic!("not a command")
        };
        let state = [&state.unwrap_or_default()[..], payload].concat();
        Ok((state.into(), Reply::Int(entry.index as i64)))
    };
    process.log(META, &as_records(&entries));
    let replies = process.block_on(process.store.apply_meta(&entries, apply));
    assert_eq!(replies.unwrap(), [(1, Reply::Int(1)), (3, Reply::Int(3))]);
    let meta = |process: &Process| process.block_on(process.store.meta()).unwrap();
    assert_eq!(meta(&process).unwrap(), b"ab"[..]);
    process.flush();
    let process = process.kill();
    assert_eq!(process.range(META).applied.index, 3);
    assert_eq!(meta(&process).unwrap(), b"ab"[..]);
    assert_eq!(process.store.dbsize(), 0);
}

fn save_lost_writes(process: &Process, entries: &[Arc<Entry>]) {
    let last_common = LogId { term: 1, index: 1 };
    let write = process.store.save_lost_writes(6, entries, last_common);
    process.block_on(write).unwrap();
}

#[test]
fn lost_writes_are_recorded_in_readable_form() {
    let process = Process::with_ranges(&[6]);
    let lost = |process: &Process| process.block_on(process.store.lost_writes()).unwrap();
    assert!(lost(&process).is_empty());
    let entries = [put(6, 1, 2, b"gone"), no_op(1, 3)];
    save_lost_writes(&process, &entries);
    let process = process.restart(CrashMode::PowerLoss);
    save_lost_writes(&process, &entries[1..]);
    let lines = lost(&process);
    assert_eq!(lines.len(), 3);
    assert!(lines[0].starts_with("range 6 index 2 term 1 time 1700000000002 behind 1@1: "));
    assert!(lines[0].contains("gone"), "{}", lines[0]);
}

#[test]
fn lost_writes_are_recorded_after_a_failed_sync_of_their_file() {
    let process = Process::with_ranges(&[6]);
    save_lost_writes(&process, &[put(6, 1, 2, b"first")]);
    let file = Object::Archive(LOST_WRITES_FILE.into());
    let plan = Plan::new().once(When::kind(OpKind::SettleSynced).of(file), Fault::Fail);
    process.storage.set_plan(plan);
    save_lost_writes(&process, &[put(6, 1, 3, b"second")]);
    save_lost_writes(&process, &[put(6, 1, 4, b"third")]);
    let process = process.restart(CrashMode::PowerLoss);
    let lines = process.block_on(process.store.lost_writes()).unwrap();
    let has = |line: &String, word| line.contains(word);
    assert!(has(&lines[0], "first") && has(&lines[1], "second") && has(&lines[2], "third"));
    assert_eq!(lines.len(), 3);
}
