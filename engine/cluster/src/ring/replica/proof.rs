//! Storing something before a planned change of leaders.
//!
//! A disk may be full before any write has shown it. A replica that enters a term which it cannot store is lost to the
//! leader of the old term, and has no vote to give in the new one: with a few of those a range is without a leader
//! until there is room, though its replicas could be read all the while. An election without a leader has nothing to
//! lose, and is not delayed; where there is a leader, its successor and the voters first store their unchanged state.

use super::Replica;
use crate::ring::effect::Record;
use crate::ring::message::{Body, Message};

impl Replica {
    /// Handles a message that asks for a newer term while there is a leader, once a record has been stored.
    pub(super) fn prove_first(&mut self, message: Message) {
        if !self.is_read_only {
            self.unproven = Some(message);
            // It decides nothing, so it is synced only where every write is.
            self.record(Record::HardState(self.state));
        }
    }

    /// Handles the message that has waited, if this replica's state is stored.
    pub(super) fn take_proven(&mut self) {
        if !self.is_state_stored() {
            return;
        }
        let Some(message) = self.unproven.take() else {
            return;
        };
        match message.body {
            Body::Handover if message.term == self.state.term => self.take_handover(message.from),
            Body::Vote { last, handover } => {
                self.take_vote_request(&message, last, false, handover);
            }
            _ => {}
        }
    }

    /// Whether term and vote, as they are now, are stored.
    pub(super) fn is_state_stored(&self) -> bool {
        self.records.is_empty() && self.appends.has_settled(self.state_append)
    }
}
