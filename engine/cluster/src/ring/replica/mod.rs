//! One replica of a range: the replication protocol as a state machine without I/O.
//!
//! A replica is a follower, a candidate or the leader. Each file covers one concern: `election`, `follower`, `leadership`,
//! `replication` and `catch_up` (the leader's side), `writes`, `write_pause`, `reads`, `lease`, `snapshots` and `incoming`,
//! `change`, `clock` and `voter_clocks`, `scrub`, `recover`, `read_only`, `disk`; `ownership` lets the driver bypass Raft
//! for a range with a single replica. `assertions` guards the commit index and the vote in every build, and `invariants`
//! checks the whole state in tests and the simulator.
//!
//! Each step buffers log records. [`Replica::flush`] emits them after a batch of inputs, so that many writes share one
//! append and one message to each follower.

mod accessors;
mod appends;
mod apply;
mod assertions;
mod catch_up;
mod change;
mod clock;
mod confirmers;
mod disk;
mod election;
mod follower;
mod handover;
mod incoming;
mod ownership;
mod write_pause;
// Omitted from the WebAssembly modules, which have a size budget.
#[cfg(not(target_os = "unknown"))]
mod invariants;
mod leadership;
mod lease;
mod log;
mod mutation;
mod options;
mod output;
mod read_only;
mod reads;
mod recover;
mod replication;
mod scrub;
mod snapshots;
mod undecided;
mod voter_clocks;
mod write_check;
mod writes;

use std::sync::Arc;

use bytes::Bytes;

use super::effect::{Effect, HardState, Input, Now, Outcome, Record, Rejection};
use super::entry::{Entry, EntryExt as _};
use super::ids::{Index, LogId, RangeId, RequestId};
use super::membership::{Configuration, Member};
use super::message::{Body, Message};
use super::trace::Event;
use crate::ring::HAS_PEERS;
use trilith_store::random::Random;

use appends::AppendTracker;
use clock::ClockReading;
use disk::DiskState;
use election::VoteTally;
use follower::FollowerState;
use incoming::PartialSnapshotState;
use leadership::Leadership;
use log::MemoryLog;
use reads::ClientReads;
use replication::LearnerBudget;
use scrub::ScrubState;
use undecided::UndecidedWrite;

pub use handover::Eligibility;
#[cfg(not(target_os = "unknown"))]
pub use invariants::{InvariantChecks, Violations};
pub use mutation::Mutation;
pub use options::Options;
pub use ownership::Ownership;

/// A replica's persistent state, as recovered when the store was opened.
#[derive(Clone, Debug)]
pub struct RecoveredReplica {
    /// The replica's range.
    pub range: RangeId,
    /// The replica's node and incarnation.
    pub me: Member,
    /// The hard state: term, vote, and whether the replica may have lost entries or has diverged.
    pub state: HardState,
    /// The known configurations, oldest first: the newest at or before `applied`, and those in `entries`.
    pub configurations: Vec<(Index, Configuration)>,
    /// The last entry whose effects are in the store.
    pub applied: LogId,
    /// The timestamp of the `applied` entry.
    pub applied_time_ms: u64,
    /// The entry that precedes `entries`; never after `applied`.
    pub base: LogId,
    /// The consecutive log entries after `base`, committed or not.
    pub entries: Vec<Arc<Entry>>,
}

/// A gap of this many heartbeat intervals between ticks indicates a process pause.
const PAUSE_THRESHOLD_HEARTBEATS: u64 = 2;

enum Role {
    Follower,
    Candidate(VoteTally),
    Leader(Box<Leadership>),
}

/// The replication state machine of one replica of a range.
pub struct Replica {
    id: RangeId,
    me: Member,
    options: Options,
    rng: Random,
    now: Now,
    /// The clock for key expiry: maintained locally by a leader, and otherwise as the leader last reported it.
    clock: Option<ClockReading>,
    /// Whether every member supports semantics version 4 (release 0.2.0).
    supports_semantics_v4: bool,
    /// Extra time for a follower's election timeout, or a leader's append timeout, while a large value is in transit.
    timeout_extension_ms: u64,

    state: HardState,
    log: MemoryLog,
    appends: AppendTracker,
    /// The records to log at the next flush.
    records: Vec<Record>,
    /// Whether `records` must be fsynced regardless of `appendfsync`: a replica that lost its vote or its set of voters
    /// could help elect a second leader.
    must_sync: bool,
    /// The sequence number of the append that contains the newest hard state.
    hard_state_append_seq: u64,

    commit: Index,
    /// The highest index that has been passed to the driver to be applied.
    applying: Index,
    applied: LogId,
    applied_time_ms: u64,
    /// The highest index that has been flushed to SSTables.
    flushed: Index,
    /// The first entry that a later leader may lack, among those that this replica accepted as a former leader or before a
    /// restart. Set only if a failover can lose writes (W + E <= N). Entries from this index on are retained, to be reported
    /// if they are lost (rule 10).
    first_at_risk_index: Index,

    role: Role,
    /// The writes that were pending when this replica stepped down.
    undecided: Vec<UndecidedWrite>,
    follower_state: FollowerState,
    partial_snapshot_state: PartialSnapshotState,
    election_deadline_ms: u64,
    promise: lease::VotePromise,
    last_tick_ms: u64,
    /// Whether the last tick was late because the process was paused. Never set for two consecutive ticks.
    was_paused: bool,
    /// The earliest time of the next fast retry after a split vote.
    next_fast_retry_ms: u64,
    /// A leadership transfer or vote request that waits until a test write to the log is durable.
    deferred_message: Option<Message>,
    reads: ClientReads,
    scrubs: ScrubState,
    learner_budget: LearnerBudget,
    /// The pending request to make this replica the range's sole voter.
    recovery_request: Option<RequestId>,
    disk: DiskState,
    /// Whether the store currently cannot persist records.
    is_read_only: bool,
    /// The node is shutting down.
    is_stopping: bool,
    /// Set once the storage has failed or the replica was destroyed. All further input is rejected or ignored.
    is_terminated: bool,
    out: Vec<Effect>,
}

impl Replica {
    /// Creates a replica of a new range, with its initial configuration.
    pub fn bootstrap(
        range: RangeId,
        me: Member,
        configuration: Configuration,
        options: Options,
        seed: u64,
    ) -> Self {
        let recovered = RecoveredReplica {
            configurations: vec![(0, configuration)],
            ..Self::empty_state(range, me)
        };
        Self::restore(recovered, options, seed)
    }

    /// Creates a replica with no state, not even a configuration.
    pub fn empty(range: RangeId, me: Member, options: Options, seed: u64) -> Self {
        Self::restore(Self::empty_state(range, me), options, seed)
    }

    fn empty_state(range: RangeId, me: Member) -> RecoveredReplica {
        RecoveredReplica {
            range,
            me,
            state: HardState::default(),
            configurations: Vec::new(),
            applied: LogId::default(),
            applied_time_ms: 0,
            base: LogId::default(),
            entries: Vec::new(),
        }
    }

    /// Restores a replica from its persistent state.
    pub fn restore(recovered: RecoveredReplica, options: Options, seed: u64) -> Self {
        let RecoveredReplica {
            range,
            me,
            state,
            configurations,
            applied,
            applied_time_ms,
            base,
            entries,
        } = recovered;
        // The configurations in `entries` are added when their entries are pushed below.
        let mut known = configurations;
        known.retain(|&(at, _)| at <= base.index);
        let mut log = MemoryLog::new(base, applied_time_ms, known);
        for entry in entries {
            log.push(entry);
        }
        let last = log.last().index;
        let mut rng = Random::new(seed);
        let follower_state = FollowerState::new(state.may_have_lost_entries.then(|| rng.next()));
        let reads = ClientReads::new(rng.next());
        let mut replica = Self {
            id: range,
            me,
            options,
            rng,
            now: Now::default(),
            clock: None,
            supports_semantics_v4: false,
            timeout_extension_ms: 0,
            state,
            log,
            appends: AppendTracker::new(last),
            records: Vec::new(),
            must_sync: false,
            hard_state_append_seq: 0,
            commit: applied.index,
            applying: applied.index,
            applied,
            applied_time_ms,
            flushed: applied.index,
            first_at_risk_index: Index::MAX,
            role: Role::Follower,
            undecided: Vec::new(),
            follower_state,
            partial_snapshot_state: PartialSnapshotState::None,
            election_deadline_ms: 0,
            promise: lease::VotePromise::default(),
            last_tick_ms: 0,
            was_paused: false,
            next_fast_retry_ms: 0,
            deferred_message: None,
            reads,
            scrubs: ScrubState::default(),
            learner_budget: LearnerBudget::unlimited(),
            recovery_request: None,
            disk: DiskState::default(),
            is_read_only: false,
            is_stopping: false,
            is_terminated: false,
            out: Vec::new(),
        };
        if !replica.log.configuration().writes_survive_failover() {
            replica.first_at_risk_index = replica.log.base().index + 1;
        }
        if replica.has_mutation(Mutation::RunAhead) {
            replica.raise_commit(last);
        }
        replica.with_checks(|_| ());
        replica
    }

    /// Processes one input. The resulting log records and appends to followers are emitted by the next
    /// [`flush`](Self::flush).
    pub fn step(&mut self, now: Now, input: Input, out: &mut Vec<Effect>) {
        self.run_at(now, out, |replica| replica.handle_input(input));
    }

    /// Emits the log records and messages that have accumulated since the last flush.
    pub fn flush(&mut self, now: Now, out: &mut Vec<Effect>) {
        // Most of a follower's inputs are ticks and heartbeats, which leave nothing to emit.
        let has_output =
            self.is_leader() || !self.records.is_empty() || self.reads.has_unsent_batch();
        if !has_output && now == self.now {
            return;
        }
        self.run_at(now, out, |replica| {
            replica.emit_records();
            replica.replicate();
            replica.flush_read_batch();
        });
    }

    fn run_at(&mut self, now: Now, out: &mut Vec<Effect>, action: impl FnOnce(&mut Self)) {
        if self.now == Now::default() {
            self.now = now;
            self.start_election_timer();
        }
        let before = std::mem::replace(&mut self.now, now);
        std::mem::swap(&mut self.out, out);
        if before != now {
            self.detect_clock_step(before);
            self.advance_clock(now);
        }
        self.with_checks(action);
        std::mem::swap(&mut self.out, out);
    }

    /// A stub for the method in `invariants`, which WebAssembly builds omit.
    #[cfg(target_os = "unknown")]
    #[inline(always)]
    fn with_checks<T>(&mut self, action: impl FnOnce(&mut Self) -> T) -> T {
        action(self)
    }

    fn handle_input(&mut self, input: Input) {
        if self.is_terminated {
            return self.reject(&input, Outcome::NotLeader(None));
        }
        if self.follower_state.is_installing()
            && !matches!(
                input,
                Input::SnapshotInstalled { .. } | Input::Failed | Input::ReadOnly(_)
            )
        {
            // A snapshot is replacing the state, and no other input is processed until it is installed.
            return self.reject(&input, Outcome::Rejected(Rejection::Void));
        }
        match input {
            Input::Tick => self.tick(),
            Input::Message(_)
            | Input::ConfirmedRead { .. }
            | Input::Handover { .. }
            | Input::Scrub
            | Input::DigestComputed { .. }
            | Input::LogRead { .. }
            | Input::SnapshotOpened { .. }
            | Input::SnapshotRead { .. }
            | Input::PartStored { .. }
            | Input::SnapshotInstalled { .. }
                if !HAS_PEERS => {}
            Input::Message(message) => self.handle_message(message),
            Input::Persisted { append } => self.on_persisted(append),
            Input::Failed => self.fail(),
            Input::ReadOnly(rejects_writes) => {
                self.disk.rejects_writes = rejects_writes;
                self.check_disk();
            }
            Input::RolledBack => self.handle_rollback(),
            Input::Propose {
                request,
                ref payloads,
                ..
            } if self.are_writes_paused() => {
                let bytes = payloads.iter().map(Bytes::len).sum();
                self.defer_write(request, input, bytes)
            }
            Input::AdvanceClock { request } if self.are_writes_paused() => {
                self.defer_write(request, input, 0)
            }
            Input::Propose {
                request,
                payloads,
                min_replicas,
                deadline_ms,
            } => self.propose(request, payloads, min_replicas, deadline_ms),
            Input::PauseWrites { request } => self.pause_writes(request),
            Input::CommitExclusive {
                request,
                payload,
                min_replicas,
                deadline_ms,
            } => self.commit_exclusive(request, payload, min_replicas, deadline_ms),
            Input::ResumeWrites => self.resume_writes(),
            Input::Read { request, level } => self.read(request, level),
            Input::ConfirmedRead { request, term, by } => self.read_confirmed(request, term, by),
            Input::AdvanceClock { request } => self.advance_log_time(request),
            Input::StepClockBack(swept) => self.step_clock_back(swept),
            Input::Applied { upto, replies } => self.on_applied(upto, replies),
            Input::Flushed { upto } => self.on_flushed(upto),
            Input::ChangeConfig { request, change } => self.propose_change(request, change),
            Input::Handover { to } => self.hand_over(to),
            Input::Recover { request } => self.recover(request),
            Input::Scrub => self.scrub(),
            Input::DigestComputed { at, digest, next } => self.on_digest_computed(at, digest, next),
            Input::LogRead { request, found } => self.on_log_read(request, found),
            Input::SnapshotOpened { id, at, time_ms } => self.on_snapshot_opened(id, at, time_ms),
            Input::SnapshotRead {
                id,
                number,
                bytes,
                last,
            } => self.on_part_read(id, number, bytes, last),
            Input::PartStored { id, next } => self.on_part_stored(id, next),
            Input::SnapshotInstalled { id } => self.on_snapshot_installed(id),
        }
    }

    /// Replies with `outcome`, if the input is a request.
    fn reject(&mut self, input: &Input, outcome: Outcome) {
        if let Some(request) = request_id_of(input) {
            self.reply(request, outcome);
        }
    }

    fn tick(&mut self) {
        self.detect_pause();
        self.check_disk();
        let now_ms = self.now.monotonic_ms;
        if self.is_leader() {
            self.tick_leader();
        } else if now_ms >= self.election_deadline_ms + self.timeout_extension_ms
            && !self.was_paused
        {
            self.on_election_timeout();
        }
        self.expire_write_pause();
        self.expire_undecided();
        let timeout_ms = self.options.read_timeout_ms;
        self.reads.expire(now_ms, timeout_ms, &mut self.out);
    }

    /// Detects a process pause. Messages that arrived during the pause are still unread, so no peer is considered
    /// unreachable until the next tick. If every tick is late, timeouts still fire.
    fn detect_pause(&mut self) {
        let now_ms = self.now.monotonic_ms;
        let is_late = now_ms
            >= self.last_tick_ms + PAUSE_THRESHOLD_HEARTBEATS * self.options.heartbeat_interval_ms;
        self.was_paused = is_late && !self.was_paused && !self.is_sole_voter();
        self.last_tick_ms = now_ms;
    }

    /// Handles a durable append: counts its entries, and sends the messages that waited for it.
    fn on_persisted(&mut self, append: u64) {
        let before = self.appends.stored();
        for message in self.appends.mark_persisted(append) {
            // Drop messages from earlier terms.
            if message.term == self.state.term || matches!(message.body, Body::PreVote { .. }) {
                self.send_message(message);
            }
        }
        let stored = self.appends.stored();
        if stored > before {
            self.trace(|| Event::Stored { upto: stored });
        }
        self.handle_deferred_message();
        match &self.role {
            Role::Follower => self.report_stored(),
            Role::Candidate(_) => self.count_own_vote(),
            Role::Leader(_) => self.advance_commit(),
        }
        self.apply();
    }

    /// Terminates the replica after a storage failure. The outcome of pending writes is unknown.
    fn fail(&mut self) {
        self.step_down("its storage has failed");
        self.abandon_undecided();
        self.reads.reject_all(&mut self.out);
        self.records.clear();
        self.is_terminated = true;
    }

    // Helpers for all submodules.

    #[inline(always)]
    fn has_mutation(&self, mutation: Mutation) -> bool {
        self.options.has_mutation(mutation)
    }

    fn leadership(&self) -> Option<&Leadership> {
        match &self.role {
            Role::Leader(leadership) => Some(leadership),
            _ => None,
        }
    }

    fn leadership_mut(&mut self) -> Option<&mut Leadership> {
        match &mut self.role {
            Role::Leader(leadership) => Some(leadership),
            _ => None,
        }
    }

    /// The time one election timeout ago. A peer that has been silent since then is unreachable.
    fn liveness_cutoff_ms(&self) -> u64 {
        let now_ms = self.now.monotonic_ms;
        now_ms.saturating_sub(self.options.election_timeout_ms)
    }

    /// Appends an entry to the local log. The next flush sends it to the followers.
    fn push(&mut self, entry: Arc<Entry>) {
        if let Some(next) = entry.configuration() {
            self.must_sync |= !next.has_same_voters(self.log.configuration());
        }
        self.apply_clock_step_back(&entry);
        self.record(Record::Entry(Arc::clone(&entry)));
        let config_index = self.log.config_index();
        self.log.push(entry);
        if self.log.config_index() != config_index {
            self.configuration_changed();
        }
    }

    /// Truncates the log from `from` on, and returns the removed entries.
    fn truncate(&mut self, from: Index) -> Vec<Arc<Entry>> {
        assert!(from > self.commit, "committed entry truncated");
        let config_index = self.log.config_index();
        let removed = self.log.truncate(from);
        self.appends.truncate(from);
        self.record(Record::Truncate(from));
        self.trace(|| Event::Truncated { from });
        if self.log.config_index() != config_index {
            self.configuration_changed();
        }
        removed
    }

    fn configuration_changed(&mut self) {
        let at = self.log.config_index();
        if self.options.trace {
            let configuration = self.log.configuration();
            let nodes = |members: &[Member]| members.iter().map(|member| member.node).collect();
            let outgoing = configuration.outgoing.as_ref();
            let event = Event::ConfigChanged {
                at,
                voters: nodes(&configuration.voters.members),
                outgoing: outgoing.map_or(Vec::new(), |side| nodes(&side.members)),
                learners: nodes(&configuration.learners),
            };
            self.out.push(Effect::Trace(event));
        }
        self.update_followers();
    }
}

pub(super) fn request_id_of(input: &Input) -> Option<RequestId> {
    match input {
        Input::Propose { request, .. }
        | Input::PauseWrites { request }
        | Input::CommitExclusive { request, .. }
        | Input::Read { request, .. }
        | Input::ConfirmedRead { request, .. }
        | Input::AdvanceClock { request }
        | Input::Recover { request }
        | Input::ChangeConfig { request, .. } => Some(*request),
        _ => None,
    }
}

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
