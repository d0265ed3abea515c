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

use tokio::sync::oneshot;

use super::Member;
use super::shared::Shared;

pub use command::answer;
pub use peers::Request;

/// Follows the leader and the other Sentinels if this node has a Sentinel port. Returns after `stepped_down`, once
/// the last events are published.
pub async fn follow(member: Member, shared: Arc<Shared>, stepped_down: oneshot::Receiver<()>) {
    if shared.extension.config.sentinel.port().is_none() {
        return;
    }
    tokio::select! {
        () = events::publish(&member, &shared, stepped_down) => {}
        () = peers::discover(&member, &shared) => {}
    }
}
