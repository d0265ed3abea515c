//! Runs operations until each has a response. They are proposed in rounds, so that what one connection asks of a range
//! happens in its order, and everything else concurrently.

pub mod backlog;
mod deadline;
mod judge;
pub mod read;
pub mod retry;

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;

use super::env::memory::{COMMAND_BYTES, Reservation};
use super::response::{NOT_UPGRADED, RETRY_TIMEOUT_MS};
use super::{
    Caller, Cluster, Consistency, Env, Expiry, Failure, Handles, Kind, Logs, Op, Response, Shards,
};
use crate::ring::effect::Outcome;
use crate::ring::ids::RangeId;
use backlog::Backlog;
use judge::Judge;
use trilith_redis::command::{Bounds, Command, Quota, Reply, bounded_payload};
use trilith_store::sorted::SortedMap;
use trilith_store::{Runtime, Storage};

/// Bounds the replies that a round holds: so many reads may ride, and so many may come before any of its writes.
const MAX_OVERTAKEN_READS: usize = 32;

/// Runs operations on the logs of their ranges, and retries them.
pub struct Rounds<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    expiry: Arc<Expiry<S, R>>,
}

impl<S: Storage, R: Runtime> Rounds<S, R> {
    pub fn new(handles: &Handles<S, R>, expiry: &Arc<Expiry<S, R>>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            expiry: Arc::clone(expiry),
        }
    }

    /// Runs the operations of the backlog's current run, and sets their responses there.
    pub async fn run(
        &self,
        mut ops: Vec<Op<'_>>,
        how: Consistency,
        caller: &Caller<'_>,
        backlog: &mut Backlog,
    ) {
        if ops.is_empty() {
            return;
        }
        let mut judge = Judge {
            rounds: self,
            how,
            began_ms: self.env.now_ms(),
        };
        let bytes: usize = ops.iter().map(|op| op.payload.len() + COMMAND_BYTES).sum();
        let Some(_memory) = self.reserve(bytes, judge.began_ms).await else {
            return (ops.iter()).for_each(|op| backlog.set(op.index, Err(Failure::TooBusy)));
        };
        self.prepare(&mut ops, backlog).await;
        let (mut pause_ms, mut lacked_leader) = (0, false);
        while !ops.is_empty() {
            let mut round = self.next_round(&mut ops, how);
            if self.env.keeps_reserve() {
                Box::pin(self.logs.solo.await_ownership(&round, judge.began_ms)).await;
            }
            if round.iter().any(|op| op.kind == Kind::Write) {
                let deadline = self.deadline(judge.began_ms, bytes, lacked_leader, caller);
                backlog.set_deadline(&mut round, deadline);
            }
            self.logs.propose(&mut round, how).await;
            lacked_leader = round
                .iter()
                .any(|op| matches!(op.outcome, Some(Outcome::NotLeader(_))));
            if round
                .iter()
                .any(|op| matches!(op.outcome, Some(Outcome::Unknown)))
            {
                Box::pin(self.await_forwarded()).await;
            }
            let mut judged = judge.round(round, backlog).await;
            // Retries go before the later operations of their ranges.
            judged.again.append(&mut ops);
            ops = judged.again;
            ops.retain(|op| !backlog.is_left_out(op.index));
            if judged.has_progressed && !ops.is_empty() {
                judge.began_ms = self.env.now_ms();
            } else if judged.must_wait {
                self.back_off(&mut pause_ms).await;
            }
        }
    }

    pub async fn run_one(&self, op: Op<'_>, how: Consistency) -> Response {
        let mut backlog = Backlog::new(false);
        backlog.begin_run(1, Vec::new());
        self.run(vec![op], how, &Caller::internal(), &mut backlog)
            .await;
        backlog.responses.swap_remove(0)
    }

    pub async fn run_on(&self, range: RangeId, command: &Command, how: Consistency) -> Response {
        let bounds = self.cluster.bounds();
        match self.operation(range, command, bounds, || bounded_payload(command, bounds)) {
            Ok(op) => self.run_one(op, how).await,
            Err(reply) => Ok(reply),
        }
    }

    /// A command as an operation on a range. The error is the reply to a command that cannot run.
    pub fn operation<'a>(
        &self,
        range: RangeId,
        command: &'a Command,
        bounds: Option<Bounds>,
        payload: impl FnOnce() -> Bytes,
    ) -> Result<Op<'a>, Reply> {
        let is_too_new = match bounds.map(|bounds| bounds.quota) {
            None => command.semantics() >= 3,
            Some(Quota::SavedBytes(_)) => command.semantics() >= 4,
            Some(Quota::Memory(_)) => false,
        };
        if is_too_new {
            return Err(NOT_UPGRADED);
        }
        let (kind, payload) = match command.needs_entry() {
            true => (Kind::Write, payload()),
            false => (Kind::Read, Bytes::new()),
        };
        let fits = self.env.store.check_needs(command, &payload, bounds);
        fits.map_err(|error| Reply::from(&error))?;
        Ok(Op {
            command: Some(command),
            kind,
            ..Op::write(range, payload)
        })
    }

    /// Takes the operations that can run now: the first ones of each range that are of one kind, and reads that can
    /// ride. Where all ranges are owned, operations run in their overall order, as in a store
    /// without a cluster: a crash leaves a prefix of them.
    fn next_round<'a>(&self, ops: &mut Vec<Op<'a>>, how: Consistency) -> Vec<Op<'a>> {
        ops.iter_mut().for_each(|op| op.rides = false);
        let is_write = |op: &Op<'_>| op.kind == Kind::Write;
        let first = ops.first().map(is_write);
        let Some(others) = ops.iter().position(|op| Some(is_write(op)) != first) else {
            return std::mem::take(ops);
        };
        // With a reserve, writes wait for ownership.
        if self.env.keeps_reserve() || ops.iter().all(|op| self.logs.solo.owns(op.range)) {
            return ops.drain(..others).collect();
        }
        // For each range, whether its first operation is a write, and whether one of the other kind has come.
        let mut seen: SortedMap<RangeId, (bool, bool)> = SortedMap::new();
        let (mut riders, mut last_ridden) = (0, None);
        let goes_now = |op: &mut Op<'_>| {
            let (first, is_over) = seen.entry(op.range).or_insert((is_write(op), false));
            let takes_riders = || {
                last_ridden == Some(op.range) || self.logs.replicated.takes_riders(op.range, how)
            };
            let may_ride = op.kind == Kind::Read && riders < MAX_OVERTAKEN_READS;
            op.rides = *first && !*is_over && may_ride && takes_riders();
            if op.rides {
                (riders, last_ridden) = (riders + 1, Some(op.range));
            }
            *is_over |= is_write(op) != *first && !op.rides;
            !*is_over
        };
        // A batch cannot end before a write that was submitted, so the replies of the reads before it are all held.
        let mut reads = 0;
        let follows_many_reads = |op: &Op<'_>| {
            reads += usize::from(!is_write(op));
            is_write(op) && reads > MAX_OVERTAKEN_READS
        };
        let end = ops.iter().position(follows_many_reads).unwrap_or(ops.len());
        ops.extract_if(..end, goes_now).collect()
    }

    /// Waits until there is memory for a batch; `None` if there is not in time.
    async fn reserve(&self, bytes: usize, began_ms: u64) -> Option<Reservation<'_>> {
        loop {
            if let Some(memory) = self.env.command_memory.try_reserve(bytes) {
                return Some(memory);
            }
            if self.env.due_ms() >= began_ms + RETRY_TIMEOUT_MS + self.cluster.slack_ms() {
                return None;
            }
            self.env.sleep_ms(5).await;
        }
    }

    /// Waits until the store admits writes, and loads what they will read into memory.
    async fn prepare(&self, ops: &mut Vec<Op<'_>>, backlog: &mut Backlog) {
        let store = &self.env.store;
        if ops.len() > 1 {
            // The applier prefetches for entries.
            let reads = ops.iter().filter(|op| op.kind == Kind::Read);
            store.prefetch_first_keys(reads.filter_map(|op| op.command));
        }
        let is_write = |op: &&Op<'_>| op.kind == Kind::Write;
        let bytes: usize = ops.iter().filter(is_write).map(|op| op.payload.len()).sum();
        if bytes == 0 {
            return;
        }
        // A member with a stalled disk soon leads nothing, and then has no reason to hold back writes.
        let has_peers = || !self.cluster.is_single_node();
        let admitted = self
            .env
            .unless_stalled(pin!(store.admit(bytes)), &has_peers)
            .await;
        let mut ready = admitted.unwrap_or(Ok(()));
        if ready.is_ok() && store.should_read_ahead(ops.len()) {
            // Entries of other ranges are read ahead by each of their replicas.
            let is_local = |op: &&Op<'_>| is_write(op) && self.logs.solo.owns(op.range);
            let (commands, now_ms) = (ops.iter().filter(is_local), self.env.runtime.wall_ms());
            let commands = commands.filter_map(|op| Some((op.command?, now_ms, 0)));
            ready = Box::pin(store.read_ahead(&commands.collect::<Vec<_>>())).await;
        }
        if let Err(error) = ready {
            ops.retain(|op| {
                // Another node may still take writes to the ranges that it leads.
                let is_refused = op.kind == Kind::Write && self.shards.leads(op.range);
                if is_refused {
                    backlog.set(op.index, Ok(Reply::from(&error)));
                }
                !is_refused
            });
        }
    }
}
