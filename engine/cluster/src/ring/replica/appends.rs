//! Appends that are not durable yet, and the messages that wait for them (rule 1).

use std::collections::VecDeque;

use crate::ring::ids::Index;
use crate::ring::message::Message;

/// Tracks the WAL appends in flight, and defers messages until the appends that they depend on are durable.
#[derive(Clone, Debug)]
pub(super) struct AppendTracker {
    /// The sequence number of the next append.
    next: u64,
    /// The sequence number of the last durable append.
    persisted: u64,
    /// The appends that are not durable yet, oldest first.
    in_flight: VecDeque<InflightAppend>,
    /// Deferred messages, each with the append that it waits for.
    deferred: VecDeque<(u64, Message)>,
    /// The index of the last durable entry.
    stored: Index,
}

#[derive(Clone, Copy, Debug)]
struct InflightAppend {
    append: u64,
    last: Index,
    since_ms: u64,
}

impl AppendTracker {
    /// Creates a tracker for a log that is durable up to `stored`.
    pub(super) fn new(stored: Index) -> Self {
        Self {
            next: 1,
            persisted: 0,
            in_flight: VecDeque::new(),
            deferred: VecDeque::new(),
            stored,
        }
    }

    /// Registers an append after which the log ends at `last`, and returns its sequence number.
    pub(super) fn begin(&mut self, last: Index, now_ms: u64) -> u64 {
        let append = self.next;
        self.next += 1;
        self.in_flight.push_back(InflightAppend {
            append,
            last,
            since_ms: now_ms,
        });
        append
    }

    pub(super) fn next(&self) -> u64 {
        self.next
    }

    /// Whether the append with this sequence number is durable.
    pub(super) fn is_persisted(&self, append: u64) -> bool {
        append <= self.persisted
    }

    /// The start time of the oldest append in flight.
    pub(super) fn outstanding_since_ms(&self) -> Option<u64> {
        self.in_flight.front().map(|pending| pending.since_ms)
    }

    pub(super) fn stored(&self) -> Index {
        self.stored
    }

    /// Whether the appends in flight are consecutive and end at or before `last`, and every deferred message waits for an
    /// append that is not durable yet.
    #[cfg(not(target_os = "unknown"))]
    pub(super) fn is_consistent(&self, last: Index) -> bool {
        let numbers = self.in_flight.iter().map(|pending| pending.append);
        numbers.eq(self.persisted + 1..self.next)
            && self.in_flight.iter().all(|pending| pending.last <= last)
            && (self.deferred.iter())
                .all(|&(append, _)| self.persisted < append && append <= self.next)
    }

    /// Defers a message until the given append is durable.
    pub(super) fn defer(&mut self, append: u64, message: Message) {
        self.deferred.push_back((append, message));
    }

    /// Marks the appends up to `upto` as durable, and returns the messages that may now be sent.
    pub(super) fn mark_persisted(&mut self, upto: u64) -> Vec<Message> {
        self.persisted = self.persisted.max(upto);
        while let Some(pending) = self.in_flight.pop_front_if(|next| next.append <= upto) {
            self.stored = self.stored.max(pending.last);
        }
        let mut released = Vec::new();
        let is_due = |(append, _): &mut (u64, Message)| *append <= self.persisted;
        while let Some((_, message)) = self.deferred.pop_front_if(is_due) {
            released.push(message);
        }
        released
    }

    /// Discards the entries from `from` on, durable or not.
    pub(super) fn truncate(&mut self, from: Index) {
        let last = from.saturating_sub(1);
        self.stored = self.stored.min(last);
        for pending in &mut self.in_flight {
            pending.last = pending.last.min(last);
        }
    }

    /// Marks the log as durable up to `last` by other means, such as a snapshot. Drops the appends in flight and their
    /// deferred messages.
    pub(super) fn reset(&mut self, last: Index) {
        self.persisted = self.next - 1;
        self.in_flight.clear();
        self.deferred.clear();
        self.stored = last;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_index_advances_when_an_append_is_durable() {
        let mut appends = AppendTracker::new(0);
        let first = appends.begin(3, 0);
        let second = appends.begin(5, 7);
        assert_eq!(appends.stored(), 0);
        appends.mark_persisted(first);
        assert_eq!(appends.stored(), 3);
        assert_eq!(appends.outstanding_since_ms(), Some(7));
        appends.mark_persisted(second);
        assert!(appends.is_persisted(second));
        assert_eq!(appends.stored(), 5);
    }

    #[test]
    fn stored_index_excludes_entries_truncated_during_their_append() {
        let mut appends = AppendTracker::new(0);
        let first = appends.begin(5, 0);
        appends.truncate(4);
        let second = appends.begin(4, 0);
        appends.mark_persisted(first);
        assert_eq!(appends.stored(), 3);
        appends.mark_persisted(second);
        assert_eq!(appends.stored(), 4);
    }
}
