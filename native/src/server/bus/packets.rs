//! Encodes packets, fragments them into frames, and reassembles them.

use bytes::Bytes;
use postcard::de_flavors::Flavor;
use postcard::ser_flavors::Size;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::mux::Packet;

use super::frame::{Frame, FrameKind, MAX_PAYLOAD_BYTES};
use super::rejection::{LinkError, Rejection};

/// A larger packet with several messages is split into smaller packets, which can be lost independently.
pub(super) const SPLIT_BYTES: usize = 1 << 20;

/// The maximum payload of a sent frame. Small enough not to delay heartbeats for long.
pub(super) const PART_BYTES: usize = 1 << 20;

/// The maximum size of a reassembled packet, enough for the largest entry that the log allows.
const MAX_PACKET_BYTES: usize = (1 << 30) + MAX_PAYLOAD_BYTES;

/// The limit on a packet's bytes other than strings and payloads. Each such byte may decode to a hundred in memory.
const MAX_STRUCTURE_BYTES: usize = 16 << 20;

/// Encodes a packet, splitting it if it is large and has several messages. Calls `out` with each encoded packet.
pub(super) fn encode(mut packet: Packet, out: &mut impl FnMut(Vec<u8>)) {
    // Computing the size copies nothing, so a large entry is encoded only once, however often its packet is split.
    let size = postcard::serialize_with_flavor(&packet, Size::default()).unwrap_or(0);
    if size > SPLIT_BYTES && packet.messages.len() > 1 {
        let rest = Packet {
            messages: packet.messages.split_off(packet.messages.len() / 2),
            ..packet
        };
        encode(packet, out);
        return encode(rest, out);
    }
    match postcard::to_extend(&packet, Vec::with_capacity(size)) {
        Ok(bytes) => out(bytes),
        Err(error) => {
            let to = format_args!("{:016x}", packet.to);
            tracing::error!(%error, %to, "cannot encode packet; dropping it");
        }
    }
}

/// Fragments an encoded packet into frame kinds and payloads.
pub(super) fn parts(bytes: &[u8]) -> impl Iterator<Item = (FrameKind, &[u8])> {
    let count = bytes.len().div_ceil(PART_BYTES);
    let kind = move |part| match part + 1 == count {
        true => FrameKind::Packet,
        false => FrameKind::PacketPart,
    };
    let parts = bytes.chunks(PART_BYTES).enumerate();
    parts.map(move |(part, bytes)| (kind(part), bytes))
}

/// Reassembles packets from their parts.
#[derive(Default)]
pub(super) struct Assembler {
    parts: Vec<u8>,
}

impl Assembler {
    /// Adds a frame, and returns the packet if this frame completes one.
    pub(super) fn push(&mut self, frame: Frame) -> Result<Option<Packet>, LinkError> {
        match frame.kind {
            FrameKind::Heartbeat
            | FrameKind::Message
            | FrameKind::MessagePart
            | FrameKind::Resume
            | FrameKind::Ack
            | FrameKind::Admission => Ok(None),
            FrameKind::Packet if self.parts.is_empty() => decode(&frame.payload).map(Some),
            FrameKind::PacketPart | FrameKind::Packet => {
                self.add(&frame.payload)?;
                if frame.kind == FrameKind::PacketPart {
                    return Ok(None);
                }
                let bytes = std::mem::take(&mut self.parts);
                decode(&bytes).map(Some)
            }
        }
    }

    fn add(&mut self, part: &Bytes) -> Result<(), LinkError> {
        if self.parts.len() + part.len() > MAX_PACKET_BYTES {
            let detail = format!("larger than {MAX_PACKET_BYTES} bytes");
            return Err(LinkError::Rejected(Rejection::InvalidPacket, detail));
        }
        self.parts.extend_from_slice(part);
        Ok(())
    }
}

/// Decodes a packet, with bounded memory use even for malicious input.
pub(super) fn decode(bytes: &[u8]) -> Result<Packet, LinkError> {
    let invalid = |detail: String| LinkError::Rejected(Rejection::InvalidPacket, detail);
    let decode_error = |error: postcard::Error| invalid(error.to_string());
    if bytes.len() > SPLIT_BYTES {
        let header = postcard::take_from_bytes::<(NodeId, NodeId, u64, u64)>(bytes);
        let ((.., count), _) = header.map_err(decode_error)?;
        if count > 1 {
            return Err(invalid(format!("oversized batch of {count} messages")));
        }
    }
    let mut reader = postcard::Deserializer::from_flavor(BoundedInput {
        rest: bytes,
        structure_bytes: MAX_STRUCTURE_BYTES,
    });
    let packet = serde::Deserialize::deserialize(&mut reader).map_err(decode_error)?;
    match reader.finalize().map_err(decode_error)? {
        [] => Ok(packet),
        rest => Err(invalid(format!("{} trailing bytes", rest.len()))),
    }
}

/// A postcard input that limits the number of structural bytes: those outside strings and payloads.
struct BoundedInput<'a> {
    rest: &'a [u8],
    structure_bytes: usize,
}

impl<'a> Flavor<'a> for BoundedInput<'a> {
    type Remainder = &'a [u8];
    type Source = &'a [u8];

    fn pop(&mut self) -> postcard::Result<u8> {
        let missing = postcard::Error::DeserializeUnexpectedEnd;
        let (&byte, rest) = self.rest.split_first().ok_or(missing)?;
        let left = self.structure_bytes.checked_sub(1);
        self.structure_bytes = left.ok_or(postcard::Error::SerdeDeCustom)?;
        self.rest = rest;
        Ok(byte)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.rest.len())
    }

    fn try_take_n(&mut self, count: usize) -> postcard::Result<&'a [u8]> {
        let missing = postcard::Error::DeserializeUnexpectedEnd;
        let (bytes, rest) = self.rest.split_at_checked(count).ok_or(missing)?;
        self.rest = rest;
        Ok(bytes)
    }

    fn finalize(self) -> postcard::Result<&'a [u8]> {
        Ok(self.rest)
    }
}

#[cfg(test)]
mod tests {
    use trilith_cluster::ring::LogId;
    use trilith_cluster::ring::effect::Outcome;
    use trilith_cluster::ring::mux::PeerMessage;
    use trilith_redis::command::Reply;

    use super::*;
    use crate::server::bus::tests::{numbered_packet, packet};

    fn encoded(packet: Packet) -> Vec<Vec<u8>> {
        let mut out = Vec::new();
        encode(packet, &mut |bytes| out.push(bytes));
        out
    }

    fn reassemble(bytes: &[u8]) -> (Packet, usize) {
        let mut assembler = Assembler::default();
        let mut frames = 0;
        for (kind, payload) in parts(bytes) {
            frames += 1;
            let payload = Bytes::copy_from_slice(payload);
            if let Some(packet) = assembler.push(Frame { kind, payload }).unwrap() {
                return (packet, frames);
            }
        }
        panic!("the packet has no final frame");
    }

    #[test]
    fn a_large_packet_with_several_messages_is_split() {
        let sent = packet(1, 2, &[700 << 10, 700 << 10, 10, 20]);
        let pieces = encoded(sent.clone());
        assert!(pieces.len() > 1);
        let mut messages = Vec::new();
        for bytes in pieces {
            assert!(bytes.len() <= SPLIT_BYTES);
            messages.extend(reassemble(&bytes).0.messages);
        }
        assert_eq!(messages, sent.messages);
    }

    #[test]
    fn one_large_message_spans_several_frames() {
        let sent = packet(1, 2, &[5 << 20]);
        let encoded = encoded(sent.clone());
        assert_eq!(encoded.len(), 1);
        assert_eq!(reassemble(&encoded[0]), (sent, 6));
    }

    #[test]
    fn a_heartbeat_between_fragments_does_not_affect_reassembly() {
        let sent = numbered_packet(1, 2, 7);
        let bytes = encoded(sent.clone()).remove(0);
        let (front, back) = bytes.split_at(bytes.len() / 2);
        let mut assembler = Assembler::default();
        let mut push = |kind, bytes: &[u8]| {
            let payload = Bytes::copy_from_slice(bytes);
            assembler.push(Frame { kind, payload }).unwrap()
        };
        assert_eq!(push(FrameKind::PacketPart, front), None);
        assert_eq!(push(FrameKind::Heartbeat, b""), None);
        assert_eq!(push(FrameKind::Packet, back), Some(sent));
    }

    fn is_invalid<T>(result: Result<T, LinkError>) -> bool {
        matches!(
            result,
            Err(LinkError::Rejected(Rejection::InvalidPacket, _))
        )
    }

    fn encode_messages(messages: Vec<PeerMessage>) -> Vec<u8> {
        let packet = Packet {
            messages,
            ..packet(1, 2, &[])
        };
        postcard::to_allocvec(&packet).unwrap()
    }

    fn encode_array_response(items: Vec<Reply>) -> Vec<u8> {
        let outcome = Outcome::Done {
            reply: Reply::Array(items),
            at: LogId::default(),
        };
        encode_messages(vec![PeerMessage::Response {
            request: 1,
            outcome,
        }])
    }

    #[test]
    fn an_oversized_packet_with_several_messages_is_rejected() {
        for (count, rejected) in [(SPLIT_BYTES / 2, false), (SPLIT_BYTES, true)] {
            let bytes = encode_messages(vec![PeerMessage::MapGossip; count]);
            assert_eq!(is_invalid(decode(&bytes)), rejected, "{count}");
        }
    }

    #[test]
    fn a_packet_over_the_structure_limit_is_rejected() {
        for (nulls, rejected) in [(1 << 20, false), (MAX_STRUCTURE_BYTES, true)] {
            let bytes = encode_array_response(vec![Reply::Null; nulls]);
            assert_eq!(is_invalid(decode(&bytes)), rejected, "{nulls}");
        }
    }

    #[test]
    fn a_deeply_nested_reply_is_rejected() {
        let mut bytes = encode_array_response(vec![]);
        // The encoding ends with the empty array and the entry's ID.
        let array = bytes.len() - 4;
        assert_eq!(bytes[array..], [6, 0, 0, 0]);
        bytes.splice(array.., [6, 1].repeat(400_000));
        assert!(is_invalid(decode(&bytes)));
    }

    #[test]
    fn trailing_bytes_are_rejected() {
        let mut bytes = postcard::to_allocvec(&numbered_packet(1, 2, 7)).unwrap();
        assert!(!is_invalid(decode(&bytes)));
        bytes.push(0);
        assert!(is_invalid(decode(&bytes)));
    }

    #[test]
    fn a_malformed_packet_is_rejected() {
        let frame = Frame {
            kind: FrameKind::Packet,
            payload: Bytes::from_static(&[0xff; 40]),
        };
        assert!(is_invalid(Assembler::default().push(frame)));
    }
}
