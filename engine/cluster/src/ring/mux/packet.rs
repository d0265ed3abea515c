//! Packets between nodes. One packet carries the messages, such as heartbeats, of all ranges that two nodes share.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::deadline::Deadline;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::entry::EntryExt as _;
use crate::ring::health::HealthReport;
use crate::ring::ids::{Index, LogId, NodeId, RangeId, RequestId, Term};
use crate::ring::membership::Member;
use crate::ring::message::{Body, Message};
use crate::ring::meta::ClusterMap;
use trilith_redis::command::WaitSource;
use trilith_store::sorted::SortedMap;

/// A batch of messages from one node to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Packet {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The version of the sender's cluster map; 0 if it has none.
    pub map_version: u64,
    /// The messages, in order.
    pub messages: Vec<PeerMessage>,
}

/// A message between two nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerMessage {
    /// A message between two replicas of a range.
    Replica(Message),
    /// The sender's cluster map, for a receiver with an older version.
    Map(Box<ClusterMap>),
    /// Announces the sender's map version, so that a receiver with a newer cluster map resends it in case it was lost.
    MapGossip,
    /// Queries whether the sender's leaderless replica is still a member of its range.
    Probe(RangeId, Member),
    /// A client's write, forwarded to the leader of its range.
    Request(ForwardedRequest),
    /// The response to a forwarded write, script or `WATCH`.
    Response {
        /// The id that the requesting node assigned.
        request: RequestId,
        /// The result to return to the client.
        outcome: Outcome,
    },
    /// All ranges that the sender leads, with their terms. Handled by the driver.
    LedRanges(Vec<(RangeId, Term)>),
    /// A client's read, forwarded to a node with a replica of the range. Handled by the driver.
    ReadRequest(ForwardedRead),
    /// The response to a forwarded read: `Done`, or the reason for its failure. Handled by the driver.
    ReadResponse {
        /// The id that the requesting node assigned.
        request: RequestId,
        /// The result to return to the client.
        outcome: Outcome,
    },
    /// The sender's memory quota per command, in bytes. Handled by the driver; needs semantics version 4 (release 0.2.0).
    Quota(u64),
    /// The sender's longest-blocked client (`BLPOP` and the like) on each contended key, for fairness across nodes. Replaces
    /// the previous list. Handled by the driver, in standalone mode.
    Waiters(Vec<OldestWaiter>),
    /// A batch of writes, a script or a `WATCH`, forwarded to the leader. This and later variants need semantics version 4
    /// (release 0.2.0).
    RequestInTerm {
        /// The script or `WATCH`, or the first write.
        forwarded: ForwardedRequest,
        /// The remaining writes of the batch.
        more_writes: Vec<Bytes>,
        /// Whether the payload is a write, or a script or `WATCH`.
        kind: RequestKind,
        /// The only term in which the request may take effect, if the sender watches its own log for the outcome.
        term: Option<Term>,
    },
    /// Queries the status of requests that have had no response.
    StatusQuery(StatusQuery),
    /// The response to a `StatusQuery`: the status of one request.
    Status {
        /// The id that the requesting node assigned.
        request: RequestId,
        /// The request's status on the leader.
        status: RequestStatus,
    },
    /// Renews or releases the sender's `WATCH` registrations. Handled by the driver.
    Watches {
        /// The ids of the registrations that have ended.
        ended: Vec<u64>,
        /// The ids of the registrations whose leases are renewed.
        renewed: Vec<u64>,
    },
    /// An opaque request between the programs that embed the engine. The response is a `ReadResponse`.
    HostRequest {
        /// The id that the requesting node assigned.
        request: RequestId,
        /// The request, as encoded by the embedding program.
        payload: Bytes,
    },
    /// Announces a transfer of this many bytes, which will delay heartbeats. Handled by the driver.
    LargeTransfer(u64),
    /// Acquires or renews a key lock, which blocks writes to the keys. Handled by the driver.
    KeyLock {
        /// The id of the key lock's owner.
        owner: u64,
        /// The hashes of the keys. An empty list releases the lock.
        keys: Vec<u64>,
    },
    /// Like `ReadRequest`, but the receiver may retain a large reply, to be fetched in pages. Handled by the driver.
    PagedReadRequest(ForwardedRead),
    /// Fetches, renews or closes a paged reply. Handled by the driver.
    Pages(PageRequest),
    /// The sender's health report. Handled by the driver. This and later variants need semantics version 5 (release 0.3.0).
    Health(Box<HealthReport>),
    /// Like `RequestInTerm`, with a deadline.
    RequestWithDeadline {
        /// The script or `WATCH`, or the first write.
        forwarded: ForwardedRequest,
        /// The remaining writes of the batch.
        more_writes: Vec<Bytes>,
        /// Whether the payload is a write, or a script or `WATCH`.
        kind: RequestKind,
        /// The only term in which the request may take effect, if the sender watches its own log for the outcome.
        term: Option<Term>,
        /// The time from which the request must not take effect.
        deadline: Deadline,
    },
    /// Extends the deadline of a slow script in progress.
    ExtendDeadline {
        /// The id that the requesting node assigned.
        request: RequestId,
        /// The range on which the script runs.
        range: RangeId,
        /// The new deadline.
        deadline: Deadline,
    },
    /// Asks the receiver to confirm that it still follows the sender in some ranges. Handled by the driver.
    ConfirmLeader {
        /// The id that the requesting node assigned.
        request: RequestId,
        /// The ranges and their terms.
        claims: Vec<LeadershipClaim>,
    },
    /// The response to `ConfirmLeader`.
    LeaderConfirmed {
        /// The id that the requesting node assigned.
        request: RequestId,
        /// The ranges that are not confirmed.
        refused: Vec<RangeId>,
    },
}

/// A node's claim to lead a range, addressed to one of the range's followers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeadershipClaim {
    /// The range.
    pub range: RangeId,
    /// The leader's term.
    pub term: Term,
    /// The incarnation of the follower's replica.
    pub follower: LogId,
}

/// An operation on a large reply that the receiver retains for paging.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageRequest {
    /// Fetches one page. The response is a `ReadResponse`.
    Fetch {
        /// The id that the requesting node assigned.
        request: RequestId,
        /// The id of the retained reply.
        id: u64,
        /// The zero-based page number.
        number: u64,
    },
    /// Renews the lease of the reply with this id.
    Renew(u64),
    /// Releases the reply with this id.
    Close(u64),
}

impl PeerMessage {
    /// The size of the entries, snapshot part or replies in the message.
    pub fn data_bytes(&self) -> usize {
        match self {
            Self::Replica(message) => match &message.body {
                Body::Append(append) => append.entries.iter().map(|entry| entry.bytes()).sum(),
                Body::SnapshotPart(part) => part.bytes.len(),
                _ => 0,
            },
            Self::Response { outcome, .. } | Self::ReadResponse { outcome, .. } => {
                outcome.reply_bytes() as usize
            }
            _ => 0,
        }
    }

    /// The number of forwarded client commands in the message.
    pub fn forwarded_count(&self) -> u64 {
        match self {
            Self::RequestInTerm { more_writes, .. }
            | Self::RequestWithDeadline { more_writes, .. } => 1 + more_writes.len() as u64,
            Self::Request(_) | Self::ReadRequest(_) | Self::PagedReadRequest(_) => 1,
            _ => 0,
        }
    }

    /// The forwarded write, script or `WATCH` in the message, if any.
    pub fn forwarded(&self) -> Option<&ForwardedRequest> {
        match self {
            Self::Request(forwarded)
            | Self::RequestInTerm { forwarded, .. }
            | Self::RequestWithDeadline { forwarded, .. } => Some(forwarded),
            _ => None,
        }
    }
}

/// The kind of a request that is forwarded to a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestKind {
    /// A write, which the leader appends to its log.
    Write,
    /// A script or `WATCH`, which the leader's driver runs.
    Call,
}

/// A query for the status of forwarded requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusQuery {
    /// The range that the requests were sent to.
    pub range: RangeId,
    /// The term in which the requests are valid.
    pub term: Option<Term>,
    /// The ids that the requesting node assigned.
    pub requests: Vec<RequestId>,
}

/// The status of a forwarded request on the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestStatus {
    /// A response will follow.
    InProgress,
    /// The response was sent, or the request has not arrived and will be ignored if it does.
    Ended {
        /// An upper bound on the index of the request's entry, if it has one.
        last: Index,
    },
}

/// A client's read, forwarded to a node with a replica of the range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardedRead {
    /// The id that the requesting node assigned.
    pub request: RequestId,
    /// The range that holds the keys.
    pub range: RangeId,
    /// The required read consistency.
    pub level: ReadLevel,
    /// The encoded command.
    pub payload: Bytes,
}

/// A client's write, script or `WATCH`, forwarded to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardedRequest {
    /// The id that the requesting node assigned.
    pub request: RequestId,
    /// The range that holds the keys.
    pub range: RangeId,
    /// The encoded write, script or `WATCH`.
    pub payload: Bytes,
    /// The number of replicas that must store the write; never fewer than W.
    pub min_replicas: u8,
}

/// Outgoing messages, queued by destination.
#[derive(Debug, Default)]
pub(super) struct PacketQueue {
    queued: SortedMap<NodeId, Vec<PeerMessage>>,
}

impl PacketQueue {
    pub(super) fn add(&mut self, to: NodeId, message: PeerMessage) {
        self.queued.entry(to).or_default().push(message);
    }

    pub(super) fn add_replica_message(&mut self, message: Message) {
        self.add(message.to.node, PeerMessage::Replica(message));
    }

    pub(super) fn add_response(&mut self, to: NodeId, request: RequestId, outcome: Outcome) {
        self.add(to, PeerMessage::Response { request, outcome });
    }

    /// Drains the queues into one packet per destination.
    pub(super) fn take(
        &mut self,
        from: NodeId,
        map_version: u64,
    ) -> impl Iterator<Item = Packet> + use<> {
        let queued = std::mem::take(&mut self.queued);
        queued.into_iter().map(move |(to, messages)| Packet {
            from,
            to,
            map_version,
            messages,
        })
    }
}

/// A node's longest-blocked client on a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldestWaiter {
    /// The key's database.
    pub database: u8,
    /// The key on which the client is blocked.
    pub key: Bytes,
    /// The kind of element that the client waits for.
    pub source: WaitSource,
    /// The client's id on its node.
    pub client: u64,
    /// The time for which the client has been blocked.
    pub waited_ms: u64,
}
