//! Checkers of what clients saw: pure functions of a recorded history, independent of the ring.
//!
//! A checker must never reject a correct history. Where it cannot decide within its budget it says so,
//! and where the recorder knows less (an unknown outcome) it assumes what is in the store's favour.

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
