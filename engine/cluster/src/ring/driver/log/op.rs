//! An operation: one client command or internal write on one range.

use bytes::Bytes;

use crate::ring::effect::Outcome;
use crate::ring::ids::{NodeId, RangeId};
use trilith_redis::command::Command;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Appends the command to its range's log.
    Write,
    /// Reads the range's state.
    Read,
    /// Advances the range's clock before a read, because a key may have expired.
    AdvanceClock,
}

/// A command in progress.
#[derive(Clone, Debug)]
pub struct Op<'a> {
    /// The index of the operation's response.
    pub index: usize,
    pub range: RangeId,
    /// The client's command, or `None` for an internal write.
    pub command: Option<&'a Command>,
    /// The payload of the log entry; empty for a read.
    pub payload: Bytes,
    pub kind: Kind,
    /// The outcome of the last attempt. If `None`, the operation has had no effect, and may be proposed again immediately.
    pub outcome: Option<Outcome>,
    /// Whether the range's clock has already been advanced for this operation.
    pub has_advanced_clock: bool,
    /// The monotonic time at or after which the write must not be appended.
    pub deadline_ms: u64,
    /// The number of failed attempts.
    pub failed_attempts: usize,
    /// The node to which the next attempt is sent.
    pub next_node: Option<NodeId>,
    /// The time since which the range has had too few reachable replicas.
    pub no_quorum_since_ms: Option<u64>,
    /// Whether this operation is atomic with the next one, provided that both ranges are owned.
    pub is_atomic_with_next: bool,
    /// Whether this is a read that runs when an adjacent write of its pipeline is applied, without a read index.
    pub is_piggybacked: bool,
    /// Whether this is an internal removal of expired keys, evicted keys or garbage.
    pub is_cleanup: bool,
}

impl Op<'_> {
    /// Creates a write, which is internal unless the caller sets `command`.
    #[inline]
    pub fn write(range: RangeId, payload: Bytes) -> Self {
        Self {
            index: 0,
            range,
            command: None,
            payload,
            kind: Kind::Write,
            outcome: None,
            has_advanced_clock: false,
            deadline_ms: u64::MAX,
            failed_attempts: 0,
            next_node: None,
            no_quorum_since_ms: None,
            is_atomic_with_next: false,
            is_piggybacked: false,
            is_cleanup: false,
        }
    }

    #[inline]
    pub fn is_write(&self) -> bool {
        self.kind == Kind::Write
    }

    /// Counts a failed attempt, and returns the operation for a retry.
    pub fn into_retry(mut self) -> Self {
        self.failed_attempts += 1;
        self
    }
}
