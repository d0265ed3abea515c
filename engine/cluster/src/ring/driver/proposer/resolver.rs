//! Resolves the outcome of each operation into a response or a retry.

use super::Proposer;
use super::read::ReadResult;
use super::response_buffer::ResponseBuffer;
use crate::ring::driver::response::from_applied_reply;
use crate::ring::driver::{Consistency, Failure, Kind, Op, Response};
use crate::ring::effect::{Outcome, Rejection};
use crate::ring::ids::RangeId;
use trilith_redis::command::{Paging, Reply};
use trilith_store::sorted::SortedSet;
use trilith_store::{ErrorKind, Runtime, Storage};

/// The resolution of one attempt at an operation.
enum Resolution<'a> {
    Respond(Response),
    RetryLater(Op<'a>),
    RetryNow(Op<'a>),
}

/// The proposed operations that must be retried, and whether to back off first.
#[derive(Default)]
pub(super) struct RoundResult<'a> {
    pub retries: Vec<Op<'a>>,
    pub must_back_off: bool,
    /// Whether any operation completed.
    pub has_progressed: bool,
}

/// Turns the outcomes of a command group's operations into responses or retries.
pub(super) struct Resolver<'r, S: Storage, R: Runtime> {
    pub proposer: &'r Proposer<S, R>,
    pub consistency: Consistency,
    /// The time at which the group began, or last made progress.
    pub start_ms: u64,
}

impl<S: Storage, R: Runtime> Resolver<'_, S, R> {
    /// Stores the responses to one round of operations in the response buffer, and returns the operations to retry.
    pub async fn resolve_round<'a>(
        &self,
        ops: Vec<Op<'a>>,
        buffer: &mut ResponseBuffer,
    ) -> RoundResult<'a> {
        let mut result = RoundResult::default();
        if ops.len() > 1 {
            let is_ready = |op: &&Op<'_>| matches!(op.outcome, Some(Outcome::Read { .. }));
            let reads = ops.iter().filter(is_ready).filter_map(|op| op.command);
            self.proposer.env.store.prefetch_first_keys(reads);
        }
        let max_bytes = self.proposer.env.store.max_command_bytes();
        // A retried read may see a newer state, so the later reads of its range are retried too.
        let mut retried: SortedSet<RangeId> = SortedSet::new();
        for mut op in ops {
            let (index, range) = (op.index, op.range);
            let is_read = !op.is_write() && !op.is_piggybacked;
            let outcome = op.outcome.take();
            let is_completed = matches!(outcome, Some(Outcome::Done { .. } | Outcome::Read { .. }));
            let is_stale = |at| is_read && self.proposer.is_stale(range, at, self.consistency);
            let resolution = match outcome.filter(|_| !is_read || !retried.contains(&range)) {
                None => Resolution::RetryNow(op),
                Some(_) if is_read && buffer.end_batch_if_full(index) => continue,
                Some(Outcome::Done { at, .. }) if is_stale(at) => self.retry_read(Op {
                    next_node: None,
                    ..op
                }),
                Some(Outcome::Done { reply, .. }) if op.is_piggybacked => {
                    Resolution::Respond(Ok(reply))
                }
                Some(Outcome::Done { reply, .. }) => {
                    buffer.set(index, from_applied_reply(reply));
                    result.has_progressed = true;
                    continue;
                }
                Some(Outcome::Read {
                    index: at,
                    behind_ms,
                }) => match self.try_read(&op, at) {
                    Some(reply) => Resolution::Respond(Ok(reply)),
                    None => self.read(op, behind_ms.is_none().then_some(at)).await,
                },
                Some(outcome) => self.resolve_failure(op, outcome),
            };
            result.must_back_off |= matches!(resolution, Resolution::RetryLater(_));
            match resolution {
                Resolution::Respond(response) => {
                    let response = response.map(|reply| buffer.charge(index, reply, max_bytes));
                    buffer.set(index, response);
                    result.has_progressed |= is_completed;
                }
                Resolution::RetryLater(op) | Resolution::RetryNow(op) => {
                    retried.insert(range);
                    result.retries.push(op);
                }
            }
        }
        result
    }

    /// Runs a read that has its read index. Returns `None` unless it can be served from memory.
    #[inline]
    fn try_read(&self, op: &Op<'_>, index: u64) -> Option<Reply> {
        self.proposer
            .read_from_memory(op.range, op.command?, index, self.consistency)
    }

    /// As [`Self::try_read`], but waits for the disk.
    async fn read<'a>(&self, mut op: Op<'a>, read_index: Option<u64>) -> Resolution<'a> {
        let Proposer { env, shards, .. } = self.proposer;
        let Some(command) = op.command else {
            return Resolution::Respond(Err(Failure::Unknown));
        };
        let paging = Paging::direct(self.consistency.accepts_streaming);
        let read = (self.proposer).read_state(
            op.range,
            command,
            read_index,
            op.has_advanced_clock,
            paging,
        );
        match read.await {
            Ok(ReadResult::Reply(reply)) => Resolution::Respond(Ok(reply)),
            Ok(ReadResult::StaleClock) => match shards.leader_of(op.range) {
                Some(leader) if leader == env.id => {
                    (op.kind, op.has_advanced_clock) = (Kind::AdvanceClock, true);
                    Resolution::RetryNow(op)
                }
                None => self.retry_read(op),
                next_node => Resolution::RetryNow(Op { next_node, ..op }.into_retry()),
            },
            Ok(ReadResult::Retry) => self.retry_read(op),
            // The local replica has just been destroyed.
            Err(error) if error.kind() == ErrorKind::Invalid && !shards.has_replica(op.range) => {
                self.retry_read(op)
            }
            Err(error) => Resolution::Respond(Ok(error.into())),
        }
    }

    /// Resolves an operation that failed, or whose outcome is unknown.
    fn resolve_failure<'a>(&self, mut op: Op<'a>, outcome: Outcome) -> Resolution<'a> {
        let (proposer, start_ms) = (self.proposer, self.start_ms);
        let is_read_only = outcome == Outcome::Rejected(Rejection::ReadOnly);
        if is_read_only && proposer.logs.solo.should_retry_when_full(&op, start_ms) {
            return Resolution::RetryLater(op);
        } else if op.is_piggybacked && outcome == Outcome::Unknown {
            return Resolution::Respond(Err(Failure::ReadOvertakenByWrite));
        } else if op.is_write() {
            let response = proposer.resolve_write(&outcome, &mut op.no_quorum_since_ms, start_ms);
            return response.map_or(Resolution::RetryLater(op.into_retry()), Resolution::Respond);
        } else if let Some(reply) = proposer.final_rejection(&outcome) {
            return Resolution::Respond(Ok(reply));
        }
        // Retries of a read alternate between this node and other nodes.
        let was_local = op.next_node.is_none() && proposer.shards.has_replica(op.range);
        op.next_node = match outcome {
            Outcome::NotLeader(Some(node)) if node != proposer.env.id => Some(node),
            _ if was_local => proposer
                .cluster
                .next_candidate(op.range, op.failed_attempts),
            _ => None,
        };
        self.retry_read(op)
    }

    /// Retries a read after a backoff, unless it has timed out.
    fn retry_read<'a>(&self, op: Op<'a>) -> Resolution<'a> {
        match self.proposer.has_timed_out(self.start_ms) {
            true => Resolution::Respond(Err(Failure::NoLeader)),
            false => Resolution::RetryLater(op.into_retry()),
        }
    }
}
