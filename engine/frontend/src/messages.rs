//! PUBLISH and SPUBLISH where messages are not logged: on a single node, and in cluster mode.

use bytes::Bytes;
use trilith_redis::command::{Reply, Session};
use trilith_session::Hub;
use trilith_session::pubsub::PubSubMessage;

use crate::Backpressure;
use crate::Host;

/// Answers PUBLISH and SPUBLISH, once the other nodes are ready for more.
pub async fn answer_publish<H: Host>(
    session: Session,
    words: &[Bytes],
    hub: &Hub,
    host: &H,
) -> Reply {
    let (receivers, backlog) = match PubSubMessage::parse(session, words) {
        Ok(published) => publish(&published, hub, host),
        Err(reply) => return reply,
    };
    if let Some(backlog) = backlog {
        backlog.await;
    }
    Reply::Int(i64::try_from(receivers).unwrap_or(i64::MAX))
}

/// Sends a message to the subscribers on all nodes. Returns how many there are on this one, and what to wait for.
pub fn publish<H: Host>(published: &PubSubMessage, hub: &Hub, host: &H) -> (usize, Backpressure) {
    let backlog = host.relay(published);
    (hub.publish(published), backlog)
}
