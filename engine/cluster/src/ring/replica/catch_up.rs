//! Catching up a lagging follower: the leader reads entries from the WAL, and sends them no faster than the follower
//! applies them (rule 15).

use std::collections::VecDeque;

use super::Replica;
use super::leadership::{FollowerProgress, ReplicationMode};
use super::snapshots::SNAPSHOT_TIMEOUT_HEARTBEATS;
use crate::ring::effect::{Effect, LogRequest};
use crate::ring::ids::{Index, LogId, NodeId};
use trilith_store::ranges::LoggedEntries;

/// Flow control: the append messages whose entries a follower holds in memory and has not applied yet.
#[derive(Default)]
pub(super) struct UnappliedWindow {
    /// The last entry and the size of each message.
    messages: VecDeque<(LogId, usize)>,
    bytes: usize,
}

impl UnappliedWindow {
    pub(super) fn add(&mut self, last: LogId, bytes: usize) {
        self.messages.push_back((last, bytes));
        self.bytes += bytes;
    }

    pub(super) fn release(&mut self, applied: Index) {
        let is_applied = |(last, _): &mut (LogId, usize)| last.index <= applied;
        while let Some((_, bytes)) = self.messages.pop_front_if(is_applied) {
            self.bytes -= bytes;
        }
    }

    /// Whether the follower must apply entries before it is sent more. Never true while the oldest message is uncommitted,
    /// since a commit may need any number of further entries.
    pub(super) fn is_full(&self, max_bytes: usize, commit: Index) -> bool {
        let is_committed = |(last, _): &(LogId, usize)| last.index <= commit;
        self.bytes > max_bytes && self.messages.front().is_some_and(is_committed)
    }

    /// The id of the entry at `index`, if it is the last entry of a tracked message.
    pub(super) fn id_at(&self, index: Index) -> Option<LogId> {
        let mut ends = self.messages.iter().map(|&(last, _)| last);
        ends.find(|last| last.index == index)
    }
}

impl Replica {
    /// Requests a follower's next entries from the WAL, unless that read is already in progress.
    pub(super) fn read_log(&mut self, node: NodeId, max_bytes: usize) {
        let (term, upto) = (self.state.term, self.applied.index);
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        if follower.next > upto {
            // The follower has entries that this leader has lost.
            return self.begin_snapshot(node);
        }
        if follower.pending_log_read.replace(follower.next) != Some(follower.next) {
            let request = LogRequest {
                to: node,
                term,
                from: follower.next,
                upto,
                max_bytes,
                ignores_scan_limit: follower.is_catching_up,
            };
            self.out.push(Effect::ReadLog(request));
        }
    }

    pub(super) fn on_log_read(&mut self, request: LogRequest, found: Option<LoggedEntries>) {
        let (node, from) = (request.to, request.from);
        let is_current_term = request.term == self.state.term;
        let follower = self.follower_mut(node).filter(|_| is_current_term);
        let read = follower.and_then(|peer| peer.pending_log_read.take_if(|index| *index == from));
        if read.is_none()
            || self
                .next_append_bounds(node)
                .is_none_or(|(next, _)| next != from)
        {
            return;
        }
        let Some(found) = found else {
            return self.begin_snapshot(node);
        };
        let before = LogId {
            term: found.term_before,
            index: from - 1,
        };
        self.send_next_append(node, before, found.entries);
    }

    /// The index up to which the log can be trimmed without affecting a follower that is receiving a snapshot, or catching
    /// up after one.
    pub(super) fn snapshot_trim_limit(&self) -> Option<Index> {
        let position = |follower: &FollowerProgress| match &follower.mode {
            ReplicationMode::Snapshot(outgoing) => Some(outgoing.from),
            _ => follower.is_catching_up.then_some(follower.stored),
        };
        self.followers().filter_map(position).min()
    }

    /// Whether the store must retain the WAL, because a follower needs the entries that follow its snapshot.
    pub fn needs_wal_retention(&self) -> bool {
        let timeout_ms =
            u64::from(SNAPSHOT_TIMEOUT_HEARTBEATS) * self.options.heartbeat_interval_ms;
        let since_ms = self.now.monotonic_ms.saturating_sub(timeout_ms);
        self.followers().any(|follower| {
            let is_behind = follower.is_catching_up && follower.stored < self.log.base().index;
            matches!(follower.mode, ReplicationMode::Snapshot(_))
                || (is_behind && follower.last_seen_ms >= Some(since_ms))
        })
    }
}
