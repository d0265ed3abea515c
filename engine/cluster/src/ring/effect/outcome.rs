//! The answers to clients' requests.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ring::ids::{Index, LogId, NodeId};
use crate::ring::membership::Configuration;
use trilith_redis::command::Reply;

/// The answer to a client's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Done: acknowledged by as many replicas as required, and applied.
    Done {
        /// The command's reply.
        reply: Reply,
        /// Its entry.
        at: LogId,
    },
    /// The client may read now: the applied state is recent enough.
    Read {
        /// The index that it was confirmed for, or that is applied.
        index: Index,
        /// For a weak read, milliseconds since a leader was last heard.
        behind_ms: Option<u64>,
    },
    /// The members have changed.
    Changed(Configuration),
    /// The request takes no effect: ask the leader, if it is known.
    NotLeader(Option<NodeId>),
    /// Nothing was appended, and why.
    Refused(Refusal),
    /// The request may or may not take effect.
    Unknown,
    /// The leader's driver has run a call, with this result. From semantics 4 on.
    Returned(Bytes),
    /// The first writes of a batch are done, or all of them. From semantics 4 on.
    Batch {
        /// Their replies, at least one.
        replies: Vec<Reply>,
        /// The entry of the first. The others follow it.
        first: LogId,
        /// Whether the remaining writes may take effect. Otherwise they never will.
        is_rest_unknown: bool,
    },
}

/// Why nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// Fewer replicas are reachable than have to store it.
    TooFewReplicas,
    /// Too much waits to be committed.
    Busy,
    /// Leadership is being handed over, or members are changing.
    Changing,
    /// This replica has to be replaced first.
    Void,
    /// The leader's store accepts no writes at present, and no other replica can take over.
    ReadOnly,
    /// There is a leader, so there is nothing to recover from.
    Led,
    /// The request makes no sense for this range.
    Invalid(Invalid),
}

/// What is invalid about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Invalid {
    /// It asks for more replicas than the range has.
    TooManyReplicas,
    /// There must be as many voters as N says.
    WrongNumberOfVoters,
    /// A voter has to be a learner first.
    NotALearner,
    /// A node is named twice.
    NamedTwice,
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

    /// The entry whose reply comes next.
    pub fn next(&self) -> LogId {
        self.first.plus(self.replies.len() as u64)
    }

    /// The index of the batch's last entry.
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

    /// The outcome of the batch, given that of the writes without a reply.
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
    /// The approximate size of its replies.
    pub fn reply_bytes(&self) -> u64 {
        match self {
            Self::Done { reply, .. } => reply.logical_bytes(),
            Self::Batch { replies, .. } => replies.iter().map(Reply::logical_bytes).sum(),
            Self::Returned(result) => result.len() as u64,
            _ => 0,
        }
    }

    /// Whether it leaves open if some write takes effect.
    pub(in crate::ring) fn has_unknown(&self) -> bool {
        matches!(
            self,
            Self::Unknown
                | Self::Batch {
                    is_rest_unknown: true,
                    ..
                }
        )
    }
}
