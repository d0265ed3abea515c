//! Read-only accessors of a replica, for drivers, clients and observers.

use std::sync::Arc;

use super::{Replica, Role};
use crate::ring::effect::HardState;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, NodeId, RangeId, Term};
use crate::ring::membership::{Configuration, Member};

/// The maximum length of a log that is searched for commands. A longer log is assumed to contain commands.
const MAX_SEARCHED_ENTRIES: Index = 64;

impl Replica {
    /// The time at which this leader's oldest pending write was proposed.
    pub fn oldest_pending_write_ms(&self) -> Option<u64> {
        self.leadership()?.writes.oldest_proposed_ms()
    }

    /// Whether this is the leader, and the range has learners.
    pub fn has_learners(&self) -> bool {
        self.is_leader() && !self.log.configuration().learners.is_empty()
    }

    /// Whether nothing was ever written to the range, so that a new replica costs only a few no-op entries.
    pub fn was_never_written(&self) -> bool {
        let has_no_command =
            |index| matches!(self.log.entry(index), Some(entry) if !entry.is_command());
        let last = self.log.last().index;
        last <= MAX_SEARCHED_ENTRIES && (1..=last).all(has_no_command)
    }

    /// The id of the replica's range.
    pub fn id(&self) -> RangeId {
        self.id
    }

    /// This replica's node and incarnation.
    pub fn me(&self) -> Member {
        self.me
    }

    /// Whether this replica is the leader. It may be unaware of a newer leader.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Whether this replica is a candidate in an election or a pre-vote.
    pub fn is_candidate(&self) -> bool {
        matches!(self.role, Role::Candidate(_))
    }

    /// The latest term seen.
    pub fn term(&self) -> Term {
        self.state.term
    }

    /// The current leader, if known.
    pub fn leader(&self) -> Option<NodeId> {
        if self.is_leader() {
            return Some(self.me.node);
        }
        self.follower_state.leader()
    }

    /// Whether strong reads need no quorum check: this leader is the sole voter, and has applied the first entry of its
    /// term.
    pub fn can_read_without_quorum_check(&self) -> bool {
        let has_applied_term_start = self.is_leader() && self.applied.index >= self.term_start();
        has_applied_term_start
            && self.is_sole_voter()
            && !self.state.has_diverged
            && !self.is_terminated
    }

    /// Whether this is a new leader that has not yet applied all entries of earlier terms, which may include acknowledged
    /// writes.
    pub fn is_applying_previous_terms(&self) -> bool {
        self.is_leader() && !self.is_terminated && self.applied.index + 1 < self.term_start()
    }

    /// The term, if this is the leader and has applied every write that may have been acknowledged up to that term.
    pub fn caught_up_leader_term(&self) -> Option<Term> {
        let is_caught_up =
            self.is_leader() && self.applied.index >= self.commit.max(self.term_start());
        is_caught_up.then_some(self.state.term)
    }

    /// The highest index known to be committed.
    pub fn commit(&self) -> Index {
        self.commit
    }

    /// The last applied entry.
    pub fn applied(&self) -> LogId {
        self.applied
    }

    /// The timestamp of the last applied entry.
    pub fn applied_time_ms(&self) -> u64 {
        self.applied_time_ms
    }

    /// The last entry of the log, durable or not.
    pub fn last(&self) -> LogId {
        self.log.last()
    }

    /// The index of the last durable entry.
    pub fn stored(&self) -> Index {
        self.appends.stored()
    }

    /// The range's members and quorums.
    pub fn configuration(&self) -> &Configuration {
        self.log.configuration()
    }

    /// The hard state: term, vote, and whether the replica may have lost entries or has diverged.
    pub fn state(&self) -> HardState {
        self.state
    }

    /// Whether the replica has stopped permanently, because its storage failed or it was destroyed.
    pub fn is_terminated(&self) -> bool {
        self.is_terminated
    }

    /// Whether the store currently cannot persist the replica's records.
    pub fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    /// The term of the entry at an index, if it is still in memory.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.log.term_at(index)
    }

    /// The in-memory entries from an index on.
    pub fn entries_from(&self, from: Index) -> Vec<Arc<Entry>> {
        self.log.slice(from, self.log.last().index, usize::MAX)
    }
}
