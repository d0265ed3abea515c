use super::super::testing::{
    HistoryShape, Row, append, deleted, get, history, incr, list, ok, random_history, scan, set,
    unknown,
};
use super::*;

fn lost(rows: Vec<Row>, final_value: Option<Value>) -> Vec<OpId> {
    let key = match &rows[0].2 {
        Op::Set(key, _) | Op::Append(key, _) | Op::Incr(key) => *key,
        other => panic!("{other:?}"),
    };
    let lost = lost_writes(&history(rows), &SortedMap::from([(key, final_value)]));
    assert!(lost.iter().all(|lost| lost.key == key));
    lost.into_iter().map(|lost| lost.op).collect()
}

fn stale(rows: Vec<Row>) -> Vec<(OpId, OpId)> {
    let reads = stale_reads(&history(rows));
    reads.iter().map(|read| (read.op, read.missed)).collect()
}

fn register(value: u64) -> Option<Value> {
    Some(Value::Register(value))
}

#[test]
fn register_rollback_loses_later_acknowledged_writes() {
    let rows = || vec![set(0, 1, 0, 5), set(2, 3, 0, 6), set(4, 5, 0, 7)];
    assert_eq!(lost(rows(), register(7)), []);
    assert_eq!(lost(rows(), register(6)), [2]);
    assert_eq!(lost(rows(), register(5)), [1, 2]);
    assert_eq!(lost(rows(), None), [0, 1, 2]);
    assert_eq!(lost(rows(), register(99)), [0, 1, 2]);
}

#[test]
fn a_concurrent_or_unknown_write_may_be_the_last() {
    let concurrent = || vec![set(0, 9, 0, 5), set(1, 2, 0, 6)];
    assert_eq!(lost(concurrent(), register(5)), []);
    assert_eq!(lost(concurrent(), register(6)), []);
    let with_unknown = || vec![unknown(0, Op::Set(0, 5)), set(1, 2, 0, 6)];
    assert_eq!(lost(with_unknown(), register(5)), []);
    assert_eq!(lost(with_unknown(), register(6)), []);
    assert_eq!(lost(with_unknown(), None), [1]);
}

#[test]
fn a_delete_is_lost_only_if_the_key_reappears() {
    let rows = || vec![set(0, 1, 0, 5), deleted(2, 3, 0)];
    assert_eq!(lost(rows(), None), []);
    assert_eq!(lost(rows(), register(5)), [1]);
}

#[test]
fn elements_missing_from_the_final_list_are_lost() {
    let rows = || {
        vec![
            append(0, 1, 200, 5, 1),
            append(2, 3, 200, 6, 2),
            unknown(2, Op::Append(200, 7)),
        ]
    };
    assert_eq!(lost(rows(), Some(Value::List(vec![5, 6]))), []);
    assert_eq!(lost(rows(), Some(Value::List(vec![6]))), [0]);
    assert_eq!(lost(rows(), None), [0, 1]);
    let final_state = SortedMap::from([(200, Some(Value::List(vec![6])))]);
    let reported = lost_writes(&history(rows()), &final_state);
    assert_eq!(reported[0].value, Some(Value::List(vec![5])));
}

#[test]
fn elements_appended_before_a_delete_are_not_lost() {
    let rows = || {
        vec![
            append(0, 1, 200, 5, 1),
            deleted(2, 3, 200),
            append(4, 5, 200, 6, 1),
        ]
    };
    assert_eq!(lost(rows(), Some(Value::List(vec![6]))), []);
    assert_eq!(lost(rows(), None), [2]);
}

#[test]
fn increments_above_the_final_count_or_with_duplicate_replies_are_lost() {
    let rows = || vec![incr(0, 1, 100, 1), incr(2, 3, 100, 2), incr(4, 5, 100, 2)];
    assert_eq!(lost(rows(), Some(Value::Counter(2))), [1]);
    assert_eq!(lost(rows(), Some(Value::Counter(1))), [1, 2]);
    assert_eq!(lost(vec![incr(0, 1, 100, 1)], Some(Value::Counter(1))), []);
    assert_eq!(lost(vec![incr(0, 1, 100, 1)], None), [0]);
}

#[test]
fn keys_without_a_final_read_are_not_checked() {
    let rows = vec![set(0, 1, 0, 5), set(0, 1, 1, 6)];
    let reported = lost_writes(&history(rows), &SortedMap::from([(1, None)]));
    assert_eq!(reported.len(), 1);
    assert_eq!((reported[0].key, &reported[0].value), (1, &register(6)));
}

#[test]
fn a_part_of_a_transaction_can_be_lost() {
    let both = Op::Multi(vec![Op::Set(0, 5), Op::Set(1, 6)]);
    let rows = vec![ok(0, 1, both, Reply::Many(vec![Reply::Done, Reply::Done]))];
    let final_state = SortedMap::from([(0, register(5)), (1, None)]);
    let reported = lost_writes(&history(rows), &final_state);
    assert_eq!((reported.len(), reported[0].op, reported[0].key), (1, 0, 1));
}

#[test]
fn a_read_of_an_overwritten_value_is_stale_unless_the_write_is_concurrent() {
    let rows = |from| vec![set(0, 1, 0, 5), set(2, 9, 0, 6), get(from, 20, 0, Some(5))];
    assert_eq!(stale(rows(10)), [(2, 1)]);
    assert_eq!(stale(rows(8)), []);
    assert_eq!(stale(vec![set(0, 1, 0, 5), get(2, 3, 0, None)]), [(1, 0)]);
    let after_delete = |value| vec![set(0, 1, 0, 5), deleted(2, 3, 0), get(4, 5, 0, value)];
    assert_eq!(stale(after_delete(None)), []);
    assert_eq!(stale(after_delete(Some(5))), [(2, 1)]);
}

#[test]
fn a_read_older_than_a_previous_read_is_stale() {
    let rows = |first, second| {
        vec![
            set(0, 1, 0, 5),
            unknown(2, Op::Set(0, 6)),
            get(3, 4, 0, Some(first)),
            get(5, 6, 0, Some(second)),
        ]
    };
    assert_eq!(stale(rows(5, 6)), []);
    assert_eq!(stale(rows(6, 5)), [(3, 1)]);
}

#[test]
fn a_read_of_an_unknown_write_is_never_stale() {
    let write = unknown(0, Op::Set(0, 5));
    let rows = vec![write, set(1, 2, 0, 6), get(3, 4, 0, Some(5))];
    assert_eq!(stale(rows), []);
}

#[test]
fn outdated_counter_and_list_reads_are_stale() {
    let count = |from, to, count| {
        let reply = Reply::Value(Some(Value::Counter(count)));
        ok(from, to, Op::Get(100), reply)
    };
    let rows = vec![incr(0, 1, 100, 2), count(2, 3, 2), count(4, 5, 1)];
    assert_eq!(stale(rows), [(2, 0)]);
    assert_eq!(stale(vec![incr(0, 5, 100, 2), count(2, 3, 1)]), []);
    let appended_by = |to| vec![append(0, to, 200, 5, 1), list(2, 3, 200, &[])];
    assert_eq!(stale(appended_by(1)), [(1, 0)]);
    assert_eq!(stale(appended_by(9)), []);
    let write = unknown(0, Op::Append(200, 7));
    let rows = vec![write, list(2, 3, 200, &[7]), list(4, 5, 200, &[])];
    assert_eq!(stale(rows), [(2, 1)]);
}

#[test]
fn a_scan_can_be_stale() {
    let rows = |values: &[(Key, u64)]| vec![set(0, 1, 0, 5), set(2, 3, 1, 6), scan(4, 5, values)];
    assert_eq!(stale(rows(&[(0, 5), (1, 6)])), []);
    assert_eq!(stale(rows(&[(0, 5)])), [(2, 1)]);
}

#[test]
fn linearizable_histories_have_no_stale_reads_or_lost_writes() {
    for seed in 0..300 {
        let shape = HistoryShape {
            ops: 100,
            clients: 4,
            keys: 2,
            unknown_one_in: 8,
            with_transactions: true,
            with_deletes: seed % 2 == 0,
            with_recurring_values: seed % 2 == 0,
        };
        let (history, final_state) = random_history(shape, seed);
        assert_eq!(stale_reads(&history), [], "{seed}");
        let read = |key: Key| (key, final_state.values.get(&key).cloned());
        let final_state = [0, 1, 100, 101, 200, 201].map(read).into();
        assert_eq!(lost_writes(&history, &final_state), [], "{seed}");
    }
}
