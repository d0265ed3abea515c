//! Verifies a recorded run with the simulator's checkers, and against the final state on every node.

use std::net::SocketAddr;
use std::time::Duration;

use trilith_sim::checkers::{
    History, Key, Op, Outcome, Reply as OpReply, Value, Verdict, durability, linearizable,
};
use trilith_store::sorted::SortedMap;
use trilith_tests::cluster::poll_for;

use crate::cluster_faults::client::ClusterClient;
use crate::cluster_faults::keys::{self, KEYS};
use crate::cluster_faults::load::execute;
use crate::cluster_faults::recorder::Recorder;

/// The limit on search steps per key in the linearizability check.
const SEARCH_BUDGET: u64 = 5_000_000;

/// The time allowed for a read to succeed after the cluster has recovered.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The client ID under which the final reads are recorded.
const FINAL_READER: u32 = u32::MAX;

/// Does a strong read of every key through every node, checks the whole history, and returns the violations. All other
/// clients must have stopped.
pub fn verify(recorder: &Recorder, nodes: &[SocketAddr]) -> Vec<String> {
    let final_state = read_all(recorder, nodes);
    let history = recorder.history();
    println!("{}", summary(&history, recorder));
    let unexpected = recorder.unexpected_replies();
    assert!(unexpected.is_empty(), "{unexpected:?}");
    find_violations(&history, &final_state)
}

/// Reads every key through every node, and returns the values.
pub fn read_all(recorder: &Recorder, nodes: &[SocketAddr]) -> SortedMap<Key, Option<Value>> {
    let mut final_state = SortedMap::new();
    for &node in nodes {
        let mut client = ClusterClient::plain([node].into(), 0);
        for key in 0..KEYS {
            final_state.insert(key, read(&mut client, recorder, key));
        }
    }
    final_state
}

fn read(client: &mut ClusterClient, recorder: &Recorder, key: Key) -> Option<Value> {
    let mut last_result = None;
    let read = poll_for(&keys::name(key), READ_TIMEOUT, || {
        let (id, result) = execute(FINAL_READER, client, recorder, Op::Get(key));
        last_result = Some(result);
        match recorder.outcome(id) {
            Outcome::Ok(OpReply::Value(value)) => Some(value),
            _ => None,
        }
    });
    read.unwrap_or_else(|error| panic!("{error}, but {last_result:?} from {:?}", client.nodes()))
}

/// Checks a history and its final state for lost writes, stale reads and linearizability violations.
fn find_violations(history: &History, final_state: &SortedMap<Key, Option<Value>>) -> Vec<String> {
    let lost = durability::lost_writes(history, final_state);
    let stale = durability::stale_reads(history);
    let mut violations = Vec::new();
    for lost in lost {
        let op = &history.operations()[lost.op];
        violations.push(format!("an acknowledged write was lost: {lost:?}: {op:?}"));
    }
    for stale in stale {
        let op = &history.operations()[stale.op];
        violations.push(format!("a read was stale: {stale:?}: {op:?}"));
    }
    match linearizable::check(history, SEARCH_BUDGET) {
        Verdict::Linearizable => {}
        Verdict::Violation(violation) => violations.push(violation.to_string()),
        Verdict::Undecided => {
            violations.push("the linearizability check exceeded its budget".into())
        }
    }
    violations
}

fn summary(history: &History, recorder: &Recorder) -> String {
    let count = |predicate: fn(&Outcome) -> bool| {
        let outcomes = history.operations().iter().map(|op| &op.outcome);
        outcomes.filter(|outcome| predicate(outcome)).count()
    };
    format!(
        "{} operations: {} acknowledged, {} rejected, {} unknown; errors {:?}",
        history.operations().len(),
        count(|outcome| matches!(outcome, Outcome::Ok(_))),
        count(|outcome| *outcome == Outcome::Failed),
        count(|outcome| *outcome == Outcome::Unknown),
        recorder.errors(),
    )
}

#[cfg(test)]
mod tests {
    use trilith_tests::Reply;

    use super::*;
    use crate::cluster_faults::recorder::RequestResult;

    /// Records sequential operations, and checks them against the final value of one key.
    fn check(operations: &[(Op, RequestResult)], key: Key, value: Option<Value>) -> Vec<String> {
        let recorder = Recorder::new();
        for (op, result) in operations {
            let id = recorder.invoke(0, op.clone());
            recorder.finish(id, op, result);
        }
        assert!(recorder.unexpected_replies().is_empty());
        find_violations(&recorder.history(), &SortedMap::from([(key, value)]))
    }

    fn replied(reply: Reply) -> RequestResult {
        RequestResult::Replied(reply)
    }

    fn rejected(text: &str) -> RequestResult {
        replied(Reply::Error(text.into()))
    }

    #[test]
    fn a_lost_acknowledged_write_is_detected() {
        let operations = [
            (Op::Set(0, 1), replied(Reply::ok())),
            (Op::Set(0, 2), replied(Reply::ok())),
            (Op::Get(0), replied(Reply::bulk("1"))),
        ];
        let violations = check(&operations, 0, Some(Value::Register(1)));
        assert_eq!(violations.len(), 3, "{violations:?}");
        assert!(violations[0].starts_with("an acknowledged write was lost"));
        assert!(violations[1].starts_with("a read was stale"));
    }

    #[test]
    fn a_lost_append_and_a_lost_increment_are_detected() {
        let appended = [
            (Op::Append(2, 5), replied(Reply::Integer(9))),
            (Op::Append(2, 6), replied(Reply::Integer(18))),
        ];
        assert_eq!(check(&appended, 2, Some(Value::List(vec![5]))).len(), 1);
        let counted = [
            (Op::Incr(1), replied(Reply::Integer(1))),
            (Op::Incr(1), replied(Reply::Integer(1))),
        ];
        assert_eq!(check(&counted, 1, Some(Value::Counter(1))).len(), 2);
    }

    #[test]
    fn a_rejected_write_that_took_effect_is_detected() {
        let operations = [
            (Op::Set(0, 1), rejected("NOREPLICAS not enough replicas")),
            (Op::Get(0), replied(Reply::bulk("1"))),
        ];
        assert!(!check(&operations, 0, Some(Value::Register(1))).is_empty());
    }

    #[test]
    fn a_write_of_unknown_outcome_may_or_may_not_take_effect() {
        for (read, value) in [
            (Reply::bulk("1"), Some(Value::Register(1))),
            (Reply::Nil, None),
        ] {
            for unknown in [RequestResult::Lost, rejected("UNKNOWN it may or may not")] {
                let get = (Op::Get(0), replied(read.clone()));
                let violations = check(&[(Op::Set(0, 1), unknown), get], 0, value.clone());
                assert!(violations.is_empty(), "{violations:?}");
            }
        }
    }
}
