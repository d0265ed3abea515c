//! Formats a [`Diagnosis`] for `/readyz`, the status and the log.

use trilith_cluster::ring::driver::{Cause, Diagnosis, NodeCounts, Predecessor};
use trilith_cluster::ring::health::Condition;
use trilith_frontend::stats::StorageFailure;

use super::clock_skew::MAX_CLOCK_SKEW_MS;
use crate::server::Member;

/// Returns the body of `/readyz`: "ready", or the reason why the node is not ready and the remedy.
pub fn explain(diagnosis: &Diagnosis, member: &Member) -> String {
    match diagnosis.condition {
        Condition::LowOnSpace => member.warning().unwrap_or_else(|| describe(diagnosis)),
        _ => describe(diagnosis),
    }
}

/// Describes a diagnosis like [`explain`], but without the details that only the node itself has.
pub fn describe(Diagnosis { condition, cause }: &Diagnosis) -> String {
    match (condition, cause) {
        (Condition::Stalled, Cause::Storage(error)) => format!(
            "disk stalled: {error}; check the disk; the node recovers automatically when it responds"
        ),
        (_, Cause::Storage(error)) => {
            format!("read-only: {}", StorageFailure::new(error, *condition == Condition::Failed))
        }
        (_, Cause::Predecessor(predecessor)) => describe_replacement(*predecessor),
        (_, Cause::Minority(NodeCounts { reachable, total, are_voters })) => {
            let kind = if *are_voters { "voters" } else { "members" };
            format!("no majority: {reachable} of {total} {kind} are reachable")
        }
        (_, Cause::Unreachable(leader)) => format!(
            "cut off: other members reach the leader {leader:016x}, but this node does not; check the network between them"
        ),
        (_, Cause::Starting) => "starting: the ACL users are not loaded yet".to_owned(),
        (Condition::ClockSkewed, _) => format!(
            "clock skew: this node's clock is more than {MAX_CLOCK_SKEW_MS} ms from the other nodes; check that NTP is running"
        ),
        (Condition::Removed, _) => {
            "removed from its cluster: restart the node with an empty data directory".to_owned()
        }
        (Condition::Drained, _) => {
            "drained: stop this node once it holds no replicas, and remove it with `trilith cluster remove`".to_owned()
        }
        (Condition::LowOnSpace, _) => "disk full: free some space before writes are rejected".to_owned(),
        (Condition::CatchingUp, _) => {
            "catching up: waiting for the leaders to confirm that this node's replicas are up to date".to_owned()
        }
        (condition, Cause::None) => condition.name().to_owned(),
    }
}

fn describe_replacement(predecessor: Predecessor) -> String {
    match predecessor {
        Predecessor::NeedsRemoval(node) => format!(
            "replacing: member {node:016x} had this address and keeps its votes; if its data is lost, run `trilith \
             cluster remove {node:016x} --yes`; with --replace yes and --announce or --bind, a new node does that itself"
        ),
        Predecessor::PendingReplacement(node) => format!(
            "replacing: member {node:016x} had this address; this node takes its place once a majority has not reached \
             it for 10 seconds and every range has a leader; check the other members with `trilith cluster status`, and \
             run `trilith cluster recover` only if too many of them are lost for good"
        ),
        Predecessor::Removed(node) => {
            format!(
                "replacing: the replicas and votes of the former member {node:016x} are being moved"
            )
        }
    }
}
