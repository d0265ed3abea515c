//! Tests of the replication rules, and of whether the checker detects a broken rule.

mod consensus;
mod handover;
mod heartbeats;
mod invariants;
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

fn assert_no_violations(cluster: &Cluster) {
    assert!(
        cluster.violations().is_empty(),
        "{:#?}",
        cluster.violations()
    );
}

/// Asserts that a schedule passes without a mutation, and fails the check `name` with `mutation`.
fn assert_detected(mutation: Mutation, name: &str, schedule: impl Fn(Option<Mutation>) -> Cluster) {
    assert_no_violations(&schedule(None));
    let mutant = schedule(Some(mutation));
    let violations = mutant.violations();
    assert!(
        violations
            .iter()
            .any(|violation| violation.starts_with(name)),
        "{mutation:?} is not detected: {violations:?}"
    );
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
