//! A node's health condition, and its report to the other members. `driver/health/` determines the condition.

use serde::{Deserialize, Serialize};

use super::ids::NodeId;
use super::lineage::{RunId, WalPosition};

/// Whether a node is ready for clients, or else the most important reason why it is not. The cluster bus encodes this type,
/// so the order of the variants must not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// The node can serve clients.
    Ready,
    /// The node is shutting down.
    Stopping,
    /// The node's storage has failed, and the node needs a restart.
    Failed,
    /// The store currently rejects writes, for example because the disk is full.
    ReadOnly,
    /// A disk operation has exceeded the stall timeout.
    Stalled,
    /// The node's wall clock is too far from the other members' clocks.
    ClockSkewed,
    /// The node is not a member yet.
    #[default]
    Joining,
    /// The node is no longer a member.
    Removed,
    /// The node is moving its replicas to other nodes, or has done so.
    Drained,
    /// The previous member at this node's address is still a voter.
    Replacing,
    /// The store will soon reject writes for lack of space.
    LowOnSpace,
    /// The node cannot reach a majority.
    NoMajority,
    /// The node cannot reach a leader that other members reach.
    CutOff,
    /// The node's replicas may not have caught up since its start or its last outage.
    CatchingUp,
}

impl Condition {
    /// Whether the node may be given leadership. This depends only on its own disk, clock and process.
    pub fn is_leader_eligible(self) -> bool {
        !matches!(
            self,
            Self::Stopping | Self::Failed | Self::ReadOnly | Self::Stalled | Self::ClockSkewed
        )
    }

    /// A stable name for metrics and JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Stopping => "stopping",
            Self::Failed => "failed",
            Self::ReadOnly => "read_only",
            Self::Stalled => "stalled",
            Self::ClockSkewed => "clock_skewed",
            Self::Joining => "joining",
            Self::Removed => "removed",
            Self::Drained => "drained",
            Self::Replacing => "replacing",
            Self::LowOnSpace => "low_on_space",
            Self::NoMajority => "no_majority",
            Self::CutOff => "cut_off",
            Self::CatchingUp => "catching_up",
        }
    }
}

/// The status that a node sends to every member several times a second. Requires semantics version 5.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReport {
    /// Identifies the sender's current process.
    pub run: RunId,
    /// The sender's monotonic clock, in which other nodes express the deadlines of the requests that they forward.
    pub monotonic_ms: u64,
    /// The sender's condition.
    pub condition: Condition,
    /// The end of the sender's WAL.
    pub position: WalPosition,
    /// The members that the sender receives messages from, each with the random token of that member's process, or 0 if the
    /// token is unknown.
    pub reaches: Vec<(NodeId, u64)>,
    /// The voters that are unreachable or no longer members, in the ranges that the sender leads.
    pub unavailable_voters: Vec<NodeId>,
}

impl HealthReport {
    /// Whether this report has changes that should be sent before the next periodic report.
    pub fn differs_from(&self, last: &Self) -> bool {
        self.condition != last.condition
            || self.reaches != last.reaches
            || self.unavailable_voters != last.unavailable_voters
    }

    /// Whether the sender receives messages from `node`.
    pub fn reaches(&self, node: NodeId) -> bool {
        self.reaches.iter().any(|&(reached, _)| reached == node)
    }
}
