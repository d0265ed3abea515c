//! What a range must do, rule by rule, and whether the checks notice when it does not.

mod agreement;
mod handover;
mod heartbeats;
mod invariants;
mod membership;
mod mutants;
mod read_only;
mod recover;
mod removed;
mod scrub;
mod small;
mod storage;
mod undecided;
mod walks;

use super::Options;
use super::mutation::Mutation;
use super::testing::{Cluster, Command, Faults, Policy, Walk};
use crate::ring::effect::{Change, Outcome, ReadLevel, Refusal};
use crate::ring::ids::{NodeId, RequestId};
use crate::ring::message::{Body, Message};
use crate::ring::quorum::Quorum;

const STRONG: ReadLevel = ReadLevel::Strong { at_least: 0 };

/// A cluster whose first node is the leader and has acknowledged a write.
fn cluster(row: (u8, u8, u8), machines: u64, mutation: Option<Mutation>) -> Cluster {
    cluster_with(row, machines, mutation, Policy::Always)
}

fn cluster_with(
    row: (u8, u8, u8),
    machines: u64,
    mutation: Option<Mutation>,
    policy: Policy,
) -> Cluster {
    let mut cluster = Cluster::new(row, machines, mutation, policy);
    cluster.elect(1);
    let write = cluster.push(1);
    cluster.run(100);
    assert!(cluster.is_done(write), "{:?}", cluster.outcome(write));
    cluster
}

/// Asserts that no check has failed.
fn assert_sound(cluster: &Cluster) {
    assert!(
        cluster.violations().is_empty(),
        "{:#?}",
        cluster.violations()
    );
}

/// Asserts that a schedule is clean when no rule is broken, and noticed when this one is.
fn assert_noticed(mutation: Mutation, name: &str, schedule: impl Fn(Option<Mutation>) -> Cluster) {
    assert_sound(&schedule(None));
    let broken = schedule(Some(mutation));
    let found = broken.violations();
    assert!(
        found.iter().any(|what| what.starts_with(name)),
        "{mutation:?} is not noticed: {found:?}"
    );
}

fn nodes(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn voters(ids: &[u64], (n, w, r): (u8, u8, u8)) -> Change {
    Change::Voters {
        nodes: nodes(ids),
        quorum: Quorum::new(n, w, r).unwrap(),
    }
}

fn learners(add: &[u64], remove: &[u64]) -> Change {
    Change::Learners {
        add: nodes(add),
        remove: nodes(remove),
    }
}
