//! The leader's side of replication: sends entries, tracks which replicas have stored them, and commits them (rules 2, 3,
//! 7).

use std::sync::Arc;

use super::catch_up::UnappliedWindow;
use super::leadership::{FollowerProgress, Leadership, ReplicationMode};
use super::options::BYTES_PER_HEARTBEAT;
use super::{Mutation, Replica, Role};
use crate::ring::HAS_PEERS;
use crate::ring::effect::Effect;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, NodeId};
use crate::ring::membership::{Member, PerMember};
use crate::ring::message::{Append, Body, FollowerReport, LogMismatch};
use crate::ring::trace::Event;

/// The number of heartbeats without progress after which streaming falls back to probing.
const MAX_STALLED_HEARTBEATS: u32 = 3;

/// The bytes of entries that may still be sent to learners, and the bytes already sent.
pub(super) struct LearnerBudget {
    remaining: usize,
    sent: usize,
}

impl LearnerBudget {
    pub(super) fn unlimited() -> Self {
        Self {
            remaining: usize::MAX,
            sent: 0,
        }
    }

    fn charge(&mut self, bytes: usize) {
        self.remaining = self.remaining.saturating_sub(bytes);
        self.sent = self.sent.saturating_add(bytes);
    }
}

impl Replica {
    /// Limits the entries sent to learners from now on to about this many bytes.
    pub fn set_learner_budget(&mut self, bytes: usize) {
        self.learner_budget.remaining = bytes;
    }

    /// Returns the bytes of entries sent to learners since the last call.
    pub fn take_learner_bytes(&mut self) -> usize {
        std::mem::take(&mut self.learner_budget.sent)
    }

    /// Sends new entries to every follower that can accept them.
    pub(super) fn replicate(&mut self) {
        self.begin_round();
        if !HAS_PEERS {
            return;
        }
        for node in self.follower_ids() {
            self.send_entries(node);
            self.announce_commit(node);
        }
    }

    /// Notifies a follower of a commit that no append message has carried, if the follower is waiting for it.
    fn announce_commit(&mut self, node: NodeId) {
        let (upto, window) = (self.commit, self.options.max_unapplied_bytes);
        // While entries are uncommitted, another commit follows soon.
        let is_due = self.options.announces_commits && upto == self.log.last().index;
        let has_stale_commit = |follower: &&mut FollowerProgress| {
            follower.sent_commit < upto && matches!(follower.mode, ReplicationMode::Stream)
        };
        let Some(follower) = self.follower_mut(node).filter(has_stale_commit) else {
            return;
        };
        if is_due {
            follower.sent_commit = upto;
            let member = follower.member;
            self.send(member, Body::Committed { upto });
        } else if follower.unapplied.is_full(window, upto) {
            self.send_heartbeat(node);
        }
    }

    pub(super) fn follower_ids(&self) -> PerMember<NodeId> {
        let Role::Leader(leadership) = &self.role else {
            return PerMember::new();
        };
        leadership.followers.keys().copied().collect()
    }

    pub(super) fn heartbeat(&mut self) {
        self.broadcast_heartbeat(|_| true);
    }

    /// Sends the periodic heartbeat. Followers that are receiving and acknowledging entries are skipped: when all ranges
    /// are busy, their simultaneous heartbeats would only delay writes.
    pub(super) fn send_periodic_heartbeat(&mut self) {
        let since_ms =
            (self.now.monotonic_ms).saturating_sub(self.options.heartbeat_interval_ms / 2);
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        if leadership.read_rounds.has_pending() {
            return self.heartbeat();
        }
        self.broadcast_heartbeat(|follower| {
            follower.last_sent_ms < since_ms
                || follower.last_seen_ms.is_none_or(|at_ms| at_ms < since_ms)
        });
    }

    fn broadcast_heartbeat(&mut self, needs_heartbeat: impl Fn(&FollowerProgress) -> bool) {
        let intervals = self.now.monotonic_ms / self.options.heartbeat_interval_ms;
        let next_ms = (intervals + 1) * self.options.heartbeat_interval_ms;
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        // Reads trigger extra heartbeats, which must not advance the timeouts that are counted in heartbeats.
        let is_regular = leadership.next_heartbeat_ms <= self.now.monotonic_ms;
        leadership.next_heartbeat_ms = next_ms;
        leadership.read_rounds.begin(self.now.monotonic_ms);
        let round = leadership.read_rounds.latest_round();
        for node in self.follower_ids() {
            self.exchange_clocks(node, round);
            if is_regular {
                self.retransmit_if_stalled(node);
            }
            if self.follower(node).is_some_and(&needs_heartbeat) {
                self.send_heartbeat(node);
            }
        }
        if is_regular {
            self.drive_snapshots();
        }
        self.notify_removed_members();
    }

    /// Retransmits unacknowledged entries, but only to followers that respond to heartbeats. Without this restriction, an
    /// unreachable follower would be sent a growing backlog at every heartbeat.
    fn retransmit_if_stalled(&mut self, node: NodeId) {
        let since_ms = self.liveness_cutoff_ms();
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        if follower.grace_heartbeats > 0 {
            follower.grace_heartbeats -= 1;
            return;
        }
        follower.stalled_heartbeats += 1;
        let is_stalled =
            !follower.inflight.is_empty() && follower.stalled_heartbeats >= MAX_STALLED_HEARTBEATS;
        let is_responsive = follower.last_seen_ms >= Some(since_ms);
        match &mut follower.mode {
            ReplicationMode::Probe { sent } => *sent &= !is_responsive,
            ReplicationMode::Stream if is_stalled => {
                follower.next = follower.stored + 1;
                follower.inflight.clear();
                follower.mode = ReplicationMode::Probe { sent: false };
            }
            ReplicationMode::Stream | ReplicationMode::Snapshot(_) => {}
        }
    }

    pub(super) fn send_heartbeat(&mut self, node: NodeId) {
        let Some(follower) = self.follower(node) else {
            return;
        };
        let sent = || follower.unapplied.id_at(follower.stored);
        let previous = self.log.id_at(follower.stored).or_else(sent);
        self.send_append(node, previous.unwrap_or_default(), Vec::new());
    }

    pub(super) fn follower(&self, node: NodeId) -> Option<&FollowerProgress> {
        self.leadership()?.followers.get(&node)
    }

    pub(super) fn follower_mut(&mut self, node: NodeId) -> Option<&mut FollowerProgress> {
        self.leadership_mut()?.followers.get_mut(&node)
    }

    /// Sends a follower its missing entries, up to the limit on messages in flight.
    fn send_entries(&mut self, node: NodeId) {
        while let Some((next, max_bytes)) = self.next_append_bounds(node) {
            let Some(previous) = self.log.id_at(next - 1) else {
                return self.read_log(node, max_bytes);
            };
            let entries = self.log.slice(next, self.log.last().index, max_bytes);
            self.send_next_append(node, previous, entries);
        }
    }

    /// Returns the first index and the maximum size of the next append message, if one may be sent now.
    pub(super) fn next_append_bounds(&self, node: NodeId) -> Option<(Index, usize)> {
        let follower = self.follower(node)?;
        let may_send = match follower.mode {
            ReplicationMode::Probe { sent } => !sent,
            ReplicationMode::Stream => {
                follower.next <= self.log.last().index
                    && follower.inflight.len() < self.options.max_inflight
                    && !(follower.unapplied).is_full(self.options.max_unapplied_bytes, self.commit)
            }
            ReplicationMode::Snapshot(_) => false,
        };
        // Once the learner budget is exhausted, a learner gets only heartbeats until a later flush.
        let max_bytes = self.options.max_message_bytes;
        let max_bytes = match self.log.configuration().is_voter(node) {
            true => max_bytes,
            false => max_bytes.min(self.learner_budget.remaining),
        };
        (may_send && !follower.is_read_only && max_bytes > 0).then_some((follower.next, max_bytes))
    }

    pub(super) fn send_next_append(
        &mut self,
        node: NodeId,
        previous: LogId,
        entries: Vec<Arc<Entry>>,
    ) {
        let last = entries.last().map_or(previous, |entry| entry.id());
        let bytes: usize = entries.iter().map(|entry| entry.bytes()).sum();
        if !self.log.configuration().is_voter(node) {
            self.learner_budget.charge(bytes);
        }
        self.send_append(node, previous, entries);
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        follower.grace_heartbeats = follower.grace_heartbeats.max(bytes / BYTES_PER_HEARTBEAT);
        if let ReplicationMode::Probe { sent } = &mut follower.mode {
            *sent = true;
            return;
        }
        if follower.inflight.is_empty() {
            follower.stalled_heartbeats = 0;
        }
        follower.inflight.push_back(last.index);
        follower.unapplied.add(last, bytes);
        follower.next = last.index + 1;
    }

    fn send_append(&mut self, node: NodeId, previous: LogId, entries: Vec<Arc<Entry>>) {
        let last = self.log.last().index;
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let round = leadership.read_rounds.latest_round();
        let Some(follower) = leadership.followers.get_mut(&node) else {
            return;
        };
        follower.last_sent_ms = self.now.monotonic_ms;
        follower.sent_commit = self.commit;
        // Echo a lossy follower's nonce, with the log's last index at the time of the first echo. The follower counts
        // towards quorums again once it has stored the log up to that index.
        let nonce = follower.nonce.map(|nonce| match follower.nonce_echo {
            Some((echoed, last)) if echoed == nonce => (nonce, last),
            _ => {
                follower.nonce_echo = Some((nonce, last));
                (nonce, last)
            }
        });
        let member = follower.member;
        let append = Append {
            prev: previous,
            entries,
            commit: self.commit,
            round,
            nonce,
            terms: self.log.terms().to_vec(),
        };
        self.send(member, Body::Append(append));
    }

    pub(super) fn handle_report(&mut self, from: Member, report: &FollowerReport) {
        let now_ms = self.now.monotonic_ms;
        let wall_ms = self.now.wall_ms;
        let ignores_incarnation = self.has_mutation(Mutation::IgnoreIncarnation);
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let round = leadership.read_rounds.latest_round();
        let Some(follower) = self.follower_mut(from.node) else {
            return;
        };
        if follower.member != from && !ignores_incarnation {
            return;
        }
        let was_lossy = follower.nonce.is_some();
        if was_lossy && report.nonce.is_none() && report.round <= follower.last_lossy_round {
            // Ignore a delayed response from before the follower lost entries. The response may claim entries that are now
            // gone.
            return;
        }
        if report.nonce.is_some() {
            follower.last_lossy_round = follower.last_lossy_round.max(report.round);
        }
        follower.last_seen_ms = Some(now_ms);
        follower.round = follower.round.max(report.round);
        follower.applied = report.applied;
        follower.unapplied.release(report.applied);
        follower.nonce = report.nonce;
        follower.skew_ms = report.wall_ms.wrapping_sub(wall_ms) as i64;
        self.sample_clock(from.node, report);
        self.set_follower_read_only(from, report.is_read_only);
        if let Some(mismatch) = report.mismatch {
            self.handle_mismatch(from.node, mismatch, report);
        } else if let Some(follower) = self.follower_mut(from.node)
            && report.stored > follower.stored
        {
            (follower.stored, follower.stored_round) = (report.stored, round);
            follower.stalled_heartbeats = 0;
            follower.next = follower.next.max(report.stored + 1);
            let is_stored = |upto: &mut Index| *upto <= report.stored;
            while follower.inflight.pop_front_if(is_stored).is_some() {}
            if follower.inflight.is_empty() {
                follower.grace_heartbeats = 0;
            }
            let (node, upto) = (from.node, report.stored);
            self.trace(|| Event::Acked { by: node, upto });
        }
        self.update_replication_mode(from.node);
        self.advance_commit();
        self.confirm_reads();
        self.drive_handover();
    }

    /// Switches from probing to streaming, or from a snapshot to probing, once a follower's response shows enough progress.
    fn update_replication_mode(&mut self, node: NodeId) {
        let commit = self.commit;
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        let stored = follower.stored;
        follower.is_catching_up &= stored < commit;
        match &follower.mode {
            ReplicationMode::Probe { .. } if stored + 1 >= follower.next => {
                follower.mode = ReplicationMode::Stream;
                follower.unapplied = UnappliedWindow::default();
                follower.inflight.clear();
            }
            ReplicationMode::Snapshot(outgoing) if outgoing.is_obsolete(stored) => {
                let id = outgoing.id;
                follower.mode = ReplicationMode::Probe { sent: false };
                follower.next = stored + 1;
                follower.is_catching_up = true;
                self.out.push(Effect::SnapshotClose { id });
            }
            _ => {}
        }
    }

    fn handle_mismatch(&mut self, node: NodeId, mismatch: LogMismatch, report: &FollowerReport) {
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        if matches!(follower.mode, ReplicationMode::Snapshot(_)) || follower.is_read_only {
            return;
        }
        if mismatch.needs_snapshot {
            follower.stored = 0;
            return self.begin_snapshot(node);
        }
        // The follower has lost stored entries in a machine crash, or in a data directory rollback that no member detected.
        let is_unreported_loss = report.nonce.is_none()
            && report.round > follower.stored_round
            && mismatch.match_hint < mismatch.prev_index
            && mismatch.prev_index <= follower.stored;
        if report.nonce.is_some() || is_unreported_loss {
            follower.stored = follower.stored.min(mismatch.match_hint);
        }
        let next = (mismatch.match_hint + 1).max(follower.stored + 1);
        let is_fresh = mismatch.prev_index + 1 >= next && next < follower.next
            || mismatch.prev_index + 1 == follower.next;
        if is_fresh {
            follower.next = next;
            follower.inflight.clear();
            follower.mode = ReplicationMode::Probe { sent: false };
        }
        if is_unreported_loss {
            self.emit_event(Event::EntriesLost { node });
        }
    }

    /// Advances the commit index to the last entry that a quorum has stored, if that entry is from the current term (rule
    /// 3).
    pub(super) fn advance_commit(&mut self) {
        let own = self.local_durable_index();
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let stored = |member: Member| self.durable_index_of(leadership, member, own);
        // The leader must have stored what it commits, even if it is not in the configuration.
        let upto = self.log.configuration().committed_index(stored).min(own);
        let upto = if self.has_mutation(Mutation::ApplyUncommitted) {
            self.log.last().index
        } else {
            upto
        };
        let is_current_term = self.log.term_at(upto) == Some(self.state.term);
        if upto > self.commit && (is_current_term || self.has_mutation(Mutation::CommitOlderTerms))
        {
            self.commit_upto(upto);
            self.confirm_reads();
        }
        self.advance_change();
        self.acknowledge();
    }

    /// The index up to which this replica's own log is durable.
    pub(super) fn local_durable_index(&self) -> Index {
        if self.has_mutation(Mutation::CountUnsynced) {
            return self.log.last().index;
        }
        self.appends.stored()
    }

    pub(super) fn durable_index_of(
        &self,
        leadership: &Leadership,
        member: Member,
        own: Index,
    ) -> Index {
        if member == self.me {
            return own;
        }
        let follower = leadership.progress(member);
        follower.map_or(0, FollowerProgress::quorum_index)
    }
}
