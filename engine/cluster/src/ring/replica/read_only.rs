//! A replica whose store temporarily rejects writes, because its disk is full or its WAL is being repaired.
//!
//! Records that were already emitted keep their order, and become durable once the store accepts writes again; until then
//! they count towards no quorum. Nothing is rolled back, and nothing new is logged: no client write, replicated entry or
//! vote. Earlier acknowledgements remain valid, and reads continue.

use std::sync::Arc;

use super::handover::Eligibility;
use super::leadership::ReplicationMode;
use super::{Replica, Role};
use crate::ring::effect::{Effect, Outcome, Rejection};
use crate::ring::entry::Entry;
use crate::ring::ids::Index;
use crate::ring::membership::Member;
use crate::ring::message::{Body, FollowerReport, Message};

impl Replica {
    pub(super) fn set_read_only(&mut self, is_read_only: bool) {
        if std::mem::replace(&mut self.is_read_only, is_read_only) == is_read_only {
            return;
        }
        if is_read_only {
            self.deferred_message = None;
            self.abandon_writes();
            self.reads.reject_awaiting_apply(&mut self.out);
            self.disk.read_only_since_ms = self.now.monotonic_ms;
            if !self.can_read_without_quorum_check() && self.is_only_member() {
                // No other log can replace these entries, so they need not wait for an election.
                self.commit_upto(self.appends.stored());
            }
        }
    }

    /// Reports the outcome of pending writes as unknown. They may still become durable here, or on other replicas.
    fn abandon_writes(&mut self) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        for pending in std::mem::take(&mut leadership.writes).pending {
            let (request, outcome) = (pending.request, Outcome::Unknown);
            self.out.push(Effect::Reply { request, outcome });
        }
    }

    /// Hands over leadership if a successor can be elected without this replica's vote, which it cannot persist.
    ///
    /// Disks of the same size fill up together, so a follower counts only if it has reported free space since this replica
    /// became read-only. A successor that loses the election would be left in a newer term, without a leader.
    pub(super) fn hand_over_if_electable(&mut self) {
        if self.peers_form_election_quorum(self.disk.read_only_since_ms) {
            self.hand_over(None);
        }
    }

    /// Whether the other replicas that have reported after `after_ms` form an election quorum.
    fn peers_form_election_quorum(&self, after_ms: u64) -> bool {
        let Role::Leader(leadership) = &self.role else {
            return false;
        };
        let since_ms = self.liveness_cutoff_ms();
        let is_in_newer_term = |member: Member| {
            let follower = leadership.followers.get(&member.node);
            follower.is_some_and(|follower| follower.newer_term_seen_ms >= Some(since_ms))
        };
        // `is_available` is not enough: a follower with a stalled disk still accepts entries, and one with a full disk may
        // not have reported that yet.
        let can_store_vote = |member: Member| {
            leadership.followers.get(&member.node).is_some_and(|peer| {
                peer.eligibility != Eligibility::Unwritable
                    && peer.last_seen_ms.max(peer.newer_term_seen_ms) > Some(after_ms)
            })
        };
        let can_vote = |member| {
            member != self.me
                && can_store_vote(member)
                && (self.is_available(leadership, member) || is_in_newer_term(member))
        };
        let is_detached = |member: Member| {
            (leadership.followers.get(&member.node)).is_some_and(|peer| {
                peer.eligibility == Eligibility::IndirectlyReachable && peer.nonce.is_none()
            })
        };
        let counts = |member| can_vote(member) || is_detached(member);
        self.log.configuration().has_election_quorum(counts)
            && (!self.disk.is_stalled || self.best_successor().is_some())
    }

    /// Rejects a request that needs a log entry while the store is read-only. If another replica can take over, the
    /// rejection is `NotLeader`, so that the request is retried.
    pub(super) fn check_writable(&self) -> Result<(), Outcome> {
        if !self.is_read_only {
            return Ok(());
        }
        if self.peers_form_election_quorum(0) {
            return Err(Outcome::NotLeader(None));
        }
        Err(Outcome::Rejected(Rejection::ReadOnly))
    }

    /// Whether a read-only leader keeps leading despite its outstanding append: it has committed an entry of its term, so
    /// its followers have persisted that term.
    pub(super) fn is_read_only_leader(&self) -> bool {
        self.is_leader() && self.is_read_only && self.commit >= self.term_start()
    }

    /// Whether the replica is its range's only member and has applied every write, but cannot persist its own election. Its
    /// state is then current, and can serve reads without a leader.
    pub fn is_readable_without_election(&self) -> bool {
        let last_write = || match &self.role {
            Role::Leader(leadership) => leadership.term_start - 1,
            _ => self.log.last().index,
        };
        self.is_read_only
            && !self.can_read_without_quorum_check()
            && self.is_only_member()
            && self.applied.index >= last_write()
    }

    fn is_only_member(&self) -> bool {
        let (_, committed) = self.log.configuration_at(self.commit);
        !self.state.has_diverged
            && self.is_sole_voter()
            && committed.has_one_member()
            && committed == self.log.configuration()
    }

    /// Whether a message's newer term is ignored, because this read-only leader could not persist the term. No other leader
    /// exists as long as a quorum confirms the current term.
    pub(super) fn ignores_newer_term(&self, message: &Message) -> bool {
        self.is_read_only_leader() && !message.body.is_from_leader()
    }

    /// Records that a follower has moved to a newer term. The follower will not follow this leader again, but its vote
    /// counts towards electing a successor. If that vote were ignored, a range whose followers have free space again would
    /// keep this leader, and accept no writes.
    pub(super) fn record_newer_term(&mut self, message: &Message) {
        let now_ms = self.now.monotonic_ms;
        if let Body::Report(report) = &message.body
            && !report.is_read_only
            && let Some(follower) = self.follower_mut(message.from.node)
            && follower.member == message.from
        {
            follower.newer_term_seen_ms = Some(now_ms);
        }
    }

    /// Whether applying the entry that a read waits for may be blocked, because the entry cannot be stored or memory is
    /// full.
    pub(super) fn is_apply_blocked(&self, index: Index) -> bool {
        self.is_read_only && index > self.applied.index
    }

    /// Returns the prefix of a leader's entries that the local log already has.
    pub(super) fn already_logged_prefix<'a>(&self, entries: &'a [Arc<Entry>]) -> &'a [Arc<Entry>] {
        let is_present = |entry: &&Arc<Entry>| {
            let is_evicted = entry.index <= self.log.base().index;
            is_evicted || self.log.term_at(entry.index) == Some(entry.term)
        };
        &entries[..entries.iter().take_while(is_present).count()]
    }

    /// Sends a message in a term that cannot currently be persisted. Read index requests are sent. Append responses are sent
    /// without their acknowledgements, so that the leader stops sending entries. All other messages are dropped.
    pub(super) fn send_in_unpersisted_term(&mut self, mut message: Message) {
        match &mut message.body {
            Body::Report(report) => {
                *report = FollowerReport {
                    stored: 0,
                    round: 0,
                    mismatch: None,
                    ..*report
                };
            }
            Body::ReadIndexRequest { .. } => {}
            _ => return,
        }
        self.send_message(message);
    }

    /// Records on the leader whether a follower's store is read-only.
    pub(super) fn set_follower_read_only(&mut self, from: Member, is_read_only: bool) {
        let Some(follower) = self.follower_mut(from.node) else {
            return;
        };
        if std::mem::replace(&mut follower.is_read_only, is_read_only) == is_read_only {
            return;
        }
        follower.next = follower.stored + 1;
        follower.inflight.clear();
        let before = std::mem::replace(&mut follower.mode, ReplicationMode::Probe { sent: false });
        if let ReplicationMode::Snapshot(outgoing) = before {
            self.out.push(Effect::SnapshotClose { id: outgoing.id });
        }
    }
}
