//! The cluster's operator, with a view of everything: removes nodes whose disks are lost, restarts processes whose
//! storage has failed, and recovers ranges from the replicas that are left.

use super::machine::Machine;
use super::replicas::ReplicaStatus;
use super::simulation::{Event, Simulation};
use super::wire::Node;
use trilith_cluster::ring::membership::Member;
use trilith_cluster::ring::meta::Proposal;
use trilith_cluster::ring::meta::mover::is_at_target;
use trilith_cluster::ring::{META, NodeId, RangeId};
use trilith_redis::command::Command;
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{Error, ErrorKind};

/// How often it checks the cluster.
const INTERVAL_US: u64 = 250_000;
/// Checks without a leader after which a range is recovered.
const MAX_LEADERLESS_CHECKS: u32 = 10;

/// See the module.
#[derive(Default)]
pub(super) struct Steward {
    /// Nodes whose disks are lost, until no range counts them as members.
    pub(super) dead: Vec<NodeId>,
    /// A machine whose disk is damaged.
    pub(super) rotten: Option<usize>,
    /// Machines whose disks have failed: errors are expected there.
    pub(super) failed: SortedSet<usize>,
    /// Machines whose disks may fail at any moment.
    pub(super) failing: SortedSet<usize>,
    /// The number of checks that found a range without a leader.
    leaderless: SortedMap<RangeId, u32>,
}

impl Simulation {
    /// The ranges that clients use, and the one that holds the map.
    pub(super) fn ranges(&self) -> Vec<RangeId> {
        self.clients
            .workload
            .keys()
            .ranges()
            .chain([META])
            .collect()
    }

    pub(super) fn check_cluster(&mut self) {
        self.cluster.schedule_after(INTERVAL_US, Event::Steward);
        self.check_health();
        for index in 0..self.cluster.machines.len() {
            let node = self.cluster.machines[index].node.as_ref();
            if let Some(error) =
                node.and_then(|node| node.failure().or_else(|| self.corruption(index, node)))
            {
                self.handle_failure(index, "running", &error);
            }
        }
        let mut still_counted = Vec::new();
        for range in self.ranges() {
            let Some(leader) = self.cluster.leader_of(range) else {
                still_counted.clone_from(&self.steward.dead);
                let looks = self.steward.leaderless.entry(range).or_default();
                *looks += 1;
                if *looks >= MAX_LEADERLESS_CHECKS && !self.setup.promises() {
                    self.recover(range);
                }
                continue;
            };
            self.steward.leaderless.remove(&range);
            let members = leader.configuration.members();
            still_counted.extend(members.iter().map(|member| member.node));
        }
        if let Some(map) = self.cluster.newest_map() {
            still_counted.extend(map.members.keys());
            for &node in &self.steward.dead {
                if map.members.contains_key(&node) {
                    self.cluster.proposals.add_if_absent(Proposal::Remove(node));
                }
            }
        }
        self.steward
            .dead
            .retain(|node| still_counted.contains(node));
        self.cluster.send_proposals();
        if self.growth.is_some() {
            self.grow();
        }
    }

    /// Corruption that a flush or a compaction has found on a sound disk. It does not stop the node, and may go unnoticed
    /// by clients.
    fn corruption(&self, index: usize, node: &Node) -> Option<Error> {
        let errors = node.store().db().stats().background_errors;
        let mut errors = errors.into_values();
        let found = errors.find(|error| error.kind() == ErrorKind::Corrupt);
        found.filter(|_| self.steward.rotten != Some(index))
    }

    /// Recovers a range that cannot elect a leader because a voter is gone for good: the most advanced replica becomes
    /// the whole range.
    fn recover(&self, range: RangeId) {
        // A replica that is down or paused may be the best one, or the whole range already.
        let is_away =
            |machine: &Machine| !machine.is_gone && (machine.node.is_none() || machine.is_paused);
        if self.cluster.machines.iter().any(is_away) {
            return;
        }
        let held = self.cluster.replicas(range).into_iter();
        let held = held.filter(|replica| !replica.has_ended);
        let Some(best) = held.max_by_key(|replica| (!replica.state.void, replica.last)) else {
            return;
        };
        let is_gone = |voter: &Member| self.cluster.index_of(voter.node).is_none();
        if best.configuration.members().iter().any(is_gone) {
            self.cluster.machines[best.machine].spawn(|node| async move {
                // If this fails, the next check tries again.
                let _ = node.recover(range).await;
            });
        }
    }

    /// Whether everything that a promise depends on is available, as far as is known.
    pub(super) fn is_whole(&self) -> bool {
        let steward = &self.steward;
        let is_sound = |(index, machine): (usize, &Machine)| {
            // The repair of a log can outlast the disk's fault, and a crash before its end loses entries.
            let is_healthy =
                |node: &Node| node.failure().or_else(|| node.transient_error()).is_none();
            let is_there = machine.node.as_ref().is_some_and(is_healthy);
            machine.is_gone || (is_there && !steward.failing.contains(&index))
        };
        // A cluster that has had fewer than N members has one voter, whose disk it cannot lose.
        let replicas = self.setup.quorum.replicas();
        let lacks_voters = |replica: &ReplicaStatus| {
            replica.is_sole_voter() && self.cluster.nodes().count() >= usize::from(replicas)
        };
        steward.dead.is_empty()
            && steward.rotten.is_none()
            && self.is_repaired()
            && !self.lacks_rolled_back_replica()
            && self.differing().is_none()
            && !self.has_unrepaired_rot()
            && self.cluster.machines.iter().enumerate().all(is_sound)
            && !(self.ranges().into_iter())
                .flat_map(|range| self.cluster.replicas(range))
                .any(|replica| replica.forgets() || (replicas > 1 && lacks_voters(&replica)))
    }

    /// Whether replicas still differ in a changed value. One that the scrubber has found is discarded only once it is told.
    fn has_unrepaired_rot(&self) -> bool {
        let (keys, machines) = (self.clients.workload.keys(), &self.cluster.machines);
        let mut ranges = keys.ranges();
        ranges.any(|range| {
            let rot = &self.cluster.invariants.rot;
            let Some(key) = rot.has_touched(range).then(|| keys.unused(range)).flatten() else {
                return false;
            };
            let holders = machines.iter().filter(|machine| machine.has_replica(range));
            let mut values = holders.map(|machine| machine.read(&Command::Get(key.clone())));
            let first = values.next().flatten();
            values.any(|value| value != first)
        })
    }

    /// Whether a range is where the newest map wants it, and nowhere else.
    pub(super) fn is_placed(&self, range: RangeId) -> Result<(), String> {
        let map = self
            .cluster
            .newest_map()
            .ok_or("no node has a cluster map")?;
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
        let is_member = |replica: &ReplicaStatus| {
            let member = configuration.member(replica.me.node);
            member == Some(replica.me)
        };
        match replicas.iter().find(|replica| !is_member(replica)) {
            Some(other) => Err(format!("range {range} has a leftover replica: {other:#?}")),
            None => Ok(()),
        }
    }

    /// Whether a range is in place, and its replicas are equal and have all writes.
    pub(super) fn has_settled(&self, range: RangeId) -> Result<(), String> {
        self.is_placed(range)?;
        let replicas = self.cluster.replicas(range);
        let last = self.cluster.leader_of(range).map(|leader| leader.last);
        // Followers apply a scrub's entry a heartbeat later, and scrubs may be timed so that some range always lags.
        let is_equal = |replica: &ReplicaStatus| {
            let upto = if replica.lags_by_scrub {
                replica.last
            } else {
                replica.applied
            };
            Some(upto) == last && !replica.forgets()
        };
        let members = replicas
            .first()
            .map(|replica| replica.configuration.members().len());
        match members == Some(replicas.len()) && replicas.iter().all(is_equal) {
            true => Ok(()),
            false => Err(format!(
                "the replicas of range {range} differ: {replicas:#?}"
            )),
        }
    }

    /// Ends a process whose storage has failed. That must not happen on a sound disk.
    pub(super) fn handle_failure(&mut self, index: usize, doing: &str, error: &Error) {
        use trilith_store::ErrorKind::{Closed, Failed, Full, ReadOnly, Unknown};
        let kind = error.kind();
        match kind {
            Closed => {}
            // Damage may cause any error.
            _ if self.steward.rotten == Some(index) && kind != Full => self.swap_disk(index, 200),
            Full | Failed | ReadOnly | Unknown if self.steward.failed.contains(&index) => {
                self.kill(index, CrashMode::ProcessKilled, 250);
            }
            _ => {
                let number = self.cluster.machines[index].number;
                let what = format!(
                    "machine {number}: unexpected error while {doing}, with no disk fault injected: {error}"
                );
                self.cluster.invariants.violate(what);
                self.swap_disk(index, 200);
            }
        }
    }
}
