//! Closes the connections of a standalone node that has no leader, so that its clients fail over to another node.
//!
//! A standalone client gets no redirects, so it stays with a partitioned node for as long as the connection lasts.
//! Subscribers are also disconnected while a full or stalled disk keeps their node from applying the log.

use std::sync::Arc;
use std::time::Duration;

use trilith_cluster::ring::driver::View;
use trilith_cluster::ring::{Mode, NodeId};

use crate::stats::may_miss_changes;
use crate::{Host, Shared};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Five seconds, enough for several elections. Polls are counted instead of time, so that a process that was suspended can
/// first receive its peers' messages.
const MAX_POLLS: u32 = 20;

/// Returns the leader of a standalone cluster, if one is known and reachable.
pub fn leader(view: &View) -> Option<NodeId> {
    let has_leader = view.has_leader.first() == Some(&true);
    view.routes.first().copied().filter(|_| has_leader)
}

/// Whether messages that others publish cannot reach this node's subscribers, because its store accepts no entries.
pub fn misses_messages<H: Host>(host: &H) -> bool {
    may_miss_changes(host) && host.is_standalone_cluster() && !host.leads(0)
}

/// Disconnects clients while the node has no leader, and subscribers while it misses messages. Runs until the server stops.
pub async fn run<H: Host>(host: H, shared: Arc<Shared<H>>) {
    if host.mode() != Mode::Standalone {
        return;
    }
    let (mut polls, mut unwritable_polls) = (0_u32, 0_u32);
    while shared.sleep(&host, POLL_INTERVAL).await {
        polls = match leader(&host.view()) {
            Some(_) => 0,
            None => polls.wrapping_add(1),
        };
        // Close repeatedly, because a load balancer may route clients to this node again.
        if polls > 0 && polls.is_multiple_of(MAX_POLLS) {
            close_connections(&shared);
        }
        unwritable_polls = match misses_messages(&host) {
            true => unwritable_polls.saturating_add(1),
            false => 0,
        };
        if unwritable_polls >= MAX_POLLS {
            shared.hub.channels.report_gap(None);
        }
    }
}

/// Closes the client connections. A command in progress still gets its reply, which reports whether it took effect.
fn close_connections<H: Host>(shared: &Shared<H>) {
    let mut clients = shared.hub.clients.all();
    // Keep RING connections: operators need them to diagnose and recover this node.
    clients.retain(|entry| {
        !entry.last_command_name().starts_with("ring|") && !entry.outbox.is_closed()
    });
    if !clients.is_empty() {
        tracing::warn!(
            clients = clients.len(),
            "no leader is reachable; closing client connections so that clients try another node"
        );
    }
    for entry in clients {
        entry.outbox.close();
    }
}
