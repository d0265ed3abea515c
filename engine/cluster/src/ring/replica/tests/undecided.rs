//! Writes that are pending when their leader steps down.

use super::*;

fn is_append(message: &Message) -> bool {
    matches!(message.body, Body::Append(_))
}

/// Node 1 appends a write, and is isolated before any follower acknowledges it. The followers then elect another leader,
/// which has the write if `is_replicated`.
fn with_deposed_leader(nwr: (u8, u8, u8), is_replicated: bool) -> (Cluster, RequestId) {
    let mut cluster = cluster(nwr, 3, None);
    let write = cluster.push(1);
    if is_replicated {
        while cluster.deliver(is_append) > 0 || cluster.drain_disks() {}
    }
    cluster.isolate(1);
    cluster.quiesce();
    let is_deposed = |cluster: &Cluster| has_new_leader(cluster) && !cluster.replica(1).is_leader();
    assert!(cluster.run_until(2_000, is_deposed));
    assert_eq!(cluster.outcome(write), None);
    (cluster, write)
}

#[test]
fn a_deposed_leader_acknowledges_writes_that_its_successor_commits() {
    let (mut cluster, write) = with_deposed_leader((3, 2, 2), true);
    cluster.heal();
    cluster.run(300);
    assert!(cluster.is_done(write), "{:?}", cluster.outcome(write));
    cluster.check_acknowledged();
    assert_no_violations(&cluster);
}

#[test]
fn a_write_overwritten_by_a_successor_can_be_retried() {
    let (mut cluster, write) = with_deposed_leader((3, 2, 2), false);
    let leader = cluster.leader().map(NodeId);
    cluster.heal();
    cluster.run(300);
    assert_outcome(&cluster, write, Outcome::NotLeader(leader));
    assert_no_violations(&cluster);
}

/// A commit proves only that two replicas have the write, but W is three.
#[test]
fn the_outcome_is_unknown_if_w_exceeds_the_commit_quorum() {
    let (mut cluster, write) = with_deposed_leader((3, 3, 1), true);
    cluster.heal();
    cluster.run(300);
    assert_outcome(&cluster, write, Outcome::Unknown);
    assert_no_violations(&cluster);
}
