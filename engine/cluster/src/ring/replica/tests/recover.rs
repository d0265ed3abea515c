//! Forced recovery, in which an operator makes one replica the range's only member (rule 9).

use super::*;
use crate::ring::ids::LogId;

/// Returns a cluster that has lost nodes 1 and 2, and the term of node 3, which has all acknowledged writes.
fn with_lost_quorum() -> (Cluster, u64) {
    let mut cluster = cluster((3, 2, 2), 5, None);
    let write = cluster.push(1);
    cluster.run(100);
    assert!(cluster.is_done(write));
    let term = cluster.replica(3).term();
    cluster.lose_power(1);
    cluster.lose_power(2);
    cluster.run(2_000);
    assert_eq!(cluster.leader(), None);
    (cluster, term)
}

#[test]
fn recovery_makes_the_surviving_replica_the_only_member() {
    let (mut cluster, term) = with_lost_quorum();
    let request = cluster.recover(3);
    cluster.run(100);
    assert!(cluster.is_done(request), "{:?}", cluster.outcome(request));
    assert_eq!(cluster.leader(), Some(3));
    assert!(cluster.replica(3).term() > term);
    assert_eq!(cluster.disk(3).state().length(0), 2);
    let write = cluster.push(3);
    cluster.run(100);
    assert!(cluster.is_done(write));
    cluster.check_acknowledged();
    assert_no_violations(&cluster);
}

#[test]
fn a_recovered_range_grows_and_returning_nodes_get_new_incarnations() {
    let (mut cluster, _) = with_lost_quorum();
    cluster.recover(3);
    cluster.run(100);
    cluster.change(3, learners(&[4, 1], &[]));
    cluster.run(500);
    cluster.restart(1);
    cluster.restart(2);
    cluster.run(2_000);
    assert!(cluster.replica(1).me().incarnation > LogId::default());
    let change = cluster.change(3, voters(&[3, 4, 1], (3, 2, 2)));
    cluster.run(1_000);
    assert!(cluster.is_done(change), "{:?}", cluster.outcome(change));
    assert_converges(&mut cluster, 3_000);
    cluster.check_acknowledged();
    assert_no_violations(&cluster);
}

#[test]
fn recovery_survives_a_power_loss() {
    let (mut cluster, _) = with_lost_quorum();
    cluster.recover(3);
    cluster.drain_disk(3);
    cluster.lose_power(3);
    cluster.restart(3);
    assert!(cluster.run_until(3_000, |cluster| cluster.leader() == Some(3)));
    cluster.check_acknowledged();
    assert_no_violations(&cluster);
}

#[test]
fn recovery_takes_effect_only_once_synced() {
    let (mut cluster, _) = with_lost_quorum();
    cluster.stall_disk(3);
    let request = cluster.recover(3);
    cluster.run(100);
    assert_eq!((cluster.leader(), cluster.is_done(request)), (None, false));
    cluster.resume_disk(3);
    cluster.run(100);
    assert_eq!(cluster.leader(), Some(3));
    assert!(cluster.is_done(request));
    assert_no_violations(&cluster);
}

#[test]
fn recovery_is_rejected_while_there_is_a_leader() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    for node in [1, 3] {
        let request = cluster.recover(node);
        assert_rejected(&cluster, request, Rejection::HasLeader);
    }
    assert_eq!(cluster.leader(), Some(1));
    assert_no_violations(&cluster);
}

#[test]
fn a_lossy_replica_can_be_recovered() {
    let mut cluster = cluster_with((3, 1, 1), 3, None, FsyncPolicy::EverySecond);
    cluster.lose_power(1);
    for node in [2, 3] {
        cluster.lose_power(node);
        cluster.restart(node);
    }
    cluster.run(3_000);
    assert_eq!(cluster.leader(), None);
    assert!(cluster.replica(2).state().may_have_lost_entries);
    cluster.recover(2);
    cluster.run(200);
    assert_eq!(cluster.leader(), Some(2));
    assert!(!cluster.replica(2).state().may_have_lost_entries);
    // Node 3 is notified that it is no longer a member.
    cluster.run(2_000);
    assert!(!cluster.has_replica(3));
}
