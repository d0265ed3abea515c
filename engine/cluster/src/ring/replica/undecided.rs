//! Writes that were pending when their leader stepped down: the log of its successor tells their outcome (rule 6).
//!
//! An entry that is applied is committed, and its write is answered. Once an entry of a newer term is applied, and the
//! write's entry is not before it in the log, the write can never be committed: every later leader has the newer entry.
//! Then the client may send it again. If no successor commits anything in time, the outcome is unknown.

use super::writes::Writes;
use super::{Mutation, Replica};
use crate::ring::effect::{Outcome, Refusal};
use crate::ring::ids::{Index, LogId, RequestId};
use trilith_redis::command::Reply;

/// Election timeouts for which a successor is waited for.
const PATIENCE: u64 = 5;

/// A write whose entry may or may not be committed.
pub(super) struct Undecided {
    request: RequestId,
    at: LogId,
    at_least: u8,
    until_ms: u64,
}

impl Replica {
    /// Takes over the writes that were pending in a term that this replica led.
    pub(super) fn leave_undecided(&mut self, writes: &Writes) {
        let until_ms = self.now.monotonic_ms + PATIENCE * self.options.election_ms;
        let term = self.state.term;
        // Where writes may be lost, a committed entry may be lost, and one that was replaced may win after all.
        let will_tell = self.log.configuration().writes_survive();
        for (index, request, at_least) in writes.by_index() {
            if self.breaks(Mutation::CallItNotWritten) {
                self.reply(request, Outcome::Refused(Refusal::TooFewReplicas));
            } else if will_tell && index > self.applied.index {
                self.undecided.push(Undecided {
                    request,
                    at: LogId { term, index },
                    at_least,
                    until_ms,
                });
            } else {
                // An applied entry still lacks replicas that only a leader can count.
                self.reply(request, Outcome::Unknown);
            }
        }
    }

    /// Answers the writes that are decided by the entries just applied, with the replies of their commands.
    pub(super) fn decide(&mut self, replies: &[(Index, Reply)]) {
        for write in std::mem::take(&mut self.undecided) {
            match self.fate_of(&write, replies) {
                Some(outcome) => self.reply(write.request, outcome),
                None => self.undecided.push(write),
            }
        }
    }

    /// What became of a write; `None` as long as that is open.
    fn fate_of(&self, write: &Undecided, replies: &[(Index, Reply)]) -> Option<Outcome> {
        let Undecided { at, at_least, .. } = *write;
        if !self.log.configuration().writes_survive() {
            return Some(Outcome::Unknown);
        }
        if at.index > self.applied.index {
            let is_replaced = self.applied.term > at.term;
            return is_replaced.then_some(Outcome::NotLeader(self.leader()));
        }
        if self.log.term_at(at.index)? != at.term {
            return Some(Outcome::NotLeader(self.leader()));
        }
        let place = replies.binary_search_by_key(&at.index, |&(index, _)| index);
        let is_acknowledged = self.log.configuration().commit_acknowledges(at_least);
        let reply = place.ok().filter(|_| is_acknowledged);
        Some(reply.map_or(Outcome::Unknown, |place| {
            let reply = replies[place].1.clone();
            Outcome::Done { reply, at }
        }))
    }

    /// Answers writes as unknown that no successor has decided in time.
    pub(super) fn expire_undecided(&mut self) {
        let now_ms = self.now.monotonic_ms;
        let is_late = |write: &mut Undecided| write.until_ms <= now_ms;
        let late: Vec<_> = self.undecided.extract_if(.., is_late).collect();
        for Undecided { request, .. } in late {
            self.reply(request, Outcome::Unknown);
        }
    }

    /// Answers all undecided writes as unknown.
    pub(super) fn give_up_undecided(&mut self) {
        for Undecided { request, .. } in std::mem::take(&mut self.undecided) {
            self.reply(request, Outcome::Unknown);
        }
    }
}
