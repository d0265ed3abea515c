//! The result of an assessment, from which hosts word their messages.

use crate::ring::health::Condition;
use crate::ring::ids::NodeId;
use trilith_store::Error;

/// The condition of a node, with the details of its cause.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    /// The condition.
    pub condition: Condition,
    /// The details.
    pub cause: Cause,
}

/// The details of a [`Condition`].
#[derive(Clone, Debug)]
pub enum Cause {
    /// The condition has none.
    None,
    /// The error of a failed, read-only or stalled store.
    Storage(Error),
    /// The member that this node replaces.
    Predecessor(Predecessor),
    /// How many nodes are reachable.
    Minority(Majority),
    /// The leader that only others reach.
    Unreachable(NodeId),
    /// It is the host that has yet to catch up.
    Starting,
}

/// How many of the nodes that make up majorities are reachable, this one included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Majority {
    /// Those that are reachable.
    pub reachable: usize,
    /// All of them.
    pub total: usize,
    /// Whether these are the voters of a standalone cluster. Otherwise they are the members that hold replicas.
    pub are_voters: bool,
}

/// The member that had this node's address before, and how far its replacement has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Predecessor {
    /// It is still a member, and an operator has to remove it.
    NeedsRemoval(NodeId),
    /// It is still a member, and this node will replace it if it stays silent.
    Awaited(NodeId),
    /// It has been removed, and its votes are being moved.
    Removed(NodeId),
}
