//! Writes that were pending when their leader stepped down. The successor's log determines their outcome (rule 6).
//!
//! If a write's entry is applied, the entry was committed, and the write is acknowledged. If an entry of a newer term is
//! applied first, the write can never be committed, because every later leader has the newer entry. The client may then
//! retry. If no successor commits anything in time, the outcome is unknown.

use super::writes::{PendingWrite, PendingWrites};
use super::{Mutation, Replica};
use crate::ring::effect::{Outcome, Rejection};
use crate::ring::ids::Index;
use trilith_redis::command::Reply;

/// How long to wait for a successor, in election timeouts.
const SUCCESSOR_WAIT_ELECTION_TIMEOUTS: u64 = 5;

/// A batch of writes whose entries may or may not be committed.
pub(super) struct UndecidedWrite {
    pub pending: PendingWrite,
    deadline_ms: u64,
}

impl Replica {
    /// Takes over the writes that were pending in a term that this replica led.
    pub(super) fn track_undecided(&mut self, writes: PendingWrites) {
        let deadline_ms = self.now.monotonic_ms
            + SUCCESSOR_WAIT_ELECTION_TIMEOUTS * self.options.election_timeout_ms;
        for pending in writes.pending {
            let configuration = self.log.configuration();
            // An applied entry may not yet be on all required replicas, which only a leader can count.
            let commit_suffices = pending.replies.is_empty()
                || (!pending.replies.is_complete()
                    && configuration.commit_implies_ack(pending.min_replicas));
            // If the quorums allow lost writes, a committed entry may be lost, and an overwritten one may still be
            // committed.
            let is_decidable = configuration.writes_survive_failover() && commit_suffices;
            if self.has_mutation(Mutation::RejectPendingWrites) {
                let outcome = Outcome::Rejected(Rejection::TooFewReplicas);
                self.reply(pending.request, outcome);
            } else if is_decidable {
                self.undecided.push(UndecidedWrite {
                    pending,
                    deadline_ms,
                });
            } else {
                self.reply(pending.request, Outcome::Unknown);
            }
        }
    }

    /// Completes the writes that the newly applied entries decide, with the replies of their commands.
    pub(super) fn resolve_undecided(&mut self, replies: &[(Index, Reply)]) {
        for mut write in std::mem::take(&mut self.undecided) {
            match self.collect_replies(&mut write.pending, replies) {
                Some(rest) => self.finish_undecided(write, rest),
                None => self.undecided.push(write),
            }
        }
    }

    /// Collects the replies for a batch's applied entries. Returns the outcome of its remaining writes, or `None` while
    /// that is undecided.
    fn collect_replies(
        &self,
        pending: &mut PendingWrite,
        replies: &[(Index, Reply)],
    ) -> Option<Outcome> {
        let configuration = self.log.configuration();
        while configuration.writes_survive_failover() && !pending.replies.is_complete() {
            let at = pending.replies.next();
            if at.index > self.applied.index {
                let is_replaced = self.applied.term > at.term;
                return is_replaced.then_some(Outcome::NotLeader(self.leader()));
            }
            if self.log.term_at(at.index)? != at.term {
                return Some(Outcome::NotLeader(self.leader()));
            }
            match replies.binary_search_by_key(&at.index, |&(index, _)| index) {
                Ok(position) if configuration.commit_implies_ack(pending.min_replicas) => {
                    pending.replies.push(replies[position].1.clone());
                }
                _ => break,
            }
        }
        Some(Outcome::Unknown)
    }

    fn finish_undecided(&mut self, write: UndecidedWrite, rest: Outcome) {
        self.reply(write.pending.request, write.pending.replies.finish(rest));
    }

    /// Extends the deadlines after a pause of this process, during which it received nothing from a successor.
    pub(crate) fn postpone_undecided(&mut self, pause_ms: u64) {
        for write in &mut self.undecided {
            write.deadline_ms += pause_ms;
        }
    }

    /// Reports an unknown outcome for the writes that no successor has decided in time.
    pub(super) fn expire_undecided(&mut self) {
        let now_ms = self.now.monotonic_ms;
        let is_expired = |write: &mut UndecidedWrite| write.deadline_ms <= now_ms;
        let expired: Vec<_> = self.undecided.extract_if(.., is_expired).collect();
        for write in expired {
            self.finish_undecided(write, Outcome::Unknown);
        }
    }

    /// Reports an unknown outcome for all undecided writes.
    pub(super) fn abandon_undecided(&mut self) {
        for write in std::mem::take(&mut self.undecided) {
            self.finish_undecided(write, Outcome::Unknown);
        }
    }
}
