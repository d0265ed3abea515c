//! Strong reads by read index, on any replica, and weak reads (rule 5).
//!
//! The read index of a strong read is the leader's commit index when the read arrives. The read is served once a quorum has
//! confirmed the leadership after that arrival, and the serving replica has applied the log up to the read index.

use std::collections::VecDeque;

use super::Options;
use super::leadership::Leadership;
use super::lease::Lease;
use super::{Mutation, Replica, Role};
use crate::ring::effect::{Effect, InvalidRequest, Outcome, ReadLevel, Rejection};
use crate::ring::entry::Content;
use crate::ring::ids::{Index, NodeId, RequestId, Term};
use crate::ring::membership::Member;
use crate::ring::message::Body;
use crate::ring::meta::ReadMode;
use crate::ring::trace::Event;
use trilith_store::sorted::SortedMap;

/// The pending reads of this replica's own clients.
pub(super) struct ClientReads {
    /// The confirmed reads, by the index that must be applied first.
    awaiting_apply: SortedMap<Index, Vec<RequestId>>,
    /// The reads that await a read index from the leader, by token.
    awaiting_index: SortedMap<u64, ReadBatch>,
    /// The token of the read index request that the next flush sends. Until then, further reads join its batch.
    unsent_token: Option<u64>,
    next_token: u64,
    pub(super) mode: ReadMode,
}

/// The reads that share one read index request to the leader.
struct ReadBatch {
    requests: Vec<RequestId>,
    min_replicas: u8,
    since_ms: u64,
}

/// The heartbeat rounds that confirm leadership (ReadIndex), and the reads that wait for them.
pub(super) struct ReadRounds {
    /// The sequence number of the newest heartbeat round.
    latest_round: u64,
    /// Whether a read waits for a heartbeat round that has not started.
    needs_round: bool,
    pending: VecDeque<PendingRead>,
    pub(super) lease: Lease,
}

struct PendingRead {
    round: u64,
    /// The read index; `None` until the leader has committed an entry of its own term.
    index: Option<Index>,
    requester: Requester,
    /// A follower that has confirmed the leader since the read arrived, for example by requesting the read index.
    confirmer: Option<Member>,
    min_replicas: u8,
    since_ms: u64,
}

#[derive(Clone, Copy)]
enum Requester {
    Client(RequestId),
    Replica(Member, u64),
}

impl ClientReads {
    /// Tokens count up from `first_token`, which must differ from the tokens used before a restart: a response to an old
    /// token may still be in flight, and its index would miss later writes.
    pub(super) fn new(first_token: u64) -> Self {
        Self {
            awaiting_apply: SortedMap::new(),
            awaiting_index: SortedMap::new(),
            unsent_token: None,
            next_token: first_token,
            mode: ReadMode::default(),
        }
    }

    /// Whether any read waits for entries to be applied, and whether any waits for a read index.
    #[cfg(not(target_os = "unknown"))]
    pub(super) fn awaits_apply_and_read_index(&self) -> (bool, bool) {
        let awaits_apply = !self.awaiting_apply.is_empty();
        (awaits_apply, !self.awaiting_index.is_empty())
    }

    /// Whether the next flush has a read index request to send.
    pub(super) fn has_unsent_batch(&self) -> bool {
        self.unsent_token.is_some()
    }

    /// Completes the reads whose index has been applied.
    pub(super) fn on_applied(&mut self, applied: Index, out: &mut Vec<Effect>) {
        while let Some((&index, _)) = self.awaiting_apply.first_key_value()
            && index <= applied
        {
            for request in self.awaiting_apply.remove(&index).into_iter().flatten() {
                let outcome = Outcome::Read {
                    index,
                    behind_ms: None,
                };
                out.push(Effect::Reply { request, outcome });
            }
        }
    }

    /// Rejects the reads for which the leader has not sent an index in time.
    pub(super) fn expire(&mut self, now_ms: u64, timeout_ms: u64, out: &mut Vec<Effect>) {
        let is_expired = |_: &u64, batch: &ReadBatch| batch.since_ms + timeout_ms <= now_ms;
        let expired = self.awaiting_index.extract_if(is_expired);
        for request in expired.into_iter().flat_map(|(_, batch)| batch.requests) {
            let outcome = Outcome::NotLeader(None);
            out.push(Effect::Reply { request, outcome });
        }
    }

    /// Rejects the reads that wait for entries to be applied, so that their clients try another replica.
    pub(super) fn reject_awaiting_apply(&mut self, out: &mut Vec<Effect>) {
        let waiting = std::mem::take(&mut self.awaiting_apply);
        for request in waiting.into_values().flatten() {
            let outcome = Outcome::NotLeader(None);
            out.push(Effect::Reply { request, outcome });
        }
    }

    pub(super) fn reject_all(&mut self, out: &mut Vec<Effect>) {
        self.reject_awaiting_apply(out);
        let batches = std::mem::take(&mut self.awaiting_index).into_values();
        for request in batches.flat_map(|batch| batch.requests) {
            let outcome = Outcome::NotLeader(None);
            out.push(Effect::Reply { request, outcome });
        }
    }
}

impl ReadRounds {
    pub(super) fn new(options: &Options) -> Self {
        Self {
            latest_round: 0,
            needs_round: false,
            pending: VecDeque::new(),
            lease: Lease::new(options),
        }
    }

    pub(super) fn latest_round(&self) -> u64 {
        self.latest_round
    }

    pub(super) fn local_requests(&self) -> Vec<RequestId> {
        let clients = self.pending.iter().filter_map(|read| match read.requester {
            Requester::Client(request) => Some(request),
            Requester::Replica(..) => None,
        });
        clients.collect()
    }

    pub(super) fn remote_requests(&self) -> Vec<(Member, u64)> {
        let replicas = self.pending.iter().filter_map(|read| match read.requester {
            Requester::Client(_) => None,
            Requester::Replica(member, token) => Some((member, token)),
        });
        replicas.collect()
    }

    /// Whether the reads are in order, each with a committed index and a heartbeat round that has begun or is due.
    #[cfg(not(target_os = "unknown"))]
    pub(super) fn is_consistent(&self, commit: Index) -> bool {
        let max_round = self.latest_round + u64::from(self.needs_round);
        self.pending.iter().is_sorted_by_key(|read| read.round)
            && (self.pending.iter())
                .all(|read| read.round <= max_round && read.index <= Some(commit))
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Starts a heartbeat round, whose responses confirm leadership for all waiting reads. Every heartbeat starts one.
    pub(super) fn begin(&mut self, now_ms: u64) {
        self.needs_round = false;
        self.latest_round += 1;
        self.lease.record_round(self.latest_round, now_ms);
    }

    /// Whether reads still wait for responses to a heartbeat round that has begun.
    fn is_in_progress(&self) -> bool {
        matches!(self.pending.front(), Some(read) if read.round <= self.latest_round)
    }
}

impl Replica {
    pub(super) fn read(&mut self, request: RequestId, level: ReadLevel) {
        if self.state.has_diverged {
            return self.reply(request, Outcome::Rejected(Rejection::Void));
        }
        match level {
            ReadLevel::Strong { min_replicas } => self.read_strong(request, min_replicas),
            _ if self.may_be_stale(level) => self.read_weak(request),
            _ => self.read_strong(request, 0),
        }
    }

    /// Whether a read at this level is served from local state, without a read index.
    pub fn may_be_stale(&self, level: ReadLevel) -> bool {
        match level {
            ReadLevel::Weak => true,
            ReadLevel::Strong { .. } => false,
            ReadLevel::Default => !self.log.configuration().reads_are_strong(),
        }
    }

    /// Starts a strong read for which `follower` has already confirmed that it follows the leader of `term`.
    pub(super) fn read_confirmed(&mut self, request: RequestId, term: Term, follower: Member) {
        match self.is_leader() && self.state.term == term {
            true => self.start_read(Requester::Client(request), Some(follower), 0),
            false => self.read(request, ReadLevel::Strong { min_replicas: 0 }),
        }
    }

    fn read_weak(&mut self, request: RequestId) {
        let since_seen_ms = self
            .follower_state
            .since_leader_seen_ms(self.now.monotonic_ms);
        let behind_ms = if self.is_leader() { 0 } else { since_seen_ms };
        let outcome = Outcome::Read {
            index: self.applied.index,
            behind_ms: Some(behind_ms),
        };
        self.reply(request, outcome);
    }

    fn read_strong(&mut self, request: RequestId, min_replicas: u8) {
        if min_replicas > self.log.configuration().voters.quorum.replica_count() {
            let rejection = Rejection::Invalid(InvalidRequest::TooManyReplicas);
            return self.reply(request, Outcome::Rejected(rejection));
        }
        if self.is_readable_without_election() {
            return self.read_weak(request);
        }
        if self.is_leader() {
            return self.start_read(Requester::Client(request), None, min_replicas);
        }
        if self.follower_state.leader().is_none() {
            return self.reply(request, Outcome::NotLeader(None));
        }
        let unsent_token =
            (self.reads.unsent_token).and_then(|token| self.reads.awaiting_index.get_mut(&token));
        if let Some(batch) = unsent_token.filter(|batch| batch.min_replicas == min_replicas) {
            return batch.requests.push(request);
        }
        self.flush_read_batch();
        let token = self.reads.next_token;
        self.reads.next_token = token.wrapping_add(1);
        let batch = ReadBatch {
            requests: vec![request],
            min_replicas,
            since_ms: self.now.monotonic_ms,
        };
        self.reads.awaiting_index.insert(token, batch);
        self.reads.unsent_token = Some(token);
    }

    /// Sends the read index request for the current batch of reads.
    pub(super) fn flush_read_batch(&mut self) {
        if let Some(token) = self.reads.unsent_token.take() {
            self.request_read_index(token);
        }
    }

    fn request_read_index(&mut self, token: u64) {
        let Some(&ReadBatch { min_replicas, .. }) = self.reads.awaiting_index.get(&token) else {
            return;
        };
        let confirms = self.supports_semantics_v4 && self.may_confirm();
        self.send_to_leader(match confirms {
            true => Body::ConfirmingIndexRequest {
                token,
                min_replicas,
            },
            false => Body::ReadIndexRequest {
                token,
                min_replicas,
            },
        });
    }

    /// Resends all outstanding read index requests. The leader may have changed, but a new leader's index is equally valid.
    pub(super) fn resend_read_requests(&mut self) {
        self.reads.unsent_token = None;
        let tokens: Vec<u64> = self.reads.awaiting_index.keys().copied().collect();
        for token in tokens {
            self.request_read_index(token);
        }
    }

    /// Takes over the reads that awaited a read index, now that this replica is the leader.
    pub(super) fn resume_reads_as_leader(&mut self) {
        for batch in std::mem::take(&mut self.reads.awaiting_index).into_values() {
            for request in batch.requests {
                self.start_read(Requester::Client(request), None, batch.min_replicas);
            }
        }
    }

    /// Grants a read immediately if a lease or a quorum already confirms the leadership, or queues it for the next heartbeat round.
    fn start_read(&mut self, requester: Requester, confirmer: Option<Member>, min_replicas: u8) {
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let read = PendingRead {
            round: leadership.read_rounds.latest_round + 1,
            index: (self.commit >= leadership.term_start).then_some(self.commit),
            requester,
            confirmer,
            min_replicas,
            since_ms: self.now.monotonic_ms,
        };
        let leased = (read.index).filter(|_| min_replicas == 0 && self.holds_lease(leadership));
        if let Some(index) = leased.or_else(|| self.confirmed_index(leadership, &read)) {
            return self.grant_read(&read, index);
        }
        if let Role::Leader(leadership) = &mut self.role {
            leadership.read_rounds.needs_round = true;
            leadership.read_rounds.pending.push_back(read);
        }
    }

    /// Starts a heartbeat round for the waiting reads. Does nothing while a round is in progress: reads that arrived after
    /// its start wait for the next round.
    pub(super) fn begin_round(&mut self) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        if !leadership.read_rounds.needs_round || leadership.read_rounds.is_in_progress() {
            return;
        }
        let Some(node) = self.sole_confirmer() else {
            return self.heartbeat();
        };
        if let Role::Leader(leadership) = &mut self.role {
            leadership.read_rounds.begin(self.now.monotonic_ms);
        }
        self.send_heartbeat(node);
    }

    /// If one follower's response would confirm all waiting reads, returns the follower that has acknowledged the newest
    /// heartbeat round. If that follower does not respond, the next regular heartbeat goes to all followers. Requires
    /// `announces_commits`, without which the other followers would learn of commits late.
    fn sole_confirmer(&self) -> Option<NodeId> {
        let leadership = self.leadership()?;
        if !self.options.announces_commits || leadership.next_heartbeat_ms <= self.now.monotonic_ms
        {
            return None;
        }
        let pending = leadership.read_rounds.pending.iter();
        let min_replicas = pending.map(|read| read.min_replicas).max()?;
        let followers = leadership.followers.values();
        let candidates =
            followers.filter(|follower| self.can_confirm_alone(follower, min_replicas));
        let best = candidates.max_by_key(|follower| follower.round)?;
        Some(best.member.node)
    }

    /// The newest heartbeat round that a quorum of at least `min_replicas` has confirmed. `confirmer` counts for any round.
    pub(super) fn confirmed_round(
        &self,
        leadership: &Leadership,
        min_replicas: u8,
        confirmer: Option<Member>,
    ) -> u64 {
        let round_of = |member: Member| match leadership.progress(member) {
            _ if member == self.me || Some(member) == confirmer => u64::MAX,
            Some(follower) if follower.nonce.is_none() => follower.round,
            _ => 0,
        };
        (self.log.configuration()).confirmed_round(min_replicas, round_of)
    }

    /// Returns the read index, once a quorum has confirmed the leadership.
    fn confirmed_index(&self, leadership: &Leadership, read: &PendingRead) -> Option<Index> {
        let upto = self.confirmed_round(leadership, read.min_replicas, read.confirmer);
        let current = (self.commit >= leadership.term_start).then_some(self.commit);
        let is_confirmed = read.round <= upto || self.has_mutation(Mutation::ReadUnconfirmed);
        read.index.or(current).filter(|_| is_confirmed)
    }

    /// Completes the reads that are confirmed or have timed out.
    pub(super) fn confirm_reads(&mut self) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let mut pending = std::mem::take(&mut leadership.read_rounds.pending);
        pending.retain(|read| {
            let leadership = self.leadership();
            match leadership.and_then(|leadership| self.confirmed_index(leadership, read)) {
                Some(index) => self.grant_read(read, index),
                None if read.since_ms + self.options.read_timeout_ms <= self.now.monotonic_ms => {
                    self.respond_to_read(read.requester, None);
                }
                None => return true,
            }
            false
        });
        if let Role::Leader(leadership) = &mut self.role {
            leadership.read_rounds.pending = pending;
        }
    }

    fn grant_read(&mut self, read: &PendingRead, index: Index) {
        let round = read.round;
        self.trace(|| Event::Confirmed { round, index });
        self.respond_to_read(read.requester, Some(index));
    }

    fn respond_to_read(&mut self, requester: Requester, index: Option<Index>) {
        match (requester, index) {
            (Requester::Replica(member, token), index) => {
                self.send(member, Body::ReadIndexResponse { token, index })
            }
            (Requester::Client(request), Some(index)) => self.read_when_applied(request, index),
            (Requester::Client(request), None) => self.reply(request, Outcome::NotLeader(None)),
        }
    }

    /// Lets a client read once the entries up to `index` are applied locally.
    fn read_when_applied(&mut self, request: RequestId, index: Index) {
        // A replica without a configuration awaits its first snapshot, which may take hours.
        let is_empty = self.log.configuration().voters.members.is_empty();
        if is_empty || self.is_apply_blocked(index) {
            return self.reply(request, Outcome::NotLeader(self.follower_state.leader()));
        }
        if index <= self.applied.index {
            let behind_ms = None;
            return self.reply(request, Outcome::Read { index, behind_ms });
        }
        let waiting = self.reads.awaiting_apply.entry(index).or_default();
        waiting.push(request);
    }

    pub(super) fn handle_read_index_request(
        &mut self,
        from: Member,
        token: u64,
        min_replicas: u8,
        confirms: bool,
    ) {
        if self.is_leader() {
            let requester = Requester::Replica(from, token);
            self.start_read(requester, confirms.then_some(from), min_replicas);
        } else {
            self.send(from, Body::ReadIndexResponse { token, index: None });
        }
    }

    pub(super) fn handle_read_index(&mut self, token: u64, index: Option<Index>) {
        let Some(batch) = self.reads.awaiting_index.remove(&token) else {
            return;
        };
        if let Some(index) = index {
            self.handle_commit(index);
        }
        for request in batch.requests {
            match index {
                Some(index) => self.read_when_applied(request, index),
                None => self.reply(request, Outcome::NotLeader(None)),
            }
        }
    }

    /// Appends a no-op with the current timestamp, for a read that cannot determine whether a key has expired (rule 11).
    /// Appends nothing if an uncommitted entry already has that timestamp.
    pub(super) fn advance_log_time(&mut self, request: RequestId) {
        let time_ms = self.entry_time_ms();
        if !self.is_leader() {
            return self.reply(request, Outcome::NotLeader(self.follower_state.leader()));
        }
        if let Some(successor) = self.campaigning_successor() {
            return self.reply(request, Outcome::NotLeader(Some(successor)));
        }
        if let Err(rejection) = self.check_writable() {
            return self.reply(request, rejection);
        }
        if self.is_polling_clocks() {
            return self.reply(request, Outcome::Rejected(Rejection::Busy));
        }
        let last = self.log.last().index;
        // A sufficiently recent uncommitted entry serves all such reads.
        let is_new_enough = last > self.commit && self.log.last_time_ms() >= time_ms;
        let index = if is_new_enough {
            last
        } else {
            self.append(Content::NoOp).index
        };
        self.read_when_applied(request, index);
    }
}
