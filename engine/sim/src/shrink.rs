//! Reduces a failing run: fewer faults, less time, the same seed.

use super::faults::Fault;
use super::report::Report;
use super::setup::Setup;
use super::simulation::Simulation;

const MAX_RUNS: u32 = 200;
/// A run is not shortened below this.
const MIN_DURATION_MS: u64 = 500;

struct Shrinker<F> {
    /// The smallest setup that is known to fail, and its report.
    best: Setup,
    report: Option<Report>,
    runs: u32,
    progress: F,
}

impl<F: FnMut(&Setup)> Shrinker<F> {
    /// Runs with the given schedule and duration. If the run fails, makes it the new best and returns true.
    fn attempt(&mut self, faults: Vec<Fault>, duration_ms: u64) -> bool {
        self.runs += 1;
        if self.runs > MAX_RUNS {
            return false;
        }
        let mut setup = self.best.clone();
        (setup.schedule, setup.duration_ms) = (Some(faults), duration_ms);
        let report = Simulation::new(setup.clone()).run(|_| {});
        if report.is_clean() {
            return false;
        }
        (self.progress)(&setup);
        (self.best, self.report) = (setup, Some(report));
        true
    }

    /// Tries to end the run earlier. Returns whether that succeeded.
    fn shorten(&mut self) -> bool {
        let candidates = [self.best.duration_ms / 2, self.best.duration_ms * 4 / 5];
        candidates.into_iter().any(|duration_ms| {
            let mut faults = self.best.fault_schedule();
            faults.retain(|fault| fault.at_ms < duration_ms);
            duration_ms >= MIN_DURATION_MS && self.attempt(faults, duration_ms)
        })
    }

    /// Tries to remove ever smaller chunks of the schedule. Returns whether any was removed.
    fn remove_faults(&mut self) -> bool {
        let count = |setup: &Setup| setup.fault_schedule().len();
        let before = count(&self.best);
        let mut chunk = before;
        loop {
            chunk = chunk.div_ceil(2).max(1);
            let mut start = 0;
            while start < count(&self.best) {
                let mut faults = self.best.fault_schedule();
                faults.drain(start..faults.len().min(start + chunk));
                if !self.attempt(faults, self.best.duration_ms) {
                    start += chunk;
                }
            }
            if chunk == 1 {
                return count(&self.best) < before;
            }
        }
    }
}

/// Removes faults from a failing run and shortens it for as long as it still fails. Calls `progress` with each smaller
/// setup that fails. Returns the last one and its report, or `None` if the run does not fail at all.
pub fn shrink(setup: &Setup, progress: impl FnMut(&Setup)) -> Option<(Setup, Report)> {
    let mut shrinker = Shrinker {
        best: setup.clone(),
        report: None,
        runs: 0,
        progress,
    };
    let mut is_smaller = shrinker.attempt(setup.fault_schedule(), setup.duration_ms);
    while is_smaller {
        is_smaller = shrinker.shorten();
        is_smaller |= shrinker.remove_faults();
    }
    Some((shrinker.best, shrinker.report?))
}
