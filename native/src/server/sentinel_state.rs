//! The state of a node's Sentinel, which its task updates and its commands read.

use std::time::Instant;

use tokio::sync::watch;
use trilith_cluster::ring::NodeId;
use trilith_store::sorted::SortedMap;

/// A Sentinel's view of the leader and of the other Sentinels.
#[derive(Debug, Default)]
pub struct SentinelState {
    pub leadership: watch::Sender<Leadership>,
    /// The Sentinel ports of the other members.
    pub ports: watch::Sender<SortedMap<NodeId, u16>>,
}

/// The leader, as of the last poll.
#[derive(Clone, Copy, Debug, Default)]
pub struct Leadership {
    /// The current or most recent leader.
    pub last: Option<NodeId>,
    /// The time at which the leader was lost, while there is none.
    pub lost_at: Option<Instant>,
}
