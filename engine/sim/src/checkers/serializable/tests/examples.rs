//! Histories with a known verdict.

use super::super::AnomalyKind::*;
use super::super::*;

/// Parses transactions such as `0-9 ok a+1 b=2,3`: times in milliseconds, status, an append and a read.
fn history(lines: &[&str]) -> Vec<Transaction> {
    let access = |token: &str| {
        let key = Key::from(token.as_bytes()[0] - b'a');
        let elements = token[2..].split_terminator(',');
        let elements: Vec<Element> = elements.map(|text| text.parse().unwrap()).collect();
        match &token[1..2] {
            "+" => Access::Append(key, elements[0]),
            _ => Access::Read(key, elements),
        }
    };
    let transaction = |line: &&str| {
        let tokens: Vec<&str> = line.split(' ').collect();
        let (start, end) = tokens[0].split_once('-').unwrap();
        Transaction {
            origin: "test".into(),
            start_us: 1000 * start.parse::<u64>().unwrap(),
            end_us: 1000 * end.parse::<u64>().unwrap(),
            status: match tokens[1] {
                "ok" => Status::Committed,
                "failed" => Status::Aborted,
                _ => Status::Unknown,
            },
            accesses: tokens[2..].iter().copied().map(access).collect(),
            predecessor: None,
        }
    };
    lines.iter().map(transaction).collect()
}

fn kinds(history: &[Transaction]) -> Vec<AnomalyKind> {
    check(history).iter().map(|anomaly| anomaly.kind).collect()
}

#[track_caller]
fn assert_finds(lines: &[&str], expected: &[AnomalyKind]) {
    assert_eq!(kinds(&history(lines)), expected);
}

#[test]
fn concurrent_transactions_may_take_effect_in_any_order() {
    assert_finds(&[], &[]);
    let lines = [
        "0-9 ok a=2 a+1 b+1 a=2,1",
        "1-8 ok a+2 b=",
        "2-3 ok a= b=",
        "10-11 ok a=2,1 b=1",
    ];
    assert_finds(&lines, &[]);
    // A reply and a request in the same microsecond are concurrent.
    assert_finds(&["0-1 ok a+1", "1-2 ok a="], &[]);
}

#[test]
fn torn_transactions_are_found() {
    let torn = history(&["0-9 ok a+1 b+2 c+3", "1-2 ok a=1 b="]);
    assert_eq!(
        check(&torn)[0].describe(&torn),
        "torn transaction: T1 saw T0's write to k0, but not to k1\n\
         T0 (test, sent at 0.000 ms, acknowledged at 9.000 ms): append k0 1, append k1 2, ...\n\
         T1 (test, sent at 1.000 ms, acknowledged at 2.000 ms): read k0 [1], read k1 []"
    );
    assert_finds(&["0-9 ? a+1 b+2", "20-21 ok a=1 b="], &[TornTransaction]);
    assert_finds(&["0-9 ok a+1 a+2", "1-2 ok a=1"], &[TornTransaction]);
    let interleaved = ["0-9 ok a+1 a+2", "0-9 ok a+3", "10-11 ok a=1,3,2"];
    assert_finds(&interleaved, &[TornTransaction]);
}

#[test]
fn stale_reads_are_found() {
    let stale = history(&["0-1 ok a+1", "2-3 ok b+2", "4-5 ok a=", "6-7 ok a=1"]);
    assert_eq!(
        check(&stale)[0].describe(&stale),
        "stale read: T2 read k0 without T0's append; T0 was acknowledged before T2 was sent\n\
         T2 (test, sent at 4.000 ms, acknowledged at 5.000 ms): read k0 []\n\
         T0 (test, sent at 0.000 ms, acknowledged at 1.000 ms): append k0 1"
    );
    assert_finds(&["0-9 ok a+1", "1-2 ok a=1", "3-4 ok a="], &[StaleRead]);
}

#[test]
fn elements_must_come_from_one_successful_append() {
    assert_finds(&["0-1 ok b+1", "2-3 ok a=1"], &[UnwrittenElement]);
    assert_finds(&["0-1 failed a+1", "2-3 ok a=1"], &[AbortedRead]);
    assert_finds(&["0-1 ? a+1", "2-3 ok a=1,1"], &[Duplicate]);
}

#[test]
fn a_transaction_sees_its_own_writes_and_no_concurrent_ones() {
    for line in ["0-9 ok a+1 a=", "0-9 ok a=1 a+1", "0-9 ok a= a=2"] {
        assert_finds(&[line, "0-9 ok a+2"], &[InternalInconsistency]);
    }
}

#[test]
fn lost_writes_and_lost_updates_are_found() {
    assert_finds(&["0-1 ok a+1", "2-3 ok a=1", "4-5 ok a="], &[LostWrite]);
    assert_finds(&["0-9 ok a= a+1", "0-9 ok a= a+2"], &[IncompatibleOrders]);
}

#[test]
fn write_skew_and_opposite_write_orders_are_cycles() {
    assert_finds(&["0-9 ok a= b+1", "0-9 ok b= a+2"], &[Cycle]);
    let opposite = ["0-9 ok a+1 b+1", "0-9 ok a+2 b+2", "10-11 ok a=1,2 b=2,1"];
    assert_finds(&opposite, &[Cycle]);
}

#[test]
fn an_unknown_transaction_may_commit_late_or_never_but_not_early() {
    assert_finds(&["0-1 ? a+1", "2-3 ok a="], &[]);
    assert_finds(&["0-1 ? a+1", "2-3 ok a=", "4-5 ok a=1"], &[]);
    assert_finds(&["0-1 ok a=1", "2-3 ? a+1"], &[Cycle]);
}

#[test]
fn reads_of_an_unknown_transaction_count_only_if_it_committed() {
    let outdated = ["0-1 ok a+1", "2-3 ? a= b+2"];
    assert_finds(&[outdated[0], outdated[1], "4-5 ok a=1 b="], &[]);
    assert_finds(&[outdated[0], outdated[1], "4-5 ok a=1 b=2"], &[StaleRead]);
}

#[test]
fn a_pipeline_must_keep_its_order() {
    let mut reordered = history(&["0-9 ok a+1", "0-9 ok a+2", "10-11 ok a=2,1"]);
    assert_eq!(kinds(&reordered), []);
    reordered[1].predecessor = Some(0);
    assert_eq!(kinds(&reordered), [ReorderedPipeline]);
    let mut reads = history(&["0-9 ok a=1", "0-9 ok a=", "0-9 ok a+1"]);
    assert_eq!(kinds(&reads), []);
    reads[1].predecessor = Some(0);
    assert_eq!(kinds(&reads), [ReorderedReads]);
}

#[test]
fn a_failover_that_loses_whole_transactions_keeps_atomicity() {
    let found = kinds(&history(&[
        "0-1 ok a+1 b+1",
        "2-3 ok a=1 b=1",
        "4-5 ok a+2 b+2",
        "6-7 ok a=2 b=2",
    ]));
    assert_eq!(found, [LostWrite, IncompatibleOrders]);
    assert!(!found.iter().any(|kind| kind.breaks_atomicity()));
}

/// A quadratic or recursive algorithm would not finish on a history of this length.
#[test]
fn one_stale_read_in_a_long_history_has_a_short_counterexample() {
    let mut long = Vec::new();
    let mut add = |accesses| {
        let start_us = 10 * long.len() as u64;
        long.push(Transaction {
            origin: String::new(),
            start_us,
            end_us: start_us + 5,
            status: Status::Committed,
            accesses,
            predecessor: None,
        });
    };
    for key in 0..50_000 {
        add(vec![Access::Append(key, 1), Access::Append(key + 1, 0)]);
        let first = if key == 0 { vec![1] } else { vec![0, 1] };
        add(vec![Access::Read(key, first)]);
    }
    assert_eq!(kinds(&long), []);
    long[90_001].accesses.push(Access::Read(100, vec![0]));
    long[99_999].accesses.push(Access::Read(100, vec![0, 1]));
    let mut found = check(&long);
    found[0].transactions.sort_unstable();
    assert_eq!(found[0].kind, StaleRead);
    assert_eq!(found[0].transactions, [200, 90_001]);
}
