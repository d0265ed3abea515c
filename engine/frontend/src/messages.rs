//! PUBLISH and SPUBLISH where messages are not logged: on a single node, and in cluster mode.

use bytes::Bytes;
use trilith_redis::command::{Reply, SessionCommand};
use trilith_session::Hub;
use trilith_session::pubsub::PubSubMessage;

use crate::{Backpressure, Host};

/// Executes PUBLISH and SPUBLISH, and waits out any backpressure from the other nodes.
pub async fn execute_publish<H: Host>(
    session: SessionCommand,
    args: &[Bytes],
    hub: &Hub,
    host: &H,
) -> Reply {
    let (receivers, backpressure) = match PubSubMessage::parse(session, args) {
        Ok(message) => publish(&message, hub, host),
        Err(reply) => return reply,
    };
    if let Some(backpressure) = backpressure {
        backpressure.await;
    }
    Reply::Int(i64::try_from(receivers).unwrap_or(i64::MAX))
}

/// Sends a message to the subscribers on all nodes. Returns the number of local receivers, and the backpressure to await.
pub fn publish<H: Host>(message: &PubSubMessage, hub: &Hub, host: &H) -> (usize, Backpressure) {
    let backpressure = host.relay(message);
    (hub.publish(message), backpressure)
}
