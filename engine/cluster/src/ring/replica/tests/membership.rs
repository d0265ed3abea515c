//! Changes of members and quorums (rule 8).

use super::*;

/// Returns a cluster in which nodes 4 and 5 are learners that have caught up.
fn with_learners(mutation: Option<Mutation>) -> Cluster {
    let mut cluster = cluster((3, 2, 2), 5, mutation);
    cluster.change(1, learners(&[4, 5], &[]));
    cluster.run(1_000);
    assert_eq!(cluster.replica(4).applied(), cluster.replica(1).applied());
    cluster
}

#[test]
fn a_joint_configuration_needs_both_quorums() {
    assert_detected(Mutation::ChangeAtOnce, "leader completeness", |mutation| {
        let mut cluster = with_learners(mutation);
        for (a, b) in [(1, 2), (1, 3), (4, 2), (4, 3), (5, 2), (5, 3)] {
            cluster.partition(a, b);
        }
        let change = cluster.change(1, voters(&[1, 4, 5], (3, 2, 2)));
        cluster.push(1);
        cluster.run(300);
        assert!(mutation.is_some() || !cluster.is_done(change));
        cluster.run(3_000);
        cluster.push(2);
        cluster.push(3);
        cluster.run(300);
        cluster
    });
}

#[test]
fn replaced_voters_destroy_their_replicas() {
    let mut cluster = with_learners(None);
    let change = cluster.change(1, voters(&[4, 5, 1], (3, 2, 2)));
    cluster.run(4_000);
    assert!(cluster.is_done(change), "{:?}", cluster.outcome(change));
    assert!(cluster.has_converged(), "{}", cluster.describe());
    assert_eq!(cluster.replica(4).configuration().members().len(), 3);
    assert_no_violations(&cluster);
}

#[test]
fn a_learner_is_notified_of_its_removal_before_it_probes() {
    let mut cluster = with_learners(None);
    cluster.change(1, learners(&[], &[5]));
    assert!(cluster.run_until(250, |cluster| !cluster.has_replica(5)));
    assert!(cluster.has_replica(4));
    assert_no_violations(&cluster);
}

#[test]
fn a_removed_leader_transfers_leadership_first() {
    let mut cluster = with_learners(None);
    cluster.change(1, voters(&[2, 4, 5], (3, 2, 2)));
    let is_settled = |cluster: &Cluster| has_new_leader(cluster) && cluster.has_converged();
    assert!(cluster.run_until(4_000, is_settled));
    assert_no_violations(&cluster);
}

#[test]
fn a_leader_about_to_be_removed_picks_a_current_voter_as_successor() {
    let cluster = with_learners(None);
    let successor = |node: u64, ids: [u64; 3]| cluster.replica(node).successor_among(&nodes(&ids));
    // Node 4 is not a voter yet.
    assert_eq!(successor(1, [4, 2, 5]), Some(NodeId(2)));
    assert_eq!(successor(1, [4, 5, 3]), Some(NodeId(3)));
    assert_eq!(successor(1, [4, 5, 1]), None, "the leader remains a voter");
    assert_eq!(successor(2, [3, 4, 5]), None, "node 2 is not the leader");
}

#[test]
fn a_learner_that_lags_does_not_become_a_voter() {
    let mut cluster = cluster((3, 2, 2), 4, None);
    cluster.isolate(4);
    cluster.change(1, learners(&[4], &[]));
    cluster.run(200);
    let change = cluster.change(1, voters(&[1, 2, 4], (3, 2, 2)));
    assert_rejected(&cluster, change, Rejection::ChangeInProgress);
    assert_no_violations(&cluster);
}

#[test]
fn the_first_replica_keeps_new_voters_across_a_power_loss() {
    let mut cluster = cluster_with((1, 1, 1), 3, None, FsyncPolicy::EverySecond);
    cluster.change(1, learners(&[2, 3], &[]));
    cluster.run(500);
    // Node 1 writes the new configuration, and loses power before its log is synced.
    cluster.change(1, voters(&[1, 2, 3], (3, 2, 2)));
    for _ in 0..20 {
        cluster.write_without_sync(1);
        cluster.drain_disk(2);
        cluster.drain_disk(3);
        cluster.deliver(|_| true);
    }
    cluster.lose_power(1);
    cluster.isolate(1);
    cluster.restart(1);
    cluster.run(3_000);
    let leaders = (1..=3).filter(|&node| cluster.replica(node).is_leader());
    assert!(leaders.count() <= 1, "{}", cluster.describe());
    cluster.heal();
    assert_converges(&mut cluster, 4_000);
    assert_no_violations(&cluster);
}

/// Node 1 is the only voter, and loses power before its log is synced. A learner has applied the lost entries, and has
/// compacted the entries before them.
#[test]
fn a_learner_rolls_back_entries_that_the_only_voter_lost() {
    let mut cluster = cluster_with((1, 1, 1), 2, None, FsyncPolicy::EverySecond);
    cluster.change(1, learners(&[2], &[]));
    cluster.run(1_500);
    for _ in 0..5 {
        cluster.push(1);
        for _ in 0..5 {
            cluster.write_without_sync(1);
            cluster.drain_disk(2);
            cluster.deliver(|_| true);
        }
    }
    cluster.flush(2, 0);
    cluster.crash(2);
    cluster.restart(2);
    cluster.lose_power(1);
    cluster.restart(1);
    assert_converges(&mut cluster, 4_000);
    assert_no_violations(&cluster);
}

#[test]
fn one_voter_grows_to_three_in_a_single_change() {
    let mut cluster = cluster((1, 1, 1), 3, None);
    cluster.change(1, learners(&[2, 3], &[]));
    cluster.run(500);
    let change = cluster.change(1, voters(&[1, 2, 3], (3, 2, 2)));
    cluster.run(500);
    assert!(cluster.is_done(change), "{:?}", cluster.outcome(change));
    cluster.crash(1);
    assert!(cluster.run_until(3_000, |cluster| cluster.leader().is_some()));
    assert_no_violations(&cluster);
}

#[test]
fn w_and_r_change_through_a_configuration_change() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    let change = cluster.change(1, voters(&[1, 2, 3], (3, 1, 3)));
    cluster.run(500);
    assert!(cluster.is_done(change));
    cluster.isolate(1);
    let write = cluster.push(1);
    cluster.quiesce();
    assert!(cluster.is_done(write));
    cluster.run(4_000);
    assert!(cluster.leader().is_none_or(|leader| leader == 1));
    assert_no_violations(&cluster);
}

#[test]
fn messages_for_a_former_incarnation_are_ignored() {
    let mut cluster = with_learners(None);
    cluster.change(1, learners(&[], &[4]));
    let captured = capture_messages(&mut cluster, 200, 20, |message| message.to.node.0 == 4);
    let is_removal = |message: &Message| matches!(message.body, Body::Removed { .. });
    assert!(captured.iter().any(is_removal));
    cluster.change(1, learners(&[4], &[]));
    cluster.run(500);
    assert_eq!(cluster.replica(4).applied(), cluster.replica(1).applied());
    cluster.replay(captured);
    cluster.run(500);
    assert!(cluster.has_converged());
    assert_no_violations(&cluster);
}

#[test]
fn an_incarnation_that_missed_its_removal_is_replaced_by_the_next() {
    let mut cluster = cluster((3, 2, 2), 4, None);
    cluster.change(1, learners(&[4], &[]));
    cluster.quiesce();
    cluster.cut(4, 1);
    cluster.change(1, learners(&[], &[4]));
    cluster.run(100);
    cluster.change(1, learners(&[4], &[]));
    cluster.heal();
    assert_converges(&mut cluster, 3_000);
    assert_no_violations(&cluster);
}

/// Regression test, found by the simulator: a replica that a deposed leader had added blocked its node permanently. The
/// next leader added the node at a lower index, so the new incarnation was mistaken for the older one.
#[test]
fn an_incarnation_whose_entry_was_overwritten_is_replaced_by_the_next() {
    let mut cluster = cluster((3, 2, 2), 4, None);
    cluster.quiesce();
    cluster.cut(1, 2);
    cluster.cut(1, 3);
    for _ in 0..5 {
        cluster.push(1);
    }
    cluster.change(1, learners(&[4], &[]));
    cluster.run(50);
    let overwritten = cluster.replica(4).me().incarnation;
    cluster.cut(1, 4);
    assert!(cluster.run_until(5_000, has_new_leader));
    let leader = cluster.leader().unwrap();
    cluster.change(leader, learners(&[4], &[]));
    cluster.heal();
    assert_converges(&mut cluster, 3_000);
    let me = cluster.replica(4).me();
    assert!(me.incarnation > overwritten && me.incarnation.index < overwritten.index);
    assert_no_violations(&cluster);
}

/// Regression test: with W = 3, a write that a lost replica would never store blocked each handover attempt, and the
/// handover blocked the replica's replacement.
#[test]
fn a_lost_replica_is_replaced_while_a_handover_waits() {
    let mut cluster = cluster((3, 3, 1), 4, None);
    cluster.isolate(3);
    let stuck = cluster.push(1);
    cluster.run(50);
    assert_eq!(cluster.outcome(stuck), None);
    cluster.handover(1, Some(2));
    cluster.change(1, learners(&[4], &[]));
    cluster.run(50);
    assert!(cluster.replica(2).configuration().members().len() == 4);
    cluster.change(1, voters(&[1, 2, 4], (3, 3, 1)));
    assert!(cluster.run_until(500, |cluster| cluster.is_done(stuck)));
    assert_no_violations(&cluster);
}

#[test]
fn replication_to_learners_respects_the_byte_limit() {
    let mut cluster = cluster((3, 2, 2), 4, None);
    for _ in 0..5 {
        cluster.push(1);
    }
    cluster.limit_learner_bytes(1, 0);
    cluster.change(1, learners(&[4], &[]));
    cluster.run(500);
    assert_eq!(cluster.replica(1).configuration().learners.len(), 1);
    // The learner is sent nothing, and no voter is delayed.
    let write = cluster.push(1);
    cluster.run(500);
    assert!(cluster.is_done(write));
    assert_eq!(cluster.replica(4).last().index, 0);
    cluster.limit_learner_bytes(1, usize::MAX);
    cluster.run(500);
    assert_eq!(cluster.replica(4).last(), cluster.replica(1).last());
    assert!(cluster.take_learner_bytes(1) > 0);
    assert_no_violations(&cluster);
}

/// Regression test: under heavy writes, snapshots were sent repeatedly, and each was obsolete before the entries after it
/// arrived. Entries got only the bandwidth that other learners' snapshots left over.
#[test]
fn a_snapshot_is_not_resent_to_a_learner_that_waits_for_entries() {
    let options = Options {
        retained_bytes: 600,
        trace: true,
        ..Options::default()
    };
    let mut cluster = Cluster::with_options((3, 2, 2), 4, options, FsyncPolicy::Always, 1);
    cluster.elect(1);
    cluster.run(100);
    let write = |cluster: &mut Cluster| {
        for _ in 0..30 {
            cluster.push(1);
            cluster.run(20);
        }
    };
    write(&mut cluster);
    cluster.start_tracing();
    cluster.change(1, learners(&[4], &[]));
    while cluster.snapshots_started() == 0 {
        cluster.tick_all(10);
        cluster.deliver(|_| true);
        cluster.drain_disks();
    }
    cluster.limit_learner_bytes(1, 0);
    write(&mut cluster);
    assert!(cluster.replica(4).applied().index > 0);
    cluster.limit_learner_bytes(1, usize::MAX);
    cluster.run(500);
    assert_eq!(cluster.replica(4).last(), cluster.replica(1).last());
    assert_eq!(cluster.snapshots_started(), 1);
    assert_no_violations(&cluster);
}

/// Regression test: a replica that took ten seconds to start was sent all new entries ten times a second.
#[test]
fn entries_are_not_resent_repeatedly_to_an_unresponsive_follower() {
    let mut cluster = cluster((3, 2, 2), 4, None);
    cluster.isolate(4);
    cluster.change(1, learners(&[4], &[]));
    cluster.run(100);
    for _ in 0..50 {
        cluster.push(1);
        cluster.run(100);
    }
    let sent = cluster.take_learner_bytes(1);
    assert!(sent < 10_000, "{sent} bytes for fifty small entries");
    cluster.heal();
    cluster.run(1_000);
    assert_eq!(cluster.replica(4).last(), cluster.replica(1).last());
    assert_no_violations(&cluster);
}

/// Returns a cluster whose configuration has removed its leader, node 1, and a write that node 1 has not applied yet.
fn with_removed_leader() -> (Cluster, RequestId) {
    let mut cluster = with_learners(None);
    cluster.change(1, voters(&[2, 4, 5], (3, 2, 2)));
    let write = cluster.push(1);
    for _ in 0..100 {
        cluster.tick_all(10);
        for _ in 0..4 {
            cluster.deliver(|_| true);
            cluster.sync_without_apply(1);
            for node in 2..=5 {
                cluster.drain_disk(node);
            }
        }
    }
    // The other nodes have moved to a configuration without node 1.
    assert_eq!(cluster.replica(4).configuration().member(NodeId(1)), None);
    assert_eq!(cluster.outcome(write), None);
    (cluster, write)
}

#[test]
fn a_removed_leader_completes_writes_that_it_applies_late() {
    let (mut cluster, write) = with_removed_leader();
    cluster.run(300);
    assert!(cluster.is_done(write), "{:?}", cluster.outcome(write));
    assert!(cluster.run_until(3_000, has_new_leader));
    assert_no_violations(&cluster);
}

/// Regression test: the removed leader waited forever for a change that the others, under a new leader, never committed.
#[test]
fn a_removed_leader_rejects_configuration_changes() {
    let (mut cluster, _) = with_removed_leader();
    let change = cluster.change(1, voters(&[4, 2, 5], (3, 2, 2)));
    assert_rejected(&cluster, change, Rejection::ChangeInProgress);
    assert_converges(&mut cluster, 3_000);
    assert_no_violations(&cluster);
}

#[test]
fn a_replica_with_a_stalled_disk_does_not_keep_raising_its_term() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.push(1);
    cluster.run(300);
    let before = cluster.replica(2).term();
    cluster.crash(1);
    cluster.stall_disk(2);
    cluster.stall_disk(3);
    cluster.run(6_000);
    let terms = [2, 3].map(|node| cluster.replica(node).term() - before);
    assert!(terms.iter().all(|&terms| terms <= 1), "{terms:?}");
    cluster.resume_disk(2);
    cluster.resume_disk(3);
    assert!(cluster.run_until(3_000, |cluster| cluster.leader().is_some()));
    assert_no_violations(&cluster);
}
