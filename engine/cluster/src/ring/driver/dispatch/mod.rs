//! Executes a client's batch in order, in groups of consecutive commands with compatible [`Route`]s. Every command enters
//! the driver here.

pub mod batch;
#[cfg(any(test, feature = "mutations"))]
mod mutants;
mod operations;
mod scatter;

use std::sync::Arc;

use super::executor::CommandGroup;
use super::route::{NO_KEY, Route, Router, cross_slot_error};
use super::{
    Caller, Client, Cluster, Consistency, Env, Eviction, Executor, Failure, Handles, Keyspace,
    Logs, Proposer, Response, ResponseBuffer, Shards,
};
use crate::ring::replica::Mutation;
use batch::{CommandBatch, PendingResult};
use trilith_redis::command::{Command, Encoder, Reply};
use trilith_store::{Error, Runtime, Storage};

/// Builds the error reply of a stopped node, which makes cluster clients try another node.
fn node_stopped_reply(error: &Error) -> Reply {
    let text = format!(
        "CLUSTERDOWN this node has stopped, and nothing was written: use another node, and check this node's log \
         ({error})"
    );
    Reply::Error(text.into())
}

struct Execution<'a> {
    batch: &'a mut CommandBatch,
    consistency: Consistency,
    caller: Caller<'a>,
    buffer: ResponseBuffer,
}

impl Execution<'_> {
    /// The index of the first command without a response.
    fn next(&self) -> usize {
        self.buffer.responses.len()
    }
}

/// Routes clients' commands to the components that run them.
pub struct Dispatcher<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    proposer: Arc<Proposer<S, R>>,
    pub keyspace: Arc<Keyspace<S, R>>,
    executor: Arc<Executor<S, R>>,
    eviction: Arc<Eviction<S, R>>,
    router: Router<S, R>,
}

impl<S: Storage, R: Runtime> Dispatcher<S, R> {
    pub fn new(
        handles: &Handles<S, R>,
        proposer: &Arc<Proposer<S, R>>,
        keyspace: &Arc<Keyspace<S, R>>,
        executor: &Arc<Executor<S, R>>,
        eviction: &Arc<Eviction<S, R>>,
    ) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            proposer: Arc::clone(proposer),
            keyspace: Arc::clone(keyspace),
            executor: Arc::clone(executor),
            eviction: Arc::clone(eviction),
            router: Router::new(handles),
        }
    }

    /// Serves a read synchronously if the data is in memory. Otherwise returns false and writes nothing.
    #[inline]
    pub fn try_execute_sync(
        &self,
        command: &Command,
        consistency: Consistency,
        out: &mut Encoder<'_>,
    ) -> bool {
        let log = &self.logs.solo;
        let served = match Route::of(command, self.env.mode, false) {
            _ if consistency.r > 1 => None,
            Route::Range(range) => log.read_now(range, command, out),
            Route::Scatter | Route::CrossSlot
                if self.logs.can_span_ranges(consistency)
                    && !command.is_write()
                    && !command.touches_any_range() =>
            {
                log.read_now_across_ranges(command, out)
            }
            _ => None,
        };
        served.is_some()
    }

    pub async fn execute(&self, commands: Vec<Command>, consistency: Consistency) -> Vec<Response> {
        (self.execute_prefix(&mut commands.into_iter().collect(), consistency, None)).await
    }

    /// Creates the batch for a newly connected client.
    pub fn new_batch(&self) -> CommandBatch {
        CommandBatch {
            last_seen_connected_ms: Some(self.env.now_ms()),
            ..CommandBatch::default()
        }
    }

    /// Executes commands and removes them from `batch`. With a `client`, execution may stop early once the replies are
    /// large.
    pub async fn execute_prefix(
        &self,
        batch: &mut CommandBatch,
        mut consistency: Consistency,
        client: Option<&dyn Client>,
    ) -> Vec<Response> {
        #[cfg(any(test, feature = "mutations"))]
        if let Some(responses) = self.apply_mutations(&mut batch.commands, consistency).await {
            return responses;
        }
        // Members on an older version cannot decode an entry that records its author (a connection ID).
        consistency.author = consistency
            .author
            .filter(|_| self.cluster.supports_semantics_v4());
        if self.env.store.key_locks().has_locks() {
            Box::pin(self.executor.key_locks.await_release(&batch.commands)).await;
        }
        if self.eviction.is_enabled() {
            Box::pin(self.eviction.throttle(&batch.commands)).await;
        }
        let mut routes = self.router.route(&batch.commands, consistency);
        let mut buffer = ResponseBuffer::new(client.is_some());
        buffer.responses.reserve_exact(routes.len());
        let caller = Caller::new(client.unwrap_or(&()), batch.is_abandoned);
        if batch.has_writes() {
            self.check_client_disconnect(batch, &caller);
        }
        let mut execution = Execution {
            batch,
            consistency,
            caller,
            buffer,
        };
        // Each group of commands that can be submitted together finishes before the next group starts.
        while execution.next() < routes.len() && !execution.buffer.is_full() {
            let remaining = &routes[execution.next()..];
            let was_job = remaining[0].batches_with(Route::SHARED_OVERLAY);
            self.execute_group(&mut execution, remaining).await;
            // A job stops at a coalesced command that is slow or large, or when its writes are rejected.
            let remaining = &mut routes[execution.next()..];
            if was_job && remaining.first().is_some_and(|route| route.is_coalesced()) {
                remaining.iter_mut().for_each(Route::separate);
            }
            // If a write exceeded the memory quota of a log entry, retry it on an overlay (a private write buffer), unless
            // a later command has overtaken it.
            if let Some(Err(Failure::TooLarge(_))) = execution.buffer.responses.last()
                && let last = execution.next() - 1
                && execution.batch.pending_results.is_empty()
                && (self.router).can_retry_on_overlay(&execution.batch.commands[last], routes[last])
            {
                routes[last] = Route::SHARED_OVERLAY;
                execution.buffer.responses.pop();
            }
        }
        let completed = execution.next();
        execution.batch.commands.drain(..completed);
        execution.batch.is_abandoned = execution.caller.is_disconnected();
        execution.buffer.responses
    }

    /// Whether the client disconnected during an outage, in which case even its writes that are not in `batch` must be
    /// dropped.
    pub fn is_abandoned(&self, batch: &mut CommandBatch, client: &dyn Client) -> bool {
        let caller = Caller::new(client, batch.is_abandoned);
        self.check_client_disconnect(batch, &caller);
        batch.is_abandoned = caller.is_disconnected();
        batch.is_abandoned
    }

    /// Whether the client will be checked for disconnection before its next write.
    pub fn needs_disconnect_check(&self, batch: &CommandBatch) -> bool {
        self.had_outage_since_client_check(batch) && !batch.is_abandoned
    }

    /// Checks whether the client has disconnected, if its writes may have been delayed.
    #[inline]
    fn check_client_disconnect(&self, batch: &mut CommandBatch, caller: &Caller<'_>) {
        if self.had_outage_since_client_check(batch) {
            caller.check();
            batch.last_seen_connected_ms = Some(self.env.now_ms());
        }
    }

    /// Whether this node has had an outage since the client was last known to be connected.
    #[inline]
    fn had_outage_since_client_check(&self, batch: &CommandBatch) -> bool {
        let had_outage = |since_ms| self.env.outages.occurred_since(since_ms, self.env.now_ms());
        !self.cluster.is_single_node()
            && batch.last_seen_connected_ms.is_some_and(had_outage)
            && !self.env.has_mutation(Mutation::IgnoreHangUp)
    }

    /// Executes the next command, together with following commands that can be submitted with it.
    async fn execute_group(&self, execution: &mut Execution<'_>, routes: &[Route]) {
        let (route, consistency, first) = (routes[0], execution.consistency, execution.next());
        let is_disconnected = execution.caller.is_disconnected();
        let can_batch = |next: &&Route| !is_disconnected && route.batches_with(**next);
        let len = || 1 + routes[1..].iter().take_while(can_batch).count();
        let pending = execution.batch.pending_results.pop_front();
        let commands = &execution.batch.commands[first..];
        let response = match (pending, self.env.stop_reason(), route) {
            (Some(PendingResult::Done(response)), ..) => response,
            (Some(PendingResult::Read(read)), ..) => read.await,
            (_, Some(error), _) => Ok(node_stopped_reply(&error)),
            _ if is_disconnected && commands[0].is_write() => Err(Failure::Abandoned),
            (.., Route::Range(_) | Route::Scatter) => {
                return self.execute_on_ranges(execution, &routes[..len()]).await;
            }
            (.., Route::Overlay { .. } | Route::Coalesced(_)) => {
                let (caller, backlog) = (&execution.caller, &mut execution.buffer);
                let group = CommandGroup {
                    commands: &commands[..len()],
                    routes: &routes[..len()],
                    consistency,
                    caller,
                };
                return Box::pin(self.executor.execute(group, backlog)).await;
            }
            (.., Route::Keyspace) => {
                Ok(Box::pin(self.keyspace.execute(&commands[0], consistency)).await)
            }
            (.., Route::CrossSlot) => Ok(cross_slot_error(&commands[0])),
            (.., Route::NoKey) => Ok(NO_KEY),
        };
        execution.buffer.push(response);
    }
}
