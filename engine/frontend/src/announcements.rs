//! Sends this node's numbers of subscribers to the other nodes of a standalone cluster.
//!
//! A node that is unreachable is not waited for. It finds the gap with the next announcement that it gets.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use trilith_cluster::ring::{Mode, NodeId};
use trilith_redis::command::Reply;
use trilith_session::pubsub::Announcement;

use super::broadcast::Broadcast;
use super::shared::Shared;
use crate::Host;
use crate::wait::unless;

/// The longest time between two announcements.
const INTERVAL: Duration = Duration::from_millis(500);

/// The reply of a node that has missed an announcement.
const RESTATE: Reply = Reply::Int(0);

/// Returns once the reachable nodes count the subscribers that this one had before the call.
pub async fn announce<H: Host>(shared: &Shared<H>, host: &H) {
    let channels = &shared.hub.channels;
    let before = channels.last_announcement();
    let _turn = shared.announcing.acquire().await;
    // Tasks that have waited together share one announcement.
    if channels.last_announcement() == before && !send(shared, host).await {
        channels.reset_announcements();
        send(shared, host).await;
    }
}

/// Returns false if some node asks for all names.
async fn send<H: Host>(shared: &Shared<H>, host: &H) -> bool {
    let mut is_complete = true;
    for announcement in shared.hub.channels.take_announcements() {
        let broadcast = Broadcast::Subscribers {
            node: host.id().0,
            process: shared.run_id,
            announcement,
        };
        is_complete &= !broadcast.send(host).await.contains(&RESTATE);
    }
    is_complete
}

/// Answers the announcement of another node.
pub fn receive<H: Host>(
    node: u64,
    process: u64,
    announcement: Announcement,
    shared: &Shared<H>,
) -> Reply {
    match (shared.hub.channels).receive_announcement(node, process, announcement) {
        true => Reply::OK,
        false => RESTATE,
    }
}

/// Announces what no client waits for, such as disconnections, and forgets the subscribers of nodes that have failed or
/// left. Runs until the server stops.
pub async fn follow<H: Host>(host: H, shared: Arc<Shared<H>>) {
    if host.mode() != Mode::Standalone {
        return;
    }
    let channels = &shared.hub.channels;
    while !shared.is_stopping() {
        let view = host.view();
        channels.retain_nodes(|node| {
            let is_member = (view.map.iter()).all(|map| map.members.contains_key(&NodeId(node)));
            is_member && !view.unreachable.contains(&NodeId(node))
        });
        match host.is_standalone_cluster() {
            true => announce(&shared, &host).await,
            false => channels.reset_announcements(),
        }
        let changed = poll_fn(|context| channels.poll_announcement(context));
        unless(changed, shared.sleep(&host, INTERVAL)).await;
    }
}
