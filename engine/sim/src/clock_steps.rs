//! Steps of the wall clocks by minutes to years, and the time that the ranges should keep meanwhile.

use super::checkers::expiry::{Clock, Step};
use super::faults::{Fault, FaultKind};
use super::inflict::Undo;
use super::simulation::Simulation;
use trilith_store::random::Random;

/// How far a key's expiry may be off, in microseconds.
const TOLERANCE_US: u64 = 1_500_000;
/// The same where nothing happens but steps of clocks.
const QUIET_TOLERANCE_US: u64 = 300_000;
/// A clock is off by a minute, doubled fewer than this many times: up to eight years.
const DOUBLINGS: u64 = 23;

/// The steps of a run.
#[derive(Default)]
pub(super) struct ClockSteps {
    /// Those of the majority.
    steps: Vec<Step>,
    /// While some machines disagree with the majority: these, and by how many milliseconds they are to be stepped.
    dissenters: Option<(Vec<usize>, i64)>,
}

impl ClockSteps {
    /// How far the majority's clocks are off.
    fn offset_ms(&self) -> i64 {
        self.steps.last().map_or(0, |step| step.offset_us / 1000)
    }

    fn record(&mut self, at_us: u64, offset_ms: i64) {
        self.steps.push(Step {
            at_us,
            followed_us: at_us,
            offset_us: offset_ms * 1000,
        });
    }
}

impl Simulation {
    /// Steps the clocks of a minority, which return when the fault ends; or of a majority, which the others then
    /// follow; or of all machines.
    pub(super) fn step_clocks(&mut self, random: &mut Random) -> Option<Undo> {
        if self.clock_steps.dissenters.is_some() {
            return None;
        }
        let size_ms = 60_000_i64 << random.below(DOUBLINGS);
        let offset_ms = [size_ms, -size_ms][random.index(2)];
        let by_ms = offset_ms - self.clock_steps.offset_ms();
        // So few that they are a minority in every range.
        let few = usize::from(self.setup.quorum.replicas() - 1) / 2;
        let (first, machines) = (
            random.index(self.cluster.machines.len()),
            self.cluster.machines.len(),
        );
        let mut stepped: Vec<usize> = (0..machines).map(|n| (first + n) % machines).collect();
        let dissenters = match random.below(3) {
            0 if few > 0 => {
                stepped.truncate(few);
                (stepped.clone(), -by_ms)
            }
            kind => {
                self.clock_steps.record(self.cluster.now_us, offset_ms);
                let late = if kind == 1 { few } else { 0 };
                (stepped.split_off(machines.saturating_sub(late)), by_ms)
            }
        };
        for index in stepped {
            self.cluster.machines[index].skew(by_ms);
        }
        self.clock_steps.dissenters = Some(dissenters);
        Some(Undo::ClockStep)
    }

    /// Brings the clocks that disagree with the majority into line.
    pub(super) fn align_clocks(&mut self) {
        let Some((places, by_ms)) = self.clock_steps.dissenters.take() else {
            return;
        };
        for index in places {
            self.cluster.machines[index].skew(by_ms);
        }
        // With other faults, a leader may have heard too few of the clocks that were stepped until now.
        if !self.has_only_clock_steps()
            && let Some(last) = self.clock_steps.steps.last_mut()
        {
            last.followed_us = self.cluster.now_us;
        }
    }

    /// Records that all clocks are set right.
    pub(super) fn end_clock_steps(&mut self) {
        self.align_clocks();
        self.clock_steps.record(self.cluster.now_us, 0);
    }

    fn has_only_clock_steps(&self) -> bool {
        let is_step = |fault: &Fault| fault.kind == FaultKind::ClockStep;
        !self.faults.is_empty() && self.faults.iter().all(is_step)
    }

    /// The clock by which keys should have expired.
    pub(super) fn expected_clock(&self) -> Clock<'_> {
        let has = |is: fn(FaultKind) -> bool| self.faults.iter().any(|fault| is(fault.kind));
        let tampers = has(|kind| matches!(kind, FaultKind::ClockJump | FaultKind::ClockSkew));
        // Where members change, a minority of the machines may be the majority of a range.
        let regroups = has(|kind| kind == FaultKind::ClockStep)
            && (has(FaultKind::changes_members) || self.growth.is_some());
        let tolerance_us = if tampers || regroups {
            u64::MAX
        } else if self.has_only_clock_steps() {
            QUIET_TOLERANCE_US
        } else {
            TOLERANCE_US
        };
        Clock {
            steps: &self.clock_steps.steps,
            tolerance_us,
        }
    }
}
