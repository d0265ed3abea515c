//! Reassembles, deduplicates and acknowledges the Pub/Sub messages from one peer.

use bytes::Bytes;
use parking_lot::Mutex;

use super::gap::Resume;
use super::{Ack, MessageHandler, cost};
use crate::server::bus::frame::{Frame, FrameKind, MAX_PAYLOAD_BYTES};
use crate::server::bus::rejection::{LinkError, Rejection};

/// A message's position in the stream from a peer to this node.
#[derive(Clone, Copy, Debug)]
struct Position {
    stream: u64,
    number: u64,
}

/// The position of a peer's first undelivered message, kept across connections.
#[derive(Debug, Default)]
pub(in crate::server::bus) struct DeliveryCursor(Mutex<Option<Position>>);

/// The receiving end of one connection.
pub(in crate::server::bus) struct Incoming<'a> {
    cursor: &'a DeliveryCursor,
    handler: &'a MessageHandler,
    /// The position of the next message. `None` for an older sender, which does not number its messages.
    next: Option<Position>,
    parts: Vec<u8>,
    received_bytes: u64,
    acknowledged_bytes: u64,
}

impl<'a> Incoming<'a> {
    pub(in crate::server::bus) fn new(
        cursor: &'a DeliveryCursor,
        handler: &'a MessageHandler,
    ) -> Self {
        Self {
            cursor,
            handler,
            next: None,
            parts: Vec::new(),
            received_bytes: 0,
            acknowledged_bytes: 0,
        }
    }

    pub(in crate::server::bus) fn receive(&mut self, frame: Frame) -> Result<(), LinkError> {
        let Frame { kind, payload } = frame;
        let reject =
            |detail: &str| Err(LinkError::Rejected(Rejection::InvalidPacket, detail.into()));
        self.received_bytes += cost(&payload);
        match kind {
            FrameKind::Resume => match Resume::decode(payload) {
                Some(resume) => self.resume(&resume),
                None => return reject("malformed Pub/Sub resume frame"),
            },
            FrameKind::Message if self.parts.is_empty() => self.deliver(payload),
            FrameKind::Message | FrameKind::MessagePart => {
                if self.parts.len() + payload.len() > MAX_PAYLOAD_BYTES {
                    return reject("Pub/Sub message too large");
                }
                self.parts.extend_from_slice(&payload);
                if kind == FrameKind::Message {
                    let message = std::mem::take(&mut self.parts);
                    self.deliver(message.into());
                }
            }
            _ => return reject("unexpected acknowledgement from the connecting side"),
        }
        Ok(())
    }

    /// The acknowledgement to send, if one is due.
    pub(in crate::server::bus) fn take_ack(&mut self) -> Option<Vec<u8>> {
        let next = self.next?.number;
        let bytes = self.received_bytes;
        let before = std::mem::replace(&mut self.acknowledged_bytes, bytes);
        (before != bytes).then(|| Ack { next, bytes }.encode())
    }

    fn resume(&mut self, resume: &Resume) {
        let next = Position {
            stream: resume.stream,
            number: resume.next,
        };
        self.parts = Vec::new();
        self.next = Some(next);
        let mut expected = self.cursor.0.lock();
        // The sender may have dropped messages that arrived, but whose acknowledgement did not.
        if !expected.is_some_and(|at| at.stream == next.stream && at.number >= next.number) {
            *expected = Some(next);
            self.handler.report_gap(&resume.gap, resume.age);
        }
    }

    fn deliver(&mut self, message: Bytes) {
        let Some(next) = &mut self.next else {
            return self.handler.deliver(message);
        };
        let current = *next;
        next.number = current.number.saturating_add(1);
        // The lock is held during delivery, as the peer's previous connection may still be delivering.
        let mut expected = self.cursor.0.lock();
        if !expected.is_some_and(|at| at.stream == current.stream && at.number > current.number) {
            *expected = Some(*next);
            self.handler.deliver(message);
        }
    }
}
