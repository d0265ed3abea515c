//! The leader's state, and the conditions under which it steps down (rules 6, 7).

use std::collections::VecDeque;

use super::catch_up::UnappliedWindow;
use super::handover::{Eligibility, Handover};
use super::reads::ReadRounds;
use super::scrub::ScrubDigests;
use super::snapshots::OutgoingSnapshot;
use super::voter_clocks::{FollowerClock, VoterClocks};
use super::write_pause::WritePause;
use super::writes::PendingWrites;
use super::{Mutation, Replica, Role};
use crate::ring::effect::{Effect, Outcome};
use crate::ring::entry::Content;
use crate::ring::ids::{Index, NodeId, RequestId};
use crate::ring::membership::Member;
use crate::ring::message::Body;
use crate::ring::trace::Event;
use trilith_store::sorted::SortedMap;

pub(super) struct Leadership {
    pub since_ms: u64,
    /// The index of the no-op entry that started the term. Strong reads and membership changes wait until it is committed
    /// (rule 3).
    pub term_start: Index,
    pub followers: SortedMap<NodeId, FollowerProgress>,
    pub clocks: VoterClocks,
    /// Whether the range's clock has been initialised. Until then, new entries repeat the previous entry's timestamp.
    pub is_clock_initialized: bool,
    pub writes: PendingWrites,
    pub write_pause: Option<WritePause>,
    pub read_rounds: ReadRounds,
    pub next_heartbeat_ms: u64,
    pub next_placement_check_ms: u64,
    /// The index of the uncommitted configuration entry, and the request that waits for it.
    pub change: Option<(Index, RequestId)>,
    pub handover: Option<Handover>,
    /// Whether a handover has been attempted in this term.
    pub has_tried_handover: bool,
    pub scrub_digests: Option<ScrubDigests>,
    /// The members that a change has removed, each with the number of removal notices still to be sent.
    pub removal_notices: Vec<(Member, u32)>,
    /// The time at which this leader's own removal was committed. From then on, the leader only completes pending requests.
    pub removed_since_ms: Option<u64>,
}

/// The leader's view of one follower's replication progress.
pub(super) struct FollowerProgress {
    pub member: Member,
    /// The index up to which the follower has durably stored the leader's log.
    pub stored: Index,
    /// The leader's heartbeat round when `stored` was reported. Responses to later rounds must not report a lower index.
    pub stored_round: u64,
    /// The index of the next entry to send.
    pub next: Index,
    /// The last index of each append message in flight.
    pub inflight: VecDeque<Index>,
    pub unapplied: UnappliedWindow,
    /// The first index of the WAL read in progress for this follower.
    pub pending_log_read: Option<Index>,
    /// The commit index last sent to the follower.
    pub sent_commit: Index,
    /// The number of heartbeats without progress.
    pub stalled_heartbeats: u32,
    /// The number of heartbeats that are exempt from `stalled_heartbeats`, because a large entry is in transit.
    pub grace_heartbeats: usize,
    pub mode: ReplicationMode,
    /// Whether the follower is still catching up after a snapshot. The entries after the snapshot are retained for it.
    pub is_catching_up: bool,
    /// The time of the last append message or heartbeat sent to the follower.
    pub last_sent_ms: u64,
    /// The time of the follower's last response in this term.
    pub last_seen_ms: Option<u64>,
    /// Extra time that the follower has to respond while a large value is in transit.
    pub timeout_extension_ms: u64,
    /// The time of the follower's last message from a newer term that this read-only leader cannot persist.
    pub newer_term_seen_ms: Option<u64>,
    /// The newest heartbeat round that the follower has acknowledged.
    pub round: u64,
    pub applied: Index,
    /// Set while the follower may have lost log entries: the number that the leader must echo to it (rule 9).
    pub nonce: Option<u64>,
    /// Whether the follower's store currently rejects writes.
    pub is_read_only: bool,
    /// Whether the follower has declined a handover in this term.
    pub has_declined_handover: bool,
    pub eligibility: Eligibility,
    /// The newest heartbeat round in which the follower reported that it may have lost log entries.
    pub last_lossy_round: u64,
    /// The last `nonce` that was echoed to the follower, and the log's last index at that time.
    pub nonce_echo: Option<(u64, Index)>,
    /// The follower's wall clock minus the leader's.
    pub skew_ms: i64,
    pub clock: FollowerClock,
}

/// The mode in which the leader replicates to a follower.
pub(super) enum ReplicationMode {
    /// The leader sends one message at a time, until it finds the index at which the logs match.
    Probe {
        sent: bool,
    },
    Stream,
    Snapshot(Box<OutgoingSnapshot>),
}

impl Leadership {
    /// The progress of `member`; `None` if the follower on its node is another incarnation.
    pub(super) fn progress(&self, member: Member) -> Option<&FollowerProgress> {
        let follower = self.followers.get(&member.node);
        follower.filter(|follower| follower.member == member)
    }
}

impl FollowerProgress {
    pub(super) fn new(member: Member, next: Index) -> Self {
        Self {
            member,
            stored: 0,
            stored_round: 0,
            next,
            inflight: VecDeque::new(),
            unapplied: UnappliedWindow::default(),
            pending_log_read: None,
            sent_commit: 0,
            stalled_heartbeats: 0,
            grace_heartbeats: 0,
            mode: ReplicationMode::Probe { sent: false },
            is_catching_up: false,
            last_sent_ms: 0,
            last_seen_ms: None,
            timeout_extension_ms: 0,
            newer_term_seen_ms: None,
            round: 0,
            applied: 0,
            nonce: None,
            is_read_only: false,
            has_declined_handover: false,
            eligibility: Eligibility::Eligible,
            last_lossy_round: 0,
            nonce_echo: None,
            skew_ms: 0,
            clock: FollowerClock::default(),
        }
    }

    /// Whether the follower is neither lossy nor read-only, so that it can count towards the quorums of new entries.
    pub(super) fn can_acknowledge(&self) -> bool {
        self.nonce.is_none() && !self.is_read_only
    }

    /// The index that counts towards quorums: `stored`, or 0 while the follower may have lost entries.
    pub(super) fn quorum_index(&self) -> Index {
        if self.nonce.is_some() { 0 } else { self.stored }
    }
}

impl Replica {
    pub(super) fn become_leader(&mut self, by_lossy_votes: bool) {
        let last = self.log.last();
        let term = self.state.term;
        if self.state.may_have_lost_entries {
            // This lossy replica has the most up-to-date log of all voters, so it counts towards quorums again. Entries that
            // no replica has are lost; the `Elected` event reports the possible loss.
            self.state.may_have_lost_entries = false;
            self.record_hard_state();
        }
        self.trace(|| Event::Elected {
            term,
            last,
            by_lossy_votes,
        });
        let now_ms = self.now.monotonic_ms;
        let recovered = self.recovery_request.take();
        let change = recovered.map(|request| (self.log.config_index(), request));
        self.role = Role::Leader(Box::new(Leadership {
            since_ms: now_ms,
            term_start: last.index + 1,
            followers: SortedMap::new(),
            clocks: VoterClocks::polling(now_ms + self.options.election_timeout_ms),
            is_clock_initialized: false,
            writes: PendingWrites::default(),
            write_pause: None,
            read_rounds: ReadRounds::new(&self.options),
            next_heartbeat_ms: now_ms,
            next_placement_check_ms: now_ms + 1000,
            change,
            handover: None,
            has_tried_handover: false,
            scrub_digests: None,
            removal_notices: Vec::new(),
            removed_since_ms: None,
        }));
        self.discard_parts();
        self.follower_state = super::FollowerState::new(None);
        // If the range's clock is not replicated, the local value is stale: it dates from when this replica last led.
        self.clock = self.clock.filter(|_| self.is_clock_replicated());
        self.update_followers();
        self.update_majority_time();
        self.append(Content::NoOp);
        self.heartbeat();
        self.resume_reads_as_leader();
    }

    /// Keeps a [`FollowerProgress`] for exactly the other members of the configuration.
    pub(super) fn update_followers(&mut self) {
        let next = self.log.last().index + 1;
        let me = self.me.node;
        let members = self.log.configuration().members();
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let followers = &mut leadership.followers;
        let removed = followers.extract_if(|_, follower| !members.contains(&follower.member));
        for (_, follower) in removed {
            if let ReplicationMode::Snapshot(outgoing) = follower.mode {
                self.out.push(Effect::SnapshotClose { id: outgoing.id });
            }
        }
        for member in members {
            if member.node != me {
                let fresh = || FollowerProgress::new(member, next);
                followers.entry(member.node).or_insert_with(fresh);
            }
        }
    }

    pub(super) fn tick_leader(&mut self) {
        let now_ms = self.now.monotonic_ms;
        let election_timeout_ms = self.options.election_timeout_ms;
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let skips_step_down = self.has_mutation(Mutation::NeverStepDown) || self.was_paused;
        // A sole voter remains leader: no other replica could take over, and pending requests would get an unknown outcome.
        let is_hanging =
            self.has_append_older_than(self.options.append_timeout_ms + self.timeout_extension_ms);
        if is_hanging && !self.is_sole_voter() && !self.is_read_only_leader() && !skips_step_down {
            return self.step_down("its own append is outstanding");
        }
        // A removed leader has no followers. All its accepted writes are committed, and get their replies once applied.
        let is_removed = leadership.removed_since_ms.is_some();
        let is_new = now_ms < leadership.since_ms + election_timeout_ms;
        if !is_new && !is_removed && !self.is_quorum_active(leadership) && !skips_step_down {
            return self.step_down("too few follow it");
        }
        if self.was_paused {
            self.heartbeat();
        } else if now_ms >= leadership.next_heartbeat_ms {
            self.send_periodic_heartbeat();
        }
        self.update_majority_time();
        self.expire_handover();
        self.leave_when_drained();
        self.compare_digests();
        self.check_leader_placement();
    }

    /// Whether no other node votes in this range.
    pub fn is_sole_voter(&self) -> bool {
        self.log.configuration().is_sole_voter(self.me)
    }

    /// Whether enough replicas have responded within the election timeout to rule out another leader.
    pub(super) fn is_quorum_active(&self, leadership: &Leadership) -> bool {
        let cutoff_ms = self.liveness_cutoff_ms();
        let is_recent = |follower: &FollowerProgress| {
            follower.last_seen_ms.unwrap_or(leadership.since_ms) + follower.timeout_extension_ms
                >= cutoff_ms
        };
        let follows = |member: Member| {
            member.node == self.me.node || leadership.progress(member).is_some_and(is_recent)
        };
        self.log
            .configuration()
            .has_leadership_confirmation_quorum(0, follows)
    }

    /// Steps down, if this is the leader. The next leader's log determines the outcome of pending writes.
    pub(super) fn step_down(&mut self, reason: &'static str) {
        if self.is_leader() && !self.log.configuration().writes_survive_failover() {
            self.first_at_risk_index = self.first_at_risk_index.min(self.failover_safe_index() + 1);
        }
        let role = std::mem::replace(&mut self.role, Role::Follower);
        self.follower_state.clear_leader();
        self.reset_election_timer();
        if let Some(request) = self.recovery_request.take() {
            self.reply(request, Outcome::Unknown);
        }
        let Role::Leader(leadership) = role else {
            return;
        };
        let term = self.state.term;
        self.trace(|| Event::SteppedDown { term, reason });
        // A follower does not campaign in the same term again. Any matched index referred to another leader's log.
        self.follower_state.begin_term();
        self.track_undecided(leadership.writes);
        if let Some(pause) = leadership.write_pause {
            self.release_waiters(pause);
        }
        if let Some((_, request)) = leadership.change {
            self.reply(request, Outcome::Unknown);
        }
        // Reads have no effects, so the client may retry them on another node.
        for request in leadership.read_rounds.local_requests() {
            self.reply(request, Outcome::NotLeader(None));
        }
        for (to, token) in leadership.read_rounds.remote_requests() {
            self.send(to, Body::ReadIndexResponse { token, index: None });
        }
        for follower in leadership.followers.into_values() {
            if let ReplicationMode::Snapshot(outgoing) = follower.mode {
                self.out.push(Effect::SnapshotClose { id: outgoing.id });
            }
        }
    }
}
