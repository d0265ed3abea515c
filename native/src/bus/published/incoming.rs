//! The messages from one node: reassembled, delivered once each, and acknowledged.

use bytes::Bytes;
use parking_lot::Mutex;

use super::gap::Resume;
use super::{Ack, Listener, cost};
use crate::bus::frame::{Frame, Kind, PAYLOAD_BYTES_MAX};
use crate::bus::refusal::{Broken, Refusal};

/// A message's position among those that a node sends to this one.
#[derive(Clone, Copy, Debug)]
struct Position {
    stream: u64,
    number: u64,
}

/// The first message of a node that was not delivered yet. It outlasts connections.
#[derive(Debug, Default)]
pub(in crate::bus) struct Expected(Mutex<Option<Position>>);

/// The receiving end of one connection.
pub(in crate::bus) struct Incoming<'a> {
    expected: &'a Expected,
    listener: &'a Listener,
    /// Of the next message. `None` with a sender of an older version, which does not number them.
    next: Option<Position>,
    parts: Vec<u8>,
    received_bytes: u64,
    acknowledged_bytes: u64,
}

impl<'a> Incoming<'a> {
    pub(in crate::bus) fn new(expected: &'a Expected, listener: &'a Listener) -> Self {
        Self {
            expected,
            listener,
            next: None,
            parts: Vec::new(),
            received_bytes: 0,
            acknowledged_bytes: 0,
        }
    }

    /// Processes a frame about messages.
    pub(in crate::bus) fn receive(&mut self, Frame { kind, payload }: Frame) -> Result<(), Broken> {
        let refuse = |detail: &str| Err(Broken::Refused(Refusal::Packet, detail.into()));
        self.received_bytes += cost(&payload);
        match kind {
            Kind::Resume => match Resume::decode(payload) {
                Some(resume) => self.resume(&resume),
                None => return refuse("malformed Pub/Sub resume frame"),
            },
            Kind::Message if self.parts.is_empty() => self.deliver(payload),
            Kind::Message | Kind::MessagePart => {
                if self.parts.len() + payload.len() > PAYLOAD_BYTES_MAX {
                    return refuse("Pub/Sub message too large");
                }
                self.parts.extend_from_slice(&payload);
                if kind == Kind::Message {
                    let whole = std::mem::take(&mut self.parts);
                    self.deliver(whole.into());
                }
            }
            _ => return refuse("unexpected acknowledgement from the connecting side"),
        }
        Ok(())
    }

    /// The acknowledgement to send, if one is due.
    pub(in crate::bus) fn take_ack(&mut self) -> Option<Vec<u8>> {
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
        let mut expected = self.expected.0.lock();
        // The sender may have dropped messages that arrived, but whose acknowledgement did not.
        if !expected.is_some_and(|at| at.stream == next.stream && at.number >= next.number) {
            *expected = Some(next);
            self.listener.miss(&resume.gap, resume.age);
        }
    }

    fn deliver(&mut self, message: Bytes) {
        let Some(next) = &mut self.next else {
            return self.listener.hear(message);
        };
        let this = *next;
        next.number = this.number.saturating_add(1);
        // Held during delivery, as the node's previous connection may still be delivering.
        let mut expected = self.expected.0.lock();
        if !expected.is_some_and(|at| at.stream == this.stream && at.number > this.number) {
            *expected = Some(*next);
            self.listener.hear(message);
        }
    }
}
