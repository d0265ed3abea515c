//! The end of a run: soon after the last fault, every range must be correctly placed, with a leader and identical replicas.

use super::machine::Machine;
use super::simulation::Simulation;
use trilith_cluster::ring::{NodeId, RangeId};

/// The time after the last fault by which every range must have a leader.
const ELECTION_DEADLINE_MS: u64 = 5_000;
/// The time for which a range may be leaderless after that: in a handover, the leader steps down before its successor is
/// elected.
const MAX_HANDOVER_MS: u64 = 150;
/// The time by which ranges must be correctly placed, with identical replicas. The scrubber has to find differences first.
const CONVERGENCE_DEADLINE_MS: u64 = 15_000;
/// The deadline is extended while new replicas are created at most this far apart. A leader whose writes wait for a lost
/// replica creates one every 3.3 s, and it may lead every range while the other nodes are on probation.
const DEADLINE_EXTENSION_MS: u64 = 5_000;
/// The time after which the run stops waiting for convergence.
const MAX_CONVERGENCE_MS: u64 = 60_000;

impl Simulation {
    /// Waits until every range is correctly placed, with identical replicas. Returns the elapsed milliseconds.
    pub(super) fn await_convergence(&mut self) -> u64 {
        let start_ms = self.cluster.now_ms();
        let (mut last_all_led_ms, deadline_ms) = (
            0,
            CONVERGENCE_DEADLINE_MS + self.health.replacements.delay_ms(),
        );
        let (mut replicas_created, mut extended_deadline_ms) = (self.created_replicas, 0);
        loop {
            self.run_to(self.cluster.now_ms() + 50);
            let elapsed_ms = self.cluster.now_ms() - start_ms;
            if self.all_ranges_have_leaders() {
                last_all_led_ms = elapsed_ms;
            }
            if std::mem::replace(&mut replicas_created, self.created_replicas)
                != self.created_replicas
            {
                extended_deadline_ms = (elapsed_ms + DEADLINE_EXTENSION_MS).min(MAX_CONVERGENCE_MS);
            }
            let convergence = self.check_convergence();
            match convergence {
                Ok(()) if self.clients.are_idle() => return elapsed_ms,
                Err(reason) if self.cluster.invariants.violations().is_empty() => {
                    let is_leadership_ok = elapsed_ms < ELECTION_DEADLINE_MS
                        || elapsed_ms < last_all_led_ms + MAX_HANDOVER_MS;
                    if !is_leadership_ok || elapsed_ms >= deadline_ms.max(extended_deadline_ms) {
                        let violation =
                            format!("not recovered {elapsed_ms} ms after the last fault: {reason}");
                        self.cluster.invariants.add_violation(violation);
                    }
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
        if !self.operator.dead.is_empty() {
            return Err(format!(
                "dead nodes have not been removed: {:?}",
                self.operator.dead
            ));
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

    /// Finds a corrupt replica that has not been detected. It does not count if all other replicas are corrupt too, because
    /// the leader sent them its state.
    pub(super) fn undetected_divergence(&self) -> Option<(NodeId, RangeId)> {
        let corruption = &self.cluster.invariants.corruption;
        let is_intact = |machine: &Machine, range| {
            let is_corrupt = machine
                .id
                .is_some_and(|node| corruption.is_undetected(node, range));
            machine.has_replica(range) && !is_corrupt
        };
        let mut undetected = corruption.undetected();
        undetected.find(|&(_, range)| {
            self.cluster
                .machines
                .iter()
                .any(|machine| is_intact(machine, range))
        })
    }
}
