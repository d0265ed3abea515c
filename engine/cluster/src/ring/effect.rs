//! The inputs of a range's replica, and the effects that it asks for.
//!
//! The replica does no I/O: a driver carries out the effects, in the order in which one range gave them, and reports
//! their completion as inputs. It may batch as it likes between `Append` and `Settled`.

mod outcome;

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::entry::Entry;
use super::ids::{Index, LogId, NodeId, RequestId, Term};
use super::message::{Message, ScrubSpan, SnapshotHead};
use super::quorum::Quorum;
use super::trace::Event;
use trilith_redis::command::Reply;
use trilith_store::ranges::LoggedEntries;

pub(super) use outcome::BatchReplies;
pub use outcome::{Invalid, Outcome, Refusal};

/// The host's clocks at the time of a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds that never go back; says nothing across nodes.
    pub monotonic_ms: u64,
    /// Milliseconds since the Unix epoch, as far as the host knows.
    pub wall_ms: u64,
}

/// Where a range's clock stands still until it steps back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The last entry of the log, which is applied.
    pub last: LogId,
    /// The clock's time, in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

/// What a replica must find again after a crash, besides its entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest term seen.
    pub term: Term,
    /// The candidate that this replica voted for in it.
    pub vote: Option<NodeId>,
    /// Entries may have been forgotten: the replica does not count, and its vote only if all replicas vote.
    pub amnesiac: bool,
    /// The state differs from the leader's log: the replica answers no reads and does not campaign; its vote counts
    /// only if all replicas vote.
    pub void: bool,
}

/// How recent the answer to a read has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadLevel {
    /// As the range's quorums say.
    Configured,
    /// Linearizable, confirmed by at least this many replicas.
    Strong {
        /// Replicas that confirm; never fewer than the quorums ask for.
        at_least: u8,
    },
    /// Answered at once, however old the state is.
    Weak,
}

/// A change of members, quorums or semantics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds and removes learners: replicas that follow and do not vote.
    Learners {
        /// Nodes that get a learner.
        add: Vec<NodeId>,
        /// Learners to remove.
        remove: Vec<NodeId>,
    },
    /// Makes these nodes the voters, the preferred leader first. Nodes that do not vote yet must be learners that have
    /// caught up.
    Voters {
        /// The new voters.
        nodes: Vec<NodeId>,
        /// The new quorums.
        quorum: Quorum,
    },
    /// Every member supports these semantics of commands.
    Semantics(u16),
}

/// An input of a replica.
#[derive(Clone, Debug)]
pub enum Input {
    /// Time has passed.
    Tick,
    /// A message from another replica.
    Message(Message),
    /// Every append up to this number is durable.
    Settled {
        /// The number that its `Append` had.
        append: u64,
    },
    /// The log or the store has failed: nothing more will become durable or be applied here.
    Failed,
    /// The store accepts no writes for now, or does again. Pending records keep their order, and become durable then.
    ReadOnly(bool),
    /// The store is an older copy of itself, so this replica may have forgotten entries and votes (rule 18).
    RolledBack,
    /// A client's writes. All are appended, as consecutive entries, or none.
    Propose {
        /// The client's request.
        request: RequestId,
        /// The commands, at least one.
        payloads: Vec<Bytes>,
        /// Replicas that must store them; never fewer than W.
        at_least: u8,
        /// From this time on, by the monotonic clock, they are rejected (rule 17).
        deadline_ms: u64,
    },
    /// Hold back writes until `Commit` or `Unfence`. Answered with the last applied entry, once all before are applied.
    Fence {
        /// The request to answer.
        request: RequestId,
    },
    /// A write that was computed behind the fence. It is appended only if the fence is still up, and ends it.
    Commit {
        /// The request to answer.
        request: RequestId,
        /// The effects.
        payload: Bytes,
        /// Replicas that must store it; never fewer than W.
        at_least: u8,
        /// From this time on, by the monotonic clock, it is rejected.
        deadline_ms: u64,
    },
    /// End the fence without a write.
    Unfence,
    /// A client's read.
    Read {
        /// The client's request.
        request: RequestId,
        /// How recent the answer has to be.
        level: ReadLevel,
    },
    /// A read has found a key that may have expired by the clock and not by the log's time. Only the leader takes this;
    /// the client reads again at the index of the answer.
    Elapse {
        /// The client's request.
        request: RequestId,
    },
    /// No key is left that has expired where the clock stands: it may step back.
    StepBack(Hold),
    /// Entries have been applied.
    Applied {
        /// The last of them.
        upto: LogId,
        /// The replies of the commands among them, in order.
        replies: Vec<(Index, Reply)>,
    },
    /// The store's own files hold everything up to here.
    Flushed {
        /// The last entry that is in them.
        upto: Index,
    },
    /// Change members or quorums.
    Change {
        /// The request to answer.
        request: RequestId,
        /// The change.
        change: Change,
    },
    /// Hand leadership over.
    Handover {
        /// The voter that takes over; `None` for the best one.
        to: Option<NodeId>,
    },
    /// An operator makes this replica the whole range, whatever the others hold. What only they know is lost.
    Recover {
        /// The request to answer.
        request: RequestId,
    },
    /// Compare the replicas' states. Only the leader does.
    Scrub,
    /// The digest of the range's state is there.
    Digested {
        /// The last entry that was applied then.
        at: Index,
        /// The digest.
        digest: u64,
        /// Where the next span starts; empty after the last.
        next: Bytes,
    },
    /// The answer to [`Effect::ReadLog`].
    LogRead {
        /// What was asked for.
        request: LogRequest,
        /// The first of those entries, if the log still has them.
        found: Option<LoggedEntries>,
    },
    /// The snapshot that was asked for is open.
    SnapshotOpened {
        /// Its number.
        id: u64,
        /// The last entry applied in it.
        at: LogId,
        /// That entry's time.
        time_ms: u64,
    },
    /// A part of the snapshot has been read.
    SnapshotRead {
        /// The snapshot's number.
        id: u64,
        /// The part's number.
        number: u64,
        /// The part.
        bytes: Bytes,
        /// Whether it is the last.
        last: bool,
    },
    /// The answer to [`Effect::ChunkStore`].
    ChunkStored {
        /// The snapshot's number.
        id: u64,
        /// The part that the store needs next; `None` if it has all.
        next: Option<u64>,
    },
    /// The range's state has been replaced.
    SnapshotInstalled {
        /// The snapshot's number.
        id: u64,
    },
}

/// Entries that a follower lacks, and that its leader has applied and no longer holds in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRequest {
    /// The follower.
    pub to: NodeId,
    /// The leader's term.
    pub term: Term,
    /// The first entry.
    pub from: Index,
    /// The last that may be read.
    pub upto: Index,
    /// About how many bytes to read.
    pub max_bytes: usize,
    /// Whether they follow a snapshot. Otherwise a snapshot may be cheaper.
    pub is_required: bool,
}

/// A record to log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// An entry; it replaces whatever was at its index.
    Entry(Arc<Entry>),
    /// Term, vote and flags.
    HardState(HardState),
    /// Entries from this index on are void.
    Truncate(Index),
}

/// What a range asks its driver to do.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send a message to another replica.
    Send(Message),
    /// Log these records, in order; answer with `Settled`.
    Append {
        /// Numbers the range's appends.
        append: u64,
        /// The records.
        records: Vec<Record>,
        /// Whether they must survive a power loss before they count as durable, whatever `appendfsync` says.
        synced: bool,
    },
    /// Apply these entries, in order, and answer with `Applied`.
    Apply(Vec<Arc<Entry>>),
    /// Compute the digest of the range's applied state as it is now, with nothing applied after this entry; answer with
    /// `Digested`.
    Digest {
        /// The last entry applied.
        at: Index,
        /// The keys to cover.
        span: ScrubSpan,
    },
    /// Read entries from the store's log; answer with `LogRead`.
    ReadLog(LogRequest),
    /// A request's writes have become entries.
    Appended {
        /// The request.
        request: RequestId,
        /// The first entry.
        first: LogId,
    },
    /// Answer a client.
    Reply {
        /// Its request.
        request: RequestId,
        /// The answer.
        outcome: Outcome,
    },
    /// Pin the applied state; answer with `SnapshotOpened`.
    SnapshotOpen {
        /// Numbers the leader's snapshots.
        id: u64,
    },
    /// Read a part; answer with `SnapshotRead`.
    SnapshotRead {
        /// The snapshot.
        id: u64,
        /// The part.
        number: u64,
    },
    /// The snapshot is not needed any more.
    SnapshotClose {
        /// The snapshot.
        id: u64,
    },
    /// Store a part of a leader's snapshot if it is the next one, and answer with `ChunkStored`. Part 0 of another
    /// snapshot discards what is stored.
    ChunkStore {
        /// The snapshot's number.
        id: u64,
        /// The part's number.
        number: u64,
        /// The part.
        bytes: Bytes,
        /// Whether it is the last.
        last: bool,
    },
    /// Remove the stored parts.
    DiscardChunks,
    /// Replace the range's state by the stored parts, in one atomic commit with `head` and `state`, and answer with
    /// `SnapshotInstalled`. The range's log is empty after that.
    SnapshotInstall {
        /// What it is a snapshot of.
        head: SnapshotHead,
        /// The hard state from then on.
        state: HardState,
    },
    /// Write these entries to the lost-writes file and sync it, before anything that follows.
    WriteLost {
        /// The entries, which the range's log will not contain.
        entries: Vec<Arc<Entry>>,
        /// The last entry that both logs have.
        behind: LogId,
    },
    /// Destroy this replica, and remember its incarnation for good.
    Destroy,
    /// An event for observers.
    Trace(Event),
}
