//! Executes a batch of a client's commands in order, each by its [`Route`].

use std::sync::Arc;

use bytes::Bytes;

use super::atomic::{TOO_LARGE, is_too_large};
use super::backlog::Backlog;
use super::batch::{Batch, Executed};
use super::clients::{Kind, Op};
use super::inner::Inner;
use super::payloads::PayloadEncoder;
use super::route::{Route, ends_run};
use super::scatter::Scattered;
use super::view::Consistency;
use crate::ring::ids::RangeId;
use trilith_redis::command::{Author, Bounds, Command, Quota, Reply, bounded_payload};
use trilith_store::{Error, Result, Runtime, Storage};

/// How long to wait until a range has a leader.
pub(super) const RETRY_TIMEOUT_MS: u64 = 5_000;
pub(super) const UNKNOWN: Reply =
    Reply::error("UNKNOWN the outcome of this write is unknown: it may or may not take effect");
pub(super) const NO_LEADER: Reply = Reply::error(
    "TRYAGAIN timed out waiting for a node that can serve this command: nothing was written, try again",
);
pub(super) const NOT_UPGRADED: Reply = Reply::error(
    "ERR this command is unavailable until every member of the cluster is upgraded, and nothing was written: \
     upgrade the other nodes first",
);
const NO_KEY: Reply = Reply::error("ERR this command has no key to route by");

/// The reply of a node that has stopped; clients of a cluster then look for another one.
fn has_stopped(error: &Error) -> Reply {
    let text = format!(
        "CLUSTERDOWN this node has stopped, and nothing was written: use another node, and check this node's log \
         ({error})"
    );
    Reply::Error(text.into())
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn execute(
        self: &Arc<Self>,
        batch: Vec<Command>,
        how: Consistency,
    ) -> Vec<Reply> {
        let mut batch = batch.into_iter().collect();
        self.execute_within(&mut batch, how, Backlog::new(false))
            .await
    }

    /// Answers the commands of a batch, or as many of them as `backlog` allows.
    pub(super) async fn execute_within(
        self: &Arc<Self>,
        batch: &mut Batch,
        mut how: Consistency,
        mut backlog: Backlog,
    ) -> Vec<Reply> {
        // Older members cannot read an entry with an author.
        how.author = how.author.filter(|_| self.is_upgraded());
        if self.store.holds_on_keys().is_any() {
            Box::pin(self.await_holds(&batch.commands)).await;
        }
        if self.eviction.is_on() {
            Box::pin(self.await_eviction(&batch.commands)).await;
        }
        let is_all = self.is_all();
        let route = |command| match is_all && how.w <= 1 && how.r <= 1 {
            true => Route::on_only_member(command, self.mode),
            false => Route::of(command, self.mode, is_all),
        };
        let mut routes: Vec<Route> = batch.commands.iter().map(route).collect();
        self.reroute_large(&batch.commands, &mut routes);
        let mut replies = Vec::with_capacity(routes.len());
        // A run of commands that can be submitted together finishes before the next one starts.
        while let left @ [route, others @ ..] = &routes[replies.len()..]
            && !backlog.is_full()
        {
            let alike = || others.iter().take_while(|next| route.batches_with(**next));
            let done = replies.len();
            let reply = match (batch.executed.pop_front(), self.stop_reason(), route) {
                (Some(Executed::Reply(reply)), ..) => {
                    backlog.add(&reply);
                    replies.push(reply);
                    self.retry_on_overlay(batch, &mut routes, &mut replies);
                    continue;
                }
                (Some(Executed::Read(read)), ..) => read.await,
                (None, Some(error), _) => has_stopped(&error),
                (None, None, Route::Range(_) | Route::Scatter | Route::NoKey) => {
                    let run = &left[..=alike().count()];
                    self.execute_run(batch, run, how, is_all, &mut backlog, &mut replies)
                        .await;
                    self.retry_on_overlay(batch, &mut routes, &mut replies);
                    continue;
                }
                (None, None, Route::Overlay) => {
                    let run = &batch.commands[done..=done + alike().count()];
                    replies.extend(Box::pin(self.execute_scripts(run, how, &mut backlog)).await);
                    continue;
                }
                (None, None, Route::Whole) => {
                    Box::pin(self.execute_whole(&batch.commands[done], how)).await
                }
                (None, None, Route::Atomic) => {
                    Box::pin(self.execute_atomic(&batch.commands[done], how)).await
                }
            };
            backlog.add(&reply);
            replies.push(reply);
        }
        replies
    }

    /// Takes back the last reply if its write was too large for an entry, and no later command has overtaken it.
    #[inline]
    fn retry_on_overlay(&self, batch: &Batch, routes: &mut [Route], replies: &mut Vec<Reply>) {
        if let Some((reply, before)) = replies.split_last()
            && reply.is_over_quota()
            && batch.executed.is_empty()
            && self.may_fit_overlay(&batch.commands[before.len()], routes[before.len()])
        {
            routes[before.len()] = Route::Overlay;
            replies.pop();
        }
    }

    /// Runs some of the next commands of a batch, which have these routes to ranges.
    async fn execute_run(
        self: &Arc<Self>,
        batch: &mut Batch,
        routes: &[Route],
        how: Consistency,
        is_all: bool,
        backlog: &mut Backlog,
        out: &mut Vec<Reply>,
    ) {
        let (first, mut len) = (out.len(), routes.len());
        let is_local = self.is_local(routes, how);
        // Reads before the first write need not wait for the log.
        let is_write = batch.commands[first].is_write();
        if is_local && !is_write {
            let commands = batch.commands[first..][..len].iter();
            len = commands.take_while(|command| !command.is_write()).count();
        }
        if let Some(last) = batch.commands[first..][..len].iter().position(ends_run) {
            len = last + 1;
        }
        let is_unknown = |command: &Command| self.has_unknown_reply(command, is_all);
        len = (backlog.window(&batch.commands[first..][..len], is_unknown)).len();
        let routes = &routes[..len];
        if is_local
            && is_write
            && self
                .execute_pipeline(batch, routes, how, backlog, out)
                .await
        {
            return;
        }
        let commands = &batch.commands[first..][..len];
        Box::pin(self.execute_by_range(commands, routes, how, is_all, backlog, out)).await;
    }

    /// Whether a command may have a long reply that this node cannot hold back once the command was submitted.
    fn has_unknown_reply(&self, command: &Command, is_all: bool) -> bool {
        if command.is_write() {
            return command.writes_and_returns_values();
        }
        let is_forwarded = |key: &Bytes| !self.is_here(self.mode.range_of(key));
        !is_all && command.keys().any(is_forwarded)
    }

    /// Runs commands as operations on ranges, and appends their replies to `out`.
    async fn execute_by_range(
        self: &Arc<Self>,
        commands: &[Command],
        routes: &[Route],
        how: Consistency,
        is_all: bool,
        backlog: &mut Backlog,
        out: &mut Vec<Reply>,
    ) {
        let bounds = self.bounds();
        let routed = || commands.iter().zip(routes).enumerate();
        let all_scattered: Vec<Scattered> = routed()
            .filter(|(_, (_, route))| **route == Route::Scatter)
            .map(|(place, (command, _))| Scattered::of(place, command))
            .collect();
        let mut scattered = all_scattered.iter().peekable();
        // The replies of parts follow those of whole commands.
        let mut replies: Vec<Option<Reply>> = vec![None; commands.len()];
        let mut ops = Vec::with_capacity(commands.len());
        let mut encoder = PayloadEncoder::new(commands, routes);
        for (place, (command, route)) in routed() {
            if let Route::Range(range) = *route {
                let payload = || Author::attach(how.author, encoder.encode(command, bounds));
                match self.operation_with(range, place, command, bounds, payload) {
                    Ok(op) => ops.push(op),
                    Err(reply) => replies[place] = Some(reply),
                }
            } else if let Some(scattered) = scattered.next_if(|next| next.place == place) {
                let first = replies.len();
                let parts = self.operations_of(scattered, first, bounds, how.author, is_all);
                replies.resize(first + scattered.parts.len(), parts.as_ref().err().cloned());
                ops.extend(parts.into_iter().flatten());
            } else {
                replies[place] = Some(NO_KEY);
            }
        }
        if is_all && !all_scattered.is_empty() {
            self.await_clocks(&ops).await;
        }
        let owners = all_scattered.iter().flat_map(Scattered::owners);
        backlog.begin_run(commands.len(), owners);
        self.run_ops_within(ops, how, &mut replies, backlog).await;
        let mut replies = replies.into_iter().map(|reply| reply.unwrap_or(UNKNOWN));
        let first = out.len();
        out.extend(replies.by_ref().take(commands.len()));
        for scattered in &all_scattered {
            let parts = replies.by_ref().take(scattered.parts.len()).collect();
            out[first + scattered.place] = scattered.gather(&commands[scattered.place], parts);
        }
        out.truncate(first + backlog.end().unwrap_or(commands.len()));
    }

    /// The operations of a command's parts, numbered from `first`. If one part is rejected, none is run.
    fn operations_of<'a>(
        &self,
        scattered: &'a Scattered,
        first: usize,
        bounds: Option<Bounds>,
        author: Option<Author>,
        is_all: bool,
    ) -> Result<Vec<Op<'a>>, Reply> {
        let parts = scattered.parts.iter().zip(first..);
        let mut ops = parts
            .map(|(part, place)| {
                let payload = || Author::attach(author, bounded_payload(&part.command, bounds));
                self.operation_with(part.range, place, &part.command, bounds, payload)
            })
            .collect::<Result<Vec<_>, _>>()?;
        if is_all && is_too_large(ops.iter().map(|op| op.payload.len()).sum()) {
            return Err(TOO_LARGE);
        }
        // Each part but the last is linked to the next one.
        for op in ops.iter_mut().rev().skip(1) {
            op.continues = is_all;
        }
        Ok(ops)
    }

    /// A command as an operation on a range.
    pub(super) fn operation_on<'a>(
        &self,
        range: RangeId,
        place: usize,
        command: &'a Command,
        bounds: Option<Bounds>,
    ) -> Result<Op<'a>, Reply> {
        let payload = || bounded_payload(command, bounds);
        self.operation_with(range, place, command, bounds, payload)
    }

    fn operation_with<'a>(
        &self,
        range: RangeId,
        place: usize,
        command: &'a Command,
        bounds: Option<Bounds>,
        payload: impl FnOnce() -> Bytes,
    ) -> Result<Op<'a>, Reply> {
        let is_too_new = match bounds.map(|bounds| bounds.quota) {
            None => command.semantics() >= 3,
            Some(Quota::Saved(_)) => command.semantics() >= 4,
            Some(Quota::Memory(_)) => false,
        };
        if is_too_new {
            return Err(NOT_UPGRADED);
        }
        let (kind, payload) = match command.needs_entry() {
            true => (Kind::Write, payload()),
            false => (Kind::Read, Bytes::new()),
        };
        let fits = self.store.check_needs(command, &payload, bounds);
        fits.map_err(|error| Reply::from(&error))?;
        Ok(Op {
            place,
            command: Some(command),
            kind,
            ..Op::own(range, payload)
        })
    }
}
