//! Checks a replica's invariants after every change: those of its [state], and those of the [transition] that led there.
//!
//! The checks cover one replica. Invariants across replicas, such as one leader per term, are checked by the test harness
//! and the simulator. The checks must never modify the replica or draw random numbers, or they would change a seed's run.

mod state;
mod transition;

use std::sync::Arc;

use parking_lot::Mutex;

use super::Replica;
use transition::StateSummary;

/// The maximum number of violations collected. After one violation, a replica usually fails every later check too.
const MAX_VIOLATIONS: usize = 20;

/// Whether replicas check their invariants, and how violations are handled.
#[derive(Clone, Debug, Default)]
pub enum InvariantChecks {
    /// Only the assertions of release builds apply.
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
    /// Runs `action`, and then checks the invariants if they are enabled.
    #[inline]
    pub(super) fn with_checks<T>(&mut self, action: impl FnOnce(&mut Self) -> T) -> T {
        let is_on = !matches!(self.options.checks, InvariantChecks::Off);
        let before = is_on.then(|| StateSummary::of(self));
        let result = action(self);
        if let Some(before) = &before {
            self.check_invariants(before);
        }
        result
    }

    #[cold]
    fn check_invariants(&self, before: &StateSummary) {
        let result = state::check(self, before.last).and_then(|()| transition::check(before, self));
        let Err(invariant) = result else {
            return;
        };
        let violation = format!(
            "range {}: the replica on {} violates the invariant \"{invariant}\"; before: {before:?}; after: {:?}",
            self.id,
            self.me.node,
            StateSummary::of(self)
        );
        match &self.options.checks {
            InvariantChecks::Report(violations) => violations.add(violation),
            InvariantChecks::Off | InvariantChecks::Panic => panic!("{violation}"),
        }
    }
}
