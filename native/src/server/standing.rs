//! Why a node that still answers should not be sent clients: it was removed, or its disk is full.

use std::sync::Arc;
use std::time::Duration;

use trilith::ring::driver::View;

use super::shared::Shared;
use super::{Member, Stats};

/// How often is looked whether it was removed.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Whether the newest map that a node knows says that it was removed.
fn was_removed(view: &View) -> bool {
    let map = view.map.as_ref();
    map.is_some_and(|map| map.removed.contains(&view.me))
}

/// Why a node is not to be sent clients, if it is not.
pub fn unfit(view: &View, stats: &Stats) -> Option<String> {
    if view.map.is_none() {
        return Some("joining".to_owned());
    }
    if was_removed(view) {
        return Some(
            "removed from its cluster: restart the node with an empty data directory".to_owned(),
        );
    }
    if let Some(reason) = &stats.read_only {
        return Some(format!("read-only: {reason}"));
    }
    stats.warning.clone()
}

fn is_alone(view: &View) -> bool {
    let map = view.map.as_ref();
    map.is_some_and(|map| map.members.keys().eq([&view.me]))
}

/// Says in the log when a second node has joined, and when this one has been removed: it goes on answering, and holds
/// nothing.
pub async fn follow(member: Member, shared: Arc<Shared>) {
    let mut was_alone = false;
    while !was_removed(&member.view()) {
        let is_alone = is_alone(&member.view());
        if std::mem::replace(&mut was_alone, is_alone) && !is_alone {
            super::mode::explain_join(member.mode());
        }
        tokio::select! {
            () = shared.stopped() => return,
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
    }
    tracing::warn!(
        "this node was removed from its cluster and no longer holds any replicas; to reuse it, restart it with an \
         empty data directory"
    );
}
