//! Forwards Pub/Sub messages to the subscribers of other nodes: in order, at most once, and with backpressure.
//!
//! Messages are numbered and acknowledged, so a broken connection loses none. They share the connection with the ring's
//! packets, and only a small window of them is in flight at a time.
//!
//! ```text
//! message           length of the channel's name u32 | the name | the message
//! acknowledgement   number of the next message u64 | cost of the frames received on this connection u64
//! ```
//!
//! The length's highest bit marks a shard channel. Older nodes treat such a payload as malformed, and ignore it.

mod gap;
mod incoming;
mod outgoing;
#[cfg(test)]
mod tests;

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, Bytes};

use super::frame::MAX_PAYLOAD_BYTES;
use super::peer::Peer;

pub use gap::Gap;
pub(super) use incoming::{DeliveryCursor, Incoming};
pub(super) use outgoing::Outgoing;
pub use trilith_session::pubsub::PubSubMessage;

/// The first version of the protocol in which messages are numbered and acknowledged.
pub(super) const MIN_ACK_PROTOCOL: u16 = 4;

/// The bit in a channel name's length that marks a shard channel.
const SHARD_FLAG: u32 = 1 << 31;

const _: () = assert!(PubSubMessage::MAX_BYTES + size_of::<u32>() == MAX_PAYLOAD_BYTES);

/// The congested peers that a publisher must wait for before publishing again. Waiting for those of a later message also
/// covers earlier messages.
#[derive(Debug, Default)]
#[must_use = "queues are bounded only if publishers wait"]
pub struct CongestedPeers(Vec<(Arc<Peer>, u64)>);

impl CongestedPeers {
    /// Queues a message for `peers`, and returns those that are congested.
    pub(super) fn push(published: &PubSubMessage, peers: Vec<Arc<Peer>>) -> Self {
        let Some(payload) = peers.first().and_then(|_| encode(published)) else {
            return Self::default();
        };
        let congested = peers.into_iter().filter_map(|peer| {
            let threshold = peer.pubsub_queue.push(payload.clone())?;
            Some((peer, threshold))
        });
        Self(congested.collect())
    }

    /// Whether no peer is congested.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Waits until every peer has caught up or is considered stalled.
    pub async fn wait(self) {
        for (peer, threshold) in self.0 {
            // Boxed, because this wait is rare and its timer would enlarge every connection's future.
            Box::pin(peer.pubsub_queue.wait_for_capacity(threshold)).await;
        }
    }
}

struct Callbacks {
    on_message: Box<dyn Fn(PubSubMessage) + Send + Sync>,
    on_gap: Box<dyn Fn(&Gap) + Send + Sync>,
    registered_at: Instant,
}

/// The callbacks for messages from other nodes, once they are registered.
#[derive(Default)]
pub(super) struct MessageHandler(OnceLock<Callbacks>);

impl MessageHandler {
    pub(super) fn set(
        &self,
        on_message: impl Fn(PubSubMessage) + Send + Sync + 'static,
        on_gap: impl Fn(&Gap) + Send + Sync + 'static,
    ) {
        // A node has one server, so later registrations are ignored.
        let _ignored = self.0.set(Callbacks {
            on_message: Box::new(on_message),
            on_gap: Box::new(on_gap),
            registered_at: Instant::now(),
        });
    }

    /// Delivers a message, or ignores it if it is malformed.
    fn deliver(&self, payload: Bytes) {
        if let (Some(callbacks), Some(published)) = (self.0.get(), decode(payload)) {
            (callbacks.on_message)(published);
        }
    }

    /// Reports a gap, unless all of it was published before this process had any subscribers.
    fn report_gap(&self, gap: &Gap, age: Duration) {
        if let Some(callbacks) = self.0.get()
            && !gap.is_empty()
            && age <= callbacks.registered_at.elapsed()
        {
            (callbacks.on_gap)(gap);
        }
    }
}

/// An acknowledgement: the number of the next message, and the total [`cost`] of the frames received on this connection.
struct Ack {
    next: u64,
    bytes: u64,
}

impl Ack {
    fn encode(&self) -> Vec<u8> {
        [self.next.to_le_bytes(), self.bytes.to_le_bytes()].concat()
    }

    fn decode(mut payload: &[u8]) -> Option<Self> {
        Some(Self {
            next: payload.try_get_u64_le().ok()?,
            bytes: payload.try_get_u64_le().ok()?,
        })
    }
}

/// The size charged for a payload in the queue and the window. The constant accounts for the work of delivery, which also
/// bounds the number of short messages in a window. It is part of the protocol.
fn cost(payload: &[u8]) -> u64 {
    payload.len() as u64 + 256
}

/// Encodes a message; `None` if it is longer than [`PubSubMessage::MAX_BYTES`].
pub(super) fn encode(published: &PubSubMessage) -> Option<Bytes> {
    let len = published.channel.len() + published.message.len();
    (len <= PubSubMessage::MAX_BYTES).then(|| {
        let mut out = Vec::with_capacity(size_of::<u32>() + len);
        put_channel(&mut out, &published.channel, published.is_shard);
        out.extend_from_slice(&published.message);
        out.into()
    })
}

pub(super) fn decode(mut payload: Bytes) -> Option<PubSubMessage> {
    let (channel, is_shard) = take_channel(&mut payload)?;
    Some(PubSubMessage {
        channel,
        message: payload,
        is_shard,
    })
}

fn put_channel(out: &mut Vec<u8>, channel: &[u8], is_shard: bool) {
    out.put_u32_le(channel.len() as u32 | if is_shard { SHARD_FLAG } else { 0 });
    out.extend_from_slice(channel);
}

fn take_channel(payload: &mut Bytes) -> Option<(Bytes, bool)> {
    let header = payload.try_get_u32_le().ok()?;
    let len = (header & !SHARD_FLAG) as usize;
    (len <= payload.len()).then(|| (payload.split_to(len), header & SHARD_FLAG != 0))
}
