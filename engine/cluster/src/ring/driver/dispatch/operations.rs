//! Executes commands that go directly to their ranges' logs: as one pipeline if all the ranges are owned ranges, which
//! bypass Raft, and otherwise as operations that `Proposer` proposes and retries.

use std::sync::Arc;

use super::batch::PendingResult;
use super::scatter::ScatteredCommand;
use super::{Dispatcher, Execution};
use crate::ring::driver::log::payloads::PayloadEncoder;
use crate::ring::driver::response::{ATOMIC_WRITE_TOO_LARGE, MAX_ATOMIC_BYTES, from_applied_reply};
use crate::ring::driver::route::{Route, ends_group};
use crate::ring::driver::{Consistency, Failure, Op, Response};
use crate::ring::ids::RangeId;
use trilith_redis::command::{Author, Command, PipelineResult, Reply, payload_with_params};
use trilith_store::db::Pin;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Dispatcher<S, R> {
    /// Executes a prefix of the next commands, whose routes are `routes`.
    pub(super) async fn execute_on_ranges(&self, execution: &mut Execution<'_>, routes: &[Route]) {
        let mut run = &execution.batch.commands[execution.next()..][..routes.len()];
        let (log, consistency) = (&self.logs.solo, execution.consistency);
        let is_owned = |route: &Route| route.range().is_some_and(|range| log.owns(range));
        // A pipeline on owned ranges cannot satisfy a quorum above 1, and does not record the author (a connection ID).
        let is_solo = consistency.author.is_none()
            && consistency.w.max(consistency.r) <= 1
            && routes.iter().all(is_owned);
        let is_write = run[0].is_write();
        if is_solo && !is_write {
            // Reads before the first write need not wait for the log.
            run = &run[..run.iter().take_while(|command| !command.is_write()).count()];
        }
        if let Some(last) = run.iter().position(ends_group) {
            run = &run[..=last];
        }
        let is_unsized = |command: &Command| self.may_have_unbounded_reply(command);
        run = execution.buffer.window(run, is_unsized);
        let routes = &routes[..run.len()];
        if is_solo && is_write && self.execute_pipeline(execution, routes).await.is_some() {
            return;
        }
        if let Some(range) = self.replicated_read_range(execution, routes) {
            let commands = &execution.batch.commands[execution.next()..][..routes.len()];
            let (caller, buffer) = (&execution.caller, &mut execution.buffer);
            let reads = (self.proposer).run_reads(range, commands, consistency, caller, buffer);
            if reads.await.is_some() {
                return;
            }
        }
        Box::pin(self.execute_operations(execution, routes)).await;
    }

    /// Returns the range of the next commands, if they all read the same replicated range.
    fn replicated_read_range(
        &self,
        execution: &Execution<'_>,
        routes: &[Route],
    ) -> Option<RangeId> {
        let commands = &execution.batch.commands[execution.next()..][..routes.len()];
        let range = routes[0]
            .range()
            .filter(|_| !self.cluster.is_single_node())?;
        let is_read_batch = !commands.iter().any(Command::needs_entry)
            && routes.iter().all(|route| *route == routes[0])
            && !self.logs.solo.owns(range)
            && self.cluster.supports_semantics_v4();
        is_read_batch.then_some(range)
    }

    /// Whether a command may have a large reply that this node must buffer as soon as the command is submitted.
    fn may_have_unbounded_reply(&self, command: &Command) -> bool {
        if command.is_write() {
            return command.writes_and_returns_values();
        }
        let is_local = |range| self.logs.solo.owns(range) || self.shards.has_replica(range);
        (command.keys()).any(|key| !is_local(self.env.mode.range_of(key)))
    }

    /// Runs commands as a pipeline, or returns `None` without running any. Responses from the first deferred read onwards
    /// stay in the batch.
    async fn execute_pipeline(
        &self,
        execution: &mut Execution<'_>,
        routes: &[Route],
    ) -> Option<()> {
        let (log, consistency) = (&self.logs.solo, execution.consistency);
        let run = execution.next()..execution.next() + routes.len();
        let (batch, params) = (&mut *execution.batch, self.cluster.apply_params()?);
        let range_of = |route: &Route| route.range().unwrap_or_default();
        let ranges = routes.iter().map(range_of);
        let plan = log.plan(&batch.commands[run.clone()], ranges, params)?;
        let pipeline = log.run_pipeline(plan, &mut batch.commands, run.clone(), consistency);
        let (results, pins, time_ms) = pipeline.await?;
        let mut results = results.into_iter();
        for (command, route) in batch.commands[run].iter().zip(routes) {
            let read = |pin: &Pin<S, R>| {
                let point = (pin.clone(), range_of(route), time_ms);
                let read = self.read_pinned(command.clone(), point, consistency);
                PendingResult::Read(Box::pin(read))
            };
            let result = match results.next() {
                Some(PipelineResult::Reply(reply)) => {
                    PendingResult::Done(from_applied_reply(reply))
                }
                Some(PipelineResult::Pinned(pin)) => read(&pins[pin]),
                None if !command.is_write() => {
                    (pins.first()).map_or(PendingResult::Done(Err(Failure::NoLeader)), read)
                }
                Some(PipelineResult::Empty) | None => {
                    self.env.counters.unknown.add(1);
                    PendingResult::Done(Err(Failure::Unknown))
                }
            };
            match result {
                PendingResult::Done(response) if batch.pending_results.is_empty() => {
                    execution.buffer.push(response)
                }
                result => batch.pending_results.push_back(result),
            }
        }
        Some(())
    }

    /// Runs a read that was deferred at apply time, on the snapshot pinned at its position in the pipeline.
    fn read_pinned(
        &self,
        command: Command,
        (pin, range, time_ms): (Pin<S, R>, RangeId, u64),
        consistency: Consistency,
    ) -> impl Future<Output = Response> + use<S, R> {
        let (env, logs) = (Arc::clone(&self.env), Arc::clone(&self.logs));
        async move {
            let can_stream = consistency.accepts_streaming;
            let read = env.store.read_at(&pin, &command, time_ms, can_stream);
            let (reply, reads) = match read.await {
                Ok(read) => read,
                Err(error) => return Ok(error.into()),
            };
            drop(pin);
            env.counters.record_reads(reads.hits, reads.misses);
            if reads.has_expired && !logs.log_expiry(&[range], time_ms).await {
                let error = env.store.transient_error();
                return error.map(Reply::from).ok_or(Failure::NoLeader);
            }
            Ok(reply)
        }
    }

    async fn execute_operations(&self, execution: &mut Execution<'_>, routes: &[Route]) {
        let (first, consistency) = (execution.next(), execution.consistency);
        let (caller, backlog) = (&execution.caller, &mut execution.buffer);
        let commands = &execution.batch.commands[first..][..routes.len()];
        let routed = || commands.iter().zip(routes).enumerate();
        let all_scattered: Vec<ScatteredCommand> = routed()
            .filter(|(_, (_, route))| **route == Route::Scatter)
            .map(|(index, (command, _))| ScatteredCommand::split(index, command))
            .collect();
        let owners = all_scattered
            .iter()
            .flat_map(ScatteredCommand::command_indexes);
        backlog.begin_group(commands.len(), owners.collect());
        // The operations of scattered commands' parts are numbered after those of the unsplit commands.
        let (mut scattered, mut next_part) = (all_scattered.iter(), commands.len());
        let (mut ops, params) = (
            Vec::with_capacity(commands.len()),
            self.cluster.apply_params(),
        );
        let is_one_range = routes.iter().all(|route| *route == routes[0]);
        let mut encoder = PayloadEncoder::new(commands, is_one_range);
        for (index, (command, route)) in routed() {
            if let Route::Range(range) = *route {
                let payload =
                    || Author::attach(consistency.author, encoder.encode(command, params));
                match self.proposer.operation(range, command, params, payload) {
                    Ok(op) => ops.push(Op { index, ..op }),
                    Err(reply) => backlog.set(index, Ok(reply)),
                }
            } else if let Some(scattered) = scattered.next() {
                let indexes = next_part..next_part + scattered.parts.len();
                next_part = indexes.end;
                match self.per_slot_ops(scattered, consistency.author) {
                    Ok(parts) => {
                        ops.extend(indexes.zip(parts).map(|(index, op)| Op { index, ..op }))
                    }
                    Err(reply) => indexes.for_each(|index| backlog.set(index, Ok(reply.clone()))),
                }
            }
        }
        if !all_scattered.is_empty() && self.cluster.is_single_node() {
            self.logs.solo.await_clock_step_back(&ops).await;
        }
        if !self.cluster.supports_semantics_v4() {
            Box::pin(self.executor.follower_scripts.await_scripts(&ops)).await;
        }
        self.proposer.run(ops, consistency, caller, backlog).await;
        let mut parts = backlog.take_per_slot_responses().into_iter();
        for scattered in &all_scattered {
            let (index, parts) = (scattered.index, parts.by_ref().take(scattered.parts.len()));
            backlog.responses[first + index] = scattered.gather(&commands[index], parts.collect());
        }
        backlog.truncate();
    }

    /// Builds the operations for a scattered command's parts. If one part is rejected, none runs.
    fn per_slot_ops<'a>(
        &self,
        command: &'a ScatteredCommand,
        author: Option<Author>,
    ) -> Result<Vec<Op<'a>>, Reply> {
        let (params, is_atomic) = (self.cluster.apply_params(), self.cluster.is_single_node());
        let mut ops = Vec::with_capacity(command.parts.len());
        for part in &command.parts {
            let payload = || Author::attach(author, payload_with_params(&part.command, params));
            ops.push((self.proposer).operation(part.range, &part.command, params, payload)?);
        }
        if is_atomic && ops.iter().map(|op| op.payload.len()).sum::<usize>() > MAX_ATOMIC_BYTES {
            return Err(ATOMIC_WRITE_TOO_LARGE);
        }
        // On a single node, each part but the last is atomic with the next, so the whole command is atomic.
        for op in ops.iter_mut().rev().skip(1) {
            op.is_atomic_with_next = is_atomic;
        }
        Ok(ops)
    }
}
