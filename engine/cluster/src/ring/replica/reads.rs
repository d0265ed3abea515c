//! Strong reads at any replica, and weak ones (rule 5).
//!
//! A strong read is answered from state at or past the index that was committed when it arrived at the
//! leader, once enough replicas have shown, after its arrival, that this still is the leader.

use std::collections::VecDeque;

use super::leadership::{Follower, Leadership};
use super::{Mutation, Replica, Role};
use crate::ring::effect::{Effect, Invalid, Outcome, ReadLevel, Refusal};
use crate::ring::entry::Content;
use crate::ring::ids::{Index, NodeId, RequestId};
use crate::ring::membership::Member;
use crate::ring::message::Body;
use crate::ring::trace::Event;
use trilith_store::sorted::SortedMap;

/// Reads of this replica's own clients.
pub(super) struct Reads {
    /// Confirmed for an index that is yet to be applied.
    waiting: SortedMap<Index, Vec<RequestId>>,
    /// Reads for which the leader has been asked for an index, by token.
    asked: SortedMap<u64, Asked>,
    /// The token of the question that the next flush sends. Until then further reads join it.
    unsent: Option<u64>,
    next_token: u64,
}

/// Reads that wait for the leader's answer.
struct Asked {
    requests: Vec<RequestId>,
    at_least: u8,
    since_ms: u64,
}

/// Reads that wait for the leader to be confirmed.
#[derive(Default)]
pub(super) struct Rounds {
    /// The newest round that messages carry.
    newest: u64,
    /// Whether a read waits for a round that has not begun.
    wanted: bool,
    open: VecDeque<Open>,
}

struct Open {
    round: u64,
    /// The index to read at; unknown until the leader has committed an entry of its own term.
    index: Option<Index>,
    asker: Asker,
    /// The replica whose question has confirmed the leader.
    confirmer: Option<Member>,
    at_least: u8,
    since_ms: u64,
}

#[derive(Clone, Copy)]
enum Asker {
    Client(RequestId),
    Replica(Member, u64),
}

impl Reads {
    /// Tokens count up from `first_token`, which must differ from those before a restart: an answer to one of these may
    /// still be under way, and says nothing of what was written since.
    pub(super) fn new(first_token: u64) -> Self {
        Self {
            waiting: SortedMap::new(),
            asked: SortedMap::new(),
            unsent: None,
            next_token: first_token,
        }
    }

    /// Whether any read waits for entries to be applied, and whether any waits for the leader's reply.
    #[cfg(not(target_os = "unknown"))]
    pub(super) fn are_pending(&self) -> (bool, bool) {
        (!self.waiting.is_empty(), !self.asked.is_empty())
    }

    /// Answers the reads whose index has been reached.
    pub(super) fn applied(&mut self, applied: Index, out: &mut Vec<Effect>) {
        while let Some((&index, _)) = self.waiting.first_key_value()
            && index <= applied
        {
            for request in self.waiting.remove(&index).into_iter().flatten() {
                let outcome = Outcome::Read {
                    index,
                    behind_ms: None,
                };
                out.push(Effect::Reply { request, outcome });
            }
        }
    }

    /// Gives up on reads for which the leader has not sent an index in time.
    pub(super) fn expire(&mut self, now_ms: u64, read_ms: u64, out: &mut Vec<Effect>) {
        let expired = self
            .asked
            .extract_if(|_, asked| asked.since_ms + read_ms <= now_ms);
        for request in expired.into_iter().flat_map(|(_, asked)| asked.requests) {
            let outcome = Outcome::NotLeader(None);
            out.push(Effect::Reply { request, outcome });
        }
    }

    /// Gives up on reads that wait for entries to be applied; their clients try another replica.
    pub(super) fn drop_waiting(&mut self, out: &mut Vec<Effect>) {
        for request in std::mem::take(&mut self.waiting).into_values().flatten() {
            let outcome = Outcome::NotLeader(None);
            out.push(Effect::Reply { request, outcome });
        }
    }

    pub(super) fn drop_all(&mut self, out: &mut Vec<Effect>) {
        self.drop_waiting(out);
        let asked = std::mem::take(&mut self.asked).into_values();
        for request in asked.flat_map(|asked| asked.requests) {
            let outcome = Outcome::NotLeader(None);
            out.push(Effect::Reply { request, outcome });
        }
    }
}

impl Rounds {
    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    pub(super) fn requests(&self) -> Vec<RequestId> {
        let clients = self.open.iter().filter_map(|open| match open.asker {
            Asker::Client(request) => Some(request),
            Asker::Replica(..) => None,
        });
        clients.collect()
    }

    pub(super) fn askers(&self) -> Vec<(Member, u64)> {
        let replicas = self.open.iter().filter_map(|open| match open.asker {
            Asker::Client(_) => None,
            Asker::Replica(member, token) => Some((member, token)),
        });
        replicas.collect()
    }

    /// Whether the reads are in order, each with a committed index and a round that has begun or is due.
    #[cfg(not(target_os = "unknown"))]
    pub(super) fn is_consistent(&self, commit: Index) -> bool {
        let max_round = self.newest + u64::from(self.wanted);
        self.open.iter().is_sorted_by_key(|open| open.round)
            && (self.open.iter()).all(|open| open.round <= max_round && open.index <= Some(commit))
    }

    /// Whether reads wait for a round to be answered.
    pub(super) fn is_awaited(&self) -> bool {
        !self.open.is_empty()
    }

    /// Every heartbeat begins a round; it counts for the reads that wait.
    pub(super) fn begin(&mut self) {
        self.wanted = false;
        self.newest += 1;
    }

    /// Whether reads still wait for a round that has begun.
    fn is_under_way(&self) -> bool {
        self.open
            .front()
            .is_some_and(|open| open.round <= self.newest)
    }
}

impl Replica {
    pub(super) fn read(&mut self, request: RequestId, level: ReadLevel) {
        if self.state.void {
            return self.reply(request, Outcome::Refused(Refusal::Void));
        }
        match level {
            ReadLevel::Strong { at_least } => self.read_strongly(request, at_least),
            _ if self.may_be_stale(level) => self.read_weakly(request),
            _ => self.read_strongly(request, 0),
        }
    }

    /// Whether a read at this level is weak.
    pub fn may_be_stale(&self, level: ReadLevel) -> bool {
        match level {
            ReadLevel::Weak => true,
            ReadLevel::Strong { .. } => false,
            ReadLevel::Configured => !self.log.configuration().reads_are_strong(),
        }
    }

    fn read_weakly(&mut self, request: RequestId) {
        let silent_ms = self.following.silent_ms(self.now.monotonic_ms);
        let behind_ms = if self.is_leader() { 0 } else { silent_ms };
        let outcome = Outcome::Read {
            index: self.applied.index,
            behind_ms: Some(behind_ms),
        };
        self.reply(request, outcome);
    }

    fn read_strongly(&mut self, request: RequestId, at_least: u8) {
        if at_least > self.log.configuration().voters.quorum.replicas() {
            return self.reply(
                request,
                Outcome::Refused(Refusal::Invalid(Invalid::TooManyReplicas)),
            );
        }
        if self.is_stranded() {
            return self.read_weakly(request);
        }
        if self.is_leader() {
            return self.open_read(Asker::Client(request), None, at_least);
        }
        if self.following.member().is_none() {
            return self.reply(request, Outcome::NotLeader(None));
        }
        let unsent = (self.reads.unsent).and_then(|token| self.reads.asked.get_mut(&token));
        if let Some(asked) = unsent.filter(|asked| asked.at_least == at_least) {
            return asked.requests.push(request);
        }
        self.ask_for_index();
        let token = self.reads.next_token;
        self.reads.next_token = token.wrapping_add(1);
        let asked = Asked {
            requests: vec![request],
            at_least,
            since_ms: self.now.monotonic_ms,
        };
        self.reads.asked.insert(token, asked);
        self.reads.unsent = Some(token);
    }

    /// Sends the question of the reads that have gathered.
    pub(super) fn ask_for_index(&mut self) {
        if let Some(token) = self.reads.unsent.take() {
            self.send_question(token);
        }
    }

    fn send_question(&mut self, token: u64) {
        let Some(at_least) = self.reads.asked.get(&token).map(|asked| asked.at_least) else {
            return;
        };
        let confirms = self.is_upgraded && !self.state.amnesiac && !self.is_read_only;
        self.tell_leader(match confirms {
            true => Body::ConfirmIndex { token, at_least },
            false => Body::AskIndex { token, at_least },
        });
    }

    /// Asks again for the indexes that have not come. The leader may have changed: an index of the new one is as good.
    pub(super) fn ask_again(&mut self) {
        self.reads.unsent = None;
        for token in self.reads.asked.keys().copied().collect::<Vec<_>>() {
            self.send_question(token);
        }
    }

    /// Opens the reads that waited for a leader's answer, as this replica is the leader now.
    pub(super) fn answer_own(&mut self) {
        for asked in std::mem::take(&mut self.reads.asked).into_values() {
            for request in asked.requests {
                self.open_read(Asker::Client(request), None, asked.at_least);
            }
        }
    }

    /// Answers a read if it needs no round of confirmations, and queues it for the next one otherwise.
    fn open_read(&mut self, asker: Asker, confirmer: Option<Member>, at_least: u8) {
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let open = Open {
            round: leadership.rounds.newest + 1,
            index: (self.commit >= leadership.began_at).then_some(self.commit),
            asker,
            confirmer,
            at_least,
            since_ms: self.now.monotonic_ms,
        };
        if let Some(index) = self.confirmed_index(leadership, &open) {
            return self.grant_read(&open, index);
        }
        if let Role::Leader(leadership) = &mut self.role {
            leadership.rounds.wanted = true;
            leadership.rounds.open.push_back(open);
        }
    }

    /// Begins a round for the reads that wait, unless another is still under way: that one began too early for them.
    pub(super) fn begin_round(&mut self) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        if !leadership.rounds.wanted || leadership.rounds.is_under_way() {
            return;
        }
        let Some(node) = self.sole_confirmer() else {
            return self.heartbeat();
        };
        if let Role::Leader(leadership) = &mut self.role {
            leadership.rounds.begin();
        }
        self.send_heartbeat(node);
    }

    /// The follower to ask where one answer confirms all waiting reads: the one that has answered last. If it fails, the
    /// next regular heartbeat asks all. Only where commits are announced, or the others would learn of them late.
    fn sole_confirmer(&self) -> Option<NodeId> {
        let Role::Leader(leadership) = &self.role else {
            return None;
        };
        if !self.options.announces_commits || leadership.next_heartbeat_ms <= self.now.monotonic_ms
        {
            return None;
        }
        let at_least = leadership
            .rounds
            .open
            .iter()
            .map(|open| open.at_least)
            .max()?;
        let configuration = self.log.configuration();
        let suffices = |follower: &&Follower| {
            let answers = |member| member == self.me || member == follower.member;
            follower.nonce.is_none()
                && !follower.is_read_only
                && configuration.confirms(at_least, answers)
        };
        let candidates = leadership.followers.values().filter(suffices);
        Some(
            candidates
                .max_by_key(|follower| follower.round)?
                .member
                .node,
        )
    }

    /// The index to read at, once enough replicas have shown that this is the leader.
    fn confirmed_index(&self, leadership: &Leadership, open: &Open) -> Option<Index> {
        let round_of = |member: Member| match leadership.followers.get(&member.node) {
            _ if member == self.me || Some(member) == open.confirmer => u64::MAX,
            Some(follower) if follower.member == member && follower.nonce.is_none() => {
                follower.round
            }
            _ => 0,
        };
        let upto = self.log.configuration().confirmed(open.at_least, round_of);
        let current = (self.commit >= leadership.began_at).then_some(self.commit);
        let is_confirmed = open.round <= upto || self.breaks(Mutation::ReadUnconfirmed);
        open.index.or(current).filter(|_| is_confirmed)
    }

    /// Answers the reads that are confirmed, or have waited too long.
    pub(super) fn confirm_reads(&mut self) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let mut all = std::mem::take(&mut leadership.rounds.open);
        all.retain(|open| {
            let confirmed = match &self.role {
                Role::Leader(leadership) => self.confirmed_index(leadership, open),
                _ => None,
            };
            match confirmed {
                Some(index) => self.grant_read(open, index),
                None if open.since_ms + self.options.read_ms <= self.now.monotonic_ms => {
                    self.answer_read(open.asker, None);
                }
                None => return true,
            }
            false
        });
        if let Role::Leader(leadership) = &mut self.role {
            leadership.rounds.open = all;
        }
    }

    fn grant_read(&mut self, open: &Open, index: Index) {
        let round = open.round;
        self.trace(|| Event::Confirmed { round, index });
        self.answer_read(open.asker, Some(index));
    }

    fn answer_read(&mut self, asker: Asker, index: Option<Index>) {
        match (asker, index) {
            (Asker::Replica(member, token), index) => {
                self.send(member, Body::ReadIndex { token, index })
            }
            (Asker::Client(request), Some(index)) => self.read_at(request, index),
            (Asker::Client(request), None) => self.reply(request, Outcome::NotLeader(None)),
        }
    }

    /// Lets a client read once everything up to `index` is applied here.
    fn read_at(&mut self, request: RequestId, index: Index) {
        // A replica without a configuration awaits its first snapshot, which may take hours.
        let is_empty = self.log.configuration().voters.members.is_empty();
        if is_empty || self.lacks(index) {
            return self.reply(request, Outcome::NotLeader(self.following.leader()));
        }
        if index <= self.applied.index {
            let behind_ms = None;
            return self.reply(request, Outcome::Read { index, behind_ms });
        }
        self.reads.waiting.entry(index).or_default().push(request);
    }

    pub(super) fn take_ask_index(
        &mut self,
        from: Member,
        token: u64,
        at_least: u8,
        confirms: bool,
    ) {
        if self.is_leader() {
            self.open_read(
                Asker::Replica(from, token),
                confirms.then_some(from),
                at_least,
            );
        } else {
            self.send(from, Body::ReadIndex { token, index: None });
        }
    }

    pub(super) fn take_read_index(&mut self, token: u64, index: Option<Index>) {
        let Some(asked) = self.reads.asked.remove(&token) else {
            return;
        };
        if let Some(index) = index {
            self.take_commit(index);
        }
        for request in asked.requests {
            match index {
                Some(index) => self.read_at(request, index),
                None => self.reply(request, Outcome::NotLeader(None)),
            }
        }
    }

    /// Advances the log's clock, for a read that cannot tell whether a key has expired (rule 11).
    pub(super) fn elapse(&mut self, request: RequestId) {
        let time_ms = self.entry_time_ms();
        if !self.is_leader() {
            return self.reply(request, Outcome::NotLeader(self.following.leader()));
        }
        if let Some(successor) = self.asked_successor() {
            return self.reply(request, Outcome::NotLeader(Some(successor)));
        }
        if let Err(refusal) = self.check_writable() {
            return self.reply(request, refusal);
        }
        if self.polls_clocks() {
            return self.reply(request, Outcome::Refused(Refusal::Busy));
        }
        let last = self.log.last().index;
        // An entry that is new enough serves every such read.
        let is_new_enough = last > self.commit && self.log.last_time_ms() >= time_ms;
        let index = if is_new_enough {
            last
        } else {
            self.append(Content::Empty).index
        };
        self.read_at(request, index);
    }
}
