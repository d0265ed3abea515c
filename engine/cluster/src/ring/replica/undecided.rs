//! Writes that were pending when their leader stepped down: the log of its successor tells their outcome (rule 6).
//!
//! An entry that is applied is committed, and its write is answered. Once an entry of a newer term is applied, and the
//! write's entry is not before it in the log, the write can never be committed: every later leader has the newer entry.
//! Then the client may send it again. If no successor commits anything in time, the outcome is unknown.

use super::writes::{Pending, Writes};
use super::{Mutation, Replica};
use crate::ring::effect::{Outcome, Refusal};
use crate::ring::ids::Index;
use trilith_redis::command::Reply;

/// Election timeouts for which a successor is waited for.
const PATIENCE: u64 = 5;

/// A batch of writes whose entries may or may not be committed.
pub(super) struct Undecided {
    pub pending: Pending,
    until_ms: u64,
}

impl Replica {
    /// Takes over the writes that were pending in a term that this replica led.
    pub(super) fn leave_undecided(&mut self, writes: Writes) {
        let until_ms = self.now.monotonic_ms + PATIENCE * self.options.election_ms;
        for pending in writes.into_pending() {
            let configuration = self.log.configuration();
            // An applied entry may still lack replicas that only a leader can count.
            let is_counted = pending.replies.is_empty()
                || (!pending.replies.is_complete()
                    && configuration.commit_acknowledges(pending.at_least));
            // Where writes may be lost, a committed entry may be lost, and one that was replaced may win after all.
            let will_tell = configuration.writes_survive() && is_counted;
            if self.breaks(Mutation::CallItNotWritten) {
                self.reply(pending.request, Outcome::Refused(Refusal::TooFewReplicas));
            } else if will_tell {
                self.undecided.push(Undecided { pending, until_ms });
            } else {
                self.reply(pending.request, Outcome::Unknown);
            }
        }
    }

    /// Answers the writes that are decided by the entries just applied, with the replies of their commands.
    pub(super) fn decide(&mut self, replies: &[(Index, Reply)]) {
        for mut write in std::mem::take(&mut self.undecided) {
            match self.collect_replies(&mut write.pending, replies) {
                Some(rest) => self.answer_undecided(write, rest),
                None => self.undecided.push(write),
            }
        }
    }

    /// Adds the replies to a batch's entries. Returns the outcome of its other writes; `None` as long as that is open.
    fn collect_replies(
        &self,
        pending: &mut Pending,
        replies: &[(Index, Reply)],
    ) -> Option<Outcome> {
        let configuration = self.log.configuration();
        while configuration.writes_survive() && !pending.replies.is_complete() {
            let at = pending.replies.next();
            if at.index > self.applied.index {
                let is_replaced = self.applied.term > at.term;
                return is_replaced.then_some(Outcome::NotLeader(self.leader()));
            }
            if self.log.term_at(at.index)? != at.term {
                return Some(Outcome::NotLeader(self.leader()));
            }
            match replies.binary_search_by_key(&at.index, |&(index, _)| index) {
                Ok(position) if configuration.commit_acknowledges(pending.at_least) => {
                    pending.replies.push(replies[position].1.clone());
                }
                _ => break,
            }
        }
        Some(Outcome::Unknown)
    }

    fn answer_undecided(&mut self, write: Undecided, rest: Outcome) {
        self.reply(write.pending.request, write.pending.replies.finish(rest));
    }

    /// Waits longer for the successor, which this process could not hear while it was paused.
    pub(crate) fn postpone_undecided(&mut self, pause_ms: u64) {
        for write in &mut self.undecided {
            write.until_ms += pause_ms;
        }
    }

    /// Answers writes as unknown that no successor has decided in time.
    pub(super) fn expire_undecided(&mut self) {
        let now_ms = self.now.monotonic_ms;
        let is_late = |write: &mut Undecided| write.until_ms <= now_ms;
        for write in self.undecided.extract_if(.., is_late).collect::<Vec<_>>() {
            self.answer_undecided(write, Outcome::Unknown);
        }
    }

    /// Answers all undecided writes as unknown.
    pub(super) fn give_up_undecided(&mut self) {
        for write in std::mem::take(&mut self.undecided) {
            self.answer_undecided(write, Outcome::Unknown);
        }
    }
}
