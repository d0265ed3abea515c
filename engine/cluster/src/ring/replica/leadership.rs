//! What a leader keeps while it leads, and how it steps down (rules 6, 7).

use std::collections::VecDeque;

use super::catch_up::Unapplied;
use super::fence::Fence;
use super::handover::{Handover, Standing};
use super::reads::Rounds;
use super::scrub::Findings;
use super::snapshots::Outgoing;
use super::voter_clocks::{FollowerClock, VoterClocks};
use super::writes::Writes;
use super::{Mutation, Replica, Role};
use crate::ring::effect::{Effect, Outcome};
use crate::ring::entry::Content;
use crate::ring::ids::{Index, NodeId, RequestId};
use crate::ring::membership::Member;
use crate::ring::message::Body;
use crate::ring::trace::Event;
use trilith_store::sorted::SortedMap;

/// The state of a leader.
pub(super) struct Leadership {
    pub since_ms: u64,
    /// The empty entry that began its term. Until that is committed, nothing is read strongly or changed (rule 3).
    pub began_at: Index,
    pub followers: SortedMap<NodeId, Follower>,
    pub clocks: VoterClocks,
    /// Whether it has set the range's clock. Until then its entries repeat the time of the last one.
    pub has_set_clock: bool,
    pub writes: Writes,
    pub fence: Option<Fence>,
    pub rounds: Rounds,
    pub next_heartbeat_ms: u64,
    pub next_look_ms: u64,
    /// The configuration entry that is under way, and the request that waits for it.
    pub change: Option<(Index, RequestId)>,
    pub handover: Option<Handover>,
    /// Whether a handover has begun in this term.
    pub has_offered: bool,
    pub findings: Option<Findings>,
    /// Members that a committed change has left out, and how often they are still to be told.
    pub leaving: Vec<(Member, u32)>,
    /// Since when this leader is no longer a member itself, and only answers pending requests.
    pub out_since_ms: Option<u64>,
}

/// What the leader knows of a follower.
pub(super) struct Follower {
    pub member: Member,
    /// The last entry that it has stored.
    pub stored: Index,
    /// The newest round when that was reported. Its answers to later rounds must not have less.
    pub stored_in: u64,
    /// The entry to send next.
    pub next: Index,
    /// The last entry of each message that is under way.
    pub inflight: VecDeque<Index>,
    pub unapplied: Unapplied,
    /// The entry that is being read from the store's log for it.
    pub reading: Option<Index>,
    /// The commit index that it was last sent.
    pub told_commit: Index,
    /// Heartbeats without progress.
    pub stalled: u32,
    /// Heartbeats that do not count as such, because a large entry is on its way.
    pub grace: usize,
    pub pace: Pace,
    /// It was sent a snapshot and has not caught up since: entries after the snapshot are kept for it.
    pub catches_up: bool,
    /// When it was last sent entries or a heartbeat.
    pub told_ms: u64,
    /// When it was last heard in this term.
    pub heard_ms: Option<u64>,
    /// How much longer than usual it may be silent while a large value is in transit.
    pub slack_ms: u64,
    /// When it last sent a message of a newer term, which this leader cannot store.
    pub ahead_ms: Option<u64>,
    /// The newest round that it has answered.
    pub round: u64,
    pub applied: Index,
    /// Set while it may have forgotten entries.
    pub nonce: Option<u64>,
    /// Its store accepts no writes at present.
    pub is_read_only: bool,
    /// It has declined a handover in this term.
    pub has_declined: bool,
    pub standing: Standing,
    /// The newest round in which it reported a nonce.
    pub forgot_in: u64,
    /// The last nonce that was answered, and the log's last index at that time.
    pub answered: Option<(u64, Index)>,
    /// Its clock minus this node's, in milliseconds.
    pub skew_ms: i64,
    pub clock: FollowerClock,
}

/// How a follower is sent entries.
pub(super) enum Pace {
    /// One message at a time, until it is known where the logs agree.
    Probe {
        sent: bool,
    },
    Stream,
    Snapshot(Box<Outgoing>),
}

impl Follower {
    pub(super) fn new(member: Member, next: Index) -> Self {
        Self {
            member,
            stored: 0,
            stored_in: 0,
            next,
            inflight: VecDeque::new(),
            unapplied: Unapplied::default(),
            reading: None,
            told_commit: 0,
            stalled: 0,
            grace: 0,
            pace: Pace::Probe { sent: false },
            catches_up: false,
            told_ms: 0,
            heard_ms: None,
            slack_ms: 0,
            ahead_ms: None,
            round: 0,
            applied: 0,
            nonce: None,
            is_read_only: false,
            has_declined: false,
            standing: Standing::Fit,
            forgot_in: 0,
            answered: None,
            skew_ms: 0,
            clock: FollowerClock::default(),
        }
    }

    /// The last entry that counts as stored by it: none while it may have forgotten entries.
    pub(super) fn counted(&self) -> Index {
        if self.nonce.is_some() { 0 } else { self.stored }
    }
}

impl Replica {
    pub(super) fn begin_leading(&mut self, by_flagged: bool) {
        let last = self.log.last();
        let term = self.state.term;
        if self.state.amnesiac {
            // Of all voters it has the most entries: what no replica remembers is lost, and reported.
            self.state.amnesiac = false;
            self.record_state();
        }
        self.trace(|| Event::Elected {
            term,
            last,
            by_flagged,
        });
        let now_ms = self.now.monotonic_ms;
        let recovered = self.recovering.take();
        let change = recovered.map(|request| (self.log.configured_at(), request));
        self.role = Role::Leader(Box::new(Leadership {
            since_ms: now_ms,
            began_at: last.index + 1,
            followers: SortedMap::new(),
            clocks: VoterClocks::polling(now_ms + self.options.election_ms),
            has_set_clock: false,
            writes: Writes::default(),
            fence: None,
            rounds: Rounds::default(),
            next_heartbeat_ms: now_ms,
            next_look_ms: now_ms + 1000,
            change,
            handover: None,
            has_offered: false,
            findings: None,
            leaving: Vec::new(),
            out_since_ms: None,
        }));
        self.discard_chunks();
        self.following = super::Following::new(None);
        // Without reports from the leaders since, what this replica knows of the clock is out of date.
        self.clock = self.clock.filter(|_| self.shares_clock());
        self.adopt_members();
        self.review_clocks();
        self.append(Content::Empty);
        self.heartbeat();
        self.answer_own();
    }

    /// Keeps a [`Follower`] for every other member, and for no other node.
    pub(super) fn adopt_members(&mut self) {
        let next = self.log.last().index + 1;
        let me = self.me.node;
        let members = self.log.configuration().members();
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let gone = leadership
            .followers
            .extract_if(|_, follower| !members.contains(&follower.member));
        for (_, follower) in gone {
            if let Pace::Snapshot(outgoing) = follower.pace {
                self.out.push(Effect::SnapshotClose { id: outgoing.id });
            }
        }
        for member in members {
            if member.node != me {
                let fresh = || Follower::new(member, next);
                leadership
                    .followers
                    .entry(member.node)
                    .or_insert_with(fresh);
            }
        }
    }

    pub(super) fn tick_leader(&mut self) {
        let now_ms = self.now.monotonic_ms;
        let election_ms = self.options.election_ms;
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let stays = self.breaks(Mutation::NeverStepDown) || self.stood_still;
        // A replica that votes alone stays: no other could take over, and pending requests would be answered as
        // unknown.
        let is_hanging = self.has_append_older_than(self.options.append_ms + self.slack_ms);
        if is_hanging && !self.votes_alone() && !self.stays_read_only() && !stays {
            return self.resign("its own append is outstanding");
        }
        // No replica follows a removed leader. All that it has accepted is committed, and answered once it is applied.
        let is_out = leadership.out_since_ms.is_some();
        let is_new = now_ms < leadership.since_ms + election_ms;
        if !is_new && !is_out && !self.is_confirmed(leadership) && !stays {
            return self.resign("too few follow it");
        }
        if self.stood_still {
            self.heartbeat();
        } else if now_ms >= leadership.next_heartbeat_ms {
            self.regular_heartbeat();
        }
        self.review_clocks();
        self.call_off_handover();
        self.leave_when_done();
        self.judge_copies();
        self.look_around();
    }

    /// Whether no other node votes in this range.
    pub fn votes_alone(&self) -> bool {
        self.log.configuration().is_alone(self.me)
    }

    /// Whether enough replicas have lately followed this leader for there to be no other.
    pub(super) fn is_confirmed(&self, leadership: &Leadership) -> bool {
        let since_ms = self
            .now
            .monotonic_ms
            .saturating_sub(self.options.election_ms);
        let follows = |member: Member| {
            member.node == self.me.node
                || leadership
                    .followers
                    .get(&member.node)
                    .is_some_and(|follower| {
                        follower.member == member
                            && follower.heard_ms.unwrap_or(leadership.since_ms) + follower.slack_ms
                                >= since_ms
                    })
        };
        self.log.configuration().confirms(0, follows)
    }

    /// Steps down, if this is the leader. The next leader's log tells what becomes of pending writes.
    pub(super) fn resign(&mut self, why: &'static str) {
        if self.is_leader() && !self.log.configuration().writes_survive() {
            self.unsecured_from = self.unsecured_from.min(self.secured() + 1);
        }
        let role = std::mem::replace(&mut self.role, Role::Follower);
        self.following.lose_leader();
        self.await_leader();
        if let Some(request) = self.recovering.take() {
            self.reply(request, Outcome::Unknown);
        }
        let Role::Leader(leadership) = role else {
            return;
        };
        let term = self.state.term;
        self.trace(|| Event::SteppedDown { term, why });
        // A follower does not campaign in the same term again; what this replica verified was about another leader's
        // log.
        self.following.begin_term();
        self.leave_undecided(leadership.writes);
        if let Some(fence) = leadership.fence {
            self.release(fence);
        }
        if let Some((_, request)) = leadership.change {
            self.reply(request, Outcome::Unknown);
        }
        // A read has changed nothing: the client may send it to another node.
        for request in leadership.rounds.requests() {
            self.reply(request, Outcome::NotLeader(None));
        }
        for (to, token) in leadership.rounds.askers() {
            self.send(to, Body::ReadIndex { token, index: None });
        }
        for follower in leadership.followers.into_values() {
            if let Pace::Snapshot(outgoing) = follower.pace {
                self.out.push(Effect::SnapshotClose { id: outgoing.id });
            }
        }
    }
}
