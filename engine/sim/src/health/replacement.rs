//! Dead members that the cluster replaces without its operator (ring rule 19): by an empty node at the same address, or
//! after a delay by the others.

use crate::faults::Fault;
use crate::inflict::Undo;
use crate::simulation::Simulation;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::meta::{ClusterMap, Proposal};
use trilith_store::storage::faulty::CrashMode;

/// The setting `replace-after` while its fault lasts. Members that other faults keep away for longer are replaced too.
const REPLACE_AFTER_MS: u64 = 2_000;
/// How long a new node waits before it replaces a silent member.
const SILENCE_MS: u64 = 10_000;

/// The replacements of a run.
#[derive(Default)]
pub(crate) struct Replacements {
    /// A machine that was wiped, and the node that it had, until its new node is ready.
    wiped: Option<(usize, NodeId)>,
    /// The value that `replace-after` is to have.
    after_ms: u64,
    pub(super) was_ever_on: bool,
}

impl Replacements {
    /// Turns `replace-after` off.
    pub(crate) fn end(&mut self) {
        self.after_ms = 0;
    }

    /// How long the cluster may yet have to wait before it can begin to repair itself.
    pub(crate) fn delay_ms(&self) -> u64 {
        self.wiped.map_or(0, |_| SILENCE_MS)
    }
}

impl Simulation {
    /// Empties a machine's directory. Its new node has to replace the old one by itself.
    pub(crate) fn wipe(&mut self, index: usize, fault: Fault) -> Option<Undo> {
        let (old, map) = (self.cluster.machines[index].id?, self.cluster.newest_map()?);
        // A replacement needs a majority of the members.
        if !self.is_whole() || !map.members.contains_key(&old) || map.active().count() < 3 {
            return None;
        }
        self.empty_disk(index, fault.for_ms);
        self.cluster.machines[index].replaces = true;
        self.health.replacements.wiped = Some((index, old));
        Some(Undo::Nothing)
    }

    /// Turns `replace-after` on, and keeps a machine down for longer than that. It returns with its old directory.
    pub(crate) fn abandon(&mut self, index: usize, fault: Fault) -> Option<Undo> {
        let (node, map) = (self.cluster.machines[index].id?, self.cluster.newest_map()?);
        if !self.is_whole() || !map.can_spare(node) {
            return None;
        }
        let replacements = &mut self.health.replacements;
        (replacements.after_ms, replacements.was_ever_on) = (REPLACE_AFTER_MS, true);
        self.kill(index, CrashMode::ProcessKilled, fault.for_ms);
        Some(Undo::ReplaceAfter)
    }

    /// Whether a member is being replaced, or may be at any moment. After a wipe this goes by the new node's readiness alone,
    /// as an orchestrator does.
    pub(crate) fn is_replacing(&self) -> bool {
        let replacements = &self.health.replacements;
        let is_pending = |map: ClusterMap| {
            let mut ids = self
                .cluster
                .machines
                .iter()
                .filter_map(|machine| machine.id);
            map.replacements.after_ms != 0
                || ids.any(|id| map.replacements.replaced.contains_key(&id))
        };
        replacements.wiped.is_some()
            || replacements.after_ms != 0
            || (replacements.was_ever_on && self.cluster.newest_map().is_none_or(is_pending))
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
        // A replica that is down may be the only one to know of a change.
        let are_all_up = (self.cluster.machines.iter()).all(|it| it.node.is_some() || it.is_gone);
        let has_vote = |&range: &_| {
            let replicas = self.cluster.replicas(range);
            replicas.iter().all(|it| it.configuration.is_voter(old))
        };
        if let Some(range) = self.ranges().into_iter().find(has_vote)
            && are_all_up
        {
            let number = self.cluster.machines[index].number;
            self.cluster.invariants.violate(format!(
                "machine {number} is ready while its predecessor {old} votes in range {range}"
            ));
        }
    }
}
