//! What the fuzz target and the generator of its seeds need of the bus.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use trilith::ring::lineage::{Claim, Verdict};
use trilith::ring::mux::Packet;

use super::frame::{Kind, Opener, Seal, Sealer};
use super::handshake::Hello;
use super::news::News;
use super::packets::{self, Gather};
use super::published;
use super::published::{Expected, Incoming, Listener, Outgoing};
use super::version::OLDEST_PROTOCOL;
use crate::block_on;

/// What a receiver makes of a connection's bytes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Heard {
    /// The frames that hold.
    pub frames: Vec<(u8, Bytes)>,
    /// The packets in them.
    pub packets: Vec<Packet>,
    /// What ended the connection.
    pub error: Option<String>,
}

/// Hears what comes in these pieces, behind a handshake without a secret.
pub fn hear(pieces: &[&[u8]]) -> Heard {
    let mut opener = Opener::new(Seal::Checksum);
    let mut gather = Gather::default();
    let (expected, listener) = (Expected::default(), Listener::default());
    listener.set(|_| (), |_| ());
    let mut incoming = Incoming::new(&expected, &listener);
    let outgoing = Outgoing::new(0, Duration::ZERO);
    outgoing.take();
    let mut buffer = BytesMut::new();
    let mut heard = Heard::default();
    for piece in pieces {
        buffer.extend_from_slice(piece);
        loop {
            let taken = opener.take(&mut buffer).and_then(|frame| {
                let Some(frame) = frame else {
                    return Ok(None);
                };
                let kept = (frame.kind as u8, frame.payload.clone());
                heard.frames.push(kept);
                match frame.kind {
                    Kind::Admission => {
                        if let Ok(claim) = postcard::from_bytes::<Claim>(&frame.payload) {
                            claim.lineage.clone().push(0, 0, false);
                        }
                        let _verdict = postcard::from_bytes::<Verdict>(&frame.payload);
                    }
                    Kind::Last | Kind::Part | Kind::Alive => return gather.take(frame).map(Some),
                    Kind::Message | Kind::MessagePart | Kind::Resume => incoming.receive(frame)?,
                    Kind::Ack => outgoing.acknowledge(&frame.payload)?,
                }
                Ok(Some(None))
            });
            match taken {
                Ok(Some(packet)) => heard.packets.extend(packet),
                Ok(None) => break,
                Err(broken) => {
                    heard.error = Some(broken.to_string());
                    return heard;
                }
            }
        }
    }
    heard
}

/// Frames of these kinds and payloads, with the seals that they should have.
pub fn frames<'a>(of: impl IntoIterator<Item = (u8, &'a [u8])>) -> Vec<u8> {
    let mut sealer = Sealer::new(Seal::Checksum);
    let mut bytes = Vec::new();
    for (kind, payload) in of {
        let kind = match kind % 8 {
            0 => Kind::Last,
            1 => Kind::Part,
            2 => Kind::Alive,
            3 => Kind::Message,
            4 => Kind::MessagePart,
            5 => Kind::Resume,
            6 => Kind::Ack,
            _ => Kind::Admission,
        };
        sealer.put(&mut bytes, kind, payload);
    }
    bytes
}

/// A packet's bytes, as several packets' if it is long.
pub fn write(packet: Packet) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    packets::encode(packet, &mut |bytes| all.push(bytes));
    all
}

/// Whether these bytes are a packet.
pub fn read(bytes: &[u8]) -> Option<Packet> {
    packets::decode(bytes).ok()
}

/// Whether the first words of a node that connects are understood.
pub fn greet(mut bytes: &[u8]) -> bool {
    block_on(Hello::read(&mut bytes, OLDEST_PROTOCOL)).is_ok()
}

/// Whether these bytes are the news in a sign of life.
pub fn news(bytes: &[u8]) -> bool {
    let Some(news) = News::decode(bytes) else {
        return false;
    };
    assert_eq!(News::decode(&news.encode()), Some(news));
    true
}

/// Whether these bytes are a published message.
pub fn message(bytes: &[u8]) -> bool {
    let message = published::decode(Bytes::copy_from_slice(bytes));
    if let Some(again) = message.as_ref().and_then(published::encode) {
        assert_eq!(again, bytes);
    }
    message.is_some()
}
