//! Announces this node's subscriber counts to the other nodes of a cluster in standalone mode.
//!
//! Announcements do not wait for an unreachable node, which detects the gap at the next announcement that it receives.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use trilith_cluster::ring::{Mode, NodeId};
use trilith_redis::command::Reply;
use trilith_session::pubsub::Announcement;

use crate::broadcast::Broadcast;
use crate::wait::interruptible;
use crate::{Host, Shared};

const MAX_ANNOUNCEMENT_INTERVAL: Duration = Duration::from_millis(500);

/// The response of a node that has missed an announcement and needs the full state.
const RESEND_ALL: Reply = Reply::Int(0);

/// Returns once the counts on all reachable nodes include the subscribers that this node had before the call.
pub async fn announce<H: Host>(shared: &Shared<H>, host: &H) {
    let channels = &shared.hub.channels;
    let before = channels.last_announcement();
    let _turn = shared.announce_lock.acquire().await;
    // Tasks that waited for the lock at the same time share one announcement.
    if channels.last_announcement() == before && !send(shared, host).await {
        channels.reset_announcements();
        send(shared, host).await;
    }
}

/// Sends the pending announcements. Returns `false` if some node requests the full state.
async fn send<H: Host>(shared: &Shared<H>, host: &H) -> bool {
    let mut is_complete = true;
    for announcement in shared.hub.channels.take_announcements() {
        let broadcast = Broadcast::Subscribers {
            node: host.id().0,
            run_id: shared.run_id,
            announcement,
        };
        is_complete &= !broadcast.send(host).await.contains(&RESEND_ALL);
    }
    is_complete
}

/// Handles another node's announcement, and returns the response.
pub fn receive<H: Host>(
    node: u64,
    run_id: u64,
    announcement: Announcement,
    shared: &Shared<H>,
) -> Reply {
    match (shared.hub.channels).receive_announcement(node, run_id, announcement) {
        true => Reply::OK,
        false => RESEND_ALL,
    }
}

/// Announces changes that no client waits for, such as disconnections, and drops the subscriber counts of nodes that have
/// failed or left. Runs until the server stops.
pub async fn run<H: Host>(host: H, shared: Arc<Shared<H>>) {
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
        interruptible(changed, shared.sleep(&host, MAX_ANNOUNCEMENT_INTERVAL)).await;
    }
}
