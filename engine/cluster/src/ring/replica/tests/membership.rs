//! Changes of members and quorums (rule 8).

use super::*;

/// Nodes 4 and 5 are learners that have caught up.
fn with_learners(mutation: Option<Mutation>) -> Cluster {
    let mut cluster = cluster((3, 2, 2), 5, mutation);
    cluster.change(1, learners(&[4, 5], &[]));
    cluster.run(1_000);
    assert_eq!(cluster.range(4).applied(), cluster.range(1).applied());
    cluster
}

#[test]
fn a_joint_change_needs_both_sides() {
    assert_noticed(Mutation::ChangeAtOnce, "", |mutation| {
        let mut cluster = with_learners(mutation);
        for (one, other) in [(1, 2), (1, 3), (4, 2), (4, 3), (5, 2), (5, 3)] {
            cluster.part(one, other);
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
fn voters_are_replaced_and_the_old_copies_destroyed() {
    let mut cluster = with_learners(None);
    let change = cluster.change(1, voters(&[4, 5, 1], (3, 2, 2)));
    cluster.run(4_000);
    assert!(cluster.is_done(change), "{:?}", cluster.outcome(change));
    assert!(cluster.agrees(), "{}", cluster.describe());
    assert_eq!(cluster.range(4).configuration().members().len(), 3);
    assert_sound(&cluster);
}

#[test]
fn a_learner_is_told_of_its_removal_before_it_would_ask() {
    let mut cluster = with_learners(None);
    cluster.change(1, learners(&[], &[5]));
    assert!(cluster.run_until(250, |cluster| !cluster.holds_copy(5)));
    assert!(cluster.holds_copy(4));
    assert_sound(&cluster);
}

#[test]
fn a_leader_that_leaves_hands_over_first() {
    let mut cluster = with_learners(None);
    cluster.change(1, voters(&[2, 4, 5], (3, 2, 2)));
    assert!(
        cluster.run_until(4_000, |cluster| cluster.leader().is_some_and(|m| m != 1)
            && cluster.agrees())
    );
    assert_sound(&cluster);
}

#[test]
fn a_leader_that_will_not_vote_knows_which_node_can_take_the_lead_before() {
    let cluster = with_learners(None);
    let nodes = |ids: [u64; 3]| ids.map(NodeId);
    let successor = |of: u64, ids| cluster.range(of).successor_among(&nodes(ids));
    // Node 4 has no vote yet.
    assert_eq!(successor(1, [4, 2, 5]), Some(NodeId(2)));
    assert_eq!(successor(1, [4, 5, 3]), Some(NodeId(3)));
    assert_eq!(successor(1, [4, 5, 1]), None, "it stays");
    assert_eq!(successor(2, [3, 4, 5]), None, "it is not the leader");
}

#[test]
fn a_learner_that_lags_does_not_become_a_voter() {
    let mut cluster = cluster((3, 2, 2), 4, None);
    cluster.isolate(4);
    cluster.change(1, learners(&[4], &[]));
    cluster.run(200);
    let change = cluster.change(1, voters(&[1, 2, 4], (3, 2, 2)));
    assert_eq!(
        cluster.outcome(change),
        Some(&Outcome::Refused(Refusal::Changing))
    );
    assert_sound(&cluster);
}

#[test]
fn a_first_copy_that_loses_power_does_not_forget_the_others() {
    let mut cluster = cluster_with((1, 1, 1), 3, None, Policy::EverySecond);
    cluster.change(1, learners(&[2, 3], &[]));
    cluster.run(500);
    // Node 1 writes the new voters, and loses power before its log is synced.
    cluster.change(1, voters(&[1, 2, 3], (3, 2, 2)));
    for _ in 0..20 {
        cluster.write_only(1);
        cluster.settle_log(2);
        cluster.settle_log(3);
        cluster.deliver(|_| true);
    }
    cluster.lose_power(1);
    cluster.isolate(1);
    cluster.restart(1);
    cluster.run(3_000);
    let leaders = (1..=3).filter(|&node| cluster.range(node).is_leader());
    assert!(leaders.count() <= 1, "{}", cluster.describe());
    cluster.heal();
    assert!(cluster.run_until(4_000, Cluster::agrees));
    assert_sound(&cluster);
}

/// Node 1 is the only voter, and loses power before its log is synced. A learner has applied entries that are gone, and
/// holds none from before them.
#[test]
fn a_learner_takes_back_what_a_lone_leader_forgot() {
    let mut cluster = cluster_with((1, 1, 1), 2, None, Policy::EverySecond);
    cluster.change(1, learners(&[2], &[]));
    cluster.run(1_500);
    for _ in 0..5 {
        cluster.push(1);
        for _ in 0..5 {
            cluster.write_only(1);
            cluster.settle_log(2);
            cluster.deliver(|_| true);
        }
    }
    cluster.flush(2, 0);
    cluster.crash(2);
    cluster.restart(2);
    cluster.lose_power(1);
    cluster.restart(1);
    assert!(
        cluster.run_until(4_000, Cluster::agrees),
        "{}",
        cluster.describe()
    );
    assert_sound(&cluster);
}

#[test]
fn one_becomes_three_at_once() {
    let mut cluster = cluster((1, 1, 1), 3, None);
    cluster.change(1, learners(&[2, 3], &[]));
    cluster.run(500);
    let change = cluster.change(1, voters(&[1, 2, 3], (3, 2, 2)));
    cluster.run(500);
    assert!(cluster.is_done(change), "{:?}", cluster.outcome(change));
    cluster.crash(1);
    assert!(cluster.run_until(3_000, |cluster| cluster.leader().is_some()));
    assert_sound(&cluster);
}

#[test]
fn w_and_r_change_like_members_do() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    let change = cluster.change(1, voters(&[1, 2, 3], (3, 1, 3)));
    cluster.run(500);
    assert!(cluster.is_done(change));
    cluster.isolate(1);
    let write = cluster.push(1);
    cluster.settle();
    assert!(cluster.is_done(write));
    cluster.run(4_000);
    assert!(cluster.leader().is_none_or(|leader| leader == 1));
    assert_sound(&cluster);
}

#[test]
fn what_was_meant_for_a_former_incarnation_is_ignored() {
    let mut cluster = with_learners(None);
    cluster.change(1, learners(&[], &[4]));
    let mut kept = Vec::new();
    for _ in 0..200 {
        cluster.pass(10);
        for _ in 0..20 {
            kept.extend(cluster.copy(|m| m.to.node.0 == 4));
            cluster.deliver(|_| true);
            cluster.settle_disks();
        }
    }
    assert!(kept.iter().any(|m| matches!(m.body, Body::Removed { .. })));
    cluster.change(1, learners(&[4], &[]));
    cluster.run(500);
    assert_eq!(cluster.range(4).applied(), cluster.range(1).applied());
    cluster.replay(kept);
    cluster.run(500);
    assert!(cluster.agrees());
    assert_sound(&cluster);
}

#[test]
fn a_former_incarnation_that_heard_nothing_makes_room_for_the_next() {
    let mut cluster = cluster((3, 2, 2), 4, None);
    cluster.change(1, learners(&[4], &[]));
    cluster.settle();
    cluster.cut(4, 1);
    cluster.change(1, learners(&[], &[4]));
    cluster.run(100);
    cluster.change(1, learners(&[4], &[]));
    cluster.heal();
    assert!(
        cluster.run_until(3_000, Cluster::agrees),
        "{}",
        cluster.describe()
    );
    assert_sound(&cluster);
}

/// A replica that a deposed leader had begun blocked its node for good: the next leader added the node at a lower
/// index, so its replica was taken for the older one. The simulator found it.
#[test]
fn a_copy_whose_configuration_lost_its_place_makes_room_for_the_next() {
    let mut cluster = cluster((3, 2, 2), 4, None);
    cluster.settle();
    cluster.cut(1, 2);
    cluster.cut(1, 3);
    for _ in 0..5 {
        cluster.push(1);
    }
    cluster.change(1, learners(&[4], &[]));
    cluster.run(50);
    let overwritten = cluster.range(4).me().incarnation;
    cluster.cut(1, 4);
    assert!(cluster.run_until(5_000, |cluster| cluster.leader().is_some_and(|at| at != 1)));
    let leader = cluster.leader().unwrap();
    cluster.change(leader, learners(&[4], &[]));
    cluster.heal();
    assert!(
        cluster.run_until(3_000, Cluster::agrees),
        "{}",
        cluster.describe()
    );
    let me = cluster.range(4).me();
    assert!(me.incarnation > overwritten && me.incarnation.index < overwritten.index);
    assert_sound(&cluster);
}

/// Where W is 3, a write that a lost replica will never store kept a handover waiting, again and again, and the
/// handover kept the replica from being replaced.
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
    assert!(cluster.range(2).configuration().members().len() == 4);
    cluster.change(1, voters(&[1, 2, 4], (3, 3, 1)));
    assert!(cluster.run_until(500, |cluster| cluster.is_done(stuck)));
    assert_sound(&cluster);
}

#[test]
fn learners_are_sent_no_more_than_they_may_be() {
    let mut cluster = cluster((3, 2, 2), 4, None);
    for _ in 0..5 {
        cluster.push(1);
    }
    cluster.feed(1, 0);
    cluster.change(1, learners(&[4], &[]));
    cluster.run(500);
    assert_eq!(cluster.range(1).configuration().learners.len(), 1);
    // The learner is sent nothing, and no voter is delayed.
    let write = cluster.push(1);
    cluster.run(500);
    assert!(cluster.is_done(write));
    assert_eq!(cluster.range(4).last().index, 0);
    cluster.feed(1, usize::MAX);
    cluster.run(500);
    assert_eq!(cluster.range(4).last(), cluster.range(1).last());
    assert!(cluster.fed(1) > 0);
    assert_sound(&cluster);
}

/// While clients wrote a lot, snapshots were made again and again, each of them too old by the time that entries could
/// follow it: entries were allowed only the bytes that other learners' snapshots left.
#[test]
fn a_snapshot_is_not_sent_again_to_one_that_waits_for_entries() {
    let options = Options {
        keep_bytes: 600,
        trace: true,
        ..Options::default()
    };
    let mut cluster = Cluster::with((3, 2, 2), 4, options, Policy::Always, 1);
    cluster.elect(1);
    cluster.run(100);
    let write = |cluster: &mut Cluster| {
        for _ in 0..30 {
            cluster.push(1);
            cluster.run(20);
        }
    };
    write(&mut cluster);
    cluster.watch();
    cluster.change(1, learners(&[4], &[]));
    while cluster.snapshots_started() == 0 {
        cluster.pass(10);
        cluster.deliver(|_| true);
        cluster.settle_disks();
    }
    cluster.feed(1, 0);
    write(&mut cluster);
    assert!(cluster.range(4).applied().index > 0);
    cluster.feed(1, usize::MAX);
    cluster.run(500);
    assert_eq!(cluster.range(4).last(), cluster.range(1).last());
    assert_eq!(cluster.snapshots_started(), 1);
    assert_sound(&cluster);
}

/// A replica that took ten seconds to begin was sent, ten times a second, everything that had been written since.
#[test]
fn a_follower_that_says_nothing_is_not_sent_the_same_again_and_again() {
    let mut cluster = cluster((3, 2, 2), 4, None);
    cluster.isolate(4);
    cluster.change(1, learners(&[4], &[]));
    cluster.run(100);
    for _ in 0..50 {
        cluster.push(1);
        cluster.run(100);
    }
    let fed = cluster.fed(1);
    assert!(fed < 10_000, "{fed} bytes for fifty small entries");
    cluster.heal();
    cluster.run(1_000);
    assert_eq!(cluster.range(4).last(), cluster.range(1).last());
    assert_sound(&cluster);
}

/// Other nodes are the voters, and node 1, which has led until now, is yet to apply a write.
fn with_leader_left_out() -> (Cluster, RequestId) {
    let mut cluster = with_learners(None);
    cluster.change(1, voters(&[2, 4, 5], (3, 2, 2)));
    let write = cluster.push(1);
    for _ in 0..100 {
        cluster.pass(10);
        for _ in 0..4 {
            cluster.deliver(|_| true);
            cluster.log_only(1);
            (2..=5).for_each(|node| cluster.settle_log(node));
        }
    }
    // The others go on without it.
    assert!(cluster.range(4).configuration().member(NodeId(1)).is_none());
    assert_eq!(cluster.outcome(write), None);
    (cluster, write)
}

#[test]
fn a_leader_that_leaves_answers_what_it_is_slow_to_apply() {
    let (mut cluster, write) = with_leader_left_out();
    cluster.run(300);
    assert!(cluster.is_done(write), "{:?}", cluster.outcome(write));
    assert!(cluster.run_until(3_000, |cluster| {
        cluster.leader().is_some_and(|leader| leader != 1)
    }));
    assert_sound(&cluster);
}

/// The leader waited for ever for a change that the others, which had another leader by then, did not commit.
#[test]
fn a_leader_that_is_left_out_changes_nothing_any_more() {
    let (mut cluster, _) = with_leader_left_out();
    let change = cluster.change(1, voters(&[4, 2, 5], (3, 2, 2)));
    let refused = Outcome::Refused(Refusal::Changing);
    assert_eq!(cluster.outcome(change), Some(&refused));
    assert!(cluster.run_until(3_000, Cluster::agrees));
    assert_sound(&cluster);
}

#[test]
fn a_replica_whose_disk_is_slow_does_not_begin_one_term_after_another() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.push(1);
    cluster.run(300);
    let before = cluster.range(2).term();
    cluster.crash(1);
    cluster.hold_settles(2);
    cluster.hold_settles(3);
    cluster.run(6_000);
    let terms = [2, 3].map(|node| cluster.range(node).term() - before);
    assert!(terms.iter().all(|&terms| terms <= 1), "{terms:?}");
    cluster.release(2);
    cluster.release(3);
    assert!(cluster.run_until(3_000, |cluster| cluster.leader().is_some()));
    assert_sound(&cluster);
}
