use super::super::testing::{Row, append, cas, get, history, list, ok, set};
use super::UnknownCause::RepliedUnknown;
use super::*;

const MAX_DELAY_US: u64 = 100;
const ASSUMPTIONS: Assumptions = Assumptions {
    max_delay_us: MAX_DELAY_US,
    has_strong_reads: true,
};

fn disconnected(suspended_us: u64) -> UnknownCause {
    UnknownCause::Disconnected {
        sent_at: 0,
        suspended_us,
    }
}

fn unknown_write(until: u64, op: Op) -> Row {
    (0, Some(until), op, Outcome::Unknown)
}

/// Returns the writes that the first operation has overtaken.
fn overtaken(rows: Vec<Row>, cause: UnknownCause, assumptions: Assumptions) -> Vec<OpId> {
    let found = check(&history(rows), &SortedMap::from([(0, cause)]), assumptions);
    assert!(found.iter().all(|finding| finding.late == 0));
    found.into_iter().map(|finding| finding.overtaken).collect()
}

/// Whether it is a violation if a write that ended at `ended_at` takes effect after one sent at `later_at`. The results for
/// lists and registers must agree.
fn is_violation(cause: UnknownCause, ended_at: u64, later_at: u64) -> bool {
    let on_list = vec![
        unknown_write(ended_at, Op::Append(1, 5)),
        append(later_at, later_at + 1, 1, 6, 1),
        list(900, 901, 1, &[6, 5]),
    ];
    let on_register = vec![
        unknown_write(ended_at, Op::Set(1, 5)),
        set(later_at, later_at + 1, 1, 6),
        get(900, 901, 1, Some(5)),
    ];
    let found = overtaken(on_list, cause, ASSUMPTIONS);
    assert_eq!(found, overtaken(on_register, cause, ASSUMPTIONS));
    found == [1]
}

#[test]
fn a_write_must_not_overtake_writes_sent_after_its_unknown_reply() {
    assert!(is_violation(RepliedUnknown, 10, 11));
    assert!(!is_violation(RepliedUnknown, 10, 9));
}

#[test]
fn a_client_that_times_out_after_the_deadline_is_not_overtaken() {
    assert!(is_violation(disconnected(0), 120, 121));
    // The client was still waiting.
    assert!(!is_violation(disconnected(0), 120, 110));
}

#[test]
fn a_client_that_times_out_sooner_can_be_overtaken_until_the_deadline() {
    assert!(!is_violation(disconnected(0), 10, 11));
    assert!(!is_violation(disconnected(0), 10, MAX_DELAY_US - 1));
    assert!(is_violation(disconnected(0), 10, MAX_DELAY_US));
}

#[test]
fn a_node_suspension_extends_the_deadline() {
    assert!(!is_violation(disconnected(50), 120, 149));
    assert!(is_violation(disconnected(50), 120, 150));
}

#[test]
fn a_write_may_become_visible_late_if_it_precedes_the_later_ones() {
    let rows = vec![
        unknown_write(10, Op::Append(1, 5)),
        list(200, 201, 1, &[]),
        append(300, 301, 1, 6, 2),
        list(400, 401, 1, &[5, 6]),
    ];
    assert_eq!(overtaken(rows, RepliedUnknown, ASSUMPTIONS), []);
}

#[test]
fn register_violation_requires_an_acknowledged_later_write() {
    for later in [
        set(20, 45, 1, 6),
        (20, Some(21), Op::Set(1, 6), Outcome::Unknown),
        ok(20, 21, cas(1, None, 6), Reply::Swapped(false)),
        set(20, 21, 2, 6),
    ] {
        let late = unknown_write(10, Op::Set(1, 5));
        let rows = vec![late, later, get(40, 41, 1, Some(5))];
        assert_eq!(overtaken(rows, RepliedUnknown, ASSUMPTIONS), []);
    }
}

#[test]
fn only_lists_are_checked_if_reads_may_be_stale() {
    let both = |value| Op::Multi(vec![Op::Set(1, value), Op::Append(2, value)]);
    let done = Reply::Many(vec![Reply::Done, Reply::Length(1)]);
    let found = |key, value, has_strong_reads| {
        let scan = Reply::Scan(SortedMap::from([(key, value)]));
        let rows = vec![
            unknown_write(10, both(5)),
            ok(20, 21, both(6), done.clone()),
            ok(30, 31, Op::Scan, scan),
        ];
        let assumptions = Assumptions {
            has_strong_reads,
            ..ASSUMPTIONS
        };
        overtaken(rows, RepliedUnknown, assumptions)
    };
    assert_eq!(found(1, Value::Register(5), true), [1]);
    assert_eq!(found(1, Value::Register(5), false), []);
    assert_eq!(found(2, Value::List(vec![6, 5]), false), [1]);
}
