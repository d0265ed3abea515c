//! The leader's side of a follower that lags: entries from the store's log, no faster than it applies them (rule 15).

use std::collections::VecDeque;

use super::Replica;
use super::leadership::{Follower, Pace};
use super::snapshots::TIMEOUT_HEARTBEATS;
use crate::ring::effect::{Effect, LogRequest};
use crate::ring::ids::{Index, LogId, NodeId};
use trilith_store::ranges::LoggedEntries;

/// The messages whose entries a follower has not applied yet. It holds them in memory until then.
#[derive(Default)]
pub(super) struct Unapplied {
    /// The last entry and the size of each.
    messages: VecDeque<(LogId, usize)>,
    bytes: usize,
}

impl Unapplied {
    pub(super) fn add(&mut self, last: LogId, bytes: usize) {
        self.messages.push_back((last, bytes));
        self.bytes += bytes;
    }

    pub(super) fn release(&mut self, applied: Index) {
        while let Some((_, bytes)) = self
            .messages
            .pop_front_if(|(last, _)| last.index <= applied)
        {
            self.bytes -= bytes;
        }
    }

    /// Whether the follower has to apply entries before it gets more. It can only apply committed ones, and a commit
    /// may need any number of further entries.
    pub(super) fn is_full(&self, max_bytes: usize, commit: Index) -> bool {
        let is_committed = |(last, _): &(LogId, usize)| last.index <= commit;
        self.bytes > max_bytes && self.messages.front().is_some_and(is_committed)
    }

    /// The entry at an index, if a message has ended with it.
    pub(super) fn id_at(&self, index: Index) -> Option<LogId> {
        let mut ends = self.messages.iter().map(|&(last, _)| last);
        ends.find(|last| last.index == index)
    }
}

impl Replica {
    /// Asks the store for a follower's next entries, unless it is reading them already.
    pub(super) fn read_log(&mut self, node: NodeId, max_bytes: usize) {
        let (term, upto) = (self.state.term, self.applied.index);
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        if follower.next > upto {
            // It has entries that this leader has lost.
            return self.begin_snapshot(node);
        }
        if follower.reading.replace(follower.next) != Some(follower.next) {
            let request = LogRequest {
                to: node,
                term,
                from: follower.next,
                upto,
                max_bytes,
                is_required: follower.catches_up,
            };
            self.out.push(Effect::ReadLog(request));
        }
    }

    pub(super) fn log_read(&mut self, request: LogRequest, found: Option<LoggedEntries>) {
        let (node, from) = (request.to, request.from);
        let is_of_term = request.term == self.state.term;
        let follower = self.follower_mut(node).filter(|_| is_of_term);
        let asked = follower.and_then(|follower| follower.reading.take_if(|index| *index == from));
        if asked.is_none() || self.next_message(node).is_none_or(|(next, _)| next != from) {
            return;
        }
        let Some(found) = found else {
            return self.begin_snapshot(node);
        };
        let before = LogId {
            term: found.term_before,
            index: from - 1,
        };
        self.send_next(node, before, found.entries);
    }

    /// The last entry that no follower needs after its snapshot.
    pub(super) fn restored_upto(&self) -> Option<Index> {
        let has = |follower: &Follower| match &follower.pace {
            Pace::Snapshot(outgoing) => Some(outgoing.from),
            _ => follower.catches_up.then_some(follower.stored),
        };
        self.followed().filter_map(has).min()
    }

    /// Whether a snapshot would be wasted unless the store retains the log since.
    pub fn needs_log(&self) -> bool {
        let timeout_ms = u64::from(TIMEOUT_HEARTBEATS) * self.options.heartbeat_ms;
        let since_ms = self.now.monotonic_ms.saturating_sub(timeout_ms);
        self.followed().any(|follower| {
            let is_behind = follower.catches_up && follower.stored < self.log.before().index;
            matches!(follower.pace, Pace::Snapshot(_))
                || (is_behind && follower.heard_ms >= Some(since_ms))
        })
    }
}
