//! The inputs of a node, and the effects that it asks its driver to carry out.

use bytes::Bytes;

use super::deadline::PeerClock;
use super::packet::{Forwarded, Packet};
use super::serve::Call;
use crate::ring::effect::{Effect, Input, Outcome, ReadLevel};
use crate::ring::ids::{LogId, NodeId, RangeId, RequestId, Term};
use crate::ring::membership::Member;
use crate::ring::replica::Standing;
use trilith_store::sorted::{SortedMap, SortedSet};

/// An input of a node.
#[derive(Clone, Debug)]
pub enum NodeInput {
    /// Time has passed.
    Tick,
    /// A packet from another node.
    Packet(Packet),
    /// An input of a range: its storage has answered, or an operator asks for something.
    Range(RangeId, Input),
    /// The store accepts no writes for now, or does again.
    ReadOnly(bool),
    /// The disk has stalled, or responds again.
    Stalled(bool),
    /// The store is an older copy of itself.
    RolledBack,
    /// The node is shutting down, and is to be handed no leadership.
    Stopping,
    /// A client's writes, whichever node leads the range. A prefix of them takes effect, in order.
    Write {
        /// The client's request; no other pending one has this number.
        request: RequestId,
        /// The range that holds its keys.
        range: RangeId,
        /// The commands, at least one.
        payloads: Vec<Bytes>,
        /// Replicas that must store them; never fewer than W.
        at_least: u8,
        /// Whether their entries are [reported](NodeEffect::Appended), and applied on this node before the answer.
        has_riders: bool,
        /// From this time on, by the monotonic clock, no leader appends them.
        deadline_ms: u64,
    },
    /// A call for the driver of a range's leader, which is another node, with the deadline for its effects.
    Call(Forwarded, u64),
    /// The driver has run another node's [`Call`].
    Answer {
        /// The call's number here.
        request: RequestId,
        /// Its outcome.
        outcome: Outcome,
    },
    /// A client's read, answered here if this node holds the range.
    Read {
        /// The client's request.
        request: RequestId,
        /// The range that holds its keys.
        range: RangeId,
        /// How recent the answer has to be.
        level: ReadLevel,
    },
}

/// What a node asks its driver to do.
#[derive(Clone, Debug)]
pub enum NodeEffect {
    /// Send a packet to another node.
    Packet(Packet),
    /// Carry out an effect of a range. Effects of different ranges are independent; those of one range are in order.
    /// `Send` and `Reply` do not come here.
    Range(RangeId, Effect),
    /// Create a replica of a range, which begins empty, before any other effect of it.
    Begin {
        /// The range.
        range: RangeId,
        /// This replica.
        me: Member,
    },
    /// A request's writes are consecutive entries. This precedes the effect that applies them here.
    Appended {
        /// The request.
        request: RequestId,
        /// Its range.
        range: RangeId,
        /// The first entry.
        first: LogId,
    },
    /// Return the exclusive ownership of a range.
    Reclaim(RangeId),
    /// Run another node's call.
    Call(Call),
    /// Answer a client.
    Reply {
        /// Its request.
        request: RequestId,
        /// The answer.
        outcome: Outcome,
    },
}

/// What a driver knows of other nodes, beyond what their replicas say here.
#[derive(Clone, Debug, Default)]
pub struct Others {
    /// The leader of each range, as that node says, and its term.
    pub leaders: SortedMap<RangeId, (Term, NodeId)>,
    /// Members that are not heard any more.
    pub silent: SortedSet<NodeId>,
    /// Ranges that the other shares of this node are moving.
    pub moving: usize,
    /// How much longer than usual they may take to answer, because a large value is in transit.
    pub slack_ms: u64,
    /// The part of that which each member gets from its followers. Silent members are left out.
    pub leader_slack_ms: SortedMap<NodeId, u64>,
    /// The members that are not fit to lead.
    pub standings: SortedMap<NodeId, Standing>,
    /// The monotonic clocks of the members that report them.
    pub clocks: SortedMap<NodeId, PeerClock>,
}
