//! Writes that are pending when their leader steps down.

use super::*;

fn is_append(message: &Message) -> bool {
    matches!(message.body, Body::Append(_))
}

/// Node 1 has appended a write, and loses its followers before it hears that they have stored it. They have elected
/// another leader since; `reaches` says whether that one has the write.
fn deposed(row: (u8, u8, u8), reaches: bool) -> (Cluster, RequestId) {
    let mut cluster = cluster(row, 3, None);
    let write = cluster.push(1);
    if reaches {
        while cluster.deliver(is_append) > 0 || cluster.settle_disks() {}
    }
    cluster.isolate(1);
    cluster.settle();
    assert!(cluster.run_until(2_000, |cluster| {
        cluster.leader().is_some_and(|leader| leader != 1) && !cluster.range(1).is_leader()
    }));
    assert_eq!(cluster.outcome(write), None);
    (cluster, write)
}

#[test]
fn a_deposed_leader_answers_what_its_successor_commits() {
    let (mut cluster, write) = deposed((3, 2, 2), true);
    cluster.heal();
    cluster.run(300);
    assert!(cluster.is_done(write), "{:?}", cluster.outcome(write));
    cluster.check_acknowledged();
    assert_sound(&cluster);
}

#[test]
fn a_write_that_a_successor_has_replaced_may_be_sent_again() {
    let (mut cluster, write) = deposed((3, 2, 2), false);
    let leader = cluster.leader().map(NodeId);
    cluster.heal();
    cluster.run(300);
    assert_eq!(cluster.outcome(write), Some(&Outcome::NotLeader(leader)));
    assert_sound(&cluster);
}

/// The log shows that two replicas have the write, and W is three.
#[test]
fn a_write_that_more_replicas_must_store_than_commit_it_stays_unknown() {
    let (mut cluster, write) = deposed((3, 3, 1), true);
    cluster.heal();
    cluster.run(300);
    assert_eq!(cluster.outcome(write), Some(&Outcome::Unknown));
    assert_sound(&cluster);
}
