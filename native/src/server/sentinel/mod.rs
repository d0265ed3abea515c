//! Redis Sentinel's protocol, by which clients find the leader of a standalone cluster.
//!
//! Every node with a Sentinel port acts as one Sentinel. It only reports what the ring has decided, and never takes
//! part in detecting failures or choosing a leader. A stale answer is harmless, because every node accepts writes.

mod command;
mod events;
mod failover;
mod peers;
mod settings;

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::watch;
use trilith::ring::NodeId;
use trilith::sorted::SortedMap;

use super::Member;
use super::shared::Shared;

pub use command::answer;
pub use peers::Request;
pub use settings::SentinelSettings;

/// What this node knows as a Sentinel.
#[derive(Debug, Default)]
pub struct Sentinel {
    leadership: watch::Sender<Leadership>,
    /// The Sentinel ports of the other members.
    ports: watch::Sender<SortedMap<NodeId, u16>>,
}

/// The leader, as of the last poll.
#[derive(Clone, Copy, Debug, Default)]
struct Leadership {
    /// The current or most recent leader.
    last: Option<NodeId>,
    /// Since when there is none.
    lost_at: Option<Instant>,
}

/// Follows the leader and the other Sentinels until the server stops, if this node has a Sentinel port.
pub async fn follow(member: Member, shared: Arc<Shared>) {
    if shared.extension.config.sentinel.port().is_none() {
        return;
    }
    tokio::select! {
        () = shared.stopped() => {}
        () = events::publish(&member, &shared) => {}
        () = peers::discover(&member, &shared) => {}
    }
}
