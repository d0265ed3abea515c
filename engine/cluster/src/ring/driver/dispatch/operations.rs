//! Executes commands that go straight to the logs of their ranges: as a pipeline if all of those are owned, and otherwise
//! as operations in rounds.

use std::sync::Arc;

use super::batch::Executed;
use super::scatter::Scattered;
use super::{Dispatcher, Execution};
use crate::ring::driver::log::payloads::PayloadEncoder;
use crate::ring::driver::response::{ATOMIC_LIMIT, MAX_ATOMIC_BYTES, from_entry};
use crate::ring::driver::route::{Route, ends_run};
use crate::ring::driver::{Consistency, Failure, Op, Response};
use crate::ring::ids::RangeId;
use trilith_redis::command::{Author, Command, PipelineResult, Reply, bounded_payload};
use trilith_store::db::Pin;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Dispatcher<S, R> {
    /// Runs some of the next commands, which have these routes.
    pub(super) async fn execute_on_ranges(&self, execution: &mut Execution<'_>, routes: &[Route]) {
        let (mut run, how) = (
            &execution.batch.commands[execution.next()..][..routes.len()],
            execution.how,
        );
        let is_owned = |route: &Route| route.range().is_some_and(|it| self.logs.solo.owns(it));
        // One replica is too few if more are asked for. Only operations carry authors.
        let is_solo = how.author.is_none() && how.w.max(how.r) <= 1 && routes.iter().all(is_owned);
        let is_write = run[0].is_write();
        if is_solo && !is_write {
            // Reads before the first write need not wait for the log.
            run = &run[..run.iter().take_while(|it| !it.is_write()).count()];
        }
        if let Some(last) = run.iter().position(ends_run) {
            run = &run[..=last];
        }
        run = execution
            .backlog
            .window(run, |it| self.has_unknown_reply(it));
        let routes = &routes[..run.len()];
        if is_solo && is_write && self.execute_pipeline(execution, routes).await.is_some() {
            return;
        }
        Box::pin(self.execute_operations(execution, routes)).await;
    }

    /// Whether a command may have a long reply that this node cannot hold back once the command was submitted.
    fn has_unknown_reply(&self, command: &Command) -> bool {
        if command.is_write() {
            return command.writes_and_returns_values();
        }
        let is_here = |range| self.logs.solo.owns(range) || self.shards.is_here(range);
        (command.keys()).any(|key| !is_here(self.env.mode.range_of(key)))
    }

    /// Runs commands as a pipeline; `None` if nothing was done. From the first read on that is yet to run, the
    /// responses stay with the batch.
    async fn execute_pipeline(
        &self,
        execution: &mut Execution<'_>,
        routes: &[Route],
    ) -> Option<()> {
        let (log, how, run) = (
            &self.logs.solo,
            execution.how,
            execution.next()..execution.next() + routes.len(),
        );
        let (batch, bounds) = (&mut *execution.batch, self.cluster.bounds()?);
        let range_of = |route: &Route| route.range().unwrap_or_default();
        let ranges = routes.iter().map(range_of);
        let plan = log.plan(&batch.commands[run.clone()], ranges, bounds)?;
        let ran = log.run_pipeline(plan, &mut batch.commands, run.clone(), how);
        let (answers, pins, time_ms) = ran.await?;
        let mut answers = answers.into_iter();
        for (command, route) in batch.commands[run].iter().zip(routes) {
            let read = |pin: &Pin<S, R>| {
                let at = (pin.clone(), range_of(route), time_ms);
                Executed::Read(Box::pin(self.read_pinned(command.clone(), at, how)))
            };
            let executed = match answers.next() {
                Some(PipelineResult::Reply(reply)) => Executed::Done(from_entry(reply)),
                Some(PipelineResult::Pinned(pin)) => read(&pins[pin]),
                None if !command.is_write() => {
                    (pins.first()).map_or(Executed::Done(Err(Failure::NoLeader)), read)
                }
                Some(PipelineResult::Empty) | None => {
                    self.env.counters.unknown.add(1);
                    Executed::Done(Err(Failure::Unknown))
                }
            };
            match executed {
                Executed::Done(response) if batch.executed.is_empty() => {
                    execution.backlog.push(response)
                }
                executed => batch.executed.push_back(executed),
            }
        }
        Some(())
    }

    /// A read that the applier has left, on the state at its position in the pipeline.
    fn read_pinned(
        &self,
        command: Command,
        (pin, range, time_ms): (Pin<S, R>, RangeId, u64),
        how: Consistency,
    ) -> impl Future<Output = Response> + use<S, R> {
        let (env, logs) = (Arc::clone(&self.env), Arc::clone(&self.logs));
        async move {
            let read = env.store.read_at(&pin, &command, time_ms, how.streams);
            let (reply, reads) = match read.await {
                Ok(read) => read,
                Err(error) => return Ok(error.into()),
            };
            drop(pin);
            env.counters.note_reads(reads.hits, reads.misses);
            if reads.has_expired && !logs.log_expiry(&[range], time_ms).await {
                let error = env.store.trouble();
                return error.map(Reply::from).ok_or(Failure::NoLeader);
            }
            Ok(reply)
        }
    }

    async fn execute_operations(&self, execution: &mut Execution<'_>, routes: &[Route]) {
        let (first, how, backlog) = (execution.next(), execution.how, &mut execution.backlog);
        let commands = &execution.batch.commands[first..][..routes.len()];
        let routed = || commands.iter().zip(routes).enumerate();
        let all_scattered: Vec<Scattered> = routed()
            .filter(|(_, (_, route))| **route == Route::Scatter)
            .map(|(index, (command, _))| Scattered::of(index, command))
            .collect();
        let owners = all_scattered.iter().flat_map(Scattered::owners);
        backlog.begin_run(commands.len(), owners.collect());
        // The parts of scattered commands are numbered after the whole commands.
        let (mut scattered, mut next_part) = (all_scattered.iter(), commands.len());
        let (mut ops, bounds) = (Vec::with_capacity(commands.len()), self.cluster.bounds());
        let mut encoder = PayloadEncoder::new(commands, routes.iter().all(|it| *it == routes[0]));
        for (index, (command, route)) in routed() {
            if let Route::Range(range) = *route {
                let payload = || Author::attach(how.author, encoder.encode(command, bounds));
                match self.rounds.operation(range, command, bounds, payload) {
                    Ok(op) => ops.push(Op { index, ..op }),
                    Err(reply) => backlog.set(index, Ok(reply)),
                }
            } else if let Some(scattered) = scattered.next() {
                let indexes = next_part..next_part + scattered.parts.len();
                next_part = indexes.end;
                match self.parts_of(scattered, how) {
                    Ok(parts) => {
                        ops.extend(indexes.zip(parts).map(|(index, op)| Op { index, ..op }))
                    }
                    Err(reply) => indexes.for_each(|index| backlog.set(index, Ok(reply.clone()))),
                }
            }
        }
        if !all_scattered.is_empty() && self.cluster.is_single_node() {
            self.logs.solo.await_clocks(&ops).await;
        }
        if !self.cluster.is_upgraded() {
            Box::pin(self.executor.compat.await_scripts(&ops)).await;
        }
        self.rounds.run(ops, how, &execution.caller, backlog).await;
        let mut parts = backlog.take_parts().into_iter();
        for scattered in &all_scattered {
            let (index, parts) = (scattered.index, parts.by_ref().take(scattered.parts.len()));
            backlog.responses[first + index] = scattered.gather(&commands[index], parts.collect());
        }
        backlog.truncate();
    }

    /// The operations of a command's parts. If one part is rejected, none is run.
    fn parts_of<'a>(&self, command: &'a Scattered, how: Consistency) -> Result<Vec<Op<'a>>, Reply> {
        let (bounds, is_atomic) = (self.cluster.bounds(), self.cluster.is_single_node());
        let mut ops = Vec::with_capacity(command.parts.len());
        for part in &command.parts {
            let payload = || Author::attach(how.author, bounded_payload(&part.command, bounds));
            ops.push((self.rounds).operation(part.range, &part.command, bounds, payload)?);
        }
        if is_atomic && ops.iter().map(|op| op.payload.len()).sum::<usize>() > MAX_ATOMIC_BYTES {
            return Err(ATOMIC_LIMIT);
        }
        // Each part but the last is linked to the next one.
        for op in ops.iter_mut().rev().skip(1) {
            op.continues = is_atomic;
        }
        Ok(ops)
    }
}
