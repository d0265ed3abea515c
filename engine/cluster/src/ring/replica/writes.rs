//! Client writes at the leader: refused before the append, or acknowledged once they are stored by W replicas and
//! applied (rules 2, 4, 6).

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::leadership::Leadership;
use super::{Mutation, Replica, Role};
use crate::ring::effect::{BatchReplies, Effect, Invalid, Outcome, Refusal};
use crate::ring::entry::{Content, Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, RequestId};
use crate::ring::membership::Member;
use crate::ring::trace::Event;
use trilith_redis::command::{Reply, removes_expired};

/// Batches of writes that clients wait for, in the order of their entries.
#[derive(Default)]
pub(super) struct Writes {
    pub pending: VecDeque<Pending>,
    /// Bytes of the entries that are pending, about.
    pub bytes: usize,
}

pub(super) struct Pending {
    pub request: RequestId,
    pub at_least: u8,
    pub bytes: usize,
    since_ms: u64,
    /// Those of the entries that are applied.
    pub replies: BatchReplies,
}

impl Writes {
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Since when the oldest write has waited.
    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.pending.front().map(|pending| pending.since_ms)
    }

    pub(super) fn into_pending(self) -> impl Iterator<Item = Pending> {
        self.pending.into_iter()
    }
}

impl Replica {
    pub(super) fn propose(
        &mut self,
        request: RequestId,
        payloads: Vec<Bytes>,
        at_least: u8,
        deadline_ms: u64,
    ) {
        if self.holds_too_much() {
            self.trim();
        }
        if let Err(refusal) = self.may_propose(&payloads, at_least, deadline_ms) {
            return self.reply(request, refusal);
        }
        let first = LogId {
            term: self.state.term,
            index: self.log.last().index + 1,
        };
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
            leadership.writes.pending.push_back(Pending {
                request,
                at_least,
                bytes,
                since_ms: self.now.monotonic_ms,
                replies: BatchReplies::new(first, count),
            });
        }
    }

    /// The leader's state, if this replica leads and is not about to stop.
    pub(super) fn check_leads(&self) -> Result<&Leadership, Outcome> {
        let Role::Leader(leadership) = &self.role else {
            return Err(Outcome::NotLeader(self.following.leader()));
        };
        if leadership.handover.is_some() {
            return Err(Outcome::NotLeader(self.asked_successor()));
        }
        let configuration = self.log.configuration();
        if configuration.member(self.me.node) != Some(self.me) {
            // A leader that is left out only answers pending writes.
            let next = configuration.voters.members.first();
            return Err(Outcome::NotLeader(next.map(|member| member.node)));
        }
        Ok(leadership)
    }

    /// Checks everything for which a write can be refused, before it is appended.
    fn may_propose(
        &self,
        payloads: &[Bytes],
        at_least: u8,
        deadline_ms: u64,
    ) -> Result<(), Outcome> {
        let leadership = self.check_leads()?;
        self.check_writable()?;
        let is_late = self.now.monotonic_ms >= deadline_ms && !self.breaks(Mutation::AppendLate);
        if is_late
            || leadership.writes.bytes > self.options.uncommitted_bytes
            || self.holds_too_much()
        {
            return Err(Outcome::Refused(Refusal::Busy));
        }
        let configuration = self.log.configuration();
        if at_least > configuration.voters.quorum.replicas() {
            return Err(Outcome::Refused(Refusal::Invalid(Invalid::TooManyReplicas)));
        }
        if !configuration.can_acknowledge(at_least, |member| self.reaches(leadership, member)) {
            return Err(Outcome::Refused(Refusal::TooFewReplicas));
        }
        if self.doubts_clock(self.now) && !payloads.iter().all(|payload| removes_expired(payload)) {
            return Err(Outcome::Refused(Refusal::Busy));
        }
        Ok(())
    }

    /// Where writes may be lost, a commit waits for no follower, but entries stay in memory until one has them.
    fn holds_too_much(&self) -> bool {
        let options = &self.options;
        let max_bytes = options.uncommitted_bytes + options.unapplied_bytes + options.keep_bytes;
        self.log.bytes() > max_bytes && !self.log.configuration().writes_survive()
    }

    /// Whether a member has lately been heard, counts, and accepts entries.
    pub(super) fn reaches(&self, leadership: &Leadership, member: Member) -> bool {
        member == self.me
            || leadership
                .followers
                .get(&member.node)
                .is_some_and(|follower| {
                    follower.member == member
                        && follower.nonce.is_none()
                        && !follower.is_read_only
                        && self.has_heard(follower)
                })
    }

    /// Appends an entry of this leader's term.
    pub(super) fn append(&mut self, content: Content) -> LogId {
        let entry = self.next_entry(content);
        let at = entry.id();
        self.push(Arc::new(entry));
        if self.breaks(Mutation::ApplyUncommitted) || self.breaks(Mutation::CountUnsynced) {
            self.advance();
        }
        at
    }

    /// The entry that this leader appends next.
    pub(super) fn next_entry(&mut self, content: Content) -> Entry {
        let is_command = matches!(content, Content::Command(_));
        Entry {
            term: self.state.term,
            index: self.log.last().index + 1,
            time_ms: self.entry_time_ms(),
            seed: if is_command { self.random.next() } else { 0 },
            content,
        }
    }

    pub(super) fn note_replies(&mut self, replies: Vec<(Index, Reply)>) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let mut all = leadership.writes.pending.iter_mut().peekable();
        for (index, reply) in replies {
            while all
                .next_if(|pending| pending.replies.last_index() < index)
                .is_some()
            {}
            match all.peek_mut() {
                Some(pending) if pending.replies.next().index == index => {
                    pending.replies.push(reply)
                }
                Some(_) => {}
                None => return,
            }
        }
    }

    /// Answers writes that are applied, and stored by as many replicas as required.
    pub(super) fn acknowledge(&mut self) {
        for (removed, position) in self.acknowledged().into_iter().enumerate() {
            if let Role::Leader(leadership) = &mut self.role
                && let Some(pending) = leadership.writes.pending.remove(position - removed)
            {
                leadership.writes.bytes -= pending.bytes;
                self.reply(pending.request, pending.replies.finish(Outcome::Unknown));
            }
        }
    }

    /// The positions of the pending writes that can be answered.
    fn acknowledged(&self) -> Vec<usize> {
        let Role::Leader(leadership) = &self.role else {
            return Vec::new();
        };
        let is_applied = |pending: &&Pending| pending.replies.last_index() <= self.applied.index;
        let mut applied = leadership
            .writes
            .pending
            .iter()
            .take_while(is_applied)
            .peekable();
        if applied.peek().is_none() {
            return Vec::new();
        }
        let (own, configuration) = (self.own_stored(), self.log.configuration());
        let stored = |member: Member| self.stored_by(leadership, member, own);
        let by_quorum = configuration.acknowledged(0, stored);
        let is_done = |(_, pending): &(usize, &Pending)| {
            let upto = match pending.at_least {
                0 => by_quorum,
                at_least => configuration.acknowledged(at_least, stored),
            };
            let is_stored = pending.replies.last_index() <= upto;
            pending.replies.is_complete() && (is_stored || self.breaks(Mutation::ApplyUncommitted))
        };
        let done = applied.enumerate().filter(is_done);
        done.map(|(position, _)| position).collect()
    }
}
