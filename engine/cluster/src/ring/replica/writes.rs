//! Client writes at the leader. A write is either rejected before it is appended, or acknowledged once it is stored by W
//! replicas and applied (rules 2, 4, 6).

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::leadership::{FollowerProgress, Leadership};
use super::{Mutation, Replica, Role};
use crate::ring::effect::{BatchReplies, Effect, InvalidRequest, Outcome, Rejection};
use crate::ring::entry::{Content, Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, RequestId};
use crate::ring::membership::Member;
use crate::ring::trace::Event;
use trilith_redis::command::{Reply, removes_expired};

/// Unacknowledged batches of client writes, in log order.
#[derive(Default)]
pub(super) struct PendingWrites {
    pub pending: VecDeque<PendingWrite>,
    /// The approximate size of the pending entries.
    pub bytes: usize,
}

pub(super) struct PendingWrite {
    pub request: RequestId,
    pub min_replicas: u8,
    pub bytes: usize,
    proposed_ms: u64,
    /// The replies of the entries applied so far.
    pub replies: BatchReplies,
}

impl PendingWrites {
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// The time at which the oldest pending write was proposed.
    pub(super) fn oldest_proposed_ms(&self) -> Option<u64> {
        self.pending.front().map(|pending| pending.proposed_ms)
    }
}

impl Replica {
    pub(super) fn propose(
        &mut self,
        request: RequestId,
        payloads: Vec<Bytes>,
        min_replicas: u8,
        deadline_ms: u64,
    ) {
        if self.exceeds_memory_limit() {
            self.trim();
        }
        if let Err(rejection) = self.check_proposal(&payloads, min_replicas, deadline_ms) {
            return self.reply(request, rejection);
        }
        let first = self.next_id();
        self.out.push(Effect::Appended { request, first });
        let (count, bytes_before) = (payloads.len(), self.log.bytes());
        for payload in payloads {
            let at = self.append(Content::Command(payload));
            let request = Some(request);
            self.trace(|| Event::Appended { at, request });
        }
        let bytes = self.log.bytes() - bytes_before;
        if let Role::Leader(leadership) = &mut self.role {
            leadership.writes.bytes += bytes;
            leadership.writes.pending.push_back(PendingWrite {
                request,
                min_replicas,
                bytes,
                proposed_ms: self.now.monotonic_ms,
                replies: BatchReplies::new(first, count),
            });
        }
    }

    /// Returns the leader's state, or `NotLeader` if this replica does not lead or is about to step down.
    pub(super) fn check_leader(&self) -> Result<&Leadership, Outcome> {
        let Role::Leader(leadership) = &self.role else {
            return Err(Outcome::NotLeader(self.follower_state.leader()));
        };
        if leadership.handover.is_some() {
            return Err(Outcome::NotLeader(self.campaigning_successor()));
        }
        let configuration = self.log.configuration();
        if configuration.member(self.me.node) != Some(self.me) {
            // A leader that has been removed only completes its pending writes.
            let next = configuration.voters.members.first();
            return Err(Outcome::NotLeader(next.map(|member| member.node)));
        }
        Ok(leadership)
    }

    /// Checks every condition under which a write is rejected, before it is appended.
    fn check_proposal(
        &self,
        payloads: &[Bytes],
        min_replicas: u8,
        deadline_ms: u64,
    ) -> Result<(), Outcome> {
        let leadership = self.check_leader()?;
        self.check_writable()?;
        let is_late =
            self.now.monotonic_ms >= deadline_ms && !self.has_mutation(Mutation::AppendLate);
        if is_late
            || leadership.writes.bytes > self.options.max_uncommitted_bytes
            || self.exceeds_memory_limit()
        {
            return Err(Outcome::Rejected(Rejection::Busy));
        }
        let configuration = self.log.configuration();
        if min_replicas > configuration.voters.quorum.replica_count() {
            let rejection = Rejection::Invalid(InvalidRequest::TooManyReplicas);
            return Err(Outcome::Rejected(rejection));
        }
        let is_available = |member| self.is_available(leadership, member);
        if !configuration.can_acknowledge(min_replicas, is_available) {
            return Err(Outcome::Rejected(Rejection::TooFewReplicas));
        }
        if self.is_clock_uncertain(self.now)
            && !payloads.iter().all(|payload| removes_expired(payload))
        {
            return Err(Outcome::Rejected(Rejection::Busy));
        }
        Ok(())
    }

    /// Whether the in-memory log is over its limit. If the quorums allow lost writes, a commit waits for no follower, but
    /// entries stay in memory until a follower has them.
    fn exceeds_memory_limit(&self) -> bool {
        let options = &self.options;
        let max_bytes =
            options.max_uncommitted_bytes + options.max_unapplied_bytes + options.retained_bytes;
        self.log.bytes() > max_bytes && !self.log.configuration().writes_survive_failover()
    }

    /// Whether a member was seen recently, is not lossy, and accepts new entries.
    pub(super) fn is_available(&self, leadership: &Leadership, member: Member) -> bool {
        let is_available =
            |follower: &FollowerProgress| follower.can_acknowledge() && self.is_reachable(follower);
        member == self.me || leadership.progress(member).is_some_and(is_available)
    }

    /// Appends an entry of this leader's term.
    pub(super) fn append(&mut self, content: Content) -> LogId {
        let entry = self.next_entry(content);
        let at = entry.id();
        self.push(Arc::new(entry));
        if self.has_mutation(Mutation::ApplyUncommitted)
            || self.has_mutation(Mutation::CountUnsynced)
        {
            self.advance_commit();
        }
        at
    }

    /// The id of the entry that this leader appends next.
    pub(super) fn next_id(&self) -> LogId {
        let (term, index) = (self.state.term, self.log.last().index + 1);
        LogId { term, index }
    }

    /// Builds the entry that this leader appends next.
    pub(super) fn next_entry(&mut self, content: Content) -> Entry {
        let is_command = matches!(content, Content::Command(_));
        Entry {
            term: self.state.term,
            index: self.log.last().index + 1,
            time_ms: self.entry_time_ms(),
            seed: if is_command { self.rng.next() } else { 0 },
            content,
        }
    }

    pub(super) fn record_replies(&mut self, replies: Vec<(Index, Reply)>) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let mut writes = leadership.writes.pending.iter_mut().peekable();
        for (index, reply) in replies {
            let is_before = |write: &&mut PendingWrite| write.replies.last_index() < index;
            while writes.next_if(is_before).is_some() {}
            match writes.peek_mut() {
                Some(pending) if pending.replies.next().index == index => {
                    pending.replies.push(reply)
                }
                Some(_) => {}
                None => return,
            }
        }
    }

    /// Acknowledges the writes that are applied, and stored by as many replicas as they require.
    pub(super) fn acknowledge(&mut self) {
        for (removed, position) in self.completed_positions().into_iter().enumerate() {
            if let Role::Leader(leadership) = &mut self.role
                && let Some(pending) = leadership.writes.pending.remove(position - removed)
            {
                leadership.writes.bytes -= pending.bytes;
                self.reply(pending.request, pending.replies.finish(Outcome::Unknown));
            }
        }
    }

    /// The positions of the pending writes that can be acknowledged.
    fn completed_positions(&self) -> Vec<usize> {
        let Role::Leader(leadership) = &self.role else {
            return Vec::new();
        };
        let is_applied = |write: &&PendingWrite| write.replies.last_index() <= self.applied.index;
        let writes = leadership.writes.pending.iter();
        let mut applied = writes.take_while(is_applied).peekable();
        if applied.peek().is_none() {
            return Vec::new();
        }
        let (own, configuration) = (self.local_durable_index(), self.log.configuration());
        let stored = |member: Member| self.durable_index_of(leadership, member, own);
        let by_quorum = configuration.acknowledged_index(0, stored);
        let is_done = |(_, pending): &(usize, &PendingWrite)| {
            let upto = match pending.min_replicas {
                0 => by_quorum,
                min_replicas => configuration.acknowledged_index(min_replicas, stored),
            };
            let is_stored = pending.replies.last_index() <= upto;
            pending.replies.is_complete()
                && (is_stored || self.has_mutation(Mutation::ApplyUncommitted))
        };
        let done = applied.enumerate().filter(is_done);
        done.map(|(position, _)| position).collect()
    }
}
