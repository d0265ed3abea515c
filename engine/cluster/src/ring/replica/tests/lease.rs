//! Leader leases (rule 21).

use super::*;
use crate::ring::meta::ReadMode;

fn leased_cluster(mutation: Option<Mutation>) -> Cluster {
    let mut cluster = cluster((3, 2, 2), 3, mutation);
    cluster.read_mode = ReadMode::Lease;
    cluster.run(100);
    cluster
}

/// Whether node 1 serves a strong read without any message.
fn reads_from_lease(cluster: &mut Cluster) -> bool {
    let read = cluster.read(1, STRONG);
    cluster.is_done(read)
}

/// Ticks only the followers until one of them leads, and returns it.
fn elect_successor(cluster: &mut Cluster) -> u64 {
    for _ in 0..2_000 {
        for node in [2, 3] {
            cluster.tick(node, 1);
            cluster.quiesce();
            if cluster.replica(node).is_leader() {
                return node;
            }
        }
    }
    panic!("{}", cluster.describe());
}

fn is_vote_request(message: &Message) -> bool {
    matches!(message.body, Body::PreVote { .. } | Body::Vote { .. })
}

/// Whether node 2 responds to a vote request of node 3 for a much later term.
fn considers_vote(cluster: &mut Cluster, request: &Message) -> bool {
    let last = cluster.replica(2).last();
    let body = Body::Vote {
        last,
        handover: false,
    };
    cluster.replay(vec![Message {
        term: 50,
        body,
        ..request.clone()
    }]);
    cluster.quiesce();
    cluster.replica(2).term() == 50
}

/// Returns a message from node 3 to node 2, while node 2 keeps following node 1.
fn message_from_outsider(cluster: &mut Cluster) -> Message {
    cluster.partition(1, 3);
    let mut requests = capture_messages(cluster, 150, 3, is_vote_request);
    requests.retain(|message| message.to.node == NodeId(2));
    cluster.isolate(1);
    requests.remove(0)
}

#[test]
fn a_lease_lasts_less_than_an_election_timeout() {
    let mut cluster = leased_cluster(None);
    let strict = cluster.read(1, ReadLevel::Strong { min_replicas: 2 });
    assert!(!cluster.is_done(strict));
    cluster.quiesce();
    cluster.isolate(1);
    cluster.tick(2, 359);
    assert!(reads_from_lease(&mut cluster));
    cluster.tick(2, 1);
    assert!(!reads_from_lease(&mut cluster));
}

#[test]
fn a_frozen_leader_has_no_lease_once_it_has_a_successor() {
    assert_detected(Mutation::LengthenLease, "stale read", |mutation| {
        let mut cluster = leased_cluster(mutation);
        cluster.isolate(1);
        let successor = elect_successor(&mut cluster);
        let write = cluster.push(successor);
        cluster.quiesce();
        assert!(cluster.is_done(write) && cluster.replica(1).is_leader());
        assert_eq!(reads_from_lease(&mut cluster), mutation.is_some());
        cluster
    });
}

#[test]
fn a_delayed_response_does_not_extend_the_lease() {
    let mut cluster = leased_cluster(None);
    cluster.tick(1, 100);
    cluster.deliver(|_| true);
    let reports = cluster.take_messages(|_| true);
    cluster.tick(2, 360);
    cluster.replay(reports);
    assert!(!reads_from_lease(&mut cluster));
}

#[test]
fn a_handover_request_ends_the_lease_for_the_term() {
    let mut cluster = leased_cluster(None);
    cluster.handover(1, Some(3));
    let request = cluster.take_messages(|message| message.body == Body::Handover);
    assert!(!reads_from_lease(&mut cluster));
    // The handover times out, and the leader continues.
    cluster.run(2_000);
    assert!(cluster.replica(1).is_leader() && !reads_from_lease(&mut cluster));
    cluster.replay(request);
    cluster.quiesce();
    assert_eq!(cluster.leader(), Some(3));
    assert_no_violations(&cluster);
}

#[test]
fn a_promise_survives_a_restart() {
    let mut cluster = leased_cluster(None);
    let request = message_from_outsider(&mut cluster);
    cluster.crash(2);
    cluster.restart(2);
    assert!(!considers_vote(&mut cluster, &request));
    cluster.tick(1, 400);
    assert!(considers_vote(&mut cluster, &request));
}

#[test]
fn a_promise_survives_a_newer_term() {
    let mut cluster = leased_cluster(None);
    let request = message_from_outsider(&mut cluster);
    let body = Body::Committed { upto: 0 };
    cluster.replay(vec![Message {
        term: 40,
        body,
        ..request.clone()
    }]);
    cluster.quiesce();
    assert_eq!(cluster.replica(2).term(), 40);
    assert!(!considers_vote(&mut cluster, &request));
    cluster.tick(1, 400);
    assert!(considers_vote(&mut cluster, &request));
}

#[test]
fn a_joint_configuration_has_no_lease() {
    let mut cluster = leased_cluster(None);
    cluster.change(1, voters(&[1, 2, 3], (3, 3, 1)));
    assert!(cluster.replica(1).configuration().is_joint());
    assert!(!reads_from_lease(&mut cluster));
    cluster.run(100);
    assert!(reads_from_lease(&mut cluster));
}
