//! Entry points for the cluster bus's fuzz target and its seed generator.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use trilith_cluster::ring::lineage::{AdmissionVerdict, LineageClaim};
use trilith_cluster::ring::mux::Packet;

use super::frame::{FrameDecoder, FrameEncoder, FrameKind, Integrity};
use super::gossip::Gossip;
use super::handshake::Hello;
use super::packets::{self, Assembler};
use super::pubsub::{self, DeliveryCursor, Incoming, MessageHandler, Outgoing};
use super::version::OLDEST_PROTOCOL;
use crate::block_on;

/// The result of decoding a connection's bytes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DecodedStream {
    /// The kind and payload of each valid frame.
    pub frames: Vec<(u8, Bytes)>,
    /// The packets reassembled from the frames.
    pub packets: Vec<Packet>,
    /// The error that ended the connection, if any.
    pub error: Option<String>,
}

/// Decodes a byte stream that arrives in `pieces`, as after a handshake without a secret.
pub fn decode_stream(pieces: &[&[u8]]) -> DecodedStream {
    let mut decoder = FrameDecoder::new(Integrity::Checksum);
    let mut assembler = Assembler::default();
    let (cursor, handler) = (DeliveryCursor::default(), MessageHandler::default());
    handler.set(|_| (), |_| ());
    let mut incoming = Incoming::new(&cursor, &handler);
    let outgoing = Outgoing::new(0, Duration::ZERO);
    outgoing.take();
    let mut buffer = BytesMut::new();
    let mut decoded = DecodedStream::default();
    for piece in pieces {
        buffer.extend_from_slice(piece);
        loop {
            let result = decoder.decode(&mut buffer).and_then(|frame| {
                let Some(frame) = frame else {
                    return Ok(None);
                };
                let entry = (frame.kind as u8, frame.payload.clone());
                decoded.frames.push(entry);
                match frame.kind {
                    FrameKind::Admission => {
                        if let Ok(claim) = postcard::from_bytes::<LineageClaim>(&frame.payload) {
                            claim.lineage.clone().push(0, 0, false);
                        }
                        let _verdict = postcard::from_bytes::<AdmissionVerdict>(&frame.payload);
                    }
                    FrameKind::Packet | FrameKind::PacketPart | FrameKind::Heartbeat => {
                        return assembler.push(frame).map(Some);
                    }
                    FrameKind::Message | FrameKind::MessagePart | FrameKind::Resume => {
                        incoming.receive(frame)?
                    }
                    FrameKind::Ack => outgoing.acknowledge(&frame.payload)?,
                }
                Ok(Some(None))
            });
            match result {
                Ok(Some(packet)) => decoded.packets.extend(packet),
                Ok(None) => break,
                Err(error) => {
                    decoded.error = Some(error.to_string());
                    return decoded;
                }
            }
        }
    }
    decoded
}

/// Encodes frames with the given kinds and payloads, and valid checksums.
pub fn encode_frames<'a>(frames: impl IntoIterator<Item = (u8, &'a [u8])>) -> Vec<u8> {
    let mut encoder = FrameEncoder::new(Integrity::Checksum);
    let mut bytes = Vec::new();
    for (kind, payload) in frames {
        let kind = match kind % 8 {
            0 => FrameKind::Packet,
            1 => FrameKind::PacketPart,
            2 => FrameKind::Heartbeat,
            3 => FrameKind::Message,
            4 => FrameKind::MessagePart,
            5 => FrameKind::Resume,
            6 => FrameKind::Ack,
            _ => FrameKind::Admission,
        };
        encoder.encode(&mut bytes, kind, payload);
    }
    bytes
}

/// Encodes a packet, splitting it into several if it is large.
pub fn encode_packet(packet: Packet) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    packets::encode(packet, &mut |bytes| all.push(bytes));
    all
}

/// Decodes a packet; `None` if `bytes` are invalid.
pub fn decode_packet(bytes: &[u8]) -> Option<Packet> {
    packets::decode(bytes).ok()
}

/// Whether `bytes` start with a valid hello.
pub fn is_hello(mut bytes: &[u8]) -> bool {
    block_on(Hello::read(&mut bytes, OLDEST_PROTOCOL)).is_ok()
}

/// Whether `bytes` are valid gossip. Panics if it does not round-trip.
pub fn is_gossip(bytes: &[u8]) -> bool {
    let Some(gossip) = Gossip::decode(bytes) else {
        return false;
    };
    assert_eq!(Gossip::decode(&gossip.encode()), Some(gossip));
    true
}

/// Whether `bytes` are a valid Pub/Sub message. Panics if it does not round-trip.
pub fn is_message(bytes: &[u8]) -> bool {
    let message = pubsub::decode(Bytes::copy_from_slice(bytes));
    if let Some(encoded) = message.as_ref().and_then(pubsub::encode) {
        assert_eq!(encoded, bytes);
    }
    message.is_some()
}
