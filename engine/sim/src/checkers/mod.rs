//! Consistency checkers: pure functions of a recorded client history, independent of the cluster's implementation.
//!
//! A checker must never reject a correct history. If it exhausts its search budget, it reports the result as undecided. For
//! an operation with an unknown outcome, it assumes whichever outcome favours the store.

pub mod durability;
pub mod expiry;
pub mod history;
pub mod linearizable;
#[cfg(test)]
mod model;
pub mod overtaking;
pub mod queue;
pub mod serializable;
#[cfg(test)]
mod testing;
pub mod watch;

pub use history::{History, Key, Op, OpId, Operation, Outcome, Reply, Ttl, Value};
pub use linearizable::{Verdict, Violation};
