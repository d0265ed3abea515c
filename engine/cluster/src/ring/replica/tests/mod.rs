//! Tests of the replication rules, and of whether the checker detects a broken rule.

mod consensus;
mod handover;
mod heartbeats;
mod invariants;
mod lease;
mod membership;
mod misc_requests;
mod mutants;
mod random_walks;
mod read_only;
mod recover;
mod removed;
mod scrub;
mod storage;
mod undecided;

use super::Options;
use super::mutation::Mutation;
use super::testing::{Cluster, Command, FaultRates, FsyncPolicy, RandomWalk};
use crate::ring::effect::{ConfigChange, Outcome, ReadLevel, Rejection};
use crate::ring::ids::{NodeId, RequestId};
use crate::ring::message::{Body, Message};
use crate::ring::quorum::Quorum;

const STRONG: ReadLevel = ReadLevel::Strong { min_replicas: 0 };

/// A cluster whose first node is the leader and has acknowledged a write.
fn cluster(nwr: (u8, u8, u8), node_count: u64, mutation: Option<Mutation>) -> Cluster {
    cluster_with(nwr, node_count, mutation, FsyncPolicy::Always)
}

fn cluster_with(
    nwr: (u8, u8, u8),
    node_count: u64,
    mutation: Option<Mutation>,
    policy: FsyncPolicy,
) -> Cluster {
    let mut cluster = Cluster::new(nwr, node_count, mutation, policy);
    cluster.elect(1);
    let write = cluster.push(1);
    cluster.run(100);
    assert!(cluster.is_done(write), "{:?}", cluster.outcome(write));
    cluster
}

#[track_caller]
fn assert_no_violations(cluster: &Cluster) {
    let violations = cluster.violations();
    assert!(violations.is_empty(), "{violations:#?}");
}

#[track_caller]
fn assert_converges(cluster: &mut Cluster, within_ms: u64) {
    let has_converged = cluster.run_until(within_ms, Cluster::has_converged);
    assert!(has_converged, "{}", cluster.describe());
}

#[track_caller]
fn assert_outcome(cluster: &Cluster, request: RequestId, expected: Outcome) {
    assert_eq!(cluster.outcome(request), Some(&expected));
}

#[track_caller]
fn assert_rejected(cluster: &Cluster, request: RequestId, reason: Rejection) {
    assert_outcome(cluster, request, Outcome::Rejected(reason));
}

/// Whether a node other than the initial leader, node 1, leads.
fn has_new_leader(cluster: &Cluster) -> bool {
    cluster.leader().is_some_and(|leader| leader != 1)
}

fn is_read_index_response(message: &Message) -> bool {
    matches!(message.body, Body::ReadIndexResponse { .. })
}

fn has_entries(message: &Message) -> bool {
    matches!(&message.body, Body::Append(append) if !append.entries.is_empty())
}

/// Runs `ticks` ticks with `rounds` delivery rounds each, and returns copies of the matching messages.
fn capture_messages(
    cluster: &mut Cluster,
    ticks: u32,
    rounds: u32,
    filter: fn(&Message) -> bool,
) -> Vec<Message> {
    let mut captured = Vec::new();
    for _ in 0..ticks {
        cluster.tick_all(10);
        for _ in 0..rounds {
            captured.extend(cluster.copy_messages(filter));
            cluster.deliver(|_| true);
            cluster.drain_disks();
        }
    }
    captured
}

/// Asserts that a schedule passes without a mutation, and fails the check `name` with `mutation`.
fn assert_detected(mutation: Mutation, name: &str, schedule: impl Fn(Option<Mutation>) -> Cluster) {
    assert_no_violations(&schedule(None));
    let mutant = schedule(Some(mutation));
    let violations = mutant.violations();
    let is_detected = violations.iter().any(|text| text.starts_with(name));
    assert!(is_detected, "{mutation:?} is not detected: {violations:?}");
}

fn nodes(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn voters(ids: &[u64], (n, w, r): (u8, u8, u8)) -> ConfigChange {
    ConfigChange::Voters {
        nodes: nodes(ids),
        quorum: Quorum::new(n, w, r).unwrap(),
    }
}

fn learners(add: &[u64], remove: &[u64]) -> ConfigChange {
    ConfigChange::Learners {
        add: nodes(add),
        remove: nodes(remove),
    }
}
