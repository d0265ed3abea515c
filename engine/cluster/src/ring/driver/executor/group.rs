//! Divides a group of a client's commands into jobs, and retries them until each command has a response.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use super::job::{Deadline, Job, KeyScope, Progress};
use super::{Executor, boxed};
use crate::ring::driver::proposer::retry::Attempts;
use crate::ring::driver::route::Route;
use crate::ring::driver::{Caller, Consistency, Failure, Response, ResponseBuffer};
use crate::ring::effect::Outcome;
use trilith_redis::command::Command;
use trilith_store::{Runtime, Storage};

/// The number of commands that may run at once on different ranges. All their replies are buffered.
const MAX_CONCURRENT_COMMANDS: usize = 32;

/// Consecutive commands of one client that run on overlays.
#[derive(Clone, Copy)]
pub struct CommandGroup<'a> {
    pub commands: &'a [Command],
    pub routes: &'a [Route],
    pub consistency: Consistency,
    pub caller: &'a Caller<'a>,
}

impl CommandGroup<'_> {
    fn skip(self, count: usize) -> Self {
        Self {
            commands: &self.commands[count..],
            routes: &self.routes[count..],
            ..self
        }
    }

    /// Responds to the first `count` commands, whose job has failed for good. The rejection of writes does not apply to a
    /// coalesced read, so such a read gets no response, and neither do the commands after it.
    fn push_failure(self, count: usize, failure: &Response, buffer: &mut ResponseBuffer) {
        for (command, route) in self.commands[..count].iter().zip(self.routes) {
            let is_read = route.is_coalesced() && !command.is_write();
            buffer.push(match failure {
                Ok(_) if is_read => return,
                Err(Failure::Unknown) if is_read => Err(Failure::ReadOvertakenByWrite),
                failure => failure.clone(),
            });
        }
    }
}

impl<S: Storage, R: Runtime> Executor<S, R> {
    /// Executes a prefix of a group. The prefix is empty only if the first command is coalesced, and must run by itself.
    pub async fn execute(self: &Arc<Self>, group: CommandGroup<'_>, buffer: &mut ResponseBuffer) {
        match self.independent_scopes(group) {
            Some(scopes) => Box::pin(self.execute_concurrently(group, &scopes, buffer)).await,
            None => self.execute_in_order(group, buffer).await,
        }
    }

    /// Returns the scopes of the leading commands, if they are on several replicated ranges.
    fn independent_scopes(&self, group: CommandGroup<'_>) -> Option<Vec<KeyScope>> {
        if group.commands.len() == 1
            || self.env.mode.range_count() == 1
            || self.cluster.is_single_node()
        {
            return None;
        }
        let scope = |(command, route): (&Command, &Route)| {
            self.scope_of(command, false)
                .ok()
                .filter(|_| !route.is_coalesced())
        };
        let leading = group
            .commands
            .iter()
            .zip(group.routes)
            .take(MAX_CONCURRENT_COMMANDS);
        let scopes = Vec::from_iter(leading.map_while(scope));
        scopes
            .iter()
            .any(|scope| *scope != scopes[0])
            .then_some(scopes)
    }

    /// Executes the leading commands, in order within each of `scopes`, so that all ranges share their round trips.
    async fn execute_concurrently(
        self: &Arc<Self>,
        group: CommandGroup<'_>,
        scopes: &[KeyScope],
        buffer: &mut ResponseBuffer,
    ) {
        let first_in_scope = |index: usize| {
            scopes
                .iter()
                .position(|scope| *scope == scopes[index])
                .unwrap_or(index)
        };
        let mut parts = Vec::from_iter(
            scopes
                .iter()
                .map(|_| (Vec::new(), ResponseBuffer::new(false))),
        );
        for (index, command) in group.commands[..scopes.len()].iter().enumerate() {
            parts[first_in_scope(index)].0.push(command.clone());
        }
        let mut running = Vec::from_iter(
            parts
                .iter_mut()
                .filter(|(commands, _)| !commands.is_empty())
                .map(|(commands, buffer)| {
                    // Every route here is the shared overlay.
                    let part = CommandGroup { commands, ..group };
                    boxed(self.execute_in_order(part, buffer))
                }),
        );
        poll_fn(|context| {
            running.retain_mut(|part| part.as_mut().poll(context).is_pending());
            match running.is_empty() {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
        drop(running);
        let mut responses = Vec::from_iter(
            parts
                .into_iter()
                .map(|(_, part)| part.responses.into_iter()),
        );
        for index in 0..scopes.len() {
            let response = responses[first_in_scope(index)].next();
            buffer.push(response.unwrap_or(Err(Failure::Unknown)));
        }
    }

    /// Executes commands until the response buffer is full, or a coalesced command must run by itself.
    async fn execute_in_order(
        self: &Arc<Self>,
        mut group: CommandGroup<'_>,
        buffer: &mut ResponseBuffer,
    ) {
        let mut is_slow = group.routes[0] == Route::Overlay { is_slow: true };
        let mut attempts = self.new_retry_state(is_slow);
        while !group.commands.is_empty() && !buffer.is_full() {
            let (before, mut is_rejected) = (buffer.responses.len(), false);
            let (job_len, result) = self.attempt(group, is_slow, &attempts, buffer).await;
            match result {
                Ok(progress) => {
                    (progress.replies.into_iter()).for_each(|reply| buffer.push(Ok(reply)));
                    is_slow = progress.is_slow;
                }
                Err(outcome) => {
                    let Some(response) = self.proposer.retry(&outcome, &mut attempts).await else {
                        continue;
                    };
                    group.push_failure(job_len, &response, buffer);
                    (is_slow, is_rejected) = (false, true);
                }
            }
            group = group.skip(buffer.responses.len() - before);
            if (is_slow || is_rejected)
                && group
                    .routes
                    .first()
                    .is_some_and(|route| route.is_coalesced())
            {
                return;
            }
            attempts = self.new_retry_state(is_slow);
        }
    }

    /// Makes one attempt at the next job, and returns its length. With `is_slow`, the first command runs by itself. If
    /// the commands get their responses without a job, these are pushed to `buffer`.
    async fn attempt(
        self: &Arc<Self>,
        group: CommandGroup<'_>,
        is_slow: bool,
        attempts: &Attempts,
        buffer: &mut ResponseBuffer,
    ) -> (usize, Result<Progress, Outcome>) {
        let (first, consistency) = (&group.commands[0], group.consistency);
        // A node may join, or a leader change, between two attempts.
        let can_span_ranges = self.logs.can_span_ranges(consistency);
        let scope = self.scope_of(first, can_span_ranges);
        let has_same_scope =
            |next: &&Command| !is_slow && (can_span_ranges || self.scope_of(next, false) == scope);
        let job = &group.commands[..=group.commands[1..]
            .iter()
            .take_while(has_same_scope)
            .count()];
        // A slow job has no append deadline: only its own time limit applies.
        let deadline = self.proposer.next_deadline(attempts, group.caller);
        let deadline = deadline.map(|at_ms| if is_slow { u64::MAX } else { at_ms });
        let result = match (scope, deadline) {
            (Err(reply), _) => Ok(Progress::repeat(reply, 1)),
            (_, Err(failure)) => {
                group.push_failure(job.len(), &Err(failure), buffer);
                Ok(Progress::default())
            }
            (Ok(KeyScope::Range(range)), _) if self.follower_scripts.must_log_watched(first) => {
                let logged = Box::pin(self.follower_scripts.log_watched(range, first, consistency));
                buffer.push(logged.await);
                Ok(Progress::default())
            }
            #[cfg(feature = "peers")]
            (Ok(KeyScope::Range(range)), Ok(deadline_ms))
                if self.cluster.supports_semantics_v4() && !self.shards.leads(range) =>
            {
                Box::pin(self.forward_job(range, job, consistency, is_slow, deadline_ms)).await
            }
            (Ok(scope), Ok(deadline_ms)) => {
                let deadline = Deadline::At(deadline_ms);
                let job = Job::new(scope, job.into(), consistency, is_slow, deadline);
                self.run_local_job(&job.into()).await
            }
        };
        (job.len(), result)
    }

    fn new_retry_state(&self, is_slow: bool) -> Attempts {
        match is_slow || self.cluster.is_single_node() {
            true => Attempts::default(),
            false => Attempts::starting_at(self.env.now_ms()),
        }
    }
}
