//! Runs operations until each has a response. Operations are proposed in rounds, each of which is submitted and awaited as
//! a whole, so that one connection's operations on a range execute in order, and everything else runs concurrently.

mod deadline;
pub mod read;
mod read_batch;
mod resolver;
pub mod response_buffer;
pub mod retry;
mod round;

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
use trilith_store::{Runtime, Storage};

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
    pub fn run(
        &self,
        ops: Vec<Op<'_>>,
        consistency: Consistency,
        caller: &Caller<'_>,
        buffer: &mut ResponseBuffer,
    ) -> impl Future<Output = ()> {
        self.run_since(self.env.now_ms(), ops, consistency, caller, buffer)
    }

    /// As [`Self::run`], for operations whose timeout began at `start_ms`.
    async fn run_since(
        &self,
        start_ms: u64,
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
            start_ms,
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
        let is_write = |op: &&Op<'_>| op.is_write();
        let bytes: usize = ops.iter().filter(is_write).map(|op| op.payload.len()).sum();
        if bytes == 0 {
            return;
        }
        // These reads may be piggybacked. The applier prefetches only for writes, and the resolver for other reads.
        let reads = ops.iter().filter(|op| op.kind == Kind::Read);
        store.prefetch_first_keys(reads.filter_map(|op| op.command));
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
