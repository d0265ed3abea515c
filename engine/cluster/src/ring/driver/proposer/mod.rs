//! Runs operations until each has a response. Operations are proposed in rounds, each of which is submitted and awaited as
//! a whole, so that one connection's operations on a range execute in order, and everything else runs concurrently.

mod deadline;
pub mod read;
mod resolver;
pub mod response_buffer;
pub mod retry;

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;

use super::env::memory::{COMMAND_OVERHEAD_BYTES, Reservation};
use super::response::{CLUSTER_NOT_UPGRADED, RETRY_TIMEOUT_MS};
use super::{
    Caller, Cluster, Consistency, Env, Expiry, Failure, Handles, Kind, Logs, Op, Response, Shards,
};
use crate::ring::effect::Outcome;
use crate::ring::ids::RangeId;
use resolver::Resolver;
use response_buffer::ResponseBuffer;
use trilith_redis::command::{ApplyParams, Command, Quota, Reply, payload_with_params};
use trilith_store::sorted::SortedMap;
use trilith_store::{Runtime, Storage};

/// Limits the replies buffered for one round: at most this many reads are piggybacked (served when the preceding write is
/// applied), and at most this many reads precede any write of the round.
const MAX_BUFFERED_READS: usize = 32;

/// Runs operations on the logs of their ranges, and retries them.
pub struct Proposer<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    expiry: Arc<Expiry<S, R>>,
}

impl<S: Storage, R: Runtime> Proposer<S, R> {
    pub fn new(handles: &Handles<S, R>, expiry: &Arc<Expiry<S, R>>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            expiry: Arc::clone(expiry),
        }
    }

    /// Runs the operations of the current command group, and stores their responses in the response buffer.
    pub async fn run(
        &self,
        mut ops: Vec<Op<'_>>,
        consistency: Consistency,
        caller: &Caller<'_>,
        buffer: &mut ResponseBuffer,
    ) {
        if ops.is_empty() {
            return;
        }
        let mut resolver = Resolver {
            proposer: self,
            consistency,
            start_ms: self.env.now_ms(),
        };
        let size = |op: &Op<'_>| op.payload.len() + COMMAND_OVERHEAD_BYTES;
        let bytes: usize = ops.iter().map(size).sum();
        let Some(_memory) = self.reserve(bytes, resolver.start_ms).await else {
            return (ops.iter()).for_each(|op| buffer.set(op.index, Err(Failure::TooBusy)));
        };
        self.admit_and_prefetch(&mut ops, buffer).await;
        let (mut backoff_ms, mut was_leaderless) = (0, false);
        while !ops.is_empty() {
            let mut round = self.next_round(&mut ops, consistency);
            if self.env.keeps_reserve() {
                Box::pin(self.logs.solo.await_ownership(&round, resolver.start_ms)).await;
            }
            if round.iter().any(Op::is_write) {
                let deadline = self.deadline(resolver.start_ms, bytes, was_leaderless, caller);
                buffer.set_deadline(&mut round, deadline);
            }
            self.logs.propose(&mut round, consistency).await;
            let outcomes = || round.iter().flat_map(|op| &op.outcome);
            was_leaderless = outcomes().any(|outcome| matches!(outcome, Outcome::NotLeader(_)));
            if outcomes().any(|outcome| matches!(outcome, Outcome::Unknown)) {
                Box::pin(self.await_forwarded_write_deadline()).await;
            }
            let mut result = resolver.resolve_round(round, buffer).await;
            // Retries must precede the later operations on their ranges.
            result.retries.append(&mut ops);
            ops = result.retries;
            ops.retain(|op| !buffer.is_past_batch_end(op.index));
            if result.has_progressed && !ops.is_empty() {
                resolver.start_ms = self.env.now_ms();
            } else if result.must_back_off {
                self.back_off(&mut backoff_ms).await;
            }
        }
    }

    pub async fn run_one(&self, op: Op<'_>, consistency: Consistency) -> Response {
        let mut buffer = ResponseBuffer::new(false);
        buffer.begin_group(1, Vec::new());
        self.run(vec![op], consistency, &Caller::internal(), &mut buffer)
            .await;
        buffer.responses.swap_remove(0)
    }

    pub async fn run_on_range(
        &self,
        range: RangeId,
        command: &Command,
        consistency: Consistency,
    ) -> Response {
        let params = self.cluster.apply_params();
        match self.operation(range, command, params, || {
            payload_with_params(command, params)
        }) {
            Ok(op) => self.run_one(op, consistency).await,
            Err(reply) => Ok(reply),
        }
    }

    /// Converts a command into an operation on a range. The error is the reply to a command that cannot run.
    pub fn operation<'a>(
        &self,
        range: RangeId,
        command: &'a Command,
        params: Option<ApplyParams>,
        payload: impl FnOnce() -> Bytes,
    ) -> Result<Op<'a>, Reply> {
        let is_too_new = match params.map(|params| params.quota) {
            None => command.semantics() >= 3,
            Some(Quota::SavedBytes(_)) => command.semantics() >= 4,
            Some(Quota::Memory(_)) => false,
        };
        if is_too_new {
            return Err(CLUSTER_NOT_UPGRADED);
        }
        let (kind, payload) = match command.needs_entry() {
            true => (Kind::Write, payload()),
            false => (Kind::Read, Bytes::new()),
        };
        let fits = self.env.store.check_entry_size(command, &payload, params);
        fits.map_err(|error| Reply::from(&error))?;
        Ok(Op {
            command: Some(command),
            kind,
            ..Op::write(range, payload)
        })
    }

    /// Takes the operations that can run now: for each range, the leading sequence of reads or of writes, and the reads
    /// that can be piggybacked on those writes. If all the ranges are owned ranges, operations run in their global order,
    /// as in an embedded store, so that a crash leaves a prefix of them.
    fn next_round<'a>(&self, ops: &mut Vec<Op<'a>>, consistency: Consistency) -> Vec<Op<'a>> {
        ops.iter_mut().for_each(|op| op.is_piggybacked = false);
        let starts_with_write = ops.first().is_some_and(Op::is_write);
        let Some(prefix_len) = ops.iter().position(|op| op.is_write() != starts_with_write) else {
            return std::mem::take(ops);
        };
        // If the storage keeps a space reserve, writes wait until their ranges are owned, so operations keep their global
        // order in that case too.
        if self.env.keeps_reserve() || ops.iter().all(|op| self.logs.solo.owns(op.range)) {
            return ops.drain(..prefix_len).collect();
        }
        // For each range: whether its first operation is a write, and whether a switch between reads and writes has since
        // blocked the range.
        let mut seen: SortedMap<RangeId, (bool, bool)> = SortedMap::new();
        let (mut piggybacked, mut piggyback_range) = (0, None);
        let is_runnable = |op: &mut Op<'_>| {
            let (has_write, is_blocked) = seen.entry(op.range).or_insert((op.is_write(), false));
            let can_piggyback = || {
                piggyback_range == Some(op.range)
                    || self.logs.replicated.can_piggyback(op.range, consistency)
            };
            let is_eligible = op.kind == Kind::Read && piggybacked < MAX_BUFFERED_READS;
            op.is_piggybacked = *has_write && !*is_blocked && is_eligible && can_piggyback();
            if op.is_piggybacked {
                (piggybacked, piggyback_range) = (piggybacked + 1, Some(op.range));
            }
            *is_blocked |= op.is_write() != *has_write && !op.is_piggybacked;
            !*is_blocked
        };
        // A batch cannot be cut off before a submitted write, so the replies of all reads that precede it stay buffered.
        let mut reads = 0;
        let follows_many_reads = |op: &Op<'_>| {
            reads += usize::from(!op.is_write());
            op.is_write() && reads > MAX_BUFFERED_READS
        };
        let end = ops.iter().position(follows_many_reads).unwrap_or(ops.len());
        ops.extract_if(..end, is_runnable).collect()
    }

    /// Reserves memory for a batch, waiting if necessary. Returns `None` on timeout.
    async fn reserve(&self, bytes: usize, start_ms: u64) -> Option<Reservation<'_>> {
        loop {
            if let Some(memory) = self.env.command_memory.try_reserve(bytes) {
                return Some(memory);
            }
            if self.env.deadline_clock_ms()
                >= start_ms + RETRY_TIMEOUT_MS + self.cluster.timeout_extension_ms()
            {
                return None;
            }
            self.env.sleep_ms(5).await;
        }
    }

    /// Waits until the store admits the writes, and reads ahead the records that they need.
    async fn admit_and_prefetch(&self, ops: &mut Vec<Op<'_>>, buffer: &mut ResponseBuffer) {
        let store = &self.env.store;
        if ops.len() > 1 {
            // Only reads are prefetched here; the applier prefetches for writes.
            let reads = ops.iter().filter(|op| op.kind == Kind::Read);
            store.prefetch_first_keys(reads.filter_map(|op| op.command));
        }
        let is_write = |op: &&Op<'_>| op.is_write();
        let bytes: usize = ops.iter().filter(is_write).map(|op| op.payload.len()).sum();
        if bytes == 0 {
            return;
        }
        // A member with a stalled disk soon stops leading any range, and then has no reason to throttle writes.
        let has_peers = || !self.cluster.is_single_node();
        let admitted = self
            .env
            .unless_stalled(pin!(store.admit(bytes)), &has_peers)
            .await;
        let mut ready = admitted.unwrap_or(Ok(()));
        if ready.is_ok() && store.should_read_ahead(ops.len()) {
            // Read ahead only for owned ranges: in other ranges, each replica does its own read-ahead.
            let is_local = |op: &&Op<'_>| is_write(op) && self.logs.solo.owns(op.range);
            let (commands, now_ms) = (ops.iter().filter(is_local), self.env.runtime.wall_ms());
            let commands = commands.filter_map(|op| Some((op.command?, now_ms, 0)));
            ready = Box::pin(store.read_ahead(&commands.collect::<Vec<_>>())).await;
        }
        if let Err(error) = ready {
            ops.retain(|op| {
                // Writes to ranges that another node leads may still succeed.
                let is_rejected = op.is_write() && self.shards.leads(op.range);
                if is_rejected {
                    buffer.set(op.index, Ok(Reply::from(&error)));
                }
                !is_rejected
            });
        }
    }
}
