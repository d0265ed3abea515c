//! What a driver, a client or an observer may ask of a replica.

use std::sync::Arc;

use super::{Replica, Role};
use crate::ring::effect::HardState;
use crate::ring::entry::Entry;
use crate::ring::entry::EntryExt as _;
use crate::ring::ids::{Index, LogId, NodeId, RangeId, Term};
use crate::ring::membership::{Configuration, Member};

/// A log with more elections and changes of membership than this is not searched for commands.
const MAX_BLANK_ENTRIES: Index = 64;

impl Replica {
    /// Since when the oldest pending write of this leader has waited.
    pub fn oldest_write_ms(&self) -> Option<u64> {
        match &self.role {
            Role::Leader(leadership) => leadership.writes.oldest_ms(),
            _ => None,
        }
    }

    /// Whether this is the leader, and the range has learners.
    pub fn has_learners(&self) -> bool {
        self.is_leader() && !self.log.configuration().learners.is_empty()
    }

    /// Whether nothing was ever written to the range, so that a new replica costs only a few empty entries.
    pub fn is_blank(&self) -> bool {
        let has_no_command = |index| {
            self.log
                .entry(index)
                .is_some_and(|entry| !entry.is_command())
        };
        let last = self.log.last().index;
        last <= MAX_BLANK_ENTRIES && (1..=last).all(has_no_command)
    }

    /// The range.
    pub fn id(&self) -> RangeId {
        self.id
    }

    /// This replica.
    pub fn me(&self) -> Member {
        self.me
    }

    /// Whether this replica is the leader. There may be a newer one that it has not heard of.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Whether it campaigns.
    pub fn is_candidate(&self) -> bool {
        matches!(self.role, Role::Candidate(_))
    }

    /// The latest term seen.
    pub fn term(&self) -> Term {
        self.state.term
    }

    /// The leader, as far as is known.
    pub fn leader(&self) -> Option<NodeId> {
        if self.is_leader() {
            return Some(self.me.node);
        }
        self.following.leader()
    }

    /// Whether the applied state may be read as the newest there is: no other node can be the leader.
    pub fn may_read_alone(&self) -> bool {
        let has_begun = matches!(&self.role, Role::Leader(leadership) if self.applied.index >= leadership.began_at);
        has_begun && self.votes_alone() && !self.state.void && !self.ended
    }

    /// Whether this is a new leader that has not yet applied all entries of earlier terms, which may be acknowledged.
    pub fn is_taking_over(&self) -> bool {
        matches!(&self.role, Role::Leader(leadership) if !self.ended && self.applied.index + 1 < leadership.began_at)
    }

    /// Everything up to here is committed, as far as is known.
    pub fn commit(&self) -> Index {
        self.commit
    }

    /// The last entry that is applied.
    pub fn applied(&self) -> LogId {
        self.applied
    }

    /// The time of the last entry that is applied, in milliseconds, which reads take as the current time.
    pub fn applied_time_ms(&self) -> u64 {
        self.applied_time_ms
    }

    /// The last entry of the log, durable or not.
    pub fn last(&self) -> LogId {
        self.log.last()
    }

    /// Everything up to here is durable.
    pub fn stored(&self) -> Index {
        self.appends.stored()
    }

    /// The range's members and quorums.
    pub fn configuration(&self) -> &Configuration {
        self.log.configuration()
    }

    /// Term, vote and flags.
    pub fn state(&self) -> HardState {
        self.state
    }

    /// Whether it does nothing any more: its storage failed, or it was destroyed.
    pub fn has_ended(&self) -> bool {
        self.ended
    }

    /// Whether its store accepts no writes at present.
    pub fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    /// The term of the entry at an index, if it is still held.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.log.term_at(index)
    }

    /// Entries that are held, from an index on.
    pub fn entries_from(&self, from: Index) -> Vec<Arc<Entry>> {
        self.log.slice(from, self.log.last().index, usize::MAX)
    }
}
