//! The multiplexer's inputs, and the effects that it returns to the driver.

use bytes::Bytes;

use super::deadline::PeerClock;
use super::packet::Packet;
use super::serve::Call;
use crate::ring::effect::{Effect, Input, Outcome, ReadLevel};
use crate::ring::ids::{LogId, NodeId, RangeId, RequestId, Term};
use crate::ring::membership::Member;
use crate::ring::replica::Eligibility;
use trilith_store::sorted::{SortedMap, SortedSet};

/// An input to the multiplexer.
#[derive(Clone, Debug)]
pub enum MuxInput {
    /// Time has passed.
    Tick,
    /// A packet from another node.
    Packet(Packet),
    /// An input for one replica, such as a storage completion or an operator's request.
    Range(RangeId, Input),
    /// The store has become read-only (`true`), or writable again.
    ReadOnly(bool),
    /// The disk has stalled (`true`), or has recovered.
    Stalled(bool),
    /// The data directory was rolled back to an older state.
    RolledBack,
    /// The node is shutting down, and must decline leadership transfers.
    Stopping,
    /// A client's writes, for the range's local or remote leader. A prefix of them takes effect, in order.
    Write {
        /// The request's id, unique among pending requests.
        request: RequestId,
        /// The range that holds the keys.
        range: RangeId,
        /// The commands, at least one.
        payloads: Vec<Bytes>,
        /// The number of replicas that must store the writes; never fewer than W.
        min_replicas: u8,
        /// Whether reads are piggybacked on these writes. If so, the entries' position must be
        /// [reported](MuxEffect::Appended), and the entries must be applied locally before the reply.
        has_piggybacked_reads: bool,
        /// The local monotonic time from which no leader may append the writes.
        deadline_ms: u64,
    },
    /// A script or `WATCH` to run on a remote leader.
    Call {
        /// The request's id, unique among pending requests.
        request: RequestId,
        /// The range that holds the keys.
        range: RangeId,
        /// The call, as encoded by the driver.
        payload: Bytes,
        /// The conditions for logging the call's writes.
        options: CallOptions,
    },
    /// The driver has run a script or `WATCH` that another node forwarded (a [`Call`]).
    CallFinished {
        /// The call's local id.
        request: RequestId,
        /// The result to return to the caller.
        outcome: Outcome,
    },
    /// A client's read, which is served if the range has a local replica.
    Read {
        /// The request's id.
        request: RequestId,
        /// The range that holds the keys.
        range: RangeId,
        /// The required read consistency.
        level: ReadLevel,
    },
}

/// The conditions for logging the writes of a call.
#[derive(Clone, Copy, Debug)]
pub struct CallOptions {
    /// The number of replicas that must store the writes; never fewer than W.
    pub min_replicas: u8,
    /// The local monotonic time from which no leader may append the writes.
    pub deadline_ms: u64,
    /// Whether the receipt in the log lacks some replies, so that the leader's response is worth waiting for.
    pub has_partial_receipt: bool,
}

impl CallOptions {
    /// The options of a call that logs nothing.
    pub const READ_ONLY: Self = Self {
        min_replicas: 0,
        deadline_ms: u64::MAX,
        has_partial_receipt: false,
    };
}

/// An action for the driver to execute.
#[derive(Clone, Debug)]
pub enum MuxEffect {
    /// Send a packet to another node.
    Packet(Packet),
    /// Execute a replica's effect. Effects of different ranges are independent; those of one range are ordered. Never
    /// `Send` or `Reply`.
    Range(RangeId, Effect),
    /// Create an empty replica. Precedes all other effects of that replica.
    CreateReplica {
        /// The replica's range.
        range: RangeId,
        /// The replica's node and incarnation.
        me: Member,
    },
    /// A request's writes were appended as consecutive entries. Precedes the effect that applies them locally.
    Appended {
        /// The request's id.
        request: RequestId,
        /// The range that was written to.
        range: RangeId,
        /// The first entry.
        first: LogId,
    },
    /// Return ownership of an owned range's log to its replica.
    Reclaim(RangeId),
    /// Run a script or `WATCH` that another node has forwarded.
    Call(Call),
    /// Reply to a client.
    Reply {
        /// The request's id.
        request: RequestId,
        /// The request's result.
        outcome: Outcome,
    },
}

/// The driver's view of the other nodes, beyond what replica messages reveal.
#[derive(Clone, Debug, Default)]
pub struct PeerView {
    /// The term and leader of each range, as announced by that leader.
    pub leaders: SortedMap<RangeId, (Term, NodeId)>,
    /// The members from which messages have stopped arriving.
    pub unreachable: SortedSet<NodeId>,
    /// The number of ranges that this node's other shards are moving.
    pub other_shard_moves: usize,
    /// Extra time that peers are allowed for responses, because a large value is in transit.
    pub timeout_extension_ms: u64,
    /// For each leader, the part of `timeout_extension_ms` that its followers add to their election timeout. Omits
    /// unreachable members.
    pub leader_extension_ms: SortedMap<NodeId, u64>,
    /// The members whose health limits their eligibility for leadership.
    pub eligibility: SortedMap<NodeId, Eligibility>,
    /// The monotonic clocks of the members that report them.
    pub clocks: SortedMap<NodeId, PeerClock>,
}
