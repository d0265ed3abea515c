//! Checks that the disk is writable before a planned leadership transfer.
//!
//! A disk may be full before any write has failed. A replica that enters a term which it cannot persist stops following the
//! old leader, and cannot vote in the new term. A few such replicas leave a range without a leader until space is freed,
//! although its data is readable. So while there is a leader, the successor and the voters first rewrite their unchanged
//! hard state as a test write. An election in a leaderless range skips this check.

use super::Replica;
use crate::ring::HAS_PEERS;
use crate::ring::effect::Record;
use crate::ring::message::{Body, Message};

impl Replica {
    /// Defers a message that would depose a live leader until a test write of the hard state is durable.
    pub(super) fn defer_until_writable(&mut self, message: Message) {
        if !self.is_read_only {
            self.deferred_message = Some(message);
            // An unchanged hard state does not force an fsync, so this record is synced only under `appendfsync always`.
            self.record(Record::HardState(self.state));
        }
    }

    /// Handles the deferred message, if the hard state is now durable.
    pub(super) fn handle_deferred_message(&mut self) {
        if !HAS_PEERS {
            return;
        }
        if !self.is_hard_state_durable() {
            return;
        }
        let Some(message) = self.deferred_message.take() else {
            return;
        };
        match message.body {
            Body::Handover if message.term == self.state.term => self.handle_handover(message.from),
            Body::Vote { last, handover } => {
                self.handle_vote_request(&message, last, false, handover);
            }
            _ => {}
        }
    }

    /// Whether the current term and vote are durable.
    pub(super) fn is_hard_state_durable(&self) -> bool {
        self.records.is_empty() && self.appends.is_persisted(self.hard_state_append_seq)
    }
}
