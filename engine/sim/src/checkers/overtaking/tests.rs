use super::super::testing::{append, get, history, list, ok, set};
use super::*;

type Line = (u64, Option<u64>, Op, Outcome);

const BOUND_US: u64 = 100;
const RULES: Rules = Rules {
    bound_us: BOUND_US,
    trusts_reads: true,
};

fn gave_up(suspended_us: u64) -> Doubt {
    Doubt::Unanswered {
        sent_at: 0,
        suspended_us,
    }
}

fn doubtful(until: u64, op: Op) -> Line {
    (0, Some(until), op, Outcome::Unknown)
}

/// The writes that the first operation has overtaken.
fn overtaken(lines: Vec<Line>, doubt: Doubt, rules: Rules) -> Vec<OpId> {
    let found = check(&history(lines), &SortedMap::from([(0, doubt)]), rules);
    assert!(found.iter().all(|it| it.late == 0));
    found.into_iter().map(|it| it.overtaken).collect()
}

/// Whether it is a violation that a write which ended at one time follows one that was sent at another. Lists and registers
/// must agree.
fn is_violation(doubt: Doubt, ended_at: u64, later_at: u64) -> bool {
    let on_list = vec![
        doubtful(ended_at, Op::Append(1, 5)),
        append(later_at, later_at + 1, 1, 6, 1),
        list(900, 901, 1, &[6, 5]),
    ];
    let on_register = vec![
        doubtful(ended_at, Op::Set(1, 5)),
        set(later_at, later_at + 1, 1, 6),
        get(900, 901, 1, Some(5)),
    ];
    let [one, other] = [on_list, on_register].map(|lines| overtaken(lines, doubt, RULES));
    assert_eq!(one, other);
    one == [1]
}

#[test]
fn a_write_that_was_answered_unknown_overtakes_nothing_that_is_sent_afterwards() {
    assert!(is_violation(Doubt::Answered, 10, 11));
    assert!(!is_violation(Doubt::Answered, 10, 9));
}

#[test]
fn a_client_that_gives_up_after_the_bound_is_not_overtaken() {
    assert!(is_violation(gave_up(0), 120, 121));
    // It was still waiting.
    assert!(!is_violation(gave_up(0), 120, 110));
}

#[test]
fn a_client_that_gives_up_sooner_can_be_overtaken_until_the_bound() {
    assert!(!is_violation(gave_up(0), 10, 11));
    assert!(!is_violation(gave_up(0), 10, BOUND_US - 1));
    assert!(is_violation(gave_up(0), 10, BOUND_US));
}

#[test]
fn a_suspension_that_the_client_has_sat_out_extends_the_bound() {
    assert!(!is_violation(gave_up(50), 120, 149));
    assert!(is_violation(gave_up(50), 120, 150));
}

#[test]
fn a_write_may_become_visible_late_if_it_precedes_the_later_ones() {
    let lines = vec![
        doubtful(10, Op::Append(1, 5)),
        list(200, 201, 1, &[]),
        append(300, 301, 1, 6, 2),
        list(400, 401, 1, &[5, 6]),
    ];
    assert_eq!(overtaken(lines, Doubt::Answered, RULES), []);
}

#[test]
fn a_register_shows_nothing_unless_the_later_write_has_certainly_taken_effect() {
    let failed_swap = Op::Cas {
        key: 1,
        expected: None,
        value: 6,
    };
    for later in [
        set(20, 45, 1, 6),
        (20, Some(21), Op::Set(1, 6), Outcome::Unknown),
        ok(20, 21, failed_swap, Reply::Swapped(false)),
        set(20, 21, 2, 6),
    ] {
        let lines = vec![doubtful(10, Op::Set(1, 5)), later, get(40, 41, 1, Some(5))];
        assert_eq!(overtaken(lines, Doubt::Answered, RULES), []);
    }
}

#[test]
fn only_lists_count_where_reads_may_be_stale() {
    let both = |value| Op::Multi(vec![Op::Set(1, value), Op::Append(2, value)]);
    let done = Reply::Many(vec![Reply::Done, Reply::Length(1)]);
    let found = |key, value, trusts_reads| {
        let scan = Reply::Scan(SortedMap::from([(key, value)]));
        let lines = vec![
            doubtful(10, both(5)),
            ok(20, 21, both(6), done.clone()),
            ok(30, 31, Op::Scan, scan),
        ];
        let rules = Rules {
            trusts_reads,
            ..RULES
        };
        overtaken(lines, Doubt::Answered, rules)
    };
    assert_eq!(found(1, Value::Register(5), true), [1]);
    assert_eq!(found(1, Value::Register(5), false), []);
    assert_eq!(found(2, Value::List(vec![6, 5]), false), [1]);
}
