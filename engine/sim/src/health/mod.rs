//! Machines that fail without dying cleanly (ring rules 16 to 19): the faults, the part that a server plays in each rule,
//! and the checks. The demo links none of this.

mod admission;
mod copies;
mod replacement;
mod stalls;

use super::simulation::Simulation;
use super::wire::Node;
pub(super) use admission::{Connections, DIAL_INTERVAL_US};
use copies::Copies;
use replacement::Replacements;
use stalls::Progress;
use trilith_redis::command::SEMANTICS_0_3;

/// The state of these faults in one run.
#[derive(Default)]
pub(super) struct Health {
    pub(super) connections: Connections,
    pub(super) copies: Copies,
    pub(super) replacements: Replacements,
    pub(super) progress: Progress,
    /// Since when writes have deadlines. A single node sets none, and a new cluster first has to find out that all members know them.
    pub(super) deadlines_since_us: Option<u64>,
}

impl Simulation {
    /// Runs the periodic checks, and the steps of faults that wait for a condition.
    pub(super) fn check_health(&mut self) {
        let knows_deadlines = |node: &Node| {
            (node.view().map.as_ref())
                .is_some_and(|map| map.semantics >= SEMANTICS_0_3 && map.members.len() > 1)
        };
        let mut machines = self.cluster.machines.iter();
        if machines.all(|it| it.is_gone || it.node.as_ref().is_some_and(knows_deadlines)) {
            (self.health.deadlines_since_us).get_or_insert(self.cluster.now_us);
        }
        self.save_sightings();
        self.check_verdicts();
        self.check_replacements();
        self.use_copies();
        self.check_progress();
    }

    /// Whether no machine is being replaced, or has lost data that the others have yet to notice.
    pub(super) fn is_repaired(&self) -> bool {
        self.health.copies.restored.is_none() && !self.is_replacing()
    }
}
