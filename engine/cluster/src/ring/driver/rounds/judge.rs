//! Decides from the outcome of an operation whether it has its response, or is tried again.

use super::Rounds;
use super::backlog::Backlog;
use super::read::Read;
use crate::ring::driver::response::from_entry;
use crate::ring::driver::{Consistency, Failure, Kind, Op, Response};
use crate::ring::effect::{Outcome, Refusal};
use crate::ring::ids::RangeId;
use trilith_redis::command::{Paging, Reply};
use trilith_store::sorted::SortedSet;
use trilith_store::{ErrorKind, Runtime, Storage};

/// What to do with an operation next.
enum Verdict<'a> {
    Answer(Response),
    /// Try again after a pause.
    Again(Op<'a>),
    /// Try again at once.
    AtOnce(Op<'a>),
}

/// What is left of a round.
#[derive(Default)]
pub(super) struct Judged<'a> {
    pub again: Vec<Op<'a>>,
    pub must_wait: bool,
    /// Whether any operation was carried out.
    pub has_progressed: bool,
}

/// Judges the rounds of one run.
pub(super) struct Judge<'r, S: Storage, R: Runtime> {
    pub rounds: &'r Rounds<S, R>,
    pub how: Consistency,
    /// When the run began, or last made progress.
    pub began_ms: u64,
}

impl<S: Storage, R: Runtime> Judge<'_, S, R> {
    /// Sets the responses of a round, and returns what has to be proposed again.
    pub async fn round<'a>(&self, round: Vec<Op<'a>>, backlog: &mut Backlog) -> Judged<'a> {
        let (mut judged, max_bytes) = (Judged::default(), self.rounds.env.store.command_bytes());
        // A read that is repeated may see a newer state, so the later reads of its range are repeated too.
        let mut repeated: SortedSet<RangeId> = SortedSet::new();
        for mut op in round {
            let (index, range, is_read) = (op.index, op.range, op.kind != Kind::Write && !op.rides);
            let outcome = op.outcome.take();
            let is_answered = matches!(outcome, Some(Outcome::Done { .. } | Outcome::Read { .. }));
            let is_outdated = |at| is_read && self.rounds.is_outdated(range, at, self.how);
            let verdict = match outcome.filter(|_| !is_read || !repeated.contains(&range)) {
                None => Verdict::AtOnce(op),
                Some(_) if is_read && backlog.ends_before(index) => continue,
                Some(Outcome::Done { at, .. }) if is_outdated(at) => {
                    self.again(Op { hint: None, ..op })
                }
                Some(Outcome::Done { reply, .. }) if op.rides => Verdict::Answer(Ok(reply)),
                Some(Outcome::Done { reply, .. }) => {
                    backlog.set(index, from_entry(reply));
                    judged.has_progressed = true;
                    continue;
                }
                Some(Outcome::Read {
                    index: at,
                    behind_ms,
                }) => match self.get_now(&op, at) {
                    Some(reply) => Verdict::Answer(Ok(reply)),
                    None => self.read(op, behind_ms.is_none().then_some(at)).await,
                },
                Some(outcome) => self.failure(op, outcome),
            };
            judged.must_wait |= matches!(verdict, Verdict::Again(_));
            match verdict {
                Verdict::Answer(response) => {
                    let response = response.map(|reply| backlog.admit(index, reply, max_bytes));
                    backlog.set(index, response);
                    judged.has_progressed |= is_answered;
                }
                Verdict::Again(op) | Verdict::AtOnce(op) => {
                    repeated.insert(range);
                    judged.again.push(op);
                }
            }
        }
        judged
    }

    /// The reply to a GET that has its read index, if memory has it.
    #[inline]
    fn get_now(&self, op: &Op<'_>, index: u64) -> Option<Reply> {
        let Rounds { env, logs, .. } = self.rounds;
        let reply = (env.store).get_in(op.range, op.command?, index, || logs.time_of(op.range))?;
        let is_hit = !matches!(reply, Reply::Null);
        env.counters.note_reads(is_hit.into(), (!is_hit).into());
        Some(reply)
    }

    /// Runs a read that has its read index.
    async fn read<'a>(&self, mut op: Op<'a>, strong_at: Option<u64>) -> Verdict<'a> {
        let Rounds { env, shards, .. } = self.rounds;
        let Some(command) = op.command else {
            return Verdict::Answer(Err(Failure::Unknown));
        };
        let paging = Paging::direct(self.how.streams);
        let read = (self.rounds).read_state(op.range, command, strong_at, op.has_elapsed, paging);
        match read.await {
            Ok(Read::Answer(reply)) => Verdict::Answer(Ok(reply)),
            Ok(Read::Elapses) => match shards.leader_of(op.range) {
                Some(leader) if leader == env.id => {
                    (op.kind, op.has_elapsed) = (Kind::Elapse, true);
                    Verdict::AtOnce(op)
                }
                None => self.again(op),
                hint => Verdict::AtOnce(Op { hint, ..op }.retried()),
            },
            Ok(Read::Again) => self.again(op),
            // The replica here has just been destroyed.
            Err(error) if error.kind() == ErrorKind::Invalid && !shards.is_here(op.range) => {
                self.again(op)
            }
            Err(error) => Verdict::Answer(Ok(error.into())),
        }
    }

    /// Judges an operation that was not carried out, or may not have been.
    fn failure<'a>(&self, mut op: Op<'a>, outcome: Outcome) -> Verdict<'a> {
        let (rounds, began_ms) = (self.rounds, self.began_ms);
        let is_read_only = outcome == Outcome::Refused(Refusal::ReadOnly);
        if is_read_only && rounds.logs.solo.waits_for_space(&op, began_ms) {
            return Verdict::Again(op);
        } else if op.rides && outcome == Outcome::Unknown {
            return Verdict::Answer(Err(Failure::Overtaken));
        } else if op.kind == Kind::Write {
            let response = rounds.judge_write(&outcome, &mut op.short_since_ms, began_ms);
            return response.map_or(Verdict::Again(op.retried()), Verdict::Answer);
        } else if let Some(reply) = rounds.final_refusal(&outcome) {
            return Verdict::Answer(Ok(reply));
        }
        // Reads alternate between this node and others.
        let was_here = op.hint.is_none() && rounds.shards.is_here(op.range);
        op.hint = match outcome {
            Outcome::NotLeader(Some(node)) if node != rounds.env.id => Some(node),
            _ if was_here => rounds.cluster.next_holder(op.range, op.tries),
            _ => None,
        };
        self.again(op)
    }

    /// Tries a read again, unless no time is left.
    fn again<'a>(&self, op: Op<'a>) -> Verdict<'a> {
        match self.rounds.has_timed_out(self.began_ms) {
            true => Verdict::Answer(Err(Failure::NoLeader)),
            false => Verdict::Again(op.retried()),
        }
    }
}
