//! An operation: one command, or one write of the node's own, on one range.

use bytes::Bytes;

use crate::ring::effect::Outcome;
use crate::ring::ids::{NodeId, RangeId};
use trilith_redis::command::Command;

/// How a command is carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It is appended to its range's log.
    Write,
    /// Its range's state is read.
    Read,
    /// Its range's clock is moved forward first, as a key may have expired.
    Elapse,
}

/// A command in progress.
#[derive(Clone, Debug)]
pub struct Op<'a> {
    /// Its index among the responses.
    pub index: usize,
    pub range: RangeId,
    /// `None` if it is the node's own write.
    pub command: Option<&'a Command>,
    /// That of its entry; empty for a read.
    pub payload: Bytes,
    pub kind: Kind,
    /// That of its last attempt. Without one it has had no effect, and may be proposed again at once.
    pub outcome: Option<Outcome>,
    /// The range's clock has been moved forward for it.
    pub has_elapsed: bool,
    /// From this time on, by the monotonic clock, a write is not appended.
    pub deadline_ms: u64,
    /// How many attempts have failed.
    pub tries: usize,
    /// The node to ask next.
    pub hint: Option<NodeId>,
    /// Since when its range has had too few reachable replicas.
    pub short_since_ms: Option<u64>,
    /// Whether it takes effect atomically with the next one, where both ranges are owned.
    pub continues: bool,
    /// Whether it is a read that rides with the write before it in this round.
    pub rides: bool,
    /// Whether it is the node's own removal of expired keys, evicted keys or garbage.
    pub is_upkeep: bool,
}

impl Op<'_> {
    /// A write, which is the node's own unless it gets a command.
    #[inline]
    pub fn write(range: RangeId, payload: Bytes) -> Self {
        Self {
            index: 0,
            range,
            command: None,
            payload,
            kind: Kind::Write,
            outcome: None,
            has_elapsed: false,
            deadline_ms: u64::MAX,
            tries: 0,
            hint: None,
            short_since_ms: None,
            continues: false,
            rides: false,
            is_upkeep: false,
        }
    }

    /// The same operation after a failed attempt.
    pub fn retried(mut self) -> Self {
        self.tries += 1;
        self
    }
}
