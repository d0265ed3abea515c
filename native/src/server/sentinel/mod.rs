//! Redis Sentinel's protocol, by which clients find the leader of a standalone cluster.
//!
//! Every node with a Sentinel port acts as one Sentinel. It only reports what the ring has decided, and never takes
//! part in detecting failures or choosing a leader. A stale answer is harmless, because every node accepts writes.
//! It costs the client one extra hop, to the leader.

mod command;
mod events;
mod failover;
mod peers;

use std::sync::Arc;

use super::Member;
use super::shared::Shared;

pub use command::answer;
pub use peers::Request;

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
