//! One range: a replicated log and its members, as a replica that is stepped and does no I/O.
//!
//! A replica follows, campaigns or is the leader. Each file holds one concern of it: `election`, `follower`,
//! `leadership`, `replication` and `catch_up` (the leader's side), `writes`, `fence`, `reads`, `snapshots` and `incoming`,
//! `change`, `clock` and `voter_clocks`, `scrub`, `recover`, `read_only`, `disk`; `alone` grants a driver exclusive ownership of a
//! range with a single replica. `assertions` guards the commit index and the vote in every build, and `invariants` checks
//! the whole state in tests and the simulator.
//!
//! The replica is stepped with inputs and gathers log records; [`Replica::flush`] hands them out after a batch of inputs,
//! so that many writes are one append and one message to each follower.

mod alone;
mod appends;
mod apply;
mod assertions;
mod catch_up;
mod change;
mod clock;
mod disk;
mod election;
mod fence;
mod follower;
mod handover;
mod incoming;
// The browser's modules have a size budget.
#[cfg(not(target_os = "unknown"))]
mod invariants;
mod leadership;
mod log;
mod mutation;
mod observe;
mod options;
mod output;
mod proof;
mod read_only;
mod reads;
mod recover;
mod replication;
mod scrub;
mod snapshots;
mod undecided;
mod voter_clocks;
mod writes;

use std::sync::Arc;

use bytes::Bytes;

use super::effect::{Effect, HardState, Input, Now, Outcome, Record, Refusal};
use super::entry::{Entry, EntryExt as _};
use super::ids::{Index, LogId, RangeId, RequestId};
use super::membership::{Configuration, Member};
use super::message::{Body, Message};
use super::trace::Event;
use trilith_store::random::Random;

use appends::Appends;
use clock::Reading;
use disk::Disk;
use election::Ballots;
use follower::Following;
use incoming::Chunks;
use leadership::Leadership;
use log::RangeLog;
use reads::Reads;
use replication::Feed;
use scrub::Scrubs;
use undecided::Undecided;

pub use alone::Ownership;
pub use handover::Standing;
#[cfg(not(target_os = "unknown"))]
pub use invariants::{InvariantChecks, Violations};
pub use mutation::Mutation;
pub use options::Options;

/// A range as its store found it when it was opened.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The range.
    pub range: RangeId,
    /// This replica.
    pub me: Member,
    /// Term, vote and flags.
    pub state: HardState,
    /// The configurations that are known, the oldest first: the newest at or before `applied`, and those
    /// among `entries`.
    pub configurations: Vec<(Index, Configuration)>,
    /// The last entry whose effects the store holds.
    pub applied: LogId,
    /// That entry's time.
    pub applied_time_ms: u64,
    /// The entry before the first of `entries`; never after `applied`.
    pub before: LogId,
    /// The log's entries since then, without gaps, committed or not.
    pub entries: Vec<Arc<Entry>>,
}

/// A tick this many heartbeats after the last one shows that the process stood still.
const STANDSTILL: u64 = 2;

/// A replica's role in its range.
enum Role {
    Follower,
    Candidate(Ballots),
    Leader(Box<Leadership>),
}

/// A replica of a range. See the module.
pub struct Replica {
    id: RangeId,
    me: Member,
    options: Options,
    random: Random,
    now: Now,
    /// The range's clock: as this replica keeps it, or as a leader last reported it.
    clock: Option<Reading>,
    /// Whether every member knows semantics 4.
    is_upgraded: bool,
    /// How much longer than usual the leader, or a leader's own disk, may take while a large value is in transit.
    slack_ms: u64,

    state: HardState,
    log: RangeLog,
    appends: Appends,
    /// The records to log at the next flush.
    records: Vec<Record>,
    /// Whether these are synced before they count, even where writes are not: a replica that forgot its vote, or which
    /// members vote, could elect a second leader.
    records_decide: bool,
    /// The append that holds the newest hard state.
    state_append: u64,

    commit: Index,
    /// Entries up to here have been handed out to be applied.
    applying: Index,
    applied: LogId,
    applied_time_ms: u64,
    /// Entries up to here are in the store's own files.
    flushed: Index,
    /// Where acknowledged writes may be lost: entries from here on were taken by an earlier leader, or before a
    /// restart, and no leader is known to have them. They are kept, to be named if they are lost (rule 10).
    unsecured_from: Index,

    role: Role,
    /// Writes that were pending when this replica last led.
    undecided: Vec<Undecided>,
    following: Following,
    chunks: Chunks,
    election_due_ms: u64,
    ticked_ms: u64,
    /// The last tick came late, as the process stood still. Never set at two ticks in a row.
    stood_still: bool,
    /// When candidates that split the votes may take turns again.
    next_turns_ms: u64,
    /// A message that asks for a newer term, and waits until a record is stored.
    unproven: Option<Message>,
    reads: Reads,
    scrubs: Scrubs,
    /// How much learners may be sent.
    feed: Feed,
    /// The request that waits for this replica to become the whole range.
    recovering: Option<RequestId>,
    disk: Disk,
    /// Nothing can be stored at present.
    is_read_only: bool,
    /// The node is shutting down.
    is_stopping: bool,
    /// The storage has failed, or this replica is destroyed: it does nothing any more.
    ended: bool,
    out: Vec<Effect>,
}

impl Replica {
    /// A founding member of a range.
    pub fn found(
        range: RangeId,
        me: Member,
        configuration: Configuration,
        options: Options,
        seed: u64,
    ) -> Self {
        let recovered = Recovered {
            configurations: vec![(0, configuration)],
            ..Self::nothing(range, me)
        };
        Self::restore(recovered, options, seed)
    }

    /// A replica that knows nothing yet, not even the members.
    pub fn empty(range: RangeId, me: Member, options: Options, seed: u64) -> Self {
        Self::restore(Self::nothing(range, me), options, seed)
    }

    fn nothing(range: RangeId, me: Member) -> Recovered {
        Recovered {
            range,
            me,
            state: HardState::default(),
            configurations: Vec::new(),
            applied: LogId::default(),
            applied_time_ms: 0,
            before: LogId::default(),
            entries: Vec::new(),
        }
    }

    /// A replica as its store found it.
    pub fn restore(recovered: Recovered, options: Options, seed: u64) -> Self {
        let Recovered {
            range,
            me,
            state,
            configurations,
            applied,
            applied_time_ms,
            before,
            entries,
        } = recovered;
        // Configurations among the entries are added with them.
        let known = configurations
            .into_iter()
            .filter(|&(at, _)| at <= before.index);
        let mut log = RangeLog::new(before, applied_time_ms, known.collect());
        for entry in entries {
            log.push(entry);
        }
        let last = log.last().index;
        let mut random = Random::new(seed);
        let following = Following::new(state.amnesiac.then(|| random.next()));
        let reads = Reads::new(random.next());
        let mut replica = Self {
            id: range,
            me,
            options,
            random,
            now: Now::default(),
            clock: None,
            is_upgraded: false,
            slack_ms: 0,
            state,
            log,
            appends: Appends::new(last),
            records: Vec::new(),
            records_decide: false,
            state_append: 0,
            commit: applied.index,
            applying: applied.index,
            applied,
            applied_time_ms,
            flushed: applied.index,
            unsecured_from: Index::MAX,
            role: Role::Follower,
            undecided: Vec::new(),
            following,
            chunks: Chunks::None,
            election_due_ms: 0,
            ticked_ms: 0,
            stood_still: false,
            next_turns_ms: 0,
            unproven: None,
            reads,
            scrubs: Scrubs::default(),
            feed: Feed::unlimited(),
            recovering: None,
            disk: Disk::default(),
            is_read_only: false,
            is_stopping: false,
            ended: false,
            out: Vec::new(),
        };
        if !replica.log.configuration().writes_survive() {
            replica.unsecured_from = replica.log.before().index + 1;
        }
        if replica.breaks(Mutation::RunAhead) {
            replica.raise_commit(last);
        }
        replica.checked(|_| ());
        replica
    }

    /// Takes one input. What it adds to the log or sends to followers comes with the next [`flush`](Self::flush).
    pub fn step(&mut self, now: Now, input: Input, out: &mut Vec<Effect>) {
        self.within(now, out, |replica| replica.take(input));
    }

    /// Hands out what the steps since the last flush have gathered.
    pub fn flush(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.within(now, out, |replica| {
            replica.emit_records();
            replica.replicate();
            replica.ask_for_index();
        });
    }

    fn within(&mut self, now: Now, out: &mut Vec<Effect>, act: impl FnOnce(&mut Self)) {
        if self.now == Now::default() {
            self.now = now;
            self.begin_waiting();
        }
        let before = std::mem::replace(&mut self.now, now);
        std::mem::swap(&mut self.out, out);
        if before != now {
            self.watch_own_clock(before);
            self.advance_clock(now);
        }
        self.checked(act);
        std::mem::swap(&mut self.out, out);
    }

    /// Replaces the method in `invariants`, which browsers do not get.
    #[cfg(target_os = "unknown")]
    #[inline(always)]
    fn checked<T>(&mut self, act: impl FnOnce(&mut Self) -> T) -> T {
        act(self)
    }

    fn take(&mut self, input: Input) {
        if self.ended {
            return self.refuse_ended(&input);
        }
        if self.following.is_installing()
            && !matches!(
                input,
                Input::SnapshotInstalled { .. } | Input::Failed | Input::ReadOnly(_)
            )
        {
            // The state is being replaced: the replica takes no other input until that is done.
            return self.refuse_busy(&input);
        }
        match input {
            Input::Tick => self.tick(),
            Input::Message(message) => self.hear(message),
            Input::Settled { append } => self.settled(append),
            Input::Failed => self.fail(),
            Input::ReadOnly(rejects_writes) => {
                self.disk.rejects_writes = rejects_writes;
                self.review_disk();
            }
            Input::RolledBack => self.flag_rolled_back(),
            Input::Propose {
                request,
                ref payloads,
                ..
            } if self.is_fenced() => {
                let bytes = payloads.iter().map(Bytes::len).sum();
                self.wait_at_fence(request, input, bytes)
            }
            Input::Elapse { request } if self.is_fenced() => self.wait_at_fence(request, input, 0),
            Input::Propose {
                request,
                payloads,
                at_least,
                deadline_ms,
            } => self.propose(request, payloads, at_least, deadline_ms),
            Input::Fence { request } => self.raise_fence(request),
            Input::Commit {
                request,
                payload,
                at_least,
                deadline_ms,
            } => self.commit_fenced(request, payload, at_least, deadline_ms),
            Input::Unfence => self.lower_fence(),
            Input::Read { request, level } => self.read(request, level),
            Input::Elapse { request } => self.elapse(request),
            Input::StepBack(swept) => self.step_back(swept),
            Input::Applied { upto, replies } => self.note_applied(upto, replies),
            Input::Flushed { upto } => self.note_flushed(upto),
            Input::Change { request, change } => self.change(request, change),
            Input::Handover { to } => self.hand_over(to),
            Input::Recover { request } => self.recover(request),
            Input::Scrub => self.scrub(),
            Input::Digested { at, digest, next } => self.digested(at, digest, next),
            Input::LogRead { request, found } => self.log_read(request, found),
            Input::SnapshotOpened { id, at, time_ms } => self.snapshot_opened(id, at, time_ms),
            Input::SnapshotRead {
                id,
                number,
                bytes,
                last,
            } => self.snapshot_read(id, number, bytes, last),
            Input::ChunkStored { id, next } => self.chunk_stored(id, next),
            Input::SnapshotInstalled { id } => self.snapshot_installed(id),
        }
    }

    fn refuse_ended(&mut self, input: &Input) {
        if let Some(request) = request_of(input) {
            self.reply(request, Outcome::NotLeader(None));
        }
    }

    fn refuse_busy(&mut self, input: &Input) {
        if let Some(request) = request_of(input) {
            self.reply(request, Outcome::Refused(Refusal::Void));
        }
    }

    fn tick(&mut self) {
        self.note_standstill();
        self.review_disk();
        if matches!(self.role, Role::Leader(_)) {
            self.tick_leader();
        } else if self.now.monotonic_ms >= self.election_due_ms + self.slack_ms && !self.stood_still
        {
            self.election_is_due();
        }
        self.expire_fence();
        self.expire_undecided();
        self.reads
            .expire(self.now.monotonic_ms, self.options.read_ms, &mut self.out);
    }

    /// If the whole process has stood still, messages that came meanwhile are yet to be read: no replica counts as
    /// silent until the next tick. Where every tick is late, silence counts as usual.
    fn note_standstill(&mut self) {
        let now_ms = self.now.monotonic_ms;
        let is_late = now_ms >= self.ticked_ms + STANDSTILL * self.options.heartbeat_ms;
        self.stood_still = is_late && !self.stood_still && !self.votes_alone();
        self.ticked_ms = now_ms;
    }

    /// An append is durable: its entries count, and messages that waited for it are sent.
    fn settled(&mut self, append: u64) {
        let before = self.appends.stored();
        for message in self.appends.settle(append) {
            // Messages of a term that is over are dropped.
            if message.term == self.state.term || matches!(message.body, Body::PreVote { .. }) {
                self.send_message(message);
            }
        }
        let stored = self.appends.stored();
        if stored > before {
            self.trace(|| Event::Stored { upto: stored });
        }
        self.take_proven();
        match &self.role {
            Role::Follower => self.report_stored(),
            Role::Candidate(_) => self.count_own_vote(),
            Role::Leader(_) => self.advance(),
        }
        self.apply();
    }

    /// Nothing can be stored or applied here any more. The outcome of pending writes is unknown.
    fn fail(&mut self) {
        self.resign("its storage has failed");
        self.give_up_undecided();
        self.reads.drop_all(&mut self.out);
        self.records.clear();
        self.ended = true;
    }

    // Shared by all parts.

    #[inline(always)]
    fn breaks(&self, mutation: Mutation) -> bool {
        self.options.breaks(mutation)
    }

    /// Appends an entry to the local log. Followers get it with the next flush.
    fn push(&mut self, entry: Arc<Entry>) {
        if let Some(next) = entry.configuration() {
            self.records_decide |= !next.decides_like(self.log.configuration());
        }
        self.follow_step_back(&entry);
        self.record(Record::Entry(Arc::clone(&entry)));
        let configured = self.log.configured_at();
        self.log.push(entry);
        if self.log.configured_at() != configured {
            self.configuration_changed();
        }
    }

    /// Truncates the log from `from` on, and returns the entries that were cut off.
    fn truncate(&mut self, from: Index) -> Vec<Arc<Entry>> {
        assert!(from > self.commit, "committed entry truncated");
        let configured = self.log.configured_at();
        let cut = self.log.truncate(from);
        self.appends.truncate(from);
        self.record(Record::Truncate(from));
        self.trace(|| Event::Truncated { from });
        if self.log.configured_at() != configured {
            self.configuration_changed();
        }
        cut
    }

    fn configuration_changed(&mut self) {
        let at = self.log.configured_at();
        if self.options.trace {
            let configuration = self.log.configuration();
            let nodes = |members: &[Member]| members.iter().map(|member| member.node).collect();
            let outgoing = configuration.outgoing.as_ref();
            let event = Event::Configured {
                at,
                voters: nodes(&configuration.voters.members),
                outgoing: outgoing.map_or(Vec::new(), |side| nodes(&side.members)),
                learners: nodes(&configuration.learners),
            };
            self.out.push(Effect::Trace(event));
        }
        self.adopt_members();
    }
}

pub(super) fn request_of(input: &Input) -> Option<RequestId> {
    match input {
        Input::Propose { request, .. }
        | Input::Fence { request }
        | Input::Commit { request, .. }
        | Input::Read { request, .. }
        | Input::Elapse { request }
        | Input::Recover { request }
        | Input::Change { request, .. } => Some(*request),
        _ => None,
    }
}

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
