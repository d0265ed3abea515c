//! Redis Sentinel's protocol, by which clients find the leader of a standalone cluster.
//!
//! Every node with a Sentinel port acts as one Sentinel. It only reports what the ring has decided, and never takes part in
//! failure detection or elections. A stale reply is harmless, because every node accepts writes: it only costs the client
//! one extra hop to the leader.

mod command;
mod events;
mod failover;
mod peers;

use std::sync::Arc;

use tokio::sync::oneshot;

use super::Member;
use super::shared::Shared;

pub use command::execute;
pub use peers::Request;

/// Tracks the leader and the other Sentinels, if this node has a Sentinel port. Returns after `stepped_down`, once the last
/// events are published.
pub async fn run(member: Member, shared: Arc<Shared>, stepped_down: oneshot::Receiver<()>) {
    if shared.extension.config.sentinel.port().is_none() {
        return;
    }
    tokio::select! {
        () = events::publish(&member, &shared, stepped_down) => {}
        () = peers::discover(&member, &shared) => {}
    }
}
