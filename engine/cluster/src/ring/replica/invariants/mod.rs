//! Checks a replica's invariants after every change: those of its [state], and those of the [transition] that led there.
//!
//! The checks see one replica. What holds between replicas, such as one leader per term, is checked by the test bench and
//! the simulator. The checks must never change the replica or draw random numbers, or they would change a seed's run.

mod state;
mod transition;

use std::sync::Arc;

use parking_lot::Mutex;

use super::Replica;
use transition::Summary;

/// A replica that is broken once usually fails every later check too.
const MAX_VIOLATIONS: usize = 20;

/// Whether replicas check their invariants, and what a violation causes.
#[derive(Clone, Debug, Default)]
pub enum InvariantChecks {
    /// Only the assertions that every build has apply.
    #[cfg_attr(not(test), default)]
    Off,
    /// A violation causes a panic.
    #[cfg_attr(test, default)]
    Panic,
    /// A violation is recorded, and the replica continues.
    Report(Violations),
}

/// Collects the violations of any number of replicas. Clones share the collection.
#[derive(Clone, Debug, Default)]
pub struct Violations(Arc<Mutex<Vec<String>>>);

impl Violations {
    /// Removes and returns the descriptions of the violations so far.
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock())
    }

    fn add(&self, violation: String) {
        let mut all = self.0.lock();
        if all.len() < MAX_VIOLATIONS {
            all.push(violation);
        }
    }
}

/// The result of a check. The error states the invariant that does not hold.
type Check = Result<(), &'static str>;

fn require(holds: bool, invariant: &'static str) -> Check {
    if holds { Ok(()) } else { Err(invariant) }
}

impl Replica {
    /// Runs `act`, and then checks the invariants if the options ask for that.
    #[inline]
    pub(super) fn checked<T>(&mut self, act: impl FnOnce(&mut Self) -> T) -> T {
        let is_on = !matches!(self.options.checks, InvariantChecks::Off);
        let before = is_on.then(|| Summary::of(self));
        let result = act(self);
        if let Some(before) = &before {
            self.check_invariants(before);
        }
        result
    }

    #[cold]
    fn check_invariants(&self, before: &Summary) {
        let checked =
            state::check(self, before.last).and_then(|()| transition::check(before, self));
        let Err(invariant) = checked else {
            return;
        };
        let violation = format!(
            "range {}: the replica on {} violates the invariant \"{invariant}\"; before: {before:?}; after: {:?}",
            self.id,
            self.me.node,
            Summary::of(self)
        );
        match &self.options.checks {
            InvariantChecks::Report(violations) => violations.add(violation),
            InvariantChecks::Off | InvariantChecks::Panic => panic!("{violation}"),
        }
    }
}
