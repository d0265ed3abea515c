//! The framing of a connection after the handshake.
//!
//! A length above [`MAX_PAYLOAD_BYTES`] is rejected, and memory is allocated for received bytes, not for the announced
//! length. docs/internals/format.md specifies the layout.

use std::io;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use hmac::{Hmac, Mac};
use sha2::Sha256;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::rejection::{LinkError, Rejection};

pub(super) const MAX_PAYLOAD_BYTES: usize = 16 << 20;

/// The payload length and the frame kind.
pub(super) const HEADER_BYTES: usize = 5;

const TAG_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 4;

/// The buffer space that a reader reserves before each read.
const READ_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum FrameKind {
    /// A packet, or the last part of one.
    Packet = 1,
    /// A part of a packet, which the next `PacketPart` or `Packet` continues.
    PacketPart = 2,
    /// A liveness signal, which also carries gossip.
    Heartbeat = 3,
    /// A Pub/Sub message, or the last part of one.
    Message = 4,
    /// A part of a message, which the next `MessagePart` or `Message` continues.
    MessagePart = 5,
    /// The sequence number of the next message, and the gap of dropped messages before it.
    Resume = 6,
    /// The acceptor's acknowledgement of messages.
    Ack = 7,
    /// A claim or a verdict, before all other frames.
    Admission = 8,
}

/// The integrity check in a frame's trailer, which detects corruption, replay and reordering, and with a key also forgery.
#[derive(Clone)]
pub(super) enum Integrity {
    /// A CRC-32, used without a secret.
    Checksum,
    /// A truncated HMAC under the session key.
    Mac(Box<Hmac<Sha256>>),
}

impl Integrity {
    fn trailer_bytes(&self) -> usize {
        match self {
            Self::Checksum => CHECKSUM_BYTES,
            Self::Mac(_) => TAG_BYTES,
        }
    }

    fn checksum(sequence: u64, body: &[u8]) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&sequence.to_le_bytes());
        hasher.update(body);
        hasher.finalize()
    }

    fn mac(key: &Hmac<Sha256>, sequence: u64, body: &[u8]) -> Hmac<Sha256> {
        let mut mac = key.clone();
        mac.update(&sequence.to_le_bytes());
        mac.update(body);
        mac
    }

    /// Appends the trailer for `out[start..]`.
    fn append_trailer(&self, sequence: u64, out: &mut Vec<u8>, start: usize) {
        match self {
            Self::Checksum => {
                let checksum = Self::checksum(sequence, &out[start..]);
                out.extend_from_slice(&checksum.to_le_bytes());
            }
            Self::Mac(key) => {
                let tag = Self::mac(key, sequence, &out[start..]).finalize();
                out.extend_from_slice(&tag.into_bytes()[..TAG_BYTES]);
            }
        }
    }

    fn verify(&self, sequence: u64, body: &[u8], trailer: &[u8]) -> bool {
        match self {
            Self::Checksum => Self::checksum(sequence, body).to_le_bytes() == trailer,
            // The comparison takes constant time.
            Self::Mac(key) => Self::mac(key, sequence, body)
                .verify_truncated_left(trailer)
                .is_ok(),
        }
    }
}

/// Encodes the frames of one direction of a connection.
pub(super) struct FrameEncoder {
    integrity: Integrity,
    sequence: u64,
}

impl FrameEncoder {
    pub(super) fn new(integrity: Integrity) -> Self {
        Self {
            integrity,
            sequence: 0,
        }
    }

    /// Appends a frame to `out`. The payload must not be longer than [`MAX_PAYLOAD_BYTES`].
    pub(super) fn encode(&mut self, out: &mut Vec<u8>, kind: FrameKind, payload: &[u8]) {
        debug_assert!(payload.len() <= MAX_PAYLOAD_BYTES);
        let start = out.len();
        out.extend_from_slice(&(payload.len() as u32).to_le_bytes());
        out.push(kind as u8);
        out.extend_from_slice(payload);
        self.integrity.append_trailer(self.sequence, out, start);
        self.sequence += 1;
    }
}

/// A decoded frame that has passed its integrity check.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) kind: FrameKind,
    pub(super) payload: Bytes,
}

/// Decodes the frames of one direction of a connection.
pub(super) struct FrameDecoder {
    integrity: Integrity,
    sequence: u64,
}

impl FrameDecoder {
    pub(super) fn new(integrity: Integrity) -> Self {
        Self {
            integrity,
            sequence: 0,
        }
    }

    /// The size of the checksum or MAC after a frame's payload.
    pub(super) fn trailer_bytes(&self) -> usize {
        self.integrity.trailer_bytes()
    }

    /// Removes and returns the first frame in `buffer`; `None` if it is incomplete.
    pub(super) fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<Frame>, LinkError> {
        let Some(&[a, b, c, d, kind]) = buffer.first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let length = u32::from_le_bytes([a, b, c, d]) as usize;
        if length > MAX_PAYLOAD_BYTES {
            let detail = format!("{length} bytes exceeds the limit of {MAX_PAYLOAD_BYTES}");
            return Err(LinkError::Rejected(Rejection::FrameTooLarge, detail));
        }
        let body_len = HEADER_BYTES + length;
        let frame_len = body_len + self.integrity.trailer_bytes();
        if buffer.len() < frame_len {
            return Ok(None);
        }
        let (body, trailer) = buffer[..frame_len].split_at(body_len);
        if !self.integrity.verify(self.sequence, body, trailer) {
            return Err(LinkError::rejected(Rejection::Corrupt));
        }
        self.sequence += 1;
        let kind = match kind {
            1 => FrameKind::Packet,
            2 => FrameKind::PacketPart,
            3 => FrameKind::Heartbeat,
            4 => FrameKind::Message,
            5 => FrameKind::MessagePart,
            6 => FrameKind::Resume,
            7 => FrameKind::Ack,
            8 => FrameKind::Admission,
            other => {
                let detail = format!("unknown frame type {other}");
                return Err(LinkError::Rejected(Rejection::InvalidPacket, detail));
            }
        };
        let mut frame = buffer.split_to(frame_len);
        frame.truncate(body_len);
        frame.advance(HEADER_BYTES);
        let payload = frame.freeze();
        Ok(Some(Frame { kind, payload }))
    }
}

/// Reads frames off a connection.
pub(super) struct FrameReader<R> {
    io: R,
    decoder: FrameDecoder,
    buffer: BytesMut,
    read_timeout: Duration,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Creates a reader that fails if no bytes arrive for `read_timeout`.
    pub(super) fn new(io: R, integrity: Integrity, read_timeout: Duration) -> Self {
        Self {
            io,
            decoder: FrameDecoder::new(integrity),
            buffer: BytesMut::new(),
            read_timeout,
        }
    }

    /// Returns the next frame if it is already buffered.
    pub(super) fn try_next(&mut self) -> Result<Option<Frame>, LinkError> {
        self.decoder.decode(&mut self.buffer)
    }

    /// Reads the next frame. `on_read` is called with the size of each read.
    pub(super) async fn next(&mut self, on_read: impl Fn(usize)) -> Result<Frame, LinkError> {
        loop {
            if let Some(frame) = self.try_next()? {
                return Ok(frame);
            }
            self.buffer.reserve(READ_BYTES);
            let read = self.io.read_buf(&mut self.buffer);
            let count = match tokio::time::timeout(self.read_timeout, read).await {
                Ok(count) => count?,
                Err(_elapsed) => return Err(LinkError::rejected(Rejection::Timeout)),
            };
            if count == 0 {
                return Err(LinkError::closed());
            }
            on_read(count);
        }
    }
}

/// Writes frames to a connection one at a time, each within a timeout.
pub(super) struct FrameWriter<W> {
    io: W,
    encoder: FrameEncoder,
    timeout: Duration,
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    pub(super) fn new(io: W, integrity: Integrity, timeout: Duration) -> Self {
        Self {
            io,
            encoder: FrameEncoder::new(integrity),
            timeout,
        }
    }

    pub(super) async fn send(&mut self, kind: FrameKind, payload: &[u8]) -> Result<(), LinkError> {
        let mut frame = Vec::new();
        self.encoder.encode(&mut frame, kind, payload);
        let send = async {
            self.io.write_all(&frame).await?;
            self.io.flush().await
        };
        match tokio::time::timeout(self.timeout, send).await {
            Ok(result) => Ok(result?),
            Err(_elapsed) => Err(io::Error::from(io::ErrorKind::TimedOut).into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::bus::secret::new_hmac;

    fn integrity_checks() -> [fn() -> Integrity; 2] {
        [
            || Integrity::Checksum,
            || Integrity::Mac(Box::new(new_hmac(b"a key of a session"))),
        ]
    }

    fn decode(decoder: &mut FrameDecoder, bytes: &[u8]) -> Result<Option<Frame>, LinkError> {
        decoder.decode(&mut BytesMut::from(bytes))
    }

    fn rejection(decoder: &mut FrameDecoder, bytes: &[u8]) -> Option<Rejection> {
        match decode(decoder, bytes) {
            Err(LinkError::Rejected(rejection, _)) => Some(rejection),
            _ => None,
        }
    }

    #[test]
    fn frames_round_trip() {
        for integrity in integrity_checks() {
            let mut encoder = FrameEncoder::new(integrity());
            let mut decoder = FrameDecoder::new(integrity());
            let sent = [
                (FrameKind::PacketPart, Bytes::from("one")),
                (FrameKind::Packet, Bytes::from("two")),
                (FrameKind::Heartbeat, Bytes::new()),
            ];
            let mut bytes = Vec::new();
            for (kind, payload) in &sent {
                encoder.encode(&mut bytes, *kind, payload);
            }
            let mut buffer = BytesMut::from(&bytes[..]);
            let mut frames = Vec::new();
            while let Some(frame) = decoder.decode(&mut buffer).unwrap() {
                frames.push((frame.kind, frame.payload));
            }
            assert_eq!(frames, sent);
        }
    }

    #[test]
    fn an_incomplete_frame_is_not_decoded() {
        for integrity in integrity_checks() {
            let mut bytes = Vec::new();
            FrameEncoder::new(integrity()).encode(&mut bytes, FrameKind::Packet, b"payload");
            for end in 0..bytes.len() {
                let mut decoder = FrameDecoder::new(integrity());
                assert_eq!(decode(&mut decoder, &bytes[..end]).unwrap(), None);
            }
        }
    }

    #[test]
    fn any_flipped_bit_invalidates_a_frame() {
        for integrity in integrity_checks() {
            let mut bytes = Vec::new();
            FrameEncoder::new(integrity()).encode(&mut bytes, FrameKind::Packet, b"payload");
            for bit in 0..bytes.len() * 8 {
                let mut corrupt = bytes.clone();
                corrupt[bit / 8] ^= 1 << (bit % 8);
                // A larger length makes the frame incomplete, or exceeds the limit.
                let result = decode(&mut FrameDecoder::new(integrity()), &corrupt);
                assert!(!matches!(result, Ok(Some(_))), "bit {bit}");
            }
        }
    }

    #[test]
    fn replayed_and_reordered_frames_are_rejected() {
        for integrity in integrity_checks() {
            let mut encoder = FrameEncoder::new(integrity());
            let (mut first, mut second) = (Vec::new(), Vec::new());
            encoder.encode(&mut first, FrameKind::Packet, b"same");
            encoder.encode(&mut second, FrameKind::Packet, b"same");
            let mut decoder = FrameDecoder::new(integrity());
            assert!(decode(&mut decoder, &first).unwrap().is_some());
            assert_eq!(rejection(&mut decoder, &first), Some(Rejection::Corrupt));
            let mut decoder = FrameDecoder::new(integrity());
            assert_eq!(rejection(&mut decoder, &second), Some(Rejection::Corrupt));
        }
    }

    #[test]
    fn an_oversized_frame_is_rejected_by_its_header() {
        let header = [0xff, 0xff, 0xff, 0xff, FrameKind::Packet as u8];
        let reason = rejection(&mut FrameDecoder::new(Integrity::Checksum), &header);
        assert_eq!(reason, Some(Rejection::FrameTooLarge));
    }
}
