//! The outcomes of requests to a replica.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ring::ids::{Index, LogId, NodeId};
use crate::ring::membership::Configuration;
use trilith_redis::command::Reply;

/// The outcome of a request to a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The write is stored on the required number of replicas, and applied.
    Done {
        /// The command's reply.
        reply: Reply,
        /// The write's log entry.
        at: LogId,
    },
    /// The read may proceed: the applied state is recent enough.
    Read {
        /// The confirmed read index, or the applied index for a weak read.
        index: Index,
        /// For a weak read, the milliseconds since the last message from a leader.
        behind_ms: Option<u64>,
    },
    /// The configuration change is complete.
    ConfigChanged(Configuration),
    /// The request has no effect, and should be sent to the leader, if one is known.
    NotLeader(Option<NodeId>),
    /// The request was rejected, and nothing was appended.
    Rejected(Rejection),
    /// The request may or may not take effect.
    Unknown,
    /// The result of a request, such as a script, that was forwarded to run on the leader. Requires semantics version 4.
    CallResult(Bytes),
    /// A prefix of a batch of writes, possibly the whole batch, has completed. Requires semantics version 4.
    Batch {
        /// The replies of the completed writes, at least one.
        replies: Vec<Reply>,
        /// The entry of the first write. The other entries follow consecutively.
        first: LogId,
        /// Whether the remaining writes may still take effect. If false, they never will.
        is_rest_unknown: bool,
    },
}

/// The reason why a request was rejected without being appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rejection {
    /// Fewer replicas are reachable than the write quorum requires.
    TooFewReplicas,
    /// The leader is busy, for example because too many writes are waiting to be committed.
    Busy,
    /// A leadership transfer or membership change is in progress.
    ChangeInProgress,
    /// This replica has no usable state: it has diverged from the leader's log, is installing a snapshot, or was never
    /// initialised.
    Void,
    /// The leader's store currently rejects writes, and no other replica can take over.
    ReadOnly,
    /// Forced recovery from quorum loss was requested, but the range has a leader.
    HasLeader,
    /// The request is invalid for this range.
    Invalid(InvalidRequest),
}

/// The reason why a request is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InvalidRequest {
    /// The request requires more replicas than the range has.
    TooManyReplicas,
    /// The number of voters differs from N.
    WrongNumberOfVoters,
    /// A new voter must be a learner first.
    NotALearner,
    /// A node is listed twice.
    DuplicateNode,
}

/// Collects the replies to a batch of writes, whose entries are consecutive in one term.
#[derive(Debug)]
pub(in crate::ring) struct BatchReplies {
    first: LogId,
    count: usize,
    replies: Vec<Reply>,
}

impl BatchReplies {
    pub fn new(first: LogId, count: usize) -> Self {
        Self {
            first,
            count,
            replies: Vec::with_capacity(count),
        }
    }

    /// Returns the id of the next entry without a reply.
    pub fn next(&self) -> LogId {
        self.first.plus(self.replies.len() as u64)
    }

    pub fn last_index(&self) -> Index {
        self.first.index + self.count as u64 - 1
    }

    pub fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }

    pub fn is_complete(&self) -> bool {
        self.replies.len() == self.count
    }

    pub fn push(&mut self, reply: Reply) {
        self.replies.push(reply);
    }

    /// Returns the outcome of the batch, where `rest` is the outcome of the writes without a reply.
    pub fn finish(mut self, rest: Outcome) -> Outcome {
        if self.count == 1 || self.is_empty() {
            let at = self.first;
            return (self.replies.pop()).map_or(rest, |reply| Outcome::Done { reply, at });
        }
        Outcome::Batch {
            is_rest_unknown: !self.is_complete() && rest == Outcome::Unknown,
            replies: self.replies,
            first: self.first,
        }
    }
}

impl Outcome {
    /// Returns the approximate size of the replies, in bytes.
    pub fn reply_bytes(&self) -> u64 {
        match self {
            Self::Done { reply, .. } => reply.logical_bytes(),
            Self::Batch { replies, .. } => replies.iter().map(Reply::logical_bytes).sum(),
            Self::CallResult(result) => result.len() as u64,
            _ => 0,
        }
    }

    /// Whether the outcome of any write is unknown.
    pub(in crate::ring) fn has_unknown_outcome(&self) -> bool {
        match self {
            Self::Batch {
                is_rest_unknown, ..
            } => *is_rest_unknown,
            _ => matches!(self, Self::Unknown),
        }
    }
}
