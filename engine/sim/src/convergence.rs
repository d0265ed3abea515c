//! The end of a run: once all faults are over, every range must soon be in place, with a leader and equal replicas.

use super::machine::Machine;
use super::simulation::Simulation;
use trilith_cluster::ring::{NodeId, RangeId};

/// Time after the last fault until every range must have a leader.
const LED_MS: u64 = 5_000;
/// How long a range may be without one after that: a leader that hands over steps down before its successor is elected.
const HANDOVER_MS: u64 = 150;
/// Time until ranges must be in place, with equal replicas: the scrubber has to find differences first.
const HEAL_MS: u64 = 15_000;
/// That time is extended while replicas are begun at most this far apart. A leader whose writes wait for a lost replica
/// begins one every 3.3 s, and it may lead every range while the others are on probation.
const MOVING_MS: u64 = 5_000;
/// Time after which the run is given up.
const MAX_HEAL_MS: u64 = 60_000;

impl Simulation {
    /// Waits until every range is in place with equal replicas. Returns how long that took.
    pub(super) fn await_convergence(&mut self) -> u64 {
        let since_ms = self.cluster.now_ms();
        let (mut led_ms, heal_ms) = (0, HEAL_MS + self.health.replacements.delay_ms());
        let (mut begun, mut moving_until_ms) = (self.begun, 0);
        loop {
            self.run_to(self.cluster.now_ms() + 50);
            let took_ms = self.cluster.now_ms() - since_ms;
            if self.are_led() {
                led_ms = took_ms;
            }
            if std::mem::replace(&mut begun, self.begun) != self.begun {
                moving_until_ms = (took_ms + MOVING_MS).min(MAX_HEAL_MS);
            }
            let convergence = self.check_convergence();
            match convergence {
                Ok(()) if self.clients.are_idle() => return took_ms,
                Err(why) if self.cluster.invariants.violations().is_empty() => {
                    let is_led = took_ms < LED_MS || took_ms < led_ms + HANDOVER_MS;
                    if !is_led || took_ms >= heal_ms.max(moving_until_ms) {
                        let what =
                            format!("not recovered {took_ms} ms after the last fault: {why}");
                        self.cluster.invariants.violate(what);
                    }
                }
                _ => {}
            }
            if took_ms >= MAX_HEAL_MS {
                return took_ms;
            }
        }
    }

    fn are_led(&self) -> bool {
        let mut ranges = self.ranges().into_iter();
        ranges.all(|range| self.cluster.leader_of(range).is_some())
    }

    fn check_convergence(&self) -> Result<(), String> {
        let is_down = |machine: &&Machine| machine.node.is_none() && !machine.is_gone;
        if let Some(machine) = self.cluster.machines.iter().find(is_down) {
            return Err(format!("machine {} is not running", machine.number));
        }
        if let Some((node, range)) = self.differing() {
            return Err(format!(
                "range {range}: replica on {node} has diverged undetected"
            ));
        }
        if !self.steward.dead.is_empty() {
            return Err(format!(
                "dead nodes have not been removed: {:?}",
                self.steward.dead
            ));
        }
        if self.is_replacing() {
            return Err("a member is still being replaced".into());
        }
        self.health.copies.are_expelled()?;
        let mut ranges = self.ranges().into_iter();
        ranges.try_for_each(|range| self.has_settled(range))?;
        self.transactions.are_idle()?;
        self.apps.are_idle()
    }

    /// A replica with a wrong state that has not been found. One that equals all others, because a leader sent them its
    /// wrong state, does not count.
    pub(super) fn differing(&self) -> Option<(NodeId, RangeId)> {
        let rot = &self.cluster.invariants.rot;
        let is_sound = |machine: &Machine, range| {
            let is_wrong = machine.id.is_some_and(|node| rot.is_unnoticed(node, range));
            machine.has_replica(range) && !is_wrong
        };
        let mut wrong = rot.unnoticed();
        wrong.find(|&(_, range)| {
            self.cluster
                .machines
                .iter()
                .any(|machine| is_sound(machine, range))
        })
    }
}
