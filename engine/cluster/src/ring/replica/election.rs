//! Elections: pre-vote, vote, and when a replica grants its vote (rules 1, 2, 9).

use super::{Mutation, Replica, Role};
use crate::ring::effect::Effect;
use crate::ring::ids::{LogId, NodeId, Term};
use crate::ring::membership::Member;
use crate::ring::message::{Body, Message, ScrubSpan};
use crate::ring::trace::Event;
use trilith_store::sorted::SortedMap;

/// Election timeouts after which candidates that split the votes may take turns again.
const TURNS_EVERY: u64 = 8;

/// The votes that a candidate has received.
pub(super) struct Ballots {
    /// Whether these answer a pre-vote.
    pub pre: bool,
    pub term: Term,
    /// The nodes that granted their vote, and whether that vote is flagged.
    granted: SortedMap<NodeId, bool>,
}

impl Replica {
    /// Starts the first election timeout.
    pub(super) fn begin_waiting(&mut self) {
        self.ticked_ms = self.now.monotonic_ms;
        self.await_leader();
        if self.log.configuration().has_one_member() {
            // No other node can be the leader.
            self.election_due_ms = self.now.monotonic_ms;
        }
    }

    /// Restarts the election timeout, which is shorter for nodes that placement prefers.
    pub(super) fn await_leader(&mut self) {
        let election_ms = self.options.election_ms;
        let rank = self.log.configuration().rank(self.me.node).unwrap_or(2) as u64;
        let patience_ms = election_ms + self.random.below(election_ms) + rank * election_ms / 4;
        self.election_due_ms = self.now.monotonic_ms + patience_ms;
    }

    /// Extends the timeouts that detect failures. A leader waits `slack_ms` longer for its disk and for the nodes in
    /// `peers`. A follower waits for its leader as much longer as `peers` says.
    pub fn set_slack(&mut self, slack_ms: u64, peers: &SortedMap<NodeId, u64>) {
        let Role::Leader(leadership) = &mut self.role else {
            let for_leader = self.leader().and_then(|leader| peers.get(&leader));
            self.slack_ms = for_leader.copied().unwrap_or(0);
            return;
        };
        self.slack_ms = slack_ms;
        for follower in leadership.followers.values_mut() {
            follower.slack_ms = peers.get(&follower.member.node).map_or(0, |_| slack_ms);
        }
    }

    pub(super) fn election_is_due(&mut self) {
        self.await_leader();
        self.following.lose_leader();
        // If the disk is still storing this replica's last term or vote, it is too slow for another: a newer term would
        // only unseat a leader that is elected meanwhile.
        let is_stored = self.appends.has_settled(self.state_append);
        if self.may_campaign() && is_stored && self.is_fit_to_lead() {
            self.campaign(true, false);
        } else {
            self.probe();
        }
    }

    /// Whether its state and its disk allow it to lead. A sole voter has no fitter rival to wait for.
    pub(super) fn is_fit_to_lead(&self) -> bool {
        !self.state.void && !self.is_read_only && (!self.disk.is_stalled || self.votes_alone())
    }

    /// Whether this replica votes, or does by the committed configuration: until the one that leaves it out is
    /// committed, its log may be the only one that the other replicas can follow.
    pub(super) fn may_campaign(&self) -> bool {
        let (_, committed) = self.log.configuration_at(self.commit);
        self.log.configuration().is_voter(self.me.node) || committed.is_voter(self.me.node)
    }

    /// Asks the other members whether this replica is still one: it hears no leader and cannot campaign.
    fn probe(&mut self) {
        let mut members = self.log.configuration().members();
        members.extend(self.following.known());
        for member in members {
            if member.node != self.me.node {
                self.send(member, Body::Probe { passed_on: false });
            }
        }
    }

    pub(super) fn campaign(&mut self, pre: bool, handover: bool) {
        let term = self.state.term + 1;
        self.role = Role::Candidate(Ballots {
            pre,
            term,
            granted: SortedMap::new(),
        });
        let last = self.log.last();
        let body = if pre {
            self.trace(|| Event::PreVote { term });
            Body::PreVote { last }
        } else {
            self.trace(|| Event::Campaign { term });
            self.set_vote(term, Some(self.me.node));
            // What was verified and confirmed in the last term says nothing in this one, whichever replica wins it.
            self.following.begin_term();
            self.record_state();
            Body::Vote { last, handover }
        };
        for member in self.log.configuration().members() {
            let is_voter = self.log.configuration().is_voter(member.node);
            if member.node == self.me.node || !is_voter {
                continue;
            }
            if pre {
                // A pre-vote depends on nothing that is still to be stored.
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
        if pre {
            let flagged = self.counts_as_flagged();
            self.count_ballot(self.me.node, flagged);
        } else if self.breaks(Mutation::CountUnsynced) {
            self.count_own_vote();
        }
    }

    /// Campaigns in the current term, for which this replica has voted for itself.
    pub(super) fn stand(&mut self) {
        self.role = Role::Candidate(Ballots {
            pre: false,
            term: self.state.term,
            granted: SortedMap::new(),
        });
        self.await_leader();
    }

    /// Counts the candidate's own vote once it is synced, like any other.
    pub(super) fn count_own_vote(&mut self) {
        let is_stored = self.is_state_stored();
        let flagged = self.counts_as_flagged();
        if let Role::Candidate(ballots) = &self.role
            && !ballots.pre
            && (is_stored || self.breaks(Mutation::CountUnsynced))
        {
            self.count_ballot(self.me.node, flagged);
        }
    }

    fn counts_as_flagged(&self) -> bool {
        self.state.amnesiac && !self.breaks(Mutation::ForgetAmnesia)
    }

    pub(super) fn take_vote_request(
        &mut self,
        message: &Message,
        last: LogId,
        pre: bool,
        handover: bool,
    ) {
        let asked = message.term;
        if asked < self.state.term {
            return self.answer_vote(message.from, asked, pre, false);
        }
        if !handover && self.hears_a_leader() {
            // Not answered, and the term is not entered: it must not spread.
            return;
        }
        // A void replica's log is no measure: it votes for the candidate that all others agree on (rule 9).
        let may_win = self.state.void || last >= self.log.last();
        if pre {
            let granted = may_win && asked > self.state.term && !self.is_read_only;
            return self.answer_vote(message.from, asked, true, granted);
        }
        if self.is_read_only {
            // A vote that cannot be stored is not given. Nor is the term entered: the candidate may never be elected.
            return;
        }
        if asked > self.state.term {
            self.enter_term(asked);
        }
        let free = self.state.vote.is_none_or(|vote| vote == message.from.node);
        let granted = free && may_win && !self.is_leader();
        if granted && self.state.vote.is_none() {
            self.set_vote(asked, Some(message.from.node));
            self.record_state();
            self.await_leader();
            self.trace(|| Event::Voted {
                term: asked,
                candidate: message.from.node,
            });
        }
        self.answer_vote(message.from, asked, false, granted);
    }

    /// Whether there is a leader that an election should not disturb.
    pub(super) fn hears_a_leader(&self) -> bool {
        let Role::Leader(leadership) = &self.role else {
            return self
                .following
                .heard_within(self.now.monotonic_ms, self.options.election_ms);
        };
        self.is_confirmed(leadership)
    }

    fn answer_vote(&mut self, to: Member, asked: Term, pre: bool, granted: bool) {
        let flagged = self.counts_as_flagged() || self.state.void;
        let ballot = Body::Ballot {
            asked,
            pre,
            granted,
            flagged,
        };
        self.send(to, ballot);
    }

    pub(super) fn take_ballot(
        &mut self,
        from: Member,
        asked: Term,
        pre: bool,
        granted: bool,
        flagged: bool,
    ) {
        let Role::Candidate(ballots) = &self.role else {
            return;
        };
        if ballots.pre != pre || ballots.term != asked {
            return;
        }
        if granted {
            self.count_ballot(from.node, flagged);
        } else if !pre {
            self.take_turns();
        }
    }

    /// Candidates that campaign at the same moment split the votes. They try again one after the other, in the order of
    /// preference, without waiting for a whole election timeout. If that does not help, disks may take longer to store
    /// a vote than it takes until the next candidate's turn: then it is not repeated for a while, or no candidate might
    /// ever be elected.
    fn take_turns(&mut self) {
        let now_ms = self.now.monotonic_ms;
        if now_ms < self.next_turns_ms {
            return;
        }
        let election_ms = self.options.election_ms;
        self.next_turns_ms = now_ms + TURNS_EVERY * election_ms;
        let rank = self.log.configuration().rank(self.me.node).unwrap_or(2) as u64;
        let turn_ms = rank * election_ms / 4 + self.random.below(election_ms / 8);
        self.election_due_ms = self.election_due_ms.min(now_ms + turn_ms);
    }

    fn count_ballot(&mut self, voter: NodeId, flagged: bool) {
        if let Role::Candidate(ballots) = &mut self.role {
            ballots.granted.insert(voter, flagged);
        }
        let Role::Candidate(ballots) = &self.role else {
            return;
        };
        let (granted, pre) = (&ballots.granted, ballots.pre);
        let configuration = self.log.configuration();
        let sound = |member: Member| granted.get(&member.node) == Some(&false);
        let any = |member: Member| granted.contains_key(&member.node);
        let by_majority = self.breaks(Mutation::ElectByMajority) && configuration.majority(sound);
        let by_sound = configuration.elects(sound) || by_majority;
        // No replica is left that could know of an entry that the voters have forgotten.
        let by_all = configuration.is_unanimous(any);
        if !by_sound && !by_all {
            return;
        }
        if pre {
            self.campaign(false, false);
        } else {
            self.begin_leading(!by_sound);
        }
    }

    /// Enters a newer term, as a follower without a leader.
    pub(super) fn enter_term(&mut self, term: Term) {
        debug_assert!(term > self.state.term);
        self.resign("a newer term has begun");
        self.set_vote(term, None);
        self.record_state();
        self.role = Role::Follower;
        self.following.begin_term();
    }

    pub(super) fn hear(&mut self, message: Message) {
        let is_mine = message.to.node == self.me.node && message.range == self.id;
        let is_for_me = message.to == self.me || self.breaks(Mutation::IgnoreIncarnation);
        if is_mine && message.to.incarnation > self.me.incarnation && !is_for_me {
            // The leader that added the addressed incarnation had seen this one removed for good.
            return self.destroy();
        }
        if is_mine
            && message.to.incarnation < self.me.incarnation
            && let Some(gone) = message.answer_of_one_gone()
        {
            return self.send_message(gone);
        }
        if !is_mine || !is_for_me {
            return;
        }
        let asks = matches!(
            message.body,
            Body::PreVote { .. }
                | Body::Vote { .. }
                | Body::Probe { .. }
                | Body::AskIndex { .. }
                | Body::ConfirmIndex { .. }
        );
        if let Some(at) = self.left_out(message.from) {
            // A removed incarnation: its messages do not count, but it may not know that it is removed.
            if asks {
                self.send(message.from, Body::Removed { at });
            }
            // A leader that leaves the range sends this last. To campaign is safe at any time.
            if matches!(message.body, Body::Handover) && message.term == self.state.term {
                self.prove_first(message);
            }
            return;
        }
        if asks {
            self.pass_on_strangers(&message);
        }
        match &message.body {
            Body::PreVote { last } => return self.take_vote_request(&message, *last, true, false),
            Body::Vote { handover: true, .. } if message.term > self.state.term => {
                return self.prove_first(message);
            }
            Body::Vote { last, handover } => {
                return self.take_vote_request(&message, *last, false, *handover);
            }
            Body::Probe { .. } => return,
            Body::Removed { at } => return self.take_removed(*at),
            Body::Gone => return self.take_gone(message.from),
            _ => {}
        }
        if message.term > self.state.term {
            if self.stays_in_term(&message) {
                return self.note_ahead(&message);
            }
            self.enter_term(message.term);
        }
        // A voter whose term is behind may still grant a pre-vote.
        let is_ballot = matches!(message.body, Body::Ballot { .. });
        if message.term < self.state.term && !is_ballot {
            return self.answer_stale(&message);
        }
        self.hear_in_term(message);
    }

    /// Tells a leader of an older term that there is a newer one; but not if the newer term cannot be stored here for
    /// now: the leader would step down without a successor.
    fn answer_stale(&mut self, message: &Message) {
        if self.is_read_only && !self.is_state_stored() {
            return;
        }
        if matches!(message.body, Body::Append(_) | Body::Chunk(_)) {
            let report = Body::Report(self.report(0, None));
            self.send(message.from, report);
        }
        if let Body::AskIndex { token, .. } | Body::ConfirmIndex { token, .. } = message.body {
            self.send(message.from, Body::ReadIndex { token, index: None });
        }
    }

    fn hear_in_term(&mut self, message: Message) {
        let from = message.from;
        match message.body {
            Body::Ballot {
                asked,
                pre,
                granted,
                flagged,
            } => self.take_ballot(from, asked, pre, granted, flagged),
            Body::Append(append) => self.take_append(from, append),
            Body::Report(report) => self.take_report(from, &report),
            Body::Chunk(chunk) => self.take_chunk(from, *chunk),
            Body::ChunkStored { id, next } => self.take_chunk_stored(from, id, next),
            Body::Handover => self.prove_first(message),
            Body::HandoverDeclined => self.take_declined(from.node),
            Body::AskIndex { token, at_least } => self.take_ask_index(from, token, at_least, false),
            Body::ConfirmIndex { token, at_least } => {
                self.take_ask_index(from, token, at_least, true)
            }
            Body::Committed { upto } => self.take_commit(upto),
            Body::ReadIndex { token, index } => self.take_read_index(token, index),
            Body::Scrub { at } => self.take_scrub(at, ScrubSpan::ALL),
            Body::ScrubSpan { at, span } => self.take_scrub(at, span),
            Body::Digested { at, digest } => self.take_digest(from, at, digest),
            Body::Replace { at } => self.take_replace(at),
            Body::Clock { time_ms, last } => self.take_clock(time_ms, last),
            Body::PreVote { .. }
            | Body::Vote { .. }
            | Body::Probe { .. }
            | Body::Removed { .. }
            | Body::Gone => {}
        }
    }

    /// The committed configuration that leaves this incarnation out, if there is one.
    fn left_out(&self, member: Member) -> Option<LogId> {
        if self.breaks(Mutation::IgnoreIncarnation) {
            return None;
        }
        let at = self.secured_configuration()?;
        let known = self.log.configuration().member(member.node);
        (known != Some(member) && member.incarnation < at).then_some(at)
    }

    fn take_removed(&mut self, at: LogId) {
        let configured_at = self.log.configured_at();
        let term = self.log.term_at(configured_at);
        let own = LogId {
            term: term.unwrap_or(self.log.before().term),
            index: configured_at,
        };
        let is_newer = own > at && self.log.configuration().member(self.me.node) == Some(self.me);
        if self.me.incarnation < at && !is_newer {
            self.destroy();
        }
    }

    /// Destroys this replica, which is no longer a member.
    pub(super) fn destroy(&mut self) {
        self.resign("it is no longer a member");
        self.give_up_undecided();
        self.reads.drop_all(&mut self.out);
        self.emit_records();
        self.trace(|| Event::Destroyed);
        self.out.push(Effect::Destroy);
        self.ended = true;
    }
}
