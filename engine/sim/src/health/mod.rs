//! Grey failures (stalled disks, late writes, copied directories) and node replacement, which are ring rules 16 to 19: the
//! faults, stand-ins for the server's code, and the checks. The demo does not link this module.

mod admission;
mod copies;
mod replacement;
mod stalls;

use super::output::Node;
use super::simulation::Simulation;
pub(super) use admission::{Connections, DIAL_INTERVAL_US};
use copies::DirectoryCopies;
use replacement::Replacements;
use stalls::ProgressCheck;
use trilith_redis::command::SEMANTICS_0_3;

#[derive(Default)]
pub(super) struct Health {
    pub(super) connections: Connections,
    pub(super) copies: DirectoryCopies,
    pub(super) replacements: Replacements,
    pub(super) progress: ProgressCheck,
    /// The time since which writes have had deadlines. A single node sets none, and a new cluster first has to establish
    /// that all members support them.
    pub(super) deadlines_since_us: Option<u64>,
}

impl Simulation {
    /// Runs the periodic checks, and advances the faults that wait for a condition.
    pub(super) fn check_health(&mut self) {
        let supports_deadlines = |node: &Node| {
            (node.view().map.as_ref())
                .is_some_and(|map| map.semantics >= SEMANTICS_0_3 && map.members.len() > 1)
        };
        let machines = self.cluster.machines.iter();
        let mut members = machines.filter(|machine| !machine.is_removed);
        if members.all(|machine| machine.node.as_ref().is_some_and(supports_deadlines)) {
            (self.health.deadlines_since_us).get_or_insert(self.cluster.now_us);
        }
        self.save_last_seen();
        self.check_verdicts();
        self.check_replacements();
        self.poll_copies();
        self.check_progress();
    }

    /// Whether no member is being replaced, and all other machines have detected any rollback of a data directory.
    pub(super) fn is_repaired(&self) -> bool {
        self.health.copies.restored.is_none() && !self.is_replacing()
    }
}
