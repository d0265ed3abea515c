//! Replicas whose stores accept no writes for a while.

use super::*;

fn is_full_append(message: &crate::ring::message::Message, to: u64) -> bool {
    let has_entries = matches!(&message.body, Body::Append(append) if !append.entries.is_empty());
    has_entries && message.to.node == NodeId(to)
}

fn reads(cluster: &mut Cluster, node: u64) -> bool {
    let read = cluster.read(node, STRONG);
    cluster.run(200);
    matches!(cluster.outcome(read), Some(Outcome::Read { .. }))
}

#[test]
fn a_leader_whose_disk_is_full_hands_over_and_takes_the_lead_back() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.hold_settles(1);
    let pending = cluster.push(1);
    cluster.fill(1);
    assert_eq!(cluster.outcome(pending), Some(&Outcome::Unknown));
    let refused = cluster.push(1);
    assert!(matches!(
        cluster.outcome(refused),
        Some(Outcome::NotLeader(_))
    ));
    assert!(cluster.run_until(1_000, |cluster| {
        cluster.leader().is_some_and(|leader| leader != 1)
    }));
    let leader = cluster.leader().unwrap();
    let write = cluster.push(leader);
    cluster.run(100);
    assert!(cluster.is_done(write));
    // All nodes answer reads, and node 1 is sent no entries that it cannot store.
    assert!(reads(&mut cluster, leader) && reads(&mut cluster, 5 - leader));
    let mut sent = 0;
    for _ in 0..200 {
        cluster.pass(10);
        sent += cluster.copy(|message| is_full_append(message, 1)).len();
        cluster.settle();
    }
    assert_eq!(sent, 0);
    let last = cluster.range(1).last();
    assert!(last < cluster.range(leader).last());
    cluster.release(1);
    assert!(cluster.run_until(5_000, |cluster| cluster.leader() == Some(1)));
    assert!(cluster.run_until(2_000, Cluster::agrees));
    cluster.check_acknowledged();
    assert_sound(&cluster);
}

#[test]
fn a_follower_whose_disk_is_full_reads_in_a_term_that_it_has_not_stored() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.fill(3);
    cluster.run(100);
    cluster.handover(1, Some(2));
    assert!(cluster.run_until(1_000, |cluster| cluster.leader() == Some(2)));
    cluster.run(500);
    // Entries that were appended since are not stored here, and are read elsewhere.
    let read = cluster.read(3, STRONG);
    cluster.run(200);
    assert_eq!(
        cluster.outcome(read),
        Some(&Outcome::NotLeader(Some(NodeId(2))))
    );
    cluster.release(3);
    cluster.run(1_000);
    assert!(reads(&mut cluster, 3));
    assert_sound(&cluster);
}

#[test]
fn a_vote_that_cannot_be_stored_is_not_given() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.fill(3);
    cluster.crash(1);
    cluster.run(5_000);
    assert_eq!(cluster.leader(), None);
    cluster.release(3);
    assert!(cluster.run_until(3_000, |cluster| cluster.leader().is_some()));
    assert_sound(&cluster);
}

#[test]
fn where_nobody_could_take_over_a_leader_stays_and_reads_go_on() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    for node in [2, 3] {
        cluster.fill(node);
    }
    cluster.run(200);
    let refused = cluster.push(1);
    assert_eq!(
        cluster.outcome(refused),
        Some(&Outcome::Refused(Refusal::TooFewReplicas))
    );
    cluster.fill(1);
    for _ in 0..10 {
        cluster.run(500);
        assert_eq!(cluster.leader(), Some(1));
        assert!((1..=3).all(|node| reads(&mut cluster, node)));
        let refused = cluster.push(1);
        assert_eq!(
            cluster.outcome(refused),
            Some(&Outcome::Refused(Refusal::ReadOnly))
        );
    }
    // One follower that has room again is not enough to elect it; two are.
    cluster.release(2);
    cluster.run(2_000);
    assert_eq!(cluster.leader(), Some(1));
    cluster.release(3);
    assert!(cluster.run_until(3_000, |cluster| {
        cluster.leader().is_some_and(|leader| leader != 1)
    }));
    cluster.release(1);
    assert!(cluster.run_until(5_000, Cluster::agrees));
    cluster.check_acknowledged();
    assert_sound(&cluster);
}

/// The follower that was to take over had entered a newer term, alone, and counted as silent from then on: so a full
/// leader never handed over, though two of three had room again.
#[test]
fn a_full_leader_hands_over_to_one_that_has_the_vote_of_a_replica_that_left_for_a_newer_term() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.hold_settles(2);
    cluster.fill(1);
    cluster.run(100);
    cluster.fill(2);
    cluster.run(2_000);
    assert_eq!(cluster.leader(), Some(1));
    assert!(cluster.range(3).term() > cluster.range(1).term());
    cluster.release(2);
    assert!(cluster.run_until(5_000, |cluster| {
        cluster.leader().is_some_and(|leader| leader != 1)
    }));
    assert_sound(&cluster);
}

/// All disks were full, and only the leader's was known to be: the successor that it asked to take over entered a term
/// that could not be stored, and told the leader of it, which then stepped down as well.
#[test]
fn leadership_is_not_left_to_one_whose_disk_is_full_unnoticed() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    for node in [2, 3] {
        cluster.hold_settles(node);
    }
    cluster.fill(1);
    cluster.run(100);
    for node in [2, 3] {
        cluster.fill(node);
    }
    for _ in 0..10 {
        cluster.run(500);
        assert_eq!(cluster.leader(), Some(1));
        assert!((1..=3).all(|node| reads(&mut cluster, node)));
    }
    for node in 1..=3 {
        cluster.release(node);
    }
    assert!(cluster.run_until(5_000, Cluster::agrees));
    assert_sound(&cluster);
}

/// Node 3 had campaigned when its disk was found to be full.
#[test]
fn a_term_that_cannot_be_stored_unseats_nobody() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.hold_settles(3);
    cluster.handover(1, Some(3));
    cluster.run(100);
    cluster.settle_held(3);
    cluster.fill(3);
    let term = cluster.range(1).term();
    assert!(cluster.range(3).term() > term);
    cluster.run(2_000);
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!(cluster.range(1).term(), term, "it was not elected anew");
    assert!([1, 2].into_iter().all(|node| reads(&mut cluster, node)));
    cluster.release(3);
    assert!(cluster.run_until(5_000, Cluster::agrees));
    assert_sound(&cluster);
}
