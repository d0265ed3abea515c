//! Range backups: point-in-time consistency, and detecting that a range is unchanged since an earlier backup.

use super::*;
use crate::ring::store::{BackupItem, Position, RangeBackup};
use trilith_redis::command::{Parsed, parse};

type Backup = RangeBackup<FaultyStorage, TestRuntime>;

fn read_all(process: &Process, backup: &mut Backup, max_bytes: usize) -> Vec<BackupItem> {
    let mut items = Vec::new();
    loop {
        let part = process.block_on(backup.next(max_bytes)).unwrap();
        if part.is_empty() {
            return items;
        }
        items.extend(part);
    }
}

fn backup(process: &Process, range: RangeId) -> Backup {
    process.block_on(process.store.backup(range)).unwrap()
}

fn position(term: u64, index: u64) -> Position {
    Position {
        at: LogId { term, index },
        time_ms: NOW_MS + index,
    }
}

fn last_change(process: &Process, range: RangeId) -> Position {
    backup(process, range).last_change()
}

#[test]
fn a_backup_is_unaffected_by_entries_applied_while_it_is_read() {
    let process = Process::with_ranges(&[2, 3]);
    let first: Vec<_> = (1..=50).map(|index| put(2, 1, index, b"first")).collect();
    process.commit(2, &first);
    process.commit(3, &[put(3, 1, 1, b"of another range")]);
    process.flush();
    let mut pinned = backup(&process, 2);
    assert_eq!(pinned.position(), position(1, 50));
    assert_eq!(pinned.key_counts(), (50, 0));
    let first_part = process.block_on(pinned.next(1)).unwrap();
    assert_eq!(first_part.len(), 1, "the smallest part has one key");

    let second = Vec::from_iter((1..=50).map(|n| command(1, 50 + n, &set(2, n + 25, b"second"))));
    process.commit(2, &second);
    process.flush();
    process.compact();
    let mut items = first_part;
    items.extend(read_all(&process, &mut pinned, 300));
    assert_eq!(items.len(), 50);
    assert!(items.is_sorted_by(|a, b| a.key < b.key));
    assert!(items.iter().all(|entry| entry.value == "first"));
    assert!(process.block_on(pinned.next(300)).unwrap().is_empty());
    let items = read_all(&process, &mut backup(&process, 2), 1 << 20);
    assert_eq!(items.len(), 75);
}

#[test]
fn a_backup_keeps_deadlines_and_omits_expired_keys() {
    let process = Process::with_ranges(&[2]);
    let until = |ms: u64| Expiry::Set(Deadline::At((NOW_MS + ms) as i64));
    let entries = [
        command(1, 1, &set_with_expiry(2, 1, b"gone", until(3))),
        command(1, 2, &set_with_expiry(2, 2, b"stays", until(5))),
        command(1, 3, &set(2, 3, b"for ever")),
    ];
    process.commit(2, &entries);
    let mut pinned = backup(&process, 2);
    let counts = pinned.key_counts();
    assert_eq!(counts, (3, 2), "the expired key is still counted");
    let items = read_all(&process, &mut pinned, 1 << 20);
    let found = Vec::from_iter(items.iter().map(|item| (&item.value[..], item.deadline_ms)));
    let expected: [(&[u8], u64); 2] = [(b"stays", NOW_MS + 5), (b"for ever", 0)];
    assert_eq!(found, expected);
}

#[test]
fn only_entries_that_modify_keys_advance_the_last_change() {
    let process = Process::with_ranges(&[2, 3]);
    assert_eq!(last_change(&process, 2), Position::default());
    process.commit(2, &[put(2, 1, 1, b"one"), no_op(1, 2)]);
    assert_eq!(last_change(&process, 2), position(1, 1));
    assert_eq!(backup(&process, 2).position(), position(1, 2));
    // A command without effect.
    let missing = command(1, 3, &Command::Del(vec![key(2, 9)]));
    process.commit(2, &[missing, no_op(2, 4)]);
    assert_eq!(last_change(&process, 2), position(1, 1));
    process.commit(3, &[put(3, 1, 1, b"of another range")]);
    assert_eq!(last_change(&process, 2), position(1, 1));
    process.commit(2, &[command(2, 5, &Command::Del(vec![key(2, 1)]))]);
    assert_eq!(last_change(&process, 2), position(2, 5));
    // FLUSHALL is a change only if the range has keys.
    process.commit(2, &[command(2, 6, &Command::FlushAll)]);
    assert_eq!(last_change(&process, 2), position(2, 5));
    process.commit(2, &[put(2, 2, 7, b"seven")]);
    process.commit(2, &[command(2, 8, &Command::FlushAll)]);
    assert_eq!(last_change(&process, 2), position(2, 8));
}

#[test]
fn no_change_is_missed_after_a_restart() {
    let process = Process::with_ranges(&[2]);
    process.commit(2, &[put(2, 1, 1, b"one"), no_op(1, 2)]);
    process.flush();
    let process = process.kill();
    // After a restart, the last flushed entry counts as the last change.
    assert_eq!(last_change(&process, 2), position(1, 2));
    process.commit(2, &[no_op(1, 3)]);
    assert_eq!(last_change(&process, 2), position(1, 2));
    process.commit(2, &[put(2, 1, 4, b"four")]);
    let process = process.kill();
    let entries = process.range(2).entries.clone();
    process.apply(2, &entries);
    assert_eq!(last_change(&process, 2), position(1, 4));
}

#[test]
fn a_backup_fails_if_its_replica_is_destroyed() {
    let process = Process::with_ranges(&[2]);
    let entries: Vec<_> = (1..=20).map(|index| put(2, 1, index, b"value")).collect();
    process.commit(2, &entries);
    let mut pinned = backup(&process, 2);
    process.block_on(pinned.next(1)).unwrap();
    process.block_on(process.store.destroy(2)).unwrap();
    let error = process.block_on(pinned.next(1)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    for range in [2, META] {
        let error = process.block_on(process.store.backup(range)).err();
        assert_eq!(error.map(|error| error.kind()), Some(ErrorKind::Invalid));
    }
}

#[test]
fn a_large_list_is_backed_up_in_parts_and_never_as_a_string() {
    let process = Process::with_ranges(&[2]);
    for index in 1..=20 {
        let mut args = vec!["RPUSH".into(), key(2, 1)];
        args.resize(252, "element".into());
        let Ok(Parsed::Store(push)) = parse(&mut args) else {
            panic!("no command");
        };
        process.commit(2, &[command(1, index, &push)]);
    }
    let error = process.block_on(backup(&process, 2).next(1)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    let mut pinned = backup(&process, 2);
    assert_eq!(process.block_on(pinned.next_rdb(1)).unwrap().keys, 1);
    process.commit(2, &[command(1, 21, &Command::FlushAll)]);
    process.flush();
    process.compact();
    let parts = std::iter::repeat_with(|| process.block_on(pinned.next_rdb(1)).unwrap().bytes);
    let parts: Vec<Vec<u8>> = parts.take_while(|part| !part.is_empty()).collect();
    assert!(parts.len() >= 4, "{} parts", parts.len());
    assert!(parts.concat() == b"\x07element".repeat(5000));
}
