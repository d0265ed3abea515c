//! Tests of in-place overwrites.

use super::*;

#[test]
fn an_overwrite_accepts_any_value_that_fits_and_preserves_adjacent_records() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    let addr = set.write_with_slack(&put(b"key", 1, &[1; 20]), 16).unwrap();
    memory.publish(hash_key(b"key"), addr).unwrap();
    apply(&mut set, &put(b"next", 2, b"neighbour"));
    for (seq, len) in (3..).zip([40, 0, 33, 1, 40]) {
        let value = vec![seq as u8; len];
        let outcome = overwrite(&mut set, &put(b"key", seq, &value), 0);
        assert_eq!(outcome, OverwriteResult::Done);
        assert_eq!(get(&memory, b"key"), Some((seq, Kind::PUT, value)));
        assert_eq!(get(&memory, b"next").unwrap().2, b"neighbour");
        assert_eq!(set.chunks().records().count(), 2);
    }
    let outcome = overwrite(&mut set, &put(b"key", 9, &[0; 41]), 0);
    assert_eq!(outcome, OverwriteResult::Resized);
}

#[test]
fn an_overwrite_sets_a_deadline_only_if_the_record_has_a_deadline_word() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    let with_deadline = |key, seq, deadline_ms| Record {
        deadline_ms,
        ..put(key, seq, b"value")
    };
    apply(&mut set, &with_deadline(b"plain", 1, 0));
    let outcome = overwrite(&mut set, &with_deadline(b"plain", 2, 5), 0);
    assert_eq!(outcome, OverwriteResult::Declined);
    apply(&mut set, &with_deadline(b"timed", 3, 5));
    for (seq, deadline_ms) in [(4, 0), (5, 9)] {
        let record = with_deadline(b"timed", seq, deadline_ms);
        assert_eq!(overwrite(&mut set, &record, 0), OverwriteResult::Done);
        assert_eq!(set.chunks().records().last().unwrap().1, record);
    }
}

#[test]
fn records_that_are_pinned_or_in_another_memtable_are_not_overwritten() {
    let memory = small_memory();
    let (mut frozen, mut active) = (memory.chunk_set(), memory.chunk_set());
    apply(&mut frozen, &put(b"old", 1, b"one"));
    apply(&mut active, &put(b"new", 2, b"two"));
    for (key, floor) in [(b"old", 0), (b"new", 2), (b"nil", 0)] {
        let outcome = overwrite(&mut active, &put(key, 3, b"six"), floor);
        assert_eq!(outcome, OverwriteResult::Declined);
    }
    assert_eq!(get(&memory, b"old").unwrap().2, b"one");
    assert_eq!(get(&memory, b"new").unwrap().2, b"two");
}

#[test]
fn a_value_that_may_be_overwritten_cannot_be_borrowed() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    let addr = set.write(&put(b"key", 5, b"value")).unwrap();
    assert_eq!(set.chunks().record(addr, 5).value, b"value");
    assert_eq!(set.chunks().record(addr, 4), put(b"key", 5, b""));
}
