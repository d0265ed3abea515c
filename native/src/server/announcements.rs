//! Sends this node's numbers of subscribers to the other nodes of a standalone cluster.
//!
//! A node that is unreachable is not waited for. It finds the gap with the next announcement that it gets.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use trilith::command::Reply;
use trilith::ring::{Mode, NodeId};
use trilith_session::pubsub::Announcement;

use super::Member;
use super::peers::Broadcast;
use super::shared::{Shared, stopped};

/// The longest time between two announcements.
const INTERVAL: Duration = Duration::from_millis(500);

/// The reply of a node that has missed an announcement.
const RESTATE: Reply = Reply::Int(0);

/// Returns once the reachable nodes count the subscribers that this one had before the call.
pub async fn announce(shared: &Shared, member: &Member) {
    let channels = &shared.hub.channels;
    let before = channels.last_announcement();
    let _turn = shared.announcing.lock().await;
    // Tasks that have waited together share one announcement.
    if channels.last_announcement() == before && !send(shared, member).await {
        channels.reset_announcements();
        send(shared, member).await;
    }
}

/// Returns false if some node asks for all names.
async fn send(shared: &Shared, member: &Member) -> bool {
    let mut is_complete = true;
    for announcement in shared.hub.channels.take_announcements() {
        let broadcast = Broadcast::Subscribers {
            node: member.id().0,
            process: shared.run_id,
            announcement,
        };
        is_complete &= !broadcast.send(member).await.contains(&RESTATE);
    }
    is_complete
}

/// Answers the announcement of another node.
pub fn receive(node: u64, process: u64, announcement: Announcement, shared: &Shared) -> Reply {
    match (shared.hub.channels).receive_announcement(node, process, announcement) {
        true => Reply::OK,
        false => RESTATE,
    }
}

/// Announces what no client waits for, such as disconnections, and forgets the subscribers of nodes that have failed or
/// left. Runs until the server stops.
pub async fn follow(member: Member, shared: Arc<Shared>) {
    if member.mode() != Mode::Standalone {
        return;
    }
    let (channels, mut stopping) = (&shared.hub.channels, shared.stopping());
    loop {
        let view = member.view();
        channels.retain_nodes(|node| {
            let is_member = (view.map.iter()).all(|map| map.members.contains_key(&NodeId(node)));
            is_member && !view.silent.contains(&NodeId(node))
        });
        match member.is_standalone_cluster() {
            true => announce(&shared, &member).await,
            false => channels.reset_announcements(),
        }
        tokio::select! {
            () = stopped(&mut stopping) => return,
            () = poll_fn(|context| channels.poll_announcement(context)) => {}
            () = tokio::time::sleep(INTERVAL) => {}
        }
    }
}
