//! Elections: pre-votes, votes, and the conditions for granting a vote (rules 1, 2, 9).

use super::{Mutation, Replica, Role};
use crate::ring::effect::Effect;
use crate::ring::ids::{LogId, NodeId, Term};
use crate::ring::membership::Member;
use crate::ring::message::{Body, Message, ScrubSpan};
use crate::ring::trace::Event;
use trilith_store::sorted::SortedMap;

/// The minimum number of election timeouts between two fast retries after a split vote.
const FAST_RETRY_BACKOFF_TIMEOUTS: u64 = 8;

/// The votes that a candidate has received.
pub(super) struct VoteTally {
    pub is_pre_vote: bool,
    pub term: Term,
    /// The nodes that granted their vote, and whether each may have lost log entries (rule 9).
    granted: SortedMap<NodeId, bool>,
}

impl Replica {
    /// Starts the first election timeout.
    pub(super) fn start_election_timer(&mut self) {
        self.last_tick_ms = self.now.monotonic_ms;
        self.reset_election_timer();
        if self.state.term > 0 {
            // The previous process may have made a promise just before it ended.
            self.promise.renew(self.now.monotonic_ms, &self.options);
        }
        if self.log.configuration().has_one_member() {
            // No other node can be the leader.
            self.election_deadline_ms = self.now.monotonic_ms;
        }
    }

    /// Restarts the election timeout, which is shorter for the range's preferred leaders. It never ends before this
    /// replica's promise to its leader does.
    pub(super) fn reset_election_timer(&mut self) {
        let election_timeout_ms = self.options.election_timeout_ms;
        let rank = self.log.configuration().rank(self.me.node).unwrap_or(2) as u64;
        let timeout_ms = election_timeout_ms
            + self.rng.below(election_timeout_ms)
            + rank * election_timeout_ms / 4;
        self.election_deadline_ms = self.now.monotonic_ms + timeout_ms;
    }

    /// Extends the timeouts of failure detection. A leader waits `timeout_extension_ms` longer for its disk and for the
    /// nodes in `peers`. A follower extends its election timeout by the time that `peers` lists for its leader.
    pub fn set_timeout_extension(
        &mut self,
        timeout_extension_ms: u64,
        peers: &SortedMap<NodeId, u64>,
    ) {
        let Role::Leader(leadership) = &mut self.role else {
            let for_leader = self.leader().and_then(|leader| peers.get(&leader));
            self.timeout_extension_ms = for_leader.copied().unwrap_or(0);
            return;
        };
        self.timeout_extension_ms = timeout_extension_ms;
        for follower in leadership.followers.values_mut() {
            follower.timeout_extension_ms = peers
                .get(&follower.member.node)
                .map_or(0, |_| timeout_extension_ms);
        }
    }

    pub(super) fn on_election_timeout(&mut self) {
        self.reset_election_timer();
        self.follower_state.clear_leader();
        // Do not campaign while the last term or vote is still being persisted: on so slow a disk, a newer term would only
        // depose a leader that is elected in the meantime.
        let is_stored = self.appends.is_persisted(self.hard_state_append_seq);
        if self.may_campaign() && is_stored && self.is_leader_eligible() {
            self.campaign(true, false);
        } else {
            self.query_membership();
        }
    }

    /// Whether the replica's state and disk allow it to lead. A sole voter may lead despite a stalled disk, since there is
    /// no alternative.
    pub(super) fn is_leader_eligible(&self) -> bool {
        !self.state.has_diverged
            && !self.is_read_only
            && (!self.disk.is_stalled || self.is_sole_voter())
    }

    /// Whether this replica is a voter in the latest or the committed configuration. Until its removal is committed, the
    /// replica may be the only one whose log is recent enough to win an election.
    pub(super) fn may_campaign(&self) -> bool {
        let (_, committed) = self.log.configuration_at(self.commit);
        self.log.configuration().is_voter(self.me.node) || committed.is_voter(self.me.node)
    }

    /// Probes the other members to check whether this replica, which has no leader and cannot campaign, is still a member.
    fn query_membership(&mut self) {
        let mut members = self.log.configuration().members();
        members.extend(self.follower_state.last_leader());
        for member in members {
            if member.node != self.me.node {
                self.send(member, Body::Probe { forwarded: false });
            }
        }
    }

    pub(super) fn campaign(&mut self, is_pre_vote: bool, handover: bool) {
        let term = self.state.term + 1;
        self.role = Role::Candidate(VoteTally {
            is_pre_vote,
            term,
            granted: SortedMap::new(),
        });
        let last = self.log.last();
        let body = if is_pre_vote {
            self.trace(|| Event::PreVote { term });
            Body::PreVote { last }
        } else {
            self.trace(|| Event::Campaign { term });
            self.set_vote(term, Some(self.me.node));
            // The match index and heartbeat round of the previous term are invalid in this one, whichever replica wins.
            self.follower_state.begin_term();
            self.record_hard_state();
            Body::Vote { last, handover }
        };
        for member in self.log.configuration().members() {
            let is_voter = self.log.configuration().is_voter(member.node);
            if member.node == self.me.node || !is_voter {
                continue;
            }
            if is_pre_vote {
                // A pre-vote does not depend on any unpersisted state.
                self.send_message(Message {
                    range: self.id,
                    from: self.me,
                    to: member,
                    term,
                    body: body.clone(),
                });
            } else {
                self.send(member, body.clone());
            }
        }
        if is_pre_vote {
            let may_have_lost_entries = self.counts_as_lossy();
            self.count_vote(self.me.node, may_have_lost_entries);
        } else if self.has_mutation(Mutation::CountUnsynced) {
            self.count_own_vote();
        }
    }

    /// Becomes a candidate in the current term, in which this replica has already voted for itself.
    pub(super) fn become_candidate(&mut self) {
        self.role = Role::Candidate(VoteTally {
            is_pre_vote: false,
            term: self.state.term,
            granted: SortedMap::new(),
        });
        self.reset_election_timer();
    }

    /// Counts the candidate's own vote, which like any other vote must be synced first.
    pub(super) fn count_own_vote(&mut self) {
        let is_stored = self.is_hard_state_durable();
        let may_have_lost_entries = self.counts_as_lossy();
        if let Role::Candidate(tally) = &self.role
            && !tally.is_pre_vote
            && (is_stored || self.has_mutation(Mutation::CountUnsynced))
        {
            self.count_vote(self.me.node, may_have_lost_entries);
        }
    }

    fn counts_as_lossy(&self) -> bool {
        self.state.may_have_lost_entries && !self.has_mutation(Mutation::IgnorePossibleLoss)
    }

    pub(super) fn handle_vote_request(
        &mut self,
        message: &Message,
        last: LogId,
        is_pre_vote: bool,
        handover: bool,
    ) {
        let term = message.term;
        if term < self.state.term {
            return self.send_vote_response(message.from, term, is_pre_vote, false);
        }
        if handover && term > self.state.term {
            self.promise.release();
        }
        if !handover && (self.has_live_leader() || self.promise.is_binding(self.now.monotonic_ms)) {
            // Neither respond nor adopt the term, so that the candidate cannot disrupt the leader.
            return;
        }
        // A replica whose state has diverged skips the log comparison. Its vote counts only in a unanimous election
        // (rule 9).
        let may_win = self.state.has_diverged || last >= self.log.last();
        if is_pre_vote {
            let granted = may_win && term > self.state.term && !self.is_read_only;
            return self.send_vote_response(message.from, term, true, granted);
        }
        if self.is_read_only {
            // Do not grant a vote that cannot be persisted. Do not adopt the term either: the candidate may never be
            // elected.
            return;
        }
        if term > self.state.term {
            self.enter_term(term);
        }
        let may_vote = self.state.vote.is_none_or(|vote| vote == message.from.node);
        let granted = may_vote && may_win && !self.is_leader();
        if granted && self.state.vote.is_none() {
            self.set_vote(term, Some(message.from.node));
            self.record_hard_state();
            self.reset_election_timer();
            self.trace(|| Event::Voted {
                term,
                candidate: message.from.node,
            });
        }
        self.send_vote_response(message.from, term, false, granted);
    }

    /// Whether the range has a live leader that an election should not disrupt.
    pub(super) fn has_live_leader(&self) -> bool {
        let Role::Leader(leadership) = &self.role else {
            let (now_ms, timeout_ms) = (self.now.monotonic_ms, self.options.election_timeout_ms);
            return self
                .follower_state
                .has_seen_leader_within(now_ms, timeout_ms);
        };
        self.is_quorum_active(leadership)
    }

    fn send_vote_response(&mut self, to: Member, term: Term, is_pre_vote: bool, granted: bool) {
        let response = Body::VoteResponse {
            request_term: term,
            is_pre_vote,
            granted,
            may_have_lost_entries: self.counts_as_lossy() || self.state.has_diverged,
        };
        self.send(to, response);
    }

    pub(super) fn handle_vote_response(
        &mut self,
        from: Member,
        term: Term,
        is_pre_vote: bool,
        granted: bool,
        may_have_lost_entries: bool,
    ) {
        let Role::Candidate(tally) = &self.role else {
            return;
        };
        if tally.is_pre_vote != is_pre_vote || tally.term != term {
            return;
        }
        if granted {
            self.count_vote(from.node, may_have_lost_entries);
        } else if !is_pre_vote {
            self.schedule_fast_retry();
        }
    }

    /// Schedules a fast retry after a split vote: candidates retry one after another in order of preference, without waiting
    /// for a full election timeout. Fast retries then back off: if persisting a vote takes longer than the gap between two
    /// candidates, the retries might never elect a leader.
    fn schedule_fast_retry(&mut self) {
        let now_ms = self.now.monotonic_ms;
        if now_ms < self.next_fast_retry_ms {
            return;
        }
        let election_timeout_ms = self.options.election_timeout_ms;
        self.next_fast_retry_ms = now_ms + FAST_RETRY_BACKOFF_TIMEOUTS * election_timeout_ms;
        let rank = self.log.configuration().rank(self.me.node).unwrap_or(2) as u64;
        let delay_ms = rank * election_timeout_ms / 4 + self.rng.below(election_timeout_ms / 8);
        self.election_deadline_ms = self.election_deadline_ms.min(now_ms + delay_ms);
    }

    fn count_vote(&mut self, voter: NodeId, may_have_lost_entries: bool) {
        let Role::Candidate(tally) = &mut self.role else {
            return;
        };
        tally.granted.insert(voter, may_have_lost_entries);
        let (granted, is_pre_vote) = (&tally.granted, tally.is_pre_vote);
        let configuration = self.log.configuration();
        let has_intact_vote = |member: Member| granted.get(&member.node) == Some(&false);
        let has_vote = |member: Member| granted.contains_key(&member.node);
        let by_majority = self.options.has_mutation(Mutation::ElectByMajority)
            && configuration.has_majority(has_intact_vote);
        let by_quorum = configuration.has_election_quorum(has_intact_vote) || by_majority;
        // A unanimous vote counts even with replicas that may have lost entries: no other replica can have those entries.
        let by_all = configuration.is_unanimous(has_vote);
        if !by_quorum && !by_all {
            return;
        }
        if is_pre_vote {
            self.campaign(false, false);
        } else {
            self.become_leader(!by_quorum);
        }
    }

    /// Enters a newer term, as a follower without a leader.
    pub(super) fn enter_term(&mut self, term: Term) {
        debug_assert!(term > self.state.term);
        self.step_down("a newer term has begun");
        self.set_vote(term, None);
        self.record_hard_state();
        self.role = Role::Follower;
        self.follower_state.begin_term();
    }

    pub(super) fn handle_message(&mut self, message: Message) {
        let is_for_this_node = message.to.node == self.me.node && message.range == self.id;
        let is_for_me = message.to == self.me || self.has_mutation(Mutation::IgnoreIncarnation);
        if is_for_this_node && message.to.incarnation > self.me.incarnation && !is_for_me {
            // A leader has added this node to the range again, so this older replica's removal is final.
            return self.destroy();
        }
        if is_for_this_node
            && message.to.incarnation < self.me.incarnation
            && let Some(response) = message.response_if_destroyed()
        {
            return self.send_message(response);
        }
        if !is_for_this_node || !is_for_me {
            return;
        }
        let is_request = matches!(
            message.body,
            Body::PreVote { .. }
                | Body::Vote { .. }
                | Body::Probe { .. }
                | Body::ReadIndexRequest { .. }
                | Body::ConfirmingIndexRequest { .. }
        );
        if let Some(at) = self.removal_entry_id(message.from) {
            // The sender was removed, but may not have been notified. Its messages are ignored.
            if is_request {
                self.send(message.from, Body::Removed { at });
            }
            // A removed leader's last message transfers its leadership. Accept it, as campaigning is always safe.
            if matches!(message.body, Body::Handover) && message.term == self.state.term {
                self.defer_until_writable(message);
            }
            return;
        }
        if is_request {
            self.forward_non_member_probe(&message);
        }
        match &message.body {
            Body::PreVote { last } => {
                return self.handle_vote_request(&message, *last, true, false);
            }
            Body::Vote { handover: true, .. } if message.term > self.state.term => {
                return self.defer_until_writable(message);
            }
            Body::Vote { last, handover } => {
                return self.handle_vote_request(&message, *last, false, *handover);
            }
            Body::Probe { .. } => return,
            Body::Removed { at } => return self.handle_removal_notice(*at),
            Body::Destroyed => return self.handle_destroyed_learner(message.from),
            _ => {}
        }
        if message.term > self.state.term {
            if self.ignores_newer_term(&message) {
                return self.record_newer_term(&message);
            }
            self.enter_term(message.term);
        }
        // A voter whose term is behind may still grant a pre-vote.
        let is_vote_response = matches!(message.body, Body::VoteResponse { .. });
        if message.term < self.state.term && !is_vote_response {
            return self.respond_to_stale(&message);
        }
        self.handle_in_current_term(message);
    }

    /// Notifies a stale leader of the newer term, unless this replica cannot currently persist that term. In that case the
    /// leader would step down without a successor.
    fn respond_to_stale(&mut self, message: &Message) {
        if self.is_read_only && !self.is_hard_state_durable() {
            return;
        }
        if message.body.is_from_leader() {
            let report = Body::Report(self.build_report(0, None));
            self.send(message.from, report);
        }
        if let Body::ReadIndexRequest { token, .. } | Body::ConfirmingIndexRequest { token, .. } =
            message.body
        {
            self.send(message.from, Body::ReadIndexResponse { token, index: None });
        }
    }

    fn handle_in_current_term(&mut self, message: Message) {
        let from = message.from;
        match message.body {
            Body::VoteResponse {
                request_term,
                is_pre_vote,
                granted,
                may_have_lost_entries,
            } => self.handle_vote_response(
                from,
                request_term,
                is_pre_vote,
                granted,
                may_have_lost_entries,
            ),
            Body::Append(append) => self.handle_append(from, append),
            Body::Report(report) => self.handle_report(from, &report),
            Body::SnapshotPart(part) => self.handle_snapshot_part(from, *part),
            Body::PartStored { id, next } => self.handle_snapshot_part_ack(from, id, next),
            Body::Handover => self.defer_until_writable(message),
            Body::HandoverDeclined => self.handle_handover_declined(from.node),
            Body::ReadIndexRequest {
                token,
                min_replicas,
            } => self.handle_read_index_request(from, token, min_replicas, false),
            Body::ConfirmingIndexRequest {
                token,
                min_replicas,
            } => self.handle_read_index_request(from, token, min_replicas, true),
            Body::Committed { upto } => self.handle_commit(upto),
            Body::ReadIndexResponse { token, index } => self.handle_read_index(token, index),
            Body::Scrub { at } => self.handle_scrub_request(at, ScrubSpan::ALL),
            Body::ScrubSpan { at, span } => self.handle_scrub_request(at, span),
            Body::ScrubResponse { at, digest } => self.handle_digest(from, at, digest),
            Body::Replace { at } => self.handle_scrub_mismatch(at),
            Body::Clock { time_ms, last } => self.handle_clock_report(time_ms, last),
            Body::PreVote { .. }
            | Body::Vote { .. }
            | Body::Probe { .. }
            | Body::Removed { .. }
            | Body::Destroyed => {}
        }
    }

    /// Returns the id of the committed configuration that has removed `member`, if any.
    fn removal_entry_id(&self, member: Member) -> Option<LogId> {
        if self.has_mutation(Mutation::IgnoreIncarnation) {
            return None;
        }
        if self.log.configuration().member(member.node) == Some(member) {
            return None;
        }
        (self.failover_safe_configuration_id()).filter(|&at| member.incarnation < at)
    }

    fn handle_removal_notice(&mut self, at: LogId) {
        let configured_at = self.log.config_index();
        let term = self.log.term_at(configured_at);
        let own = LogId {
            term: term.unwrap_or(self.log.base().term),
            index: configured_at,
        };
        let is_newer = own > at && self.log.configuration().member(self.me.node) == Some(self.me);
        if self.me.incarnation < at && !is_newer {
            self.destroy();
        }
    }

    /// Destroys this replica, which is no longer a member.
    pub(super) fn destroy(&mut self) {
        self.step_down("it is no longer a member");
        self.abandon_undecided();
        self.reads.reject_all(&mut self.out);
        self.emit_records();
        self.trace(|| Event::Destroyed);
        self.out.push(Effect::Destroy);
        self.is_terminated = true;
    }
}
