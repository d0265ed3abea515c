//! Replicas whose stores are temporarily read-only.

use super::*;

fn serves_read(cluster: &mut Cluster, node: u64) -> bool {
    let read = cluster.read(node, STRONG);
    cluster.run(200);
    matches!(cluster.outcome(read), Some(Outcome::Read { .. }))
}

#[test]
fn a_leader_with_a_full_disk_transfers_and_later_regains_leadership() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.stall_disk(1);
    let pending = cluster.push(1);
    cluster.fill_disk(1);
    assert_outcome(&cluster, pending, Outcome::Unknown);
    let rejected = cluster.push(1);
    let outcome = cluster.outcome(rejected);
    assert!(matches!(outcome, Some(Outcome::NotLeader(_))));
    assert!(cluster.run_until(1_000, has_new_leader));
    let leader = cluster.leader().unwrap();
    let write = cluster.push(leader);
    cluster.run(100);
    assert!(cluster.is_done(write));
    // The other nodes serve reads, and node 1 is sent no entries, which it could not store.
    assert!(serves_read(&mut cluster, leader) && serves_read(&mut cluster, 5 - leader));
    let is_append_to_1 = |message: &Message| has_entries(message) && message.to.node == NodeId(1);
    let mut sent = 0;
    for _ in 0..200 {
        cluster.tick_all(10);
        sent += cluster.copy_messages(is_append_to_1).len();
        cluster.quiesce();
    }
    assert_eq!(sent, 0);
    let last = cluster.replica(1).last();
    assert!(last < cluster.replica(leader).last());
    cluster.resume_disk(1);
    assert!(cluster.run_until(5_000, |cluster| cluster.leader() == Some(1)));
    assert_converges(&mut cluster, 2_000);
    cluster.check_acknowledged();
    assert_no_violations(&cluster);
}

#[test]
fn a_follower_with_a_full_disk_redirects_reads_in_a_term_it_has_not_stored() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.fill_disk(3);
    cluster.run(100);
    cluster.handover(1, Some(2));
    assert!(cluster.run_until(1_000, |cluster| cluster.leader() == Some(2)));
    cluster.run(500);
    // Node 3 has not stored the new term's entries, so it redirects the read to the leader.
    let read = cluster.read(3, STRONG);
    cluster.run(200);
    assert_outcome(&cluster, read, Outcome::NotLeader(Some(NodeId(2))));
    cluster.resume_disk(3);
    cluster.run(1_000);
    assert!(serves_read(&mut cluster, 3));
    assert_no_violations(&cluster);
}

#[test]
fn a_vote_that_cannot_be_stored_is_not_granted() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.fill_disk(3);
    cluster.crash(1);
    cluster.run(5_000);
    assert_eq!(cluster.leader(), None);
    cluster.resume_disk(3);
    assert!(cluster.run_until(3_000, |cluster| cluster.leader().is_some()));
    assert_no_violations(&cluster);
}

#[test]
fn a_leader_without_a_possible_successor_stays_and_serves_reads() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    for node in [2, 3] {
        cluster.fill_disk(node);
    }
    cluster.run(200);
    let rejected = cluster.push(1);
    assert_rejected(&cluster, rejected, Rejection::TooFewReplicas);
    cluster.fill_disk(1);
    for _ in 0..10 {
        cluster.run(500);
        assert_eq!(cluster.leader(), Some(1));
        assert!((1..=3).all(|node| serves_read(&mut cluster, node)));
        let rejected = cluster.push(1);
        assert_rejected(&cluster, rejected, Rejection::ReadOnly);
    }
    // An election needs two followers with free space, not just one.
    cluster.resume_disk(2);
    cluster.run(2_000);
    assert_eq!(cluster.leader(), Some(1));
    cluster.resume_disk(3);
    assert!(cluster.run_until(3_000, has_new_leader));
    cluster.resume_disk(1);
    assert_converges(&mut cluster, 5_000);
    cluster.check_acknowledged();
    assert_no_violations(&cluster);
}

/// Regression test: the intended successor had entered a newer term on its own, and then counted as unreachable. A leader
/// with a full disk thus never transferred leadership, although two of three nodes had free space again.
#[test]
fn a_leader_with_a_full_disk_hands_over_although_a_voter_is_in_a_newer_term() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.stall_disk(2);
    cluster.fill_disk(1);
    cluster.run(100);
    cluster.fill_disk(2);
    cluster.run(2_000);
    assert_eq!(cluster.leader(), Some(1));
    assert!(cluster.replica(3).term() > cluster.replica(1).term());
    cluster.resume_disk(2);
    assert!(cluster.run_until(5_000, has_new_leader));
    assert_no_violations(&cluster);
}

/// Regression test: all disks were full, but only the leader had detected it. Its successor entered a term that could not
/// be stored, and reported that term to the leader, which then stepped down too.
#[test]
fn leadership_is_not_lost_to_a_successor_with_an_undetected_full_disk() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    for node in [2, 3] {
        cluster.stall_disk(node);
    }
    cluster.fill_disk(1);
    cluster.run(100);
    for node in [2, 3] {
        cluster.fill_disk(node);
    }
    for _ in 0..10 {
        cluster.run(500);
        assert_eq!(cluster.leader(), Some(1));
        assert!((1..=3).all(|node| serves_read(&mut cluster, node)));
    }
    for node in 1..=3 {
        cluster.resume_disk(node);
    }
    assert_converges(&mut cluster, 5_000);
    assert_no_violations(&cluster);
}

/// Node 3 has already campaigned when its disk is detected as full.
#[test]
fn a_term_that_cannot_be_stored_does_not_depose_the_leader() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.stall_disk(3);
    cluster.handover(1, Some(3));
    cluster.run(100);
    cluster.sync_stalled_disk(3);
    cluster.fill_disk(3);
    let term = cluster.replica(1).term();
    assert!(cluster.replica(3).term() > term);
    cluster.run(2_000);
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!(cluster.replica(1).term(), term, "there was a new election");
    assert!((1..=2).all(|node| serves_read(&mut cluster, node)));
    cluster.resume_disk(3);
    assert_converges(&mut cluster, 5_000);
    assert_no_violations(&cluster);
}
