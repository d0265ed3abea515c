//! Identifiers in the ring.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Identifies a node, or more precisely its store: a node with a new disk gets a new id.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// The form that operators see: `{:016x}`.
impl fmt::LowerHex for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, f)
    }
}

/// A data range's number, or [`META`].
pub type RangeId = u32;

/// The range that holds members, zones, placement and settings.
pub const META: RangeId = u32::MAX;

/// A Raft term.
pub type Term = u64;

/// An entry's index in its range's log; the first is 1.
pub type Index = u64;

/// The id of a client's request, assigned by the client's node.
pub type RequestId = u64;

/// Identifies a log entry. Two logs with an entry of the same term and index are identical up to that entry.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LogId {
    /// The term in which the entry was appended; compared first.
    pub term: Term,
    /// The entry's position in the log.
    pub index: Index,
}

impl LogId {
    /// Returns the id that is `entries` positions later, in the same term.
    pub(super) fn plus(self, entries: u64) -> Self {
        let index = self.index + entries;
        Self { index, ..self }
    }

    /// Packs the id into one order-preserving integer, for code that treats it as opaque.
    pub fn to_u128(self) -> u128 {
        u128::from(self.term) << 64 | u128::from(self.index)
    }

    /// Reverses [`to_u128`](Self::to_u128).
    pub fn from_u128(number: u128) -> Self {
        Self {
            term: (number >> 64) as Term,
            index: number as Index,
        }
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}
