//! Injects wall clock steps of minutes to years, and tracks the expected time of the ranges' clocks.

use super::checkers::expiry::{Clock, ClockStep};
use super::faults::{Fault, FaultKind};
use super::inject::Undo;
use super::simulation::Simulation;
use trilith_store::random::Random;

/// The maximum error of a key's expiry time.
const TOLERANCE_US: u64 = 1_500_000;
/// The tolerance for runs in which clock steps are the only faults.
const STEPS_ONLY_TOLERANCE_US: u64 = 300_000;
/// The clock offset is 2^n minutes, for a random n below this limit: up to eight years.
const OFFSET_EXPONENT_LIMIT: u64 = 23;

#[derive(Default)]
pub(super) struct ClockSteps {
    /// The steps of the majority's clocks.
    steps: Vec<ClockStep>,
    /// The machines whose clocks disagree with the majority, and the correction in milliseconds that will realign them.
    outliers: Option<(Vec<usize>, i64)>,
}

impl ClockSteps {
    /// The offset of the majority's clocks from virtual time.
    fn offset_ms(&self) -> i64 {
        self.steps.last().map_or(0, |step| step.offset_us / 1000)
    }

    fn record(&mut self, at_us: u64, offset_ms: i64) {
        self.steps.push(ClockStep {
            at_us,
            adopted_by_us: at_us,
            offset_us: offset_ms * 1000,
        });
    }
}

impl Simulation {
    /// Steps the clocks of a minority, of a majority, or of all machines. When the fault ends, the minority is realigned
    /// with the majority.
    pub(super) fn step_clocks(&mut self, random: &mut Random) -> Option<Undo> {
        if self.clock_steps.outliers.is_some() {
            return None;
        }
        let size_ms = 60_000_i64 << random.below(OFFSET_EXPONENT_LIMIT);
        let offset_ms = [size_ms, -size_ms][random.index(2)];
        let delta_ms = offset_ms - self.clock_steps.offset_ms();
        // Few enough machines to be a minority in every range.
        let minority = usize::from(self.setup.quorum.replica_count() - 1) / 2;
        let machines = self.cluster.machines.len();
        let first = random.index(machines);
        let mut stepped: Vec<usize> = (0..machines).map(|n| (first + n) % machines).collect();
        let outliers = match random.below(3) {
            0 if minority > 0 => {
                stepped.truncate(minority);
                (stepped.clone(), -delta_ms)
            }
            kind => {
                self.clock_steps.record(self.cluster.now_us, offset_ms);
                let lagging = if kind == 1 { minority } else { 0 };
                let up_to_date = machines.saturating_sub(lagging);
                (stepped.split_off(up_to_date), delta_ms)
            }
        };
        for index in stepped {
            self.cluster.machines[index].skew(delta_ms);
        }
        self.clock_steps.outliers = Some(outliers);
        Some(Undo::ClockStep)
    }

    /// Realigns the clocks that disagree with the majority.
    pub(super) fn align_clocks(&mut self) {
        let Some((indexes, delta_ms)) = self.clock_steps.outliers.take() else {
            return;
        };
        for index in indexes {
            self.cluster.machines[index].skew(delta_ms);
        }
        // Other faults may have kept a leader from learning of the step from a majority, so extend the deadline for
        // adopting the step to now.
        if !self.has_only_clock_steps()
            && let Some(last) = self.clock_steps.steps.last_mut()
        {
            last.adopted_by_us = self.cluster.now_us;
        }
    }

    /// Records that all clocks are reset to the correct time.
    pub(super) fn end_clock_steps(&mut self) {
        self.align_clocks();
        self.clock_steps.record(self.cluster.now_us, 0);
    }

    fn has_only_clock_steps(&self) -> bool {
        let is_step = |fault: &Fault| fault.kind == FaultKind::ClockStep;
        !self.faults.is_empty() && self.faults.iter().all(is_step)
    }

    /// The reference clock for checking key expiry.
    pub(super) fn expected_clock(&self) -> Clock<'_> {
        let has = |test: fn(FaultKind) -> bool| self.faults.iter().any(|fault| test(fault.kind));
        let has_skew = has(|kind| matches!(kind, FaultKind::ClockJump | FaultKind::ClockSkew));
        // Membership changes make the expected time unknown: a minority of the machines may become a range's majority.
        let has_membership_changes = has(|kind| kind == FaultKind::ClockStep)
            && (has(FaultKind::changes_members) || self.growth.is_some());
        let tolerance_us = if has_skew || has_membership_changes {
            u64::MAX
        } else if self.has_only_clock_steps() {
            STEPS_ONLY_TOLERANCE_US
        } else {
            TOLERANCE_US
        };
        Clock {
            steps: &self.clock_steps.steps,
            tolerance_us,
        }
    }
}
