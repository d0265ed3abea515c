use super::super::super::history::{Op, Outcome, Reply, Value};
use super::super::super::testing::{append, cas, get, incr, list, ok, scan, set, unknown};
use super::*;

#[track_caller]
fn assert_linearizable(rows: impl Into<Vec<Row>>) {
    assert_eq!(cross_check(&history(rows.into())), None);
}

#[track_caller]
fn assert_violation(rows: impl Into<Vec<Row>>) {
    assert!(cross_check(&history(rows.into())).is_some());
}

fn multi(from: u64, to: u64, parts: Vec<(Op, Reply)>) -> Row {
    let (ops, replies) = parts.into_iter().unzip();
    ok(from, to, Op::Multi(ops), Reply::Many(replies))
}

fn set_both(from: u64, to: u64, value: u64) -> Row {
    let parts = [0, 1].map(|key| (Op::Set(key, value + u64::from(key)), Reply::Done));
    multi(from, to, parts.to_vec())
}

#[test]
fn a_sequential_read_must_return_the_last_write() {
    assert_linearizable([set(0, 1, 0, 5), get(2, 3, 0, Some(5))]);
    assert_violation([set(0, 1, 0, 5), get(2, 3, 0, Some(6))]);
    assert_violation([set(0, 1, 0, 5), get(2, 3, 0, None)]);
}

#[test]
fn a_stale_read_is_a_violation_and_a_concurrent_one_is_not() {
    let rows = |read_from| {
        let read = get(read_from, 9, 0, Some(5));
        [set(0, 1, 0, 5), set(2, 6, 0, 6), read]
    };
    assert_linearizable(rows(4));
    assert_violation(rows(7));
}

#[test]
fn reads_must_be_monotonic_during_a_concurrent_write() {
    let rows = |first, second| {
        vec![
            set(0, 1, 0, 5),
            set(2, 20, 0, 6),
            get(3, 4, 0, Some(first)),
            get(5, 6, 0, Some(second)),
        ]
    };
    assert_linearizable(rows(5, 6));
    assert_violation(rows(6, 5));
}

#[test]
fn reading_a_future_write_is_a_violation() {
    assert_violation([get(0, 1, 0, Some(5)), set(2, 3, 0, 5)]);
    assert_violation([get(0, 1, 0, Some(5)), unknown(2, Op::Set(0, 5))]);
}

#[test]
fn a_lost_update_is_a_violation() {
    assert_linearizable([incr(0, 9, 100, 2), incr(0, 9, 100, 1)]);
    assert_violation([incr(0, 9, 100, 1), incr(0, 9, 100, 1)]);
    assert_violation([
        append(0, 1, 200, 4, 1),
        append(2, 3, 200, 5, 2),
        list(4, 5, 200, &[5]),
    ]);
    let swap = |expected, value| ok(0, 9, cas(0, expected, value), Reply::Swapped(true));
    assert_linearizable([swap(None, 1), swap(Some(1), 2)]);
    assert_violation([swap(None, 1), swap(None, 2)]);
}

#[test]
fn cas_fails_only_if_the_value_differs() {
    let failed = |from, to, expected| ok(from, to, cas(0, expected, 9), Reply::Swapped(false));
    assert_linearizable([set(0, 1, 0, 5), failed(2, 3, Some(4))]);
    assert_violation([set(0, 1, 0, 5), failed(2, 3, Some(5))]);
    // A write that no operation read explains the failure.
    let unread_write = unknown(0, Op::Set(0, 7));
    assert_linearizable([set(0, 1, 0, 5), unread_write, failed(2, 3, Some(5))]);
}

#[test]
fn an_unknown_write_may_apply_late_or_never_but_not_revert() {
    let write = unknown(2, Op::Set(0, 6));
    let lost = vec![set(0, 1, 0, 5), write, get(3, 4, 0, Some(5))];
    assert_linearizable(lost.clone());
    let late = [lost, vec![get(50, 51, 0, Some(6))]].concat();
    assert_linearizable(late.clone());
    let reverted = [late, vec![get(52, 53, 0, Some(5))]].concat();
    assert_violation(reverted);
}

#[test]
fn a_rejected_write_must_not_be_observed() {
    let rejected = (0, Some(1), Op::Set(0, 5), Outcome::Failed);
    assert_linearizable([rejected.clone(), get(2, 3, 0, None)]);
    assert_violation([rejected, get(2, 3, 0, Some(5))]);
}

#[test]
fn each_unknown_increment_explains_a_gap_of_at_most_one() {
    let rows = |count| {
        vec![
            unknown(0, Op::Incr(100)),
            unknown(0, Op::Incr(100)),
            unknown(9, Op::Incr(100)),
            incr(4, 5, 100, count),
        ]
    };
    assert_linearizable(rows(1));
    assert_linearizable(rows(3));
    assert_violation(rows(4));
}

#[test]
fn unknown_appends_must_agree_with_returned_lengths() {
    let rows = |len, seen: &[u64]| {
        vec![
            append(0, 1, 200, 1, 1),
            unknown(2, Op::Append(200, 2)),
            unknown(2, Op::Append(200, 3)),
            append(4, 5, 200, 4, len),
            list(6, 7, 200, seen),
        ]
    };
    assert_linearizable(rows(2, &[1, 4]));
    assert_linearizable(rows(2, &[1, 4, 3]));
    assert_linearizable(rows(4, &[1, 3, 2, 4]));
    assert_violation(rows(3, &[1, 4, 2]));
    assert_violation(rows(5, &[1, 3, 2, 4]));
}

#[test]
fn a_torn_transaction_is_a_violation() {
    let reply = |value: u64| Reply::Value(Some(Value::Register(value)));
    let rows = |first, second| {
        let reads = vec![(Op::Get(0), reply(first)), (Op::Get(1), reply(second))];
        [set_both(0, 1, 10), set_both(2, 9, 20), multi(3, 4, reads)]
    };
    assert_linearizable(rows(10, 11));
    assert_linearizable(rows(20, 21));
    assert_violation(rows(20, 11));
    assert_violation(rows(10, 21));
}

#[test]
fn a_transaction_with_unknown_outcome_is_atomic() {
    let both = Op::Multi(vec![Op::Set(0, 20), Op::Set(1, 21)]);
    let rows = |first, second| {
        vec![
            set_both(0, 1, 10),
            unknown(2, both.clone()),
            get(3, 4, 0, Some(first)),
            get(5, 6, 1, Some(second)),
        ]
    };
    assert_linearizable(rows(20, 21));
    assert_linearizable(rows(10, 21));
    assert_violation(rows(20, 11));
}

#[test]
fn a_scan_sees_whole_transactions() {
    let rows = |first, second| {
        let read = scan(3, 8, &[(0, first), (1, second)]);
        [set_both(0, 1, 10), set_both(2, 9, 20), read]
    };
    assert_linearizable(rows(10, 11));
    assert_linearizable(rows(20, 21));
    assert_violation(rows(20, 11));
    let missing = vec![set_both(0, 1, 10), scan(2, 3, &[(0, 10)])];
    assert_violation(missing);
}

#[test]
fn keys_are_checked_together_only_if_linked() {
    // Each key's history is linearizable by itself. Only the scan links the keys.
    let unlinked = vec![
        set(0, 9, 0, 1),
        set(0, 9, 1, 2),
        get(1, 2, 0, Some(1)),
        get(1, 2, 1, None),
    ];
    let linked = |values: &[(Key, u64)]| [unlinked.clone(), vec![scan(10, 11, values)]].concat();
    assert_linearizable(linked(&[(0, 1), (1, 2)]));
    assert_violation(linked(&[(0, 1)]));
}

#[test]
fn exec_commits_only_if_watched_values_are_unchanged() {
    let exec = |from, to, seen: Option<u64>, reply| {
        let op = Op::Exec {
            watched: vec![(0, seen.map(Value::Register))],
            watch_op: 0,
            ops: vec![Op::Set(1, 9)],
        };
        ok(from, to, op, reply)
    };
    let done = || Reply::Many(vec![Reply::Done]);
    assert_linearizable([set(0, 1, 0, 5), exec(2, 3, Some(5), done())]);
    assert_violation([set(0, 1, 0, 5), exec(2, 3, None, done())]);
    let aborted = |seen| {
        let exec = exec(2, 3, None, Reply::Aborted);
        [set(0, 1, 0, 5), exec, get(4, 5, 1, seen)]
    };
    assert_linearizable(aborted(None));
    assert_violation(aborted(Some(9)));
}

#[test]
fn a_reply_of_the_wrong_type_is_a_violation() {
    assert_violation([ok(0, 1, Op::Set(0, 5), Reply::Count(1))]);
    let transaction = Op::Multi(vec![Op::Incr(100)]);
    assert_violation([ok(0, 1, transaction, Reply::Many(vec![]))]);
}

#[test]
fn slots_are_checked_independently() {
    let mut history = History::new();
    for slot in [1, 2] {
        let write = history.invoke(0, slot, Op::Set(u32::from(slot), 5), 0);
        history.finish(write, Outcome::Ok(Reply::Done), 1);
        let read = history.invoke(0, slot, Op::Scan, 1);
        let seen = SortedMap::from([(u32::from(slot), Value::Register(5))]);
        history.finish(read, Outcome::Ok(Reply::Scan(seen)), 1);
    }
    assert_eq!(check(&history, BUDGET), Verdict::Linearizable);
    history.set_reply(3, Reply::Scan(SortedMap::new()));
    let Verdict::Violation(violation) = check(&history, BUDGET) else {
        panic!("expected a violation");
    };
    assert_eq!(violation.slot, 2);
}

#[test]
fn events_of_one_microsecond_keep_their_order() {
    let mut history = History::new();
    for (op, reply) in [
        (Op::Set(0, 1), Reply::Done),
        (Op::Set(0, 2), Reply::Done),
        (Op::Get(0), Reply::Value(Some(Value::Register(1)))),
    ] {
        let id = history.invoke(0, 0, op, 5);
        history.finish(id, Outcome::Ok(reply), 5);
    }
    assert!(matches!(check(&history, BUDGET), Verdict::Violation(_)));
}

#[test]
fn a_violation_names_the_operations_and_their_times() {
    let rows = vec![
        set(0, 1, 3, 5),
        set(100, 110, 3, 6),
        get(200, 210, 3, Some(5)),
        set(0, 1, 4, 8),
    ];
    let violation = cross_check(&history(rows)).unwrap();
    assert_eq!(violation.keys, [3]);
    assert_eq!(violation.linearized, 1);
    assert_eq!(violation.prefix_tail, [0]);
    let text = violation.to_string();
    for part in [
        "slot 7",
        "100..110 us: Set(3, 6)",
        "200..210 us: Get(3)",
        "holds 5, which must still be observed by",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn an_exhausted_budget_gives_undecided() {
    let rows = vec![
        set(0, 9, 0, 5),
        set(0, 9, 0, 6),
        get(0, 9, 0, Some(6)),
        get(0, 9, 0, Some(5)),
    ];
    let history = history(rows);
    assert_eq!(check(&history, 0), Verdict::Undecided);
    assert_eq!(check(&history, BUDGET), Verdict::Linearizable);
}

#[test]
fn keys_with_a_ttl_are_skipped() {
    let expiring = Op::SetWithTtl {
        key: 0,
        value: 5,
        ttl_ms: 1,
    };
    let rows = |key| {
        vec![
            ok(0, 1, expiring.clone(), Reply::Done),
            set(0, 1, 1, 6),
            scan(2, 3, &[(1, 6)]),
            get(4, 5, key, None),
        ]
    };
    assert_eq!(check(&history(rows(0)), BUDGET), Verdict::Linearizable);
    let verdict = check(&history(rows(1)), BUDGET);
    assert!(matches!(verdict, Verdict::Violation(_)));
}
