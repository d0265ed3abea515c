//! The end of a run: soon after the last fault, every range must be correctly placed, with a leader and identical replicas.

use super::machine::Machine;
use super::simulation::Simulation;
use trilith_cluster::ring::{NodeId, RangeId};

/// The time after the last fault by which every range must have a leader.
const ELECTION_DEADLINE_MS: u64 = 5_000;
/// The time for which a range may be leaderless after the election deadline: in a leadership transfer, the leader steps down
/// before its successor is elected.
const MAX_HANDOVER_MS: u64 = 150;
/// The time by which ranges must be correctly placed, with identical replicas. It allows for a scrub to find divergence.
const CONVERGENCE_DEADLINE_MS: u64 = 15_000;
/// Each new replica extends the convergence deadline to this long from now. A leader whose writes wait for a lost replica
/// creates one every 3.3 s, and it may lead every range while the other nodes are barred from leadership (on probation).
const DEADLINE_EXTENSION_MS: u64 = 5_000;
/// The time after which the run stops waiting for convergence.
const MAX_CONVERGENCE_MS: u64 = 60_000;

impl Simulation {
    /// Waits until every range is correctly placed, with identical replicas. Returns the elapsed milliseconds.
    pub(super) fn await_convergence(&mut self) -> u64 {
        let start_ms = self.cluster.now_ms();
        let deadline_ms = CONVERGENCE_DEADLINE_MS + self.health.replacements.delay_ms();
        let (mut all_led_ms, mut extended_ms) = (0, 0);
        loop {
            let created_before = self.created_replicas;
            self.run_for(50);
            let elapsed_ms = self.cluster.now_ms() - start_ms;
            if self.all_ranges_have_leaders() {
                all_led_ms = elapsed_ms;
            }
            if self.created_replicas != created_before {
                extended_ms = (elapsed_ms + DEADLINE_EXTENSION_MS).min(MAX_CONVERGENCE_MS);
            }
            let election_deadline_ms = ELECTION_DEADLINE_MS.max(all_led_ms + MAX_HANDOVER_MS);
            let is_overdue = elapsed_ms >= election_deadline_ms.min(deadline_ms.max(extended_ms));
            match self.check_convergence() {
                Ok(()) if self.clients.are_idle() => return elapsed_ms,
                Err(reason) if is_overdue && self.cluster.invariants.violations().is_empty() => {
                    let violation =
                        format!("not recovered {elapsed_ms} ms after the last fault: {reason}");
                    self.cluster.invariants.add_violation(violation);
                }
                _ => {}
            }
            if elapsed_ms >= MAX_CONVERGENCE_MS {
                return elapsed_ms;
            }
        }
    }

    fn all_ranges_have_leaders(&self) -> bool {
        let mut ranges = self.ranges().into_iter();
        ranges.all(|range| self.cluster.leader_of(range).is_some())
    }

    fn check_convergence(&self) -> Result<(), String> {
        let is_down = |machine: &&Machine| machine.node.is_none() && !machine.is_removed;
        if let Some(machine) = self.cluster.machines.iter().find(is_down) {
            return Err(format!("machine {} is not running", machine.number));
        }
        if let Some((node, range)) = self.undetected_divergence() {
            return Err(format!(
                "range {range}: replica on {node} has diverged undetected"
            ));
        }
        let dead = &self.operator.dead_nodes;
        if !dead.is_empty() {
            return Err(format!("dead nodes have not been removed: {dead:?}"));
        }
        if self.is_replacing() {
            return Err("a member is still being replaced".into());
        }
        self.health.copies.check_clones_expelled()?;
        let mut ranges = self.ranges().into_iter();
        ranges.try_for_each(|range| self.check_converged(range))?;
        self.transactions.check_idle()?;
        self.apps.check_idle()
    }

    /// Finds a corrupt replica that no scrub has detected. Ranges without an intact replica are ignored: a corrupt leader
    /// has copied its state to the others, so they do not differ.
    pub(super) fn undetected_divergence(&self) -> Option<(NodeId, RangeId)> {
        let corruption = &self.cluster.invariants.corruption;
        let has_intact_replica = |range| {
            let is_corrupt = |node| corruption.is_undetected(node, range);
            let machines = self.cluster.machines.iter();
            let mut holders = machines.filter(|machine| machine.has_replica(range));
            holders.any(|machine| !machine.id.is_some_and(is_corrupt))
        };
        let mut undetected = corruption.undetected();
        undetected.find(|&(_, range)| has_intact_replica(range))
    }
}
