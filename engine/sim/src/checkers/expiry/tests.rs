use super::super::history::Outcome;
use super::super::testing::{Row, deleted, get, history, ok, set, unknown};
use super::*;

const MS: u64 = 1000;

fn expiring(value: u64) -> Op {
    let (key, ttl_ms) = (0, 10);
    Op::SetWithTtl { key, value, ttl_ms }
}

/// A write in the first millisecond, with a TTL of 10 ms.
fn initial_write() -> Row {
    ok(0, MS, expiring(5), Reply::Done)
}

fn ttl(from: u64, to: u64, left: Ttl) -> Row {
    ok(from, to, Op::Ttl(0), Reply::Ttl(left))
}

fn steady_clock(tolerance_us: u64) -> Clock<'static> {
    Clock {
        steps: &[],
        tolerance_us,
    }
}

fn violations(rows: Vec<Row>) -> Vec<ExpiryViolation> {
    check(&history(rows), steady_clock(MS))
}

fn resurrections(rows: Vec<Row>) -> Vec<(OpId, OpId)> {
    let violations = check(&history(rows), steady_clock(u64::MAX));
    let ops = |violation| match violation {
        ExpiryViolation::Resurrected {
            key: 0,
            absent_read,
            present_read,
        } => (absent_read, present_read),
        other => panic!("{other:?}"),
    };
    violations.into_iter().map(ops).collect()
}

#[test]
fn timely_expiry_is_accepted() {
    let rows = vec![
        initial_write(),
        get(5 * MS, 6 * MS, 0, Some(5)),
        ttl(6 * MS, 7 * MS, Ttl::RemainingMs(4)),
        get(12 * MS, 13 * MS, 0, None),
        ttl(14 * MS, 15 * MS, Ttl::Missing),
    ];
    assert_eq!(violations(rows), []);
}

#[test]
fn an_expired_key_must_not_reappear() {
    let rows = |later_read| vec![initial_write(), get(20 * MS, 21 * MS, 0, None), later_read];
    let value = get(22 * MS, 23 * MS, 0, Some(5));
    assert_eq!(resurrections(rows(value)), [(1, 2)]);
    let time_left = ttl(22 * MS, 23 * MS, Ttl::RemainingMs(1));
    assert_eq!(resurrections(rows(time_left)), [(1, 2)]);
    let concurrent = get(20 * MS, 23 * MS, 0, Some(5));
    assert_eq!(resurrections(rows(concurrent)), []);
}

#[test]
fn a_new_write_recreates_the_key_only_with_the_new_value() {
    let rows = |value| {
        vec![
            initial_write(),
            get(20 * MS, 21 * MS, 0, None),
            ok(22 * MS, 23 * MS, expiring(6), Reply::Done),
            get(24 * MS, 25 * MS, 0, Some(value)),
        ]
    };
    assert_eq!(resurrections(rows(6)), []);
    assert_eq!(resurrections(rows(5)), [(1, 3)]);
}

#[test]
fn a_write_with_unknown_outcome_may_apply_late_but_only_once() {
    let late = vec![
        unknown(0, expiring(5)),
        get(2, 3, 0, None),
        get(4, 5, 0, Some(5)),
    ];
    assert_eq!(resurrections(late.clone()), []);
    let twice = [late, vec![get(6, 7, 0, None), get(8, 9, 0, Some(5))]].concat();
    assert_eq!(resurrections(twice), [(3, 4)]);
}

#[test]
fn a_rejected_write_does_not_recreate_the_key() {
    let rejected = (22, Some(23), expiring(6), Outcome::Failed);
    let rows = vec![
        ok(0, 1, expiring(5), Reply::Done),
        get(20, 21, 0, None),
        rejected,
        ttl(24, 25, Ttl::RemainingMs(1)),
    ];
    assert_eq!(resurrections(rows), [(1, 3)]);
}

#[test]
fn late_expiry_is_reported() {
    let rows = |at| vec![initial_write(), get(at, at + 1, 0, Some(5))];
    assert_eq!(violations(rows(12 * MS)), []);
    let overdue = ExpiryViolation::ExpiredLate {
        key: 0,
        write: 0,
        present_read: 1,
    };
    assert_eq!(violations(rows(12 * MS + 1)), [overdue]);
    let with_unknown = vec![unknown(0, expiring(5)), get(90 * MS, 91 * MS, 0, Some(5))];
    assert_eq!(violations(with_unknown), []);
}

#[test]
fn early_expiry_is_reported() {
    let rows = |at| vec![initial_write(), get(at - 1, at, 0, None)];
    assert_eq!(violations(rows(9 * MS)), []);
    let vanished = ExpiryViolation::ExpiredEarly {
        key: 0,
        write: 0,
        absent_read: 1,
    };
    assert_eq!(violations(rows(9 * MS - 1)), [vanished]);
    let concurrent = vec![
        ok(0, 9 * MS, expiring(5), Reply::Done),
        get(MS, 2 * MS, 0, None),
    ];
    assert_eq!(violations(concurrent), []);
    let read = get(5 * MS, 6 * MS, 0, None);
    let with_delete = |from| vec![initial_write(), deleted(from, 4 * MS, 0), read.clone()];
    assert_eq!(violations(with_delete(3 * MS)), []);
    assert_eq!(violations(with_delete(0)), []);
}

#[test]
fn a_value_overwritten_without_a_ttl_must_not_expire() {
    let rows = vec![
        initial_write(),
        set(2 * MS, 3 * MS, 0, 6),
        get(50 * MS, 51 * MS, 0, None),
    ];
    let vanished = ExpiryViolation::ExpiredEarly {
        key: 0,
        write: 1,
        absent_read: 2,
    };
    assert_eq!(violations(rows), [vanished]);
}

#[test]
fn keys_without_a_ttl_are_not_checked() {
    let rows = vec![set(0, 1, 0, 5), get(2, 3, 0, None), get(4, 5, 0, Some(5))];
    assert_eq!(violations(rows), []);
}

#[test]
fn deadlines_account_for_clock_steps() {
    let count = |at_us, offset_us, read: Row| {
        let steps = &[ClockStep {
            at_us,
            adopted_by_us: at_us,
            offset_us,
        }];
        let write = ok(10 * MS, 11 * MS, expiring(5), Reply::Done);
        let clock = Clock {
            steps,
            tolerance_us: MS,
        };
        check(&history(vec![write, read]), clock).len()
    };
    let read = |at_ms, value| get(at_ms * MS, at_ms * MS + 1, 0, value);
    let hour_us = 3_600_000_000;
    // A clock step before the write changes nothing.
    for offset_us in [hour_us, -hour_us] {
        assert_eq!(count(MS, offset_us, read(15, None)), 1);
        assert_eq!(count(MS, offset_us, read(30, Some(5))), 1);
    }
    // A clock step after the write shortens or lengthens the key's lifetime.
    assert_eq!(count(12 * MS, hour_us, read(15, None)), 0);
    assert_eq!(count(12 * MS, hour_us, read(15, Some(5))), 1);
    assert_eq!(count(12 * MS, -hour_us, read(30, Some(5))), 0);
}
