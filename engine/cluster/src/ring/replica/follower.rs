//! The follower's side of replication: accepts the leader's entries, and reports which are durable (rules 1, 8, 9, 10).

use std::sync::Arc;

use super::incoming::IncomingSnapshot;
use super::{Mutation, Replica, Role};
use crate::ring::effect::Effect;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, NodeId};
use crate::ring::membership::Member;
use crate::ring::message::{Append, Body, FollowerReport, LogMismatch, Message};
use crate::ring::trace::Event;

/// A follower whose apply lag is below this many entries counts as up to date.
const MAX_APPLY_LAG: Index = 20_000;

/// A follower's view of its leader, and its own replication progress.
pub(super) struct FollowerState {
    leader: Option<Member>,
    /// The most recent leader, of any term.
    last_leader: Option<Member>,
    last_seen_ms: u64,
    /// The index up to which the log is known to match that of the current term's leader.
    pub matched: Index,
    /// The leader's newest heartbeat round, which responses echo to confirm its leadership.
    round: u64,
    /// Whether entries were appended that have not been reported to the leader yet.
    pub needs_report: bool,
    /// Bytes of the entries that were applied since the last report.
    unreported_bytes: usize,
    /// The commit index that the leader last sent.
    pub leader_commit: Index,
    /// Set while the replica may have lost log entries: a random number that a leader must echo before the replica counts
    /// towards quorums again (rule 9).
    pub nonce: Option<u64>,
    /// The index that must be durable before the replica counts towards quorums again. Set once the leader has echoed the
    /// nonce.
    pub clear_lossy_at_index: Option<Index>,
    pub incoming: Option<IncomingSnapshot>,
}

impl FollowerState {
    pub(super) fn new(nonce: Option<u64>) -> Self {
        Self {
            leader: None,
            last_leader: None,
            last_seen_ms: 0,
            matched: 0,
            round: 0,
            needs_report: false,
            unreported_bytes: 0,
            leader_commit: 0,
            nonce,
            clear_lossy_at_index: None,
            incoming: None,
        }
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.leader.map(|member| member.node)
    }

    pub(super) fn last_leader(&self) -> Option<Member> {
        self.last_leader
    }

    pub(super) fn clear_leader(&mut self) {
        self.leader = None;
    }

    /// Resets the state that refers to the previous term's leader.
    pub(super) fn begin_term(&mut self) {
        self.leader = None;
        self.matched = 0;
        self.round = 0;
        self.needs_report = false;
        self.clear_lossy_at_index = None;
        if !self.is_installing() {
            self.incoming = None;
        }
    }

    pub(super) fn has_seen_leader_within(&self, now_ms: u64, timeout_ms: u64) -> bool {
        self.leader.is_some() && now_ms < self.last_seen_ms + timeout_ms
    }

    /// The time since the last message from a leader.
    pub(super) fn since_leader_seen_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.last_seen_ms)
    }

    pub(super) fn is_installing(&self) -> bool {
        matches!(&self.incoming, Some(incoming) if incoming.is_installing)
    }
}

impl Replica {
    /// Accepts this member as the term's leader.
    pub(super) fn follow(&mut self, leader: Member) {
        if matches!(self.role, Role::Candidate(_)) {
            self.role = Role::Follower;
        }
        let before = self.follower_state.leader.replace(leader);
        if before != Some(leader) {
            self.resend_read_requests();
        }
        self.follower_state.last_leader = Some(leader);
        self.follower_state.last_seen_ms = self.now.monotonic_ms;
        self.promise.renew(self.now.monotonic_ms, &self.options);
        self.reset_election_timer();
    }

    pub(super) fn handle_append(&mut self, from: Member, append: Append) {
        if self.is_leader() {
            // Two leaders in one term violate the protocol. This replica cannot repair that, and ignores the message.
            return;
        }
        if !append.is_consecutive() {
            // Only a faulty peer sends this. The log must never have a gap.
            return;
        }
        self.follow(from);
        self.follower_state.round = self.follower_state.round.max(append.round);
        self.follower_state.leader_commit = append.commit;
        if self.state.has_diverged {
            return self.report_mismatch(append.prev.index, 0, true);
        }
        if let Err(match_hint) = self.check_log_match(&append) {
            return self.reject_append(&append, match_hint);
        }
        let entries = match self.is_read_only {
            true => self.already_logged_prefix(&append.entries),
            false => &append.entries[..],
        };
        let upto = entries.last().map_or(append.prev.index, |last| last.index);
        let last = self.log.last();
        if !self.append_entries(entries) {
            return self.report_mismatch(append.prev.index, 0, true);
        }
        if self.log.last() != last {
            self.discard_parts();
        }
        self.follower_state.matched = self.follower_state.matched.max(upto);
        if self.follower_state.matched >= self.log.last().index {
            self.first_at_risk_index = Index::MAX;
        }
        self.handle_commit(append.commit);
        self.handle_nonce_echo(append.nonce);
        if self.records.is_empty() {
            self.report_stored_now();
        } else {
            self.follower_state.needs_report = true;
        }
    }

    /// Checks that the logs match up to the entry that precedes the message's entries. On a mismatch, returns the highest
    /// index at which the logs may still match.
    fn check_log_match(&self, append: &Append) -> Result<(), Index> {
        let (before, base) = (append.prev, self.log.base());
        if before.index == 0 || self.log.term_at(before.index) == Some(before.term) {
            return Ok(());
        }
        if before.index < base.index {
            // The `prev` entry has been applied and evicted from memory.
            let same = append.entries.iter().any(|entry| entry.id() == base);
            return if same { Ok(()) } else { Err(base.index) };
        }
        let last = self.log.last().index;
        if before.index > last {
            return Err(last);
        }
        let common = self.log.last_common(&append.terms, before.index - 1);
        Err(common.map_or(base.index.min(before.index - 1), |common| common.index))
    }

    fn reject_append(&mut self, append: &Append, match_hint: Index) {
        let before = append.prev.index;
        let disagrees_on_applied = before <= self.applying && before >= self.log.base().index;
        let is_before_base = match_hint < self.log.base().index || before == self.log.base().index;
        if disagrees_on_applied && is_before_base {
            // No entry in memory matches the leader's log: the logs diverge earlier.
            self.mark_diverged(LogId::default(), self.log.base().index + 1);
            return self.report_mismatch(before, 0, true);
        }
        self.report_mismatch(before, match_hint, false);
    }

    /// Appends new entries, truncating conflicting ones. Returns false if this replica has diverged.
    fn append_entries(&mut self, entries: &[Arc<Entry>]) -> bool {
        for entry in entries {
            let base = self.log.base();
            if entry.index <= base.index {
                if entry.index == base.index && entry.term != base.term {
                    self.mark_diverged(LogId::default(), base.index + 1);
                    return false;
                }
                continue;
            }
            match self.log.term_at(entry.index) {
                Some(term) if term == entry.term => continue,
                Some(_) if !self.truncate_conflict(entry.index) => return false,
                _ => {}
            }
            let at = entry.id();
            self.push(Arc::clone(entry));
            self.trace(|| Event::Appended { at, request: None });
        }
        true
    }

    /// Truncates the log at a conflicting entry. Returns false if that entry has been applied, which means that this
    /// replica has diverged.
    fn truncate_conflict(&mut self, from: Index) -> bool {
        let last_common = self.log.id_at(from - 1).unwrap_or_default();
        if from <= self.applying && !self.has_mutation(Mutation::KeepDiverged) {
            self.mark_diverged(last_common, from);
            return false;
        }
        self.revoke_commit(from);
        let removed = self.truncate(from);
        if !self.log.configuration().writes_survive_failover() {
            // An isolated leader may have acknowledged these entries.
            self.record_lost_writes(removed, last_common);
        }
        true
    }

    /// Handles an applied state that conflicts with the leader's log (rule 10): records the lost entries, and marks the
    /// replica unusable until a snapshot replaces its state.
    pub(super) fn mark_diverged(&mut self, last_common: LogId, from: Index) {
        let lost = self.entries_from(from);
        let entries = lost.iter().filter(|entry| entry.is_command()).count() as u64;
        self.trace(|| Event::Diverged {
            last_common,
            entries,
        });
        self.emit_records();
        self.record_lost_writes(lost, last_common);
        self.state.has_diverged = true;
        self.record_hard_state();
        self.follower_state.matched = 0;
    }

    /// Marks the applied state as corrupt, although the log is valid (rule 13). The snapshot that replaces the state and the
    /// log may be older than the index that this replica has reported as stored, so the replica also becomes lossy.
    pub(super) fn mark_corrupt(&mut self) {
        if !self.log.configuration().writes_survive_failover() {
            // Entries beyond the leader's log may have been acknowledged, and are lost when the snapshot replaces the log.
            let last_common = self
                .log
                .id_at(self.follower_state.matched)
                .unwrap_or_default();
            let lost = self.entries_from(last_common.index + 1);
            self.emit_records();
            self.record_lost_writes(lost, last_common);
        }
        self.state.has_diverged = true;
        self.mark_lossy();
        self.follower_state.matched = 0;
    }

    /// Stops leading, campaigning and counting towards quorums, because the store has lost state that this replica had
    /// reported as durable.
    pub(super) fn handle_rollback(&mut self) {
        self.step_down("its data directory was rolled back");
        self.mark_lossy();
    }

    /// Records that this replica may have lost log entries, which excludes it from quorums (rule 9).
    fn mark_lossy(&mut self) {
        self.state.may_have_lost_entries = true;
        self.record_hard_state();
        self.follower_state.nonce = Some(self.rng.next());
        self.follower_state.clear_lossy_at_index = None;
    }

    pub(super) fn record_lost_writes(&mut self, mut entries: Vec<Arc<Entry>>, last_common: LogId) {
        entries.retain(|entry| entry.is_command());
        if !entries.is_empty() {
            self.out.push(Effect::SaveLostWrites {
                entries,
                last_common,
            });
        }
    }

    /// Adopts the commit index of the current term's leader.
    pub(super) fn handle_commit(&mut self, upto: Index) {
        if !self.is_leader() && !self.state.has_diverged {
            self.commit_upto(upto.min(self.follower_state.matched));
        }
    }

    /// Whether this follower must receive committed entries, or apply a large backlog, before it can serve a strong read.
    pub fn is_far_behind(&self) -> bool {
        let commit = self.follower_state.leader_commit;
        self.follower_state.leader.is_some()
            && (commit > self.follower_state.matched
                || commit >= self.applied.index + MAX_APPLY_LAG)
    }

    /// Whether this replica is an up-to-date follower with a working disk.
    pub fn is_up_to_date(&self) -> bool {
        self.follower_state.leader.is_some()
            && !self.is_far_behind()
            && !self.is_read_only
            && !self.disk.is_stalled
    }

    /// Accounts for the entries applied after index `after`, and reports the applied index once their size reaches
    /// `max_message_bytes`, because the leader's flow control may be waiting for that report.
    pub(super) fn report_applied(&mut self, after: Index) {
        if self.follower_state.leader.is_none() {
            return;
        }
        self.follower_state.unreported_bytes += self.log.bytes_between(after, self.applied.index);
        if self.follower_state.unreported_bytes >= self.options.max_message_bytes {
            self.report_stored_now();
        }
    }

    pub(super) fn commit_upto(&mut self, upto: Index) {
        if upto > self.commit {
            self.raise_commit(upto);
            if let Some(upto) = self.log.id_at(upto) {
                self.trace(|| Event::Committed { upto });
            }
            self.apply();
        }
    }

    /// Handles the leader's echo of the nonce that this replica chose after a possible loss of entries. Once this replica
    /// has stored the leader's log up to the echoed index, it has every entry that it ever acknowledged to that leader (rule
    /// 9).
    fn handle_nonce_echo(&mut self, echo: Option<(u64, Index)>) {
        if let (Some(expected), Some((nonce, last))) = (self.follower_state.nonce, echo)
            && expected == nonce
            && self.follower_state.clear_lossy_at_index.is_none()
        {
            self.follower_state.clear_lossy_at_index = Some(last);
        }
        self.maybe_clear_lossy();
    }

    pub(super) fn maybe_clear_lossy(&mut self) {
        let stored = self.appends.stored().min(self.follower_state.matched);
        if self
            .follower_state
            .clear_lossy_at_index
            .is_some_and(|at| stored >= at)
        {
            self.follower_state.nonce = None;
            self.follower_state.clear_lossy_at_index = None;
            self.state.may_have_lost_entries = false;
            self.record_hard_state();
            self.trace(|| Event::LossFlagCleared);
        }
    }

    /// Reports newly durable entries, so that the leader can count them.
    pub(super) fn report_stored(&mut self) {
        self.maybe_clear_lossy();
        let is_all_durable =
            self.records.is_empty() && self.appends.outstanding_since_ms().is_none();
        if self.follower_state.needs_report && self.follower_state.leader.is_some() {
            self.follower_state.needs_report = !is_all_durable;
            self.report_stored_now();
        }
    }

    pub(super) fn report_stored_now(&mut self) {
        let report = self.build_report(
            self.local_durable_index().min(self.follower_state.matched),
            None,
        );
        self.follower_state.unreported_bytes = 0;
        self.send_to_leader(Body::Report(report));
    }

    fn report_mismatch(&mut self, prev_index: Index, match_hint: Index, needs_snapshot: bool) {
        let mismatch = LogMismatch {
            prev_index,
            match_hint,
            needs_snapshot,
        };
        let report = self.build_report(0, Some(mismatch));
        self.send_to_leader(Body::Report(report));
    }

    pub(super) fn send_to_leader(&mut self, body: Body) {
        if let Some(leader) = self.follower_state.leader {
            self.send(leader, body);
        }
    }

    /// Forwards a membership query to the leader on behalf of a sender that is not in the local configuration. If a failover
    /// can lose entries (W + E <= N), only the leader can determine which replicas are permanently removed.
    pub(super) fn forward_non_member_probe(&mut self, message: &Message) {
        let from = message.from;
        let is_non_member = self.log.configuration().member(from.node) != Some(from);
        let is_forwarded = matches!(message.body, Body::Probe { forwarded: true });
        let leader = self.follower_state.leader;
        let Some(leader) = leader.filter(|_| is_non_member && !is_forwarded) else {
            return;
        };
        self.send_message(Message {
            range: self.id,
            from,
            to: leader,
            term: 0,
            body: Body::Probe { forwarded: true },
        });
    }

    pub(super) fn build_report(
        &self,
        stored: Index,
        mismatch: Option<LogMismatch>,
    ) -> FollowerReport {
        let reports_nonce = !self.has_mutation(Mutation::IgnorePossibleLoss);
        FollowerReport {
            stored,
            mismatch,
            applied: self.applied.index,
            round: self.follower_state.round,
            nonce: self.follower_state.nonce.filter(|_| reports_nonce),
            wall_ms: self.now.wall_ms,
            is_read_only: self.is_read_only,
        }
    }
}
