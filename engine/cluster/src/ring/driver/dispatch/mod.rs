//! Executes a client's batch in order, each run of commands by its [`Route`]. Every command enters the driver here.

pub mod batch;
#[cfg(any(test, feature = "mutations"))]
mod mutants;
mod operations;
mod scatter;

use std::sync::Arc;

use super::route::{NO_KEY, Route, Router, cross_slot_error};
use super::{
    Backlog, Caller, Client, Cluster, Consistency, Env, Eviction, Executor, Failure, Handles,
    Keyspace, Logs, Response, Rounds, Shards,
};
use crate::ring::replica::Mutation;
use batch::{Batch, Executed};
use trilith_redis::command::{Command, Encoder, Reply};
use trilith_store::{Error, Runtime, Storage};

/// The reply of a node that has stopped; clients of a cluster then look for another one.
fn has_stopped(error: &Error) -> Reply {
    let text = format!(
        "CLUSTERDOWN this node has stopped, and nothing was written: use another node, and check this node's log \
         ({error})"
    );
    Reply::Error(text.into())
}

/// A batch that is being executed.
struct Execution<'a> {
    batch: &'a mut Batch,
    how: Consistency,
    caller: Caller<'a>,
    backlog: Backlog,
}

impl Execution<'_> {
    /// The index of the first command without a response.
    fn next(&self) -> usize {
        self.backlog.responses.len()
    }
}

/// Passes clients' commands to the parts that run them.
pub struct Dispatcher<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    rounds: Arc<Rounds<S, R>>,
    pub keyspace: Arc<Keyspace<S, R>>,
    executor: Arc<Executor<S, R>>,
    eviction: Arc<Eviction<S, R>>,
    router: Router<S, R>,
}

impl<S: Storage, R: Runtime> Dispatcher<S, R> {
    pub fn new(
        handles: &Handles<S, R>,
        rounds: &Arc<Rounds<S, R>>,
        keyspace: &Arc<Keyspace<S, R>>,
        executor: &Arc<Executor<S, R>>,
        eviction: &Arc<Eviction<S, R>>,
    ) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            rounds: Arc::clone(rounds),
            keyspace: Arc::clone(keyspace),
            executor: Arc::clone(executor),
            eviction: Arc::clone(eviction),
            router: Router::new(handles),
        }
    }

    /// Answers a read at once, if memory alone has the answer. False, and nothing written, if not.
    #[inline]
    pub fn execute_now(&self, command: &Command, how: Consistency, out: &mut Encoder<'_>) -> bool {
        let range = Route::of(command, self.env.mode, false).range();
        range.is_some_and(|range| {
            how.r <= 1 && self.logs.solo.read_now(range, command, out).is_some()
        })
    }

    /// Answers all of these commands.
    pub async fn execute(&self, commands: Vec<Command>, how: Consistency) -> Vec<Response> {
        (self.execute_some(&mut commands.into_iter().collect(), how, None)).await
    }

    /// The empty batch of a client that has just connected.
    pub fn new_batch(&self) -> Batch {
        Batch {
            connected_ms: Some(self.env.now_ms()),
            ..Batch::default()
        }
    }

    /// Answers the commands of a batch, and removes them from it. That of a client may end once the replies are large.
    pub async fn execute_some(
        &self,
        batch: &mut Batch,
        mut how: Consistency,
        client: Option<&dyn Client>,
    ) -> Vec<Response> {
        #[cfg(any(test, feature = "mutations"))]
        if let Some(responses) = self.mutate(&mut batch.commands, how).await {
            return responses;
        }
        // Older members cannot read an entry with an author.
        how.author = how.author.filter(|_| self.cluster.is_upgraded());
        if self.env.store.holds_on_keys().is_any() {
            Box::pin(self.executor.holds.await_release(&batch.commands)).await;
        }
        if self.eviction.is_on() {
            Box::pin(self.eviction.throttle(&batch.commands)).await;
        }
        let mut routes = self.router.route(&batch.commands, how);
        let mut backlog = Backlog::new(client.is_some());
        backlog.responses.reserve_exact(routes.len());
        let caller = Caller::new(client.unwrap_or(&()), batch.is_abandoned);
        if batch.has_writes() {
            self.check_client(batch, &caller);
        }
        let mut execution = Execution {
            batch,
            how,
            caller,
            backlog,
        };
        // A run of commands that can be submitted together finishes before the next one starts.
        while execution.next() < routes.len() && !execution.backlog.is_full() {
            let left = &routes[execution.next()..];
            self.execute_run(&mut execution, left).await;
            // A write that was too large for an entry gets an overlay, unless a later command has overtaken it.
            if let Some(Err(Failure::TooLarge(_))) = execution.backlog.responses.last()
                && let last = execution.next() - 1
                && execution.batch.executed.is_empty()
                && (self.router).may_fit_overlay(&execution.batch.commands[last], routes[last])
            {
                routes[last] = Route::SHARED_OVERLAY;
                execution.backlog.responses.pop();
            }
        }
        let answered = execution.next();
        execution.batch.commands.drain(..answered);
        execution.batch.is_abandoned = execution.caller.is_gone();
        execution.backlog.responses
    }

    /// Whether a write that does not go through its client's batch has to be dropped, as those in the batch would be.
    pub fn is_abandoned(&self, batch: &mut Batch, client: &dyn Client) -> bool {
        let caller = Caller::new(client, batch.is_abandoned);
        self.check_client(batch, &caller);
        batch.is_abandoned = caller.is_gone();
        batch.is_abandoned
    }

    /// Whether the client will be asked if it has hung up, before its next write.
    pub fn will_check_client(&self, batch: &Batch) -> bool {
        self.may_be_delayed(batch) && !batch.is_abandoned
    }

    /// Checks whether the client has hung up, if its writes may have been delayed.
    #[inline]
    fn check_client(&self, batch: &mut Batch, caller: &Caller<'_>) {
        if self.may_be_delayed(batch) {
            caller.check();
            batch.connected_ms = Some(self.env.now_ms());
        }
    }

    /// Whether this node has had an outage since the client was last known to be connected.
    #[inline]
    fn may_be_delayed(&self, batch: &Batch) -> bool {
        let has_had_outage = |since_ms| self.env.outages.has_had_since(since_ms, self.env.now_ms());
        !self.cluster.is_single_node()
            && batch.connected_ms.is_some_and(has_had_outage)
            && !self.env.options.ring.breaks(Mutation::IgnoreHangUp)
    }

    /// Answers the next command, and some of those that can be submitted with it.
    async fn execute_run(&self, execution: &mut Execution<'_>, routes: &[Route]) {
        let (route, how, first) = (routes[0], execution.how, execution.next());
        let is_gone = execution.caller.is_gone();
        let joins = |next: &&Route| !is_gone && route.batches_with(**next);
        let len = || 1 + routes[1..].iter().take_while(joins).count();
        let (executed, commands) = (
            execution.batch.executed.pop_front(),
            &execution.batch.commands[first..],
        );
        let response = match (executed, self.env.stop_reason(), route) {
            (Some(Executed::Done(response)), ..) => response,
            (Some(Executed::Read(read)), ..) => read.await,
            (_, Some(error), _) => Ok(has_stopped(&error)),
            _ if is_gone && commands[0].is_write() => Err(Failure::Abandoned),
            (.., Route::Range(_) | Route::Scatter) => {
                return self.execute_on_ranges(execution, &routes[..len()]).await;
            }
            (.., Route::Overlay { is_slow }) => {
                let (run, caller, backlog) = (
                    &commands[..len()],
                    &execution.caller,
                    &mut execution.backlog,
                );
                return Box::pin(self.executor.execute(run, how, is_slow, caller, backlog)).await;
            }
            (.., Route::Keyspace) => Ok(Box::pin(self.keyspace.execute(&commands[0], how)).await),
            (.., Route::CrossSlot) => Ok(cross_slot_error(&commands[0])),
            (.., Route::NoKey) => Ok(NO_KEY),
        };
        execution.backlog.push(response);
    }
}
