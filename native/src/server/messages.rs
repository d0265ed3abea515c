//! Pub/Sub across nodes in cluster mode: connects the subscribers of this node to the bus.

use std::sync::Arc;

use bytes::Bytes;
use trilith::command::{Reply, Session};
use trilith_session::Hub;

use super::Member;
use crate::bus::{Backlog, Bus, Gap, Published};

/// Answers PUBLISH and SPUBLISH, once the other nodes are ready for more.
pub async fn answer_publish(
    session: Session,
    words: &[Bytes],
    hub: &Hub,
    member: &Member,
) -> Reply {
    let (receivers, backlog) = match Published::parse(session, words) {
        Ok(published) => publish(&published, hub, member),
        Err(reply) => return reply,
    };
    backlog.wait().await;
    Reply::Int(i64::try_from(receivers).unwrap_or(i64::MAX))
}

/// Sends a message to the subscribers on all nodes. Returns how many there are on this one, and what to wait for.
pub fn publish(published: &Published, hub: &Hub, member: &Member) -> (usize, Backlog) {
    let backlog = member.bus.publish(published);
    (hub.publish(published), backlog)
}

/// Delivers the messages of other nodes, and disconnects the subscribers that have missed some.
pub fn receive_from(bus: &Bus, hub: &Arc<Hub>) {
    let (for_messages, for_gaps) = (Arc::clone(hub), Arc::clone(hub));
    let on_message = move |published| {
        for_messages.publish(&published);
    };
    let on_gap = move |gap: &Gap| {
        tracing::warn!(
            "another node dropped Pub/Sub messages; disconnecting the affected subscribers"
        );
        for_gaps.channels.report_gap(gap.channels());
    };
    bus.on_published(on_message, on_gap);
}
