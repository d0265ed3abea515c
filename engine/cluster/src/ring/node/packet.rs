//! Packets between nodes: one packet carries the heartbeats of all ranges that two nodes share.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::deadline::Deadline;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::entry::EntryExt as _;
use crate::ring::health::HealthReport;
use crate::ring::ids::{Index, NodeId, RangeId, RequestId, Term};
use crate::ring::membership::Member;
use crate::ring::message::{Body, Message};
use crate::ring::meta::Map;
use trilith_redis::command::Source;
use trilith_store::sorted::SortedMap;

/// Everything that one node has to send to another at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Packet {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The version of the map that the sender has; 0 for none.
    pub map_version: u64,
    /// The messages, in order.
    pub said: Vec<Said>,
}

/// One message of a packet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Said {
    /// A replica's message to another.
    Replica(Message),
    /// The newest map.
    Map(Box<Map>),
    /// Only the version of the sender's map: if the receiver has sent a newer one, that was lost.
    Greeting,
    /// Asks whether this replica of the sender, which hears no leader, is still a member of its range.
    Probe(RangeId, Member),
    /// A client's request, for the leader of its range.
    Asked(Forwarded),
    /// The outcome of such a request.
    Answered {
        /// The asking node's number of the request.
        request: RequestId,
        /// The answer to the client.
        outcome: Outcome,
    },
    /// All ranges that the sender leads, and since which term. This and the next two go from driver to driver; the node
    /// ignores them.
    Led(Vec<(RangeId, Term)>),
    /// A client's read, for a node that holds the range.
    AskedToRead(ForwardedRead),
    /// The outcome of such a read: `Done`, or why not.
    AnsweredRead {
        /// The asking node's number of the request.
        request: RequestId,
        /// The answer to the client.
        outcome: Outcome,
    },
    /// The bytes of memory that one command may take on the sender. From driver to driver, from semantics 4 on.
    Quota(u64),
    /// The sender's blocked clients that other nodes' clients should not overtake. Replaces the last such list. From
    /// driver to driver, in standalone mode.
    Waiting(Vec<OldestWaiter>),
    /// A request for the leader of its range. This and the following need semantics 4.
    AskedInTerm {
        /// The request.
        asked: Forwarded,
        /// Further writes of the same batch.
        more: Vec<Bytes>,
        /// What its payload is.
        kind: RequestKind,
        /// The only term in which it may take effect, if the sender looks for it in the log.
        term: Option<Term>,
    },
    /// Asks about requests that were not answered yet.
    Inquiry(Inquiry),
    /// The answer to an inquiry, for one request.
    Status {
        /// The asking node's number of the request.
        request: RequestId,
        /// What has become of it.
        status: RequestStatus,
    },
    /// Maintains the sender's watches at the receiver. From driver to driver.
    Watches {
        /// The numbers of those that have ended.
        ended: Vec<u64>,
        /// The numbers of those whose leases are renewed.
        renewed: Vec<u64>,
    },
    /// A request from host to host, which is answered like a read.
    AskedHost {
        /// The asking node's number of the request.
        request: RequestId,
        /// The request, as the hosts encode it.
        payload: Bytes,
    },
    /// Announces that this many bytes are about to be sent, which delays heartbeats. From driver to driver.
    LargeTransfer(u64),
    /// Takes or renews a hold on keys, so that writes to them wait. From driver to driver, as are the following.
    Hold {
        /// Identifies the hold.
        owner: u64,
        /// The hashes of the keys; none releases the hold.
        keys: Vec<u64>,
    },
    /// As `AskedToRead`, but a long reply may be left to be fetched in pages.
    AskedToPage(ForwardedRead),
    /// A request about such a reply.
    Pages(PageRequest),
    /// The sender's health. From driver to driver. This and the following need semantics 5.
    Health(Box<HealthReport>),
    /// As `AskedInTerm`, with the time from which it must not take effect.
    Request {
        /// The request.
        asked: Forwarded,
        /// Further writes of the same batch.
        more: Vec<Bytes>,
        /// What its payload is.
        kind: RequestKind,
        /// The only term in which it may take effect, if the sender looks for it in the log.
        term: Option<Term>,
        /// Its deadline.
        deadline: Deadline,
    },
    /// Postpones the deadline of a slow script that is in progress.
    Extend {
        /// The asking node's number of the request.
        request: RequestId,
        /// Its range.
        range: RangeId,
        /// The new deadline.
        deadline: Deadline,
    },
}

/// A request about a long reply that the receiver keeps under an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageRequest {
    /// Asks for a page, which is answered like a read.
    Fetch {
        /// The asking node's number of the request.
        request: RequestId,
        /// The reply.
        id: u64,
        /// The page, from 0.
        number: u64,
    },
    /// Renews its lease.
    Renew(u64),
    /// It is no longer needed.
    Close(u64),
}

impl Said {
    /// The size of the entries, snapshot part or replies that it carries.
    pub fn data_bytes(&self) -> usize {
        match self {
            Self::Replica(message) => match &message.body {
                Body::Append(append) => append.entries.iter().map(|entry| entry.bytes()).sum(),
                Body::Chunk(chunk) => chunk.bytes.len(),
                _ => 0,
            },
            Self::Answered { outcome, .. } | Self::AnsweredRead { outcome, .. } => {
                outcome.reply_bytes() as usize
            }
            _ => 0,
        }
    }

    /// The number of clients' commands that it carries.
    pub fn forwarded_count(&self) -> u64 {
        match self {
            Self::AskedInTerm { more, .. } | Self::Request { more, .. } => 1 + more.len() as u64,
            Self::Asked(_) | Self::AskedToRead(_) | Self::AskedToPage(_) => 1,
            _ => 0,
        }
    }

    /// The request for a leader that it carries, if any.
    pub fn forwarded(&self) -> Option<&Forwarded> {
        match self {
            Self::Asked(asked) | Self::AskedInTerm { asked, .. } | Self::Request { asked, .. } => {
                Some(asked)
            }
            _ => None,
        }
    }
}

/// What a leader does with a forwarded request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestKind {
    /// It appends the payload to the log.
    Write,
    /// Its driver runs it: scripts, or WATCH.
    Call,
}

/// Asks the node that requests were forwarded to what has become of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inquiry {
    /// Their range.
    pub range: RangeId,
    /// The term that they were sent for.
    pub term: Option<Term>,
    /// The asking node's numbers of them.
    pub requests: Vec<RequestId>,
}

/// What has become of a forwarded request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestStatus {
    /// It will be answered.
    InProgress,
    /// It was answered, or has not arrived and will be ignored if it does.
    Ended {
        /// If it has an entry, that is not after this index.
        last: Index,
    },
}

/// A client's read on its way to a node that holds the range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardedRead {
    /// The asking node's number of the request.
    pub request: RequestId,
    /// The range.
    pub range: RangeId,
    /// How recent the answer has to be.
    pub level: ReadLevel,
    /// The command.
    pub payload: Bytes,
}

/// A client's write on its way to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwarded {
    /// The asking node's number of the request.
    pub request: RequestId,
    /// The range.
    pub range: RangeId,
    /// The command.
    pub payload: Bytes,
    /// Replicas that must store it; never fewer than W.
    pub at_least: u8,
}

/// Messages to send, by receiver.
#[derive(Debug, Default)]
pub(super) struct Packets {
    waiting: SortedMap<NodeId, Vec<Said>>,
}

impl Packets {
    pub(super) fn add(&mut self, to: NodeId, said: Said) {
        self.waiting.entry(to).or_default().push(said);
    }

    /// Takes a packet for each node that there are messages for.
    pub(super) fn take(
        &mut self,
        from: NodeId,
        map_version: u64,
    ) -> impl Iterator<Item = Packet> + use<> {
        let waiting = std::mem::take(&mut self.waiting);
        waiting.into_iter().map(move |(to, said)| Packet {
            from,
            to,
            map_version,
            said,
        })
    }
}

/// The client of a node that has waited longest for the elements of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldestWaiter {
    /// The key's database.
    pub database: u8,
    /// The key.
    pub key: Bytes,
    /// What it waits for.
    pub source: Source,
    /// Its number on its node.
    pub client: u64,
    /// How long it has waited.
    pub waited_ms: u64,
}
