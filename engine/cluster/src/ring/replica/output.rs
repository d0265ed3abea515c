//! A replica's output: events, replies, messages and log records.

use super::{Mutation, Replica};
use crate::ring::effect::{Effect, Outcome, Record};
use crate::ring::ids::{META, RequestId};
use crate::ring::membership::Member;
use crate::ring::message::{Body, Message};
use crate::ring::trace::Event;

impl Replica {
    /// Emits an event that operators must see, even if tracing is off.
    pub(super) fn emit_event(&mut self, event: Event) {
        self.out.push(Effect::Trace(event));
    }

    pub(super) fn trace(&mut self, event: impl FnOnce() -> Event) {
        if self.options.trace {
            self.out.push(Effect::Trace(event()));
        }
    }

    pub(super) fn reply(&mut self, request: RequestId, outcome: Outcome) {
        self.out.push(Effect::Reply { request, outcome });
    }

    pub(super) fn send_message(&mut self, message: Message) {
        self.trace(|| Event::Sent {
            to: message.to.node,
            message: message.body.name(),
        });
        self.out.push(Effect::Send(message));
    }

    /// Sends a message that depends only on the term and the vote, as soon as those are durable (rule 1).
    pub(super) fn send(&mut self, to: Member, body: Body) {
        let message = Message {
            range: self.id,
            from: self.me,
            to,
            term: self.state.term,
            body,
        };
        let append = if self.has_buffered_hard_state() {
            self.appends.next()
        } else {
            self.hard_state_append_seq
        };
        if self.appends.is_persisted(append) || self.has_mutation(Mutation::CountUnsynced) {
            self.send_message(message);
        } else if self.is_read_only {
            self.send_in_unpersisted_term(message);
        } else {
            self.appends.defer(append, message);
        }
    }

    pub(super) fn record(&mut self, record: Record) {
        self.records.push(record);
    }

    /// Logs the current hard state, with an fsync.
    pub(super) fn record_hard_state(&mut self) {
        self.must_sync = true;
        self.record(Record::HardState(self.state));
    }

    fn has_buffered_hard_state(&self) -> bool {
        let is_state = |record: &Record| matches!(record, Record::HardState(_));
        self.records.iter().any(is_state)
    }

    pub(super) fn emit_records(&mut self) {
        if self.records.is_empty() {
            return;
        }
        let has_state = self.has_buffered_hard_state();
        let records = std::mem::take(&mut self.records);
        // The meta range is always fsynced, regardless of the data ranges' durability settings.
        let synced = std::mem::take(&mut self.must_sync) || self.id == META;
        let last = self.log.last().index;
        let append = self.appends.begin(last, self.now.monotonic_ms);
        if has_state {
            self.hard_state_append_seq = append;
        }
        self.out.push(Effect::Append {
            append,
            records,
            synced,
        });
    }
}
