//! Client writes at the leader: refused before the append, or acknowledged once they are stored by W replicas and
//! applied (rules 2, 4, 6).

use std::sync::Arc;

use bytes::Bytes;

use super::leadership::Leadership;
use super::{Mutation, Replica, Role};
use crate::ring::effect::{Invalid, Outcome, Refusal};
use crate::ring::entry::{Content, Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, RequestId};
use crate::ring::membership::Member;
use crate::ring::trace::Event;
use trilith_redis::command::{Reply, removes_expired};
use trilith_store::sorted::Queue;

/// Writes that clients wait for, by the index of their entry.
#[derive(Default)]
pub(super) struct Writes {
    pending: Queue<Pending>,
    /// Bytes of the entries that are pending, about.
    bytes: usize,
}

struct Pending {
    request: RequestId,
    at_least: u8,
    bytes: usize,
    since_ms: u64,
    /// The command's reply, once it is applied.
    reply: Option<Reply>,
}

impl Writes {
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Since when the oldest write has waited.
    pub(super) fn oldest_ms(&self) -> Option<u64> {
        let oldest = self.pending.iter().next();
        oldest.map(|(_, pending)| pending.since_ms)
    }

    /// The indexes of entries, the requests that wait for them, and how many replicas each asks for.
    pub(super) fn by_index(&self) -> impl Iterator<Item = (Index, RequestId, u8)> {
        let pending = self.pending.iter();
        pending.map(|(index, pending)| (index, pending.request, pending.at_least))
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = RequestId> + '_ {
        self.pending.iter().map(|(_, pending)| pending.request)
    }
}

impl Replica {
    pub(super) fn propose(&mut self, request: RequestId, payload: Bytes, at_least: u8) {
        if let Err(refusal) = self.may_propose(&payload, at_least) {
            return self.reply(request, refusal);
        }
        let at = self.append(Content::Command(payload));
        self.trace(|| Event::Appended {
            at,
            request: Some(request),
        });
        let bytes = self.log.entry(at.index).map_or(0, |entry| entry.bytes());
        if let Role::Leader(leadership) = &mut self.role {
            leadership.writes.bytes += bytes;
            let pending = Pending {
                request,
                at_least,
                bytes,
                since_ms: self.now.monotonic_ms,
                reply: None,
            };
            leadership.writes.pending.insert(at.index, pending);
        }
    }

    /// The leader's state, if this replica leads and is not about to stop.
    pub(super) fn check_leads(&self) -> Result<&Leadership, Outcome> {
        let Role::Leader(leadership) = &self.role else {
            return Err(Outcome::NotLeader(self.following.leader()));
        };
        if let Some(handover) = &leadership.handover {
            return Err(Outcome::NotLeader(handover.asked.then_some(handover.to)));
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
    fn may_propose(&self, payload: &[u8], at_least: u8) -> Result<(), Outcome> {
        let leadership = self.check_leads()?;
        self.check_writable()?;
        if leadership.writes.bytes > self.options.uncommitted_bytes {
            return Err(Outcome::Refused(Refusal::Busy));
        }
        let configuration = self.log.configuration();
        if at_least > configuration.voters.quorum.replicas() {
            return Err(Outcome::Refused(Refusal::Invalid(Invalid::TooManyReplicas)));
        }
        if !configuration.can_acknowledge(at_least, |member| self.reaches(leadership, member)) {
            return Err(Outcome::Refused(Refusal::TooFewReplicas));
        }
        if self.doubts_clock(self.now) && !removes_expired(payload) {
            return Err(Outcome::Refused(Refusal::Busy));
        }
        Ok(())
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
        for (index, reply) in replies {
            if let Some(pending) = leadership.writes.pending.get_mut(index) {
                pending.reply = Some(reply);
            }
        }
    }

    /// Answers writes that are applied, and stored by as many replicas as required.
    pub(super) fn acknowledge(&mut self) {
        let own = self.own_stored();
        let applied = self.applied.index;
        let answers_early = self.breaks(Mutation::ApplyUncommitted);
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let is_applied = |&(index, _): &(Index, &Pending)| index <= applied;
        let mut pending = leadership
            .writes
            .pending
            .iter()
            .take_while(is_applied)
            .peekable();
        if pending.peek().is_none() {
            return;
        }
        let configuration = self.log.configuration();
        let stored = |member: Member| self.stored_by(leadership, member, own);
        let by_quorum = configuration.acknowledged(0, stored);
        let enough = |index: Index, at_least: u8| {
            let upto = match at_least {
                0 => by_quorum,
                at_least => configuration.acknowledged(at_least, stored),
            };
            index <= upto || answers_early
        };
        let done: Vec<Index> = pending
            .filter(|(index, pending)| pending.reply.is_some() && enough(*index, pending.at_least))
            .map(|(index, _)| index)
            .collect();
        for index in done {
            self.answer_write(index);
        }
    }

    fn answer_write(&mut self, index: Index) {
        let term = self.state.term;
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let Some(pending) = leadership.writes.pending.remove(index) else {
            return;
        };
        leadership.writes.bytes = leadership.writes.bytes.saturating_sub(pending.bytes);
        if let Some(reply) = pending.reply {
            let at = LogId { term, index };
            self.reply(pending.request, Outcome::Done { reply, at });
        }
    }
}
