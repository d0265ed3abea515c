//! Automatic replacement of dead members (ring rule 19): by an empty node at the same address, or by the other members
//! after a delay.

use crate::faults::Fault;
use crate::inject::Undo;
use crate::simulation::Simulation;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::meta::{ClusterMap, Proposal};
use trilith_store::storage::faulty::CrashMode;

/// The value of `replace-after` during its fault. Members that other faults keep down for longer are replaced too.
const REPLACE_AFTER_MS: u64 = 2_000;
/// The time for which a new node waits for an unresponsive member before replacing it.
const REPLACE_DELAY_MS: u64 = 10_000;

/// The state of the `wipe` and `replace-after` faults in one run.
#[derive(Default)]
pub(crate) struct Replacements {
    /// A wiped machine and its former node, until its new node is ready.
    wiped: Option<(usize, NodeId)>,
    /// The desired value of `replace-after`.
    after_ms: u64,
    pub(super) was_ever_enabled: bool,
}

impl Replacements {
    pub(crate) fn disable(&mut self) {
        self.after_ms = 0;
    }

    /// The maximum delay before the replacement of a wiped member can begin; 0 if there is none.
    pub(crate) fn delay_ms(&self) -> u64 {
        self.wiped.map_or(0, |_| REPLACE_DELAY_MS)
    }
}

impl Simulation {
    /// Empties a machine's directory. Its new node must replace the old one without an operator.
    pub(crate) fn wipe(&mut self, index: usize, fault: Fault) -> Option<Undo> {
        let (old, map) = (self.cluster.machines[index].id?, self.cluster.newest_map()?);
        // A replacement needs a majority of the members.
        let has_majority = map.active().count() >= 3;
        if !self.is_fully_redundant() || !map.members.contains_key(&old) || !has_majority {
            return None;
        }
        self.empty_disk(index, fault.duration_ms);
        self.cluster.machines[index].replaces_predecessor = true;
        self.health.replacements.wiped = Some((index, old));
        Some(Undo::Nothing)
    }

    /// Enables `replace-after`, and keeps a machine down for longer than that. The machine restarts with its old directory.
    pub(crate) fn start_long_outage(&mut self, index: usize, fault: Fault) -> Option<Undo> {
        let (node, map) = (self.cluster.machines[index].id?, self.cluster.newest_map()?);
        if !self.is_fully_redundant() || !map.has_enough_members_without(node) {
            return None;
        }
        let replacements = &mut self.health.replacements;
        (replacements.after_ms, replacements.was_ever_enabled) = (REPLACE_AFTER_MS, true);
        self.kill_and_restart(index, CrashMode::ProcessKilled, fault.duration_ms);
        Some(Undo::ReplaceAfter)
    }

    /// Whether a member is being replaced, or may be at any moment. After a wipe, this depends only on the new node's
    /// readiness, as it does for an orchestrator.
    pub(crate) fn is_replacing(&self) -> bool {
        let replacements = &self.health.replacements;
        let is_pending = |map: ClusterMap| {
            let is_replaced = |id| map.replacements.replaced.contains_key(&id);
            map.replacements.after_ms != 0 || self.cluster.node_ids().any(is_replaced)
        };
        replacements.wiped.is_some()
            || replacements.after_ms != 0
            || (replacements.was_ever_enabled && self.cluster.newest_map().is_none_or(is_pending))
    }

    pub(super) fn check_replacements(&mut self) {
        let after_ms = self.health.replacements.after_ms;
        let map = self.cluster.newest_map();
        if map.is_some_and(|map| map.replacements.after_ms != after_ms) {
            let proposal = Proposal::ReplaceAfter(after_ms);
            self.cluster.proposals.add_if_absent(proposal);
        }
        let is_ready = |&mut (index, _): &mut (usize, _)| self.cluster.machines[index].is_ready();
        let Some((index, old)) = self.health.replacements.wiped.take_if(is_ready) else {
            return;
        };
        // Check only if all machines are up: one that is down may have the only copy of a configuration change.
        let mut machines = self.cluster.machines.iter();
        let are_all_up = machines.all(|machine| machine.node.is_some() || machine.is_removed);
        let has_vote = |&range: &_| {
            let mut replicas = self.cluster.replicas(range).into_iter();
            replicas.all(|replica| replica.configuration.is_voter(old))
        };
        if let Some(range) = self.ranges().into_iter().find(has_vote)
            && are_all_up
        {
            let number = self.cluster.machines[index].number;
            self.cluster.invariants.add_violation(format!(
                "machine {number} is ready while its predecessor {old} votes in range {range}"
            ));
        }
    }
}
