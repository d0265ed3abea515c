//! The health of a node, and the report in which it announces it to the other members. `driver/health/` decides it.

use serde::{Deserialize, Serialize};

use super::ids::NodeId;
use super::lineage::{RunId, WalPosition};

/// Whether a node is ready for clients, or else the most important reason why it is not. This is a bus format, so the
/// order of the variants must not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// It should receive clients.
    Ready,
    /// It is shutting down.
    Stopping,
    /// Its storage has failed, and it needs a restart.
    Failed,
    /// Its store rejects writes at present, for example because the disk is full.
    ReadOnly,
    /// A disk operation has exceeded the stall timeout.
    Stalled,
    /// Its wall clock is too far from those of the other members.
    ClockSkewed,
    /// It is not a member yet.
    #[default]
    Joining,
    /// It is no longer a member.
    Removed,
    /// It gives up its replicas, or has done so.
    Drained,
    /// The member that had its address before still has votes.
    Replacing,
    /// Its store will soon reject writes for lack of space.
    LowOnSpace,
    /// It does not reach a majority.
    NoMajority,
    /// It does not reach a leader that other members reach.
    CutOff,
    /// Its replicas may lag since it started, or since it was last unable to follow.
    CatchingUp,
}

impl Condition {
    /// Whether the node may be given leadership. This depends only on its own disk, clock and process.
    pub fn is_fit(self) -> bool {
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

/// What a node tells every member several times a second, from semantics 5 on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReport {
    /// The sender's process.
    pub run: RunId,
    /// Its monotonic clock, by which others set the deadlines of the requests that they forward to it.
    pub monotonic_ms: u64,
    /// Its condition.
    pub condition: Condition,
    /// The end of its WAL.
    pub position: WalPosition,
    /// The members that it hears from, each with the token of its process, or 0 if that is unknown.
    pub reaches: Vec<(NodeId, u64)>,
    /// The voters of the ranges that it leads which are unreachable or no longer members.
    pub absent_voters: Vec<NodeId>,
}

impl HealthReport {
    /// Whether it has news that should not wait for the next periodic report.
    pub fn differs_from(&self, last: &Self) -> bool {
        self.condition != last.condition
            || self.reaches != last.reaches
            || self.absent_voters != last.absent_voters
    }

    /// Whether the sender hears from a node.
    pub fn reaches(&self, node: NodeId) -> bool {
        self.reaches.iter().any(|&(reached, _)| reached == node)
    }
}
