//! What clients publish, on its way to those of other nodes: at most once, and never in the way of the ring's packets.
//!
//! ```text
//! payload of a frame   length of the channel's name u32 | the name | the message
//! ```
//!
//! The length's highest bit marks a shard channel. Nodes that do not know of these take the payload for malformed, and
//! pass over it.

use std::sync::OnceLock;

use bytes::{Buf, Bytes};

use super::frame::PAYLOAD_BYTES_MAX;

/// Messages that wait for one node, in bytes; the oldest are dropped to stay below.
pub(super) const WAITING_BYTES_MAX: usize = 8 << 20;

/// In the length of a channel's name: it is a shard channel.
const SHARD: u32 = 1 << 31;

/// What a client has published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// The channel's name.
    pub channel: Bytes,
    /// The message.
    pub message: Bytes,
    /// Whether it was sent by SPUBLISH, whose channels are others than those of PUBLISH.
    pub is_shard: bool,
}

/// What is done with a message that has come.
type Hear = Box<dyn Fn(Published) + Send + Sync>;

/// The callback that hears messages, once there is one.
#[derive(Default)]
pub(super) struct Listener(OnceLock<Hear>);

impl Listener {
    pub(super) fn set(&self, hear: impl Fn(Published) + Send + Sync + 'static) {
        // There is one server for a node.
        let _ignored = self.0.set(Box::new(hear));
    }

    /// Takes a frame's payload; one that is malformed is passed over.
    pub(super) fn hear(&self, payload: Bytes) {
        if let (Some(hear), Some(published)) = (self.0.get(), decode(payload)) {
            hear(published);
        }
    }
}

/// The payload of a frame; `None` if it would be too long for one.
pub(super) fn encode(published: &Published) -> Option<Vec<u8>> {
    let Published {
        channel,
        message,
        is_shard,
    } = published;
    let len = 4 + channel.len() + message.len();
    if len > PAYLOAD_BYTES_MAX {
        return None;
    }
    let head = u32::try_from(channel.len()).ok()? | if *is_shard { SHARD } else { 0 };
    Some([&head.to_le_bytes()[..], channel, message].concat())
}

fn decode(mut payload: Bytes) -> Option<Published> {
    let head = payload.try_get_u32_le().ok()?;
    let len = (head & !SHARD) as usize;
    if len > payload.len() {
        return None;
    }
    let channel = payload.split_to(len);
    Some(Published {
        channel,
        message: payload,
        is_shard: head & SHARD != 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_and_what_is_cut_is_not() {
        let read = |bytes: &[u8]| decode(Bytes::copy_from_slice(bytes));
        for is_shard in [false, true] {
            let mut sent = Published {
                channel: "news".into(),
                message: "rain".into(),
                is_shard,
            };
            let payload = encode(&sent).unwrap();
            assert_eq!(read(&payload).as_ref(), Some(&sent));
            for len in 0..8 {
                assert_eq!(read(&payload[..len]), None, "{len}");
            }
            sent.message = vec![0; PAYLOAD_BYTES_MAX].into();
            assert_eq!(encode(&sent), None);
        }
    }
}
