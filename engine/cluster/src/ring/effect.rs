//! The inputs and effects of a replica's state machine.
//!
//! The replica does no I/O: a driver executes the effects of each range in order, and reports their completion as inputs.
//! The driver may batch freely between `Append` and `Persisted`.

mod outcome;

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::entry::Entry;
use super::ids::{Index, LogId, NodeId, RequestId, Term};
use super::membership::Member;
use super::message::{Message, ScrubSpan, SnapshotHeader};
use super::quorum::Quorum;
use super::trace::Event;
use trilith_redis::command::Reply;
use trilith_store::ranges::LoggedEntries;

pub(super) use outcome::BatchReplies;
pub use outcome::{InvalidRequest, Outcome, Rejection};

/// The host's clocks when an input is processed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time in milliseconds; not comparable across nodes.
    pub monotonic_ms: u64,
    /// The host's wall clock, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
}

/// The log position and time at which a range's clock is paused until it steps back (rule 11).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockPause {
    /// The last entry of the log, which has been applied.
    pub last: LogId,
    /// The clock's time, in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

/// The replica's durable state besides its entries: term, vote and flags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest term seen.
    pub term: Term,
    /// The candidate that this replica voted for in `term`.
    pub vote: Option<NodeId>,
    /// The data-loss flag. While it is set, the replica is *lossy*: it counts towards no quorum, and its vote counts only
    /// if all replicas vote (rule 9).
    pub may_have_lost_entries: bool,
    /// The state has diverged from the leader's log: the replica serves no reads and does not campaign, and its vote counts
    /// only if all replicas vote (rule 10).
    pub has_diverged: bool,
}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadLevel {
    /// The default level for the range's quorums.
    Default,
    /// Linearizable: a quorum confirms the leadership first.
    Strong {
        /// The minimum number of confirming replicas; cannot lower the configured quorum.
        min_replicas: u8,
    },
    /// Served immediately from the local state, however stale.
    Weak,
}

/// A change of members, quorums or the version of the command semantics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigChange {
    /// Adds and removes learners (non-voting replicas).
    Learners {
        /// Nodes to add as learners.
        add: Vec<NodeId>,
        /// Learners to remove.
        remove: Vec<NodeId>,
    },
    /// Replaces the voters. New voters must be learners that have caught up.
    Voters {
        /// The new voters, with the preferred leader first.
        nodes: Vec<NodeId>,
        /// The new quorums.
        quorum: Quorum,
    },
    /// Sets the semantics version, which every member must support.
    Semantics(u16),
}

/// An input to a replica's state machine.
#[derive(Clone, Debug)]
pub enum Input {
    /// A periodic timer tick.
    Tick,
    /// A message from another replica.
    Message(Message),
    /// All appends up to and including this one are durable.
    Persisted {
        /// The sequence number from [`Effect::Append`].
        append: u64,
    },
    /// The WAL or the store has failed: this replica will persist and apply nothing more.
    Failed,
    /// The store has stopped (`true`) or resumed accepting writes. Pending records become durable, in order, once the store
    /// resumes.
    ReadOnly(bool),
    /// The store was restored from an older copy, so this replica may have lost entries and votes (rule 18).
    RolledBack,
    /// Proposes a client's writes. Either all are appended, as consecutive entries, or none.
    Propose {
        /// The request to reply to.
        request: RequestId,
        /// The encoded commands, at least one.
        payloads: Vec<Bytes>,
        /// The minimum number of replicas that must store the writes; cannot lower W.
        min_replicas: u8,
        /// The monotonic time from which the writes are rejected (rule 17).
        deadline_ms: u64,
    },
    /// Pauses writes until `CommitExclusive` or `ResumeWrites`, so that a script can run on the latest state. Replies with
    /// the last applied entry once the whole log is applied.
    PauseWrites {
        /// The request to reply to.
        request: RequestId,
    },
    /// Appends the effects that were computed during a write pause, if that pause is still in force, and ends the pause.
    CommitExclusive {
        /// The request to reply to.
        request: RequestId,
        /// The encoded effects.
        payload: Bytes,
        /// The minimum number of replicas that must store the entry; cannot lower W.
        min_replicas: u8,
        /// The monotonic time from which the write is rejected.
        deadline_ms: u64,
    },
    /// Ends a write pause without appending anything.
    ResumeWrites,
    /// A client's read.
    Read {
        /// The request to reply to.
        request: RequestId,
        /// The required consistency.
        level: ReadLevel,
    },
    /// A client's strong read, after whose arrival a follower has confirmed this replica's leadership.
    ConfirmedRead {
        /// The request to reply to.
        request: RequestId,
        /// The term that was confirmed.
        term: Term,
        /// The follower.
        by: Member,
    },
    /// Advances the log's latest timestamp, because a read found a key that may have expired since that timestamp. Only the
    /// leader accepts this input. The read is repeated at the index in the reply.
    AdvanceClock {
        /// The request to reply to.
        request: RequestId,
    },
    /// Steps the range's paused clock back. The driver has removed all keys that had expired by then, so none reappears.
    StepClockBack(ClockPause),
    /// Entries have been applied.
    Applied {
        /// The last applied entry.
        upto: LogId,
        /// The replies of the applied commands, in log order.
        replies: Vec<(Index, Reply)>,
    },
    /// A memtable flush has completed.
    Flushed {
        /// The last entry whose effects are in SSTables.
        upto: Index,
    },
    /// Changes the members, quorums or the version of the command semantics.
    ChangeConfig {
        /// The request to reply to.
        request: RequestId,
        /// The change to make.
        change: ConfigChange,
    },
    /// Transfers leadership.
    Handover {
        /// The successor; `None` selects the best voter.
        to: Option<NodeId>,
    },
    /// Forces this replica to become the range's only member, at an operator's request. Entries that only other replicas
    /// have are lost.
    Recover {
        /// The request to reply to.
        request: RequestId,
    },
    /// Starts a scrub, which compares the replicas' states. Only the leader acts on this input.
    Scrub,
    /// The result of [`Effect::Digest`].
    DigestComputed {
        /// The last applied entry that the digest covers.
        at: Index,
        /// The digest of the records in the requested key span.
        digest: u64,
        /// The first key of the next span; empty after the last span.
        next: Bytes,
    },
    /// The result of [`Effect::ReadLog`].
    LogRead {
        /// The original request.
        request: LogRequest,
        /// A prefix of the requested entries, if the WAL still has them.
        found: Option<LoggedEntries>,
    },
    /// The result of [`Effect::SnapshotOpen`].
    SnapshotOpened {
        /// The snapshot's id.
        id: u64,
        /// The last applied entry in the snapshot.
        at: LogId,
        /// The timestamp of the entry `at`.
        time_ms: u64,
    },
    /// The result of [`Effect::SnapshotRead`].
    SnapshotRead {
        /// The snapshot's id.
        id: u64,
        /// The part's sequence number.
        number: u64,
        /// The part's contents.
        bytes: Bytes,
        /// Whether this is the snapshot's last part.
        last: bool,
    },
    /// The result of [`Effect::StoreSnapshotPart`].
    PartStored {
        /// The snapshot's id.
        id: u64,
        /// The part that the store needs next; `None` if it has all parts.
        next: Option<u64>,
    },
    /// The snapshot has replaced the range's state.
    SnapshotInstalled {
        /// The snapshot's id.
        id: u64,
    },
}

/// A request to read entries from the WAL for a follower, because the leader has applied and evicted them from memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRequest {
    /// The follower that needs the entries.
    pub to: NodeId,
    /// The leader's term.
    pub term: Term,
    /// The first index to read.
    pub from: Index,
    /// The last index that may be read.
    pub upto: Index,
    /// The approximate size limit of the read.
    pub max_bytes: usize,
    /// Whether the entries follow a snapshot, and so must be read whatever the cost of the WAL scan. If false, the store may
    /// decline the read when a snapshot would be cheaper.
    pub ignores_scan_limit: bool,
}

/// A record to append to the WAL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// An entry, which replaces any earlier entry at its index.
    Entry(Arc<Entry>),
    /// Term, vote and flags.
    HardState(HardState),
    /// Discards the entries from this index on.
    Truncate(Index),
}

/// An action that a replica requests from its driver.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Sends a message to another replica.
    Send(Message),
    /// Appends records to the WAL, in order. Completes with `Persisted`.
    Append {
        /// The sequence number of this append within the range.
        append: u64,
        /// The records to append.
        records: Vec<Record>,
        /// Whether the records count as durable only after an fsync, regardless of `appendfsync`.
        synced: bool,
    },
    /// Applies these entries, in order. Completes with `Applied`.
    Apply(Vec<Arc<Entry>>),
    /// Computes the digest of the range's current applied state, before any later entry is applied. Completes with
    /// `DigestComputed`.
    Digest {
        /// The last applied entry.
        at: Index,
        /// The keys to cover.
        span: ScrubSpan,
    },
    /// Reads entries from the WAL. Completes with `LogRead`.
    ReadLog(LogRequest),
    /// Reports that a request's writes were appended to the log.
    Appended {
        /// The request that proposed the writes.
        request: RequestId,
        /// The entry of the first write.
        first: LogId,
    },
    /// Replies to a request.
    Reply {
        /// The request to reply to.
        request: RequestId,
        /// The request's result.
        outcome: Outcome,
    },
    /// Pins the applied state for a snapshot. Completes with `SnapshotOpened`.
    SnapshotOpen {
        /// The snapshot's id, unique within this leader.
        id: u64,
    },
    /// Reads one part of a snapshot. Completes with `SnapshotRead`.
    SnapshotRead {
        /// The snapshot's id.
        id: u64,
        /// The part's sequence number.
        number: u64,
    },
    /// Releases a snapshot that is no longer needed.
    SnapshotClose {
        /// The snapshot's id.
        id: u64,
    },
    /// Stores a part of a leader's snapshot if it is the next in sequence. Part 0 of another snapshot discards the stored
    /// parts. Completes with `PartStored`.
    StoreSnapshotPart {
        /// The snapshot's id.
        id: u64,
        /// The part's sequence number.
        number: u64,
        /// The part's contents.
        bytes: Bytes,
        /// Whether this is the snapshot's last part.
        last: bool,
    },
    /// Removes the stored snapshot parts.
    DiscardSnapshotParts,
    /// Replaces the range's state with the stored parts and empties its log, in one atomic commit with `head` and `state`.
    /// Completes with `SnapshotInstalled`.
    SnapshotInstall {
        /// The snapshot's metadata.
        head: SnapshotHeader,
        /// The hard state after the installation.
        state: HardState,
    },
    /// Writes these entries to the lost-writes file and syncs it, before any later effect.
    SaveLostWrites {
        /// The entries that are missing from the leader's log.
        entries: Vec<Arc<Entry>>,
        /// The last entry that this replica's log shares with the leader's.
        last_common: LogId,
    },
    /// Destroys this replica, and records its incarnation so that it is never recreated.
    Destroy,
    /// Emits a trace event for observers.
    Trace(Event),
}
