//! An omniscient simulated operator. It removes nodes whose disks are lost, restarts processes whose storage has failed,
//! and recovers ranges from their surviving replicas.

use super::keys::Keys;
use super::machine::Machine;
use super::output::Node;
use super::replicas::ReplicaStatus;
use super::simulation::{Event, Simulation};
use trilith_cluster::ring::membership::Member;
use trilith_cluster::ring::meta::Proposal;
use trilith_cluster::ring::meta::mover::is_at_target;
use trilith_cluster::ring::{META, NodeId, RangeId};
use trilith_redis::command::Command;
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{Error, ErrorKind};

const CHECK_INTERVAL_US: u64 = 250_000;
/// The number of checks without a leader after which a range is recovered.
const MAX_LEADERLESS_CHECKS: u32 = 10;

/// The failed nodes and disks that the simulated operator tracks.
#[derive(Default)]
pub(super) struct Operator {
    /// Nodes whose disks are lost, until no range counts them as members.
    pub(super) dead_nodes: Vec<NodeId>,
    /// The machine with a corrupt disk, if any.
    pub(super) corrupt_disk: Option<usize>,
    /// Machines whose disks have failed, so that errors are expected from them.
    pub(super) failed_disks: SortedSet<usize>,
    /// Machines whose disks may fail at any moment.
    pub(super) failing_disks: SortedSet<usize>,
    /// The number of checks that found a range without a leader.
    leaderless_checks: SortedMap<RangeId, u32>,
}

impl Simulation {
    pub(super) fn keys(&self) -> &Keys {
        self.clients.workload.keys()
    }

    /// Returns the ranges that clients use, and the meta range.
    pub(super) fn ranges(&self) -> Vec<RangeId> {
        self.keys().ranges().chain([META]).collect()
    }

    /// Returns the replicas of all [`ranges`](Self::ranges) on running nodes.
    pub(super) fn all_replicas(&self) -> impl Iterator<Item = ReplicaStatus> {
        let ranges = self.ranges().into_iter();
        ranges.flat_map(|range| self.cluster.replicas(range))
    }

    pub(super) fn check_cluster(&mut self) {
        self.cluster
            .schedule_after(CHECK_INTERVAL_US, Event::OperatorCheck);
        self.check_health();
        for index in 0..self.cluster.machines.len() {
            let Some(node) = &self.cluster.machines[index].node else {
                continue;
            };
            let failure = node.failure();
            if let Some(error) = failure.or_else(|| self.unexpected_corruption(index, node)) {
                self.handle_failure(index, "running", &error);
            }
        }
        let mut still_members = Vec::new();
        for range in self.ranges() {
            let Some(leader) = self.cluster.leader_of(range) else {
                still_members.clone_from(&self.operator.dead_nodes);
                let checks = self.operator.leaderless_checks.entry(range).or_default();
                *checks += 1;
                if *checks >= MAX_LEADERLESS_CHECKS && !self.setup.has_guarantees() {
                    self.recover(range);
                }
                continue;
            };
            self.operator.leaderless_checks.remove(&range);
            let members = leader.configuration.members();
            still_members.extend(members.iter().map(|member| member.node));
        }
        if let Some(map) = self.cluster.newest_map() {
            still_members.extend(map.members.keys());
            for &node in &self.operator.dead_nodes {
                if map.members.contains_key(&node) {
                    self.cluster.proposals.add_if_absent(Proposal::Remove(node));
                }
            }
        }
        let dead = &mut self.operator.dead_nodes;
        dead.retain(|node| still_members.contains(node));
        self.cluster.send_proposals();
        if self.growth.is_some() {
            self.advance_growth();
        }
    }

    /// Returns corruption that a flush or compaction has found on a disk with no injected corruption. Such an error does
    /// not stop the node, and clients may never see it.
    fn unexpected_corruption(&self, index: usize, node: &Node) -> Option<Error> {
        let errors = node.store().db().stats().background_errors;
        let mut errors = errors.into_values();
        let found = errors.find(|error| error.kind() == ErrorKind::Corrupt);
        found.filter(|_| self.operator.corrupt_disk != Some(index))
    }

    /// Recovers a range that cannot elect a leader because a voter is permanently lost. The most up-to-date replica becomes
    /// its only member.
    fn recover(&self, range: RangeId) {
        // Wait until all machines are up: an unavailable replica may be the most up-to-date, or already the only member.
        let is_up = |machine: &Machine| machine.node.is_some() && !machine.is_paused;
        let mut machines = self.cluster.machines.iter();
        if !machines.all(|machine| machine.is_removed || is_up(machine)) {
            return;
        }
        let candidates = self.cluster.replicas(range).into_iter();
        let candidates = candidates.filter(|replica| !replica.is_terminated);
        let best =
            candidates.max_by_key(|replica| (!replica.hard_state.has_diverged, replica.last));
        let Some(best) = best else {
            return;
        };
        let is_lost = |voter: &Member| self.cluster.index_of(voter.node).is_none();
        if best.configuration.members().iter().any(is_lost) {
            self.cluster.machines[best.machine].spawn(|node| async move {
                // If this fails, the next check tries again.
                let _ = node.recover(range).await;
            });
        }
    }

    /// Whether all nodes, disks and replicas that the quorums' guarantees depend on are available and intact.
    pub(super) fn is_fully_redundant(&self) -> bool {
        let operator = &self.operator;
        let is_available = |(index, machine): (usize, &Machine)| {
            // A WAL repair can outlast the disk fault, and a crash before it ends loses entries.
            let is_healthy =
                |node: &Node| node.failure().or_else(|| node.transient_error()).is_none();
            let is_up = machine.node.as_ref().is_some_and(is_healthy);
            machine.is_removed || (is_up && !operator.failing_disks.contains(&index))
        };
        // After a cluster has had fewer than N members, a range may still have a single voter, and so no redundancy.
        let replicas = self.setup.quorum.replica_count();
        let lacks_voters = |replica: &ReplicaStatus| {
            replicas > 1
                && replica.is_sole_voter()
                && self.cluster.nodes().count() >= usize::from(replicas)
        };
        let is_at_risk = |replica: ReplicaStatus| replica.may_lack_data() || lacks_voters(&replica);
        operator.dead_nodes.is_empty()
            && operator.corrupt_disk.is_none()
            && self.is_repaired()
            && !self.lacks_rolled_back_replica()
            && self.undetected_divergence().is_none()
            && !self.has_unrepaired_corruption()
            && self.cluster.machines.iter().enumerate().all(is_available)
            && !self.all_replicas().any(is_at_risk)
    }

    /// Whether replicas still differ in a corrupted value. This can outlast detection by the scrubber, because a corrupt
    /// replica is discarded only once it has been notified.
    fn has_unrepaired_corruption(&self) -> bool {
        let (keys, machines) = (self.keys(), &self.cluster.machines);
        let tracker = &self.cluster.invariants.corruption;
        let mut corrupted = keys.ranges().filter(|&range| tracker.was_corrupted(range));
        corrupted.any(|range| {
            let Some(key) = keys.unused_key(range) else {
                return false;
            };
            let holders = machines.iter().filter(|machine| machine.has_replica(range));
            let mut values = holders.map(|machine| machine.read(&Command::Get(key.clone())));
            let first = values.next().flatten();
            values.any(|value| value != first)
        })
    }

    /// Checks that a range is placed as the newest cluster map specifies, with no leftover replicas.
    pub(super) fn check_placement(&self, range: RangeId) -> Result<(), String> {
        let map = self.cluster.newest_map();
        let map = map.ok_or("no node has a cluster map")?;
        let replicas = self.cluster.replicas(range);
        let no_leader = || format!("range {range} has no leader: {replicas:#?}");
        let leader = self.cluster.leader_of(range).ok_or_else(no_leader)?;
        let (target, quorum) = map.target_placement(range);
        let configuration = &leader.configuration;
        if !is_at_target(configuration, &target, quorum) {
            return Err(format!(
                "range {range} has configuration {configuration:?}; expected {target:?} with {quorum}"
            ));
        }
        let is_member = |me: Member| configuration.member(me.node) == Some(me);
        match replicas.iter().find(|replica| !is_member(replica.me)) {
            Some(other) => Err(format!("range {range} has a leftover replica: {other:#?}")),
            None => Ok(()),
        }
    }

    /// Checks that a range is correctly placed, and that its replicas are equal and have applied all writes.
    pub(super) fn check_converged(&self, range: RangeId) -> Result<(), String> {
        self.check_placement(range)?;
        let replicas = self.cluster.replicas(range);
        let last = self.cluster.leader_of(range).map(|leader| leader.last);
        // Ignore a scrub's no-op entry: followers apply it a heartbeat late, so some range might always be lagging.
        let is_equal = |replica: &ReplicaStatus| {
            let upto = match replica.lags_by_noop {
                true => replica.last,
                false => replica.applied,
            };
            Some(upto) == last && !replica.may_lack_data()
        };
        let is_complete =
            |first: &ReplicaStatus| first.configuration.members().len() == replicas.len();
        match replicas.first().is_some_and(is_complete) && replicas.iter().all(is_equal) {
            true => Ok(()),
            false => Err(format!(
                "the replicas of range {range} differ: {replicas:#?}"
            )),
        }
    }

    /// Handles a process whose storage has failed. Without an injected disk fault, that is a violation.
    pub(super) fn handle_failure(&mut self, index: usize, context: &str, error: &Error) {
        use trilith_store::ErrorKind::{Closed, Failed, Full, ReadOnly, Unknown};
        let has_corrupt_disk = self.operator.corrupt_disk == Some(index);
        let kind = error.kind();
        match kind {
            Closed => {}
            // Corruption may cause any error.
            _ if has_corrupt_disk && kind != Full => self.swap_disk(index, 200),
            Full | Failed | ReadOnly | Unknown if self.operator.failed_disks.contains(&index) => {
                self.kill_and_restart(index, CrashMode::ProcessKilled, 250);
            }
            _ => {
                let number = self.cluster.machines[index].number;
                let violation = format!(
                    "machine {number}: unexpected error while {context}, with no disk fault injected: {error}"
                );
                self.cluster.invariants.add_violation(violation);
                self.swap_disk(index, 200);
            }
        }
    }
}
