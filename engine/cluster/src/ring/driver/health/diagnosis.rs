//! The result of a health assessment, from which hosts format their messages.

use crate::ring::health::Condition;
use crate::ring::ids::NodeId;
use trilith_store::Error;

/// The condition of a node, with the details of its cause.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    /// The node's health condition.
    pub condition: Condition,
    /// The details of the condition.
    pub cause: Cause,
}

/// The details of a [`Condition`].
#[derive(Clone, Debug)]
pub enum Cause {
    /// No further details.
    None,
    /// The error of a failed, read-only or stalled store.
    Storage(Error),
    /// The member that this node replaces.
    Predecessor(Predecessor),
    /// The node reaches no majority. Holds the node counts.
    Minority(NodeCounts),
    /// A leader that other members can reach, but this node cannot.
    Unreachable(NodeId),
    /// The host is still starting.
    Starting,
}

/// The number of reachable nodes, including this one, among the nodes that count towards a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeCounts {
    /// The number of reachable nodes.
    pub reachable: usize,
    /// The number of nodes that count towards a majority.
    pub total: usize,
    /// Whether the counted nodes are the voters of a standalone cluster, rather than the members that hold replicas.
    pub are_voters: bool,
}

/// The member that previously had this node's address, and the state of its replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Predecessor {
    /// The predecessor is still a member, and an operator must remove it.
    NeedsRemoval(NodeId),
    /// The predecessor is still a member, and this node will replace it if it stays unreachable.
    PendingReplacement(NodeId),
    /// The predecessor has been removed, but is still a voter in some ranges.
    Removed(NodeId),
}
