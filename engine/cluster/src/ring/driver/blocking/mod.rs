//! Blocking commands. Clients wait on the node that they are connected to, never in a log.
//!
//! A client joins its keys' queues before its first attempt, so it cannot miss a change. A change to a key marks its queues
//! as ready. The first idle client of a ready queue then runs a pass: it probes the key with a read, and submits the
//! commands of as many clients as there are elements, as one ordered batch. These are ordinary writes, so the log decides
//! which node's client gets an element.

mod fairness;
pub mod queues;
mod waiters;

use std::future::{pending, poll_fn, ready};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;

use super::client::MAX_HANDOVER_WAIT_MS;
use super::response::{into_replies, into_reply};
use super::route::{CROSSSLOT, Route};
use super::{Cluster, Consistency, Dispatcher, Env, Failure, Handles, Response, Shards};
use crate::ring::HAS_PEERS;
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::mux::{OldestWaiter, PeerMessage};
use trilith_redis::Mode;
use trilith_redis::command::{
    BlockingCommand, Command, KeyspaceListener, Paging, Reply, WaitSource,
};
use trilith_store::{Runtime, Storage};

use queues::{BlockedStats, PermissionCheck, Request};
use waiters::{QueuePass, QueueRegistration, Waiters};

/// Longer timeouts (over thirty years) are treated as infinite, as they could overflow a host's clock.
const MAX_TIMEOUT_MS: u64 = 1 << 40;

/// The blocked clients of a node.
pub struct Blocking<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    dispatcher: Arc<Dispatcher<S, R>>,
    waiters: Arc<Waiters>,
}

impl<S: Storage, R: Runtime> Blocking<S, R> {
    pub fn new(handles: &Handles<S, R>, dispatcher: &Arc<Dispatcher<S, R>>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            dispatcher: Arc::clone(dispatcher),
            waiters: Arc::new(Waiters::new(handles.env.mode)),
        }
    }

    pub fn listener(&self) -> Arc<dyn KeyspaceListener> {
        self.waiters.clone()
    }

    pub fn stats(&self) -> BlockedStats {
        self.waiters.stats()
    }

    /// Wakes every client to retry. On a stopped node, the retry returns an error.
    pub fn wake_all(&self) {
        self.waiters.poll(|_| true);
    }

    /// Whether a blocking pop would find an element that no other client waits for. This is only a hint, from the local
    /// state.
    pub fn is_likely_to_pop(&self, command: &Command) -> bool {
        let is_pop = |wait: &BlockingCommand| {
            matches!(wait.source, WaitSource::List | WaitSource::SortedSet)
        };
        let Some(wait) = BlockingCommand::from_command(command).filter(is_pop) else {
            return false;
        };
        let (store, now_ms) = (&self.env.store, self.env.runtime.wall_ms());
        let has_element = |key: &Bytes| {
            let is_positive = |probe: &Command| {
                let ranges = 0..self.env.mode.range_count();
                let length = store.read_cached(probe, ranges, now_ms, Paging::Never);
                matches!(length, Some((Reply::Int(1..), _)))
            };
            (wait.source.probe(wait.database, key).iter()).any(is_positive)
                && self.applies_locally(self.env.mode.range_of(key))
        };
        !self.waiters.has_competitor(&wait) && wait.keys().iter().any(has_element)
    }

    pub async fn execute(
        &self,
        command: Command,
        consistency: Consistency,
        permission_check: Option<Arc<dyn PermissionCheck>>,
        cancel: impl Future<Output = Reply>,
    ) -> Reply {
        let Some(mut wait) = BlockingCommand::from_command(&command) else {
            return into_reply(self.execute_one(command, consistency).await);
        };
        let start = self.env.runtime.monotonic();
        // Later probes and pops use one key at a time, so they would not detect keys in different slots.
        if Route::of(&command, self.env.mode, self.cluster.is_single_node()) == Route::CrossSlot {
            return CROSSSLOT;
        }
        let id_reads = wait.last_id_queries();
        if !id_reads.is_empty()
            && let Err(reply) = wait.resolve_ids(self.read(id_reads, consistency).await)
        {
            return reply;
        }
        let wait = Arc::new(wait);
        let request = Request {
            command: Arc::clone(&wait),
            consistency,
            since_ms: self.env.now_ms(),
            permission_check,
        };
        let registration = self.waiters.join(request.clone());
        let mut cancel = pin!(cancel);
        if let Some(reply) = self
            .first_attempt(&request, &registration, cancel.as_mut())
            .await
        {
            return reply;
        }
        registration.begin_waiting();
        let end = pin!(async {
            let timeout = self.sleep_until_timeout(start, wait.timeout_ms);
            let cancelled = run_until(cancel, timeout).await.err();
            cancelled.unwrap_or(Reply::NullArray)
        });
        let result = self.run_queue_passes(&registration, consistency, end).await;
        let was_announced = registration.is_announced();
        let reply = registration.leave().await;
        if was_announced {
            self.announce_waiters();
        }
        reply.or(result.err()).unwrap_or(Failure::Unknown.into())
    }

    async fn execute_one(&self, command: Command, consistency: Consistency) -> Response {
        let mut responses = self.dispatcher.execute(vec![command], consistency).await;
        responses.pop().unwrap_or(Err(Failure::Unknown))
    }

    async fn read(&self, commands: Vec<Command>, consistency: Consistency) -> Vec<Reply> {
        into_replies(self.dispatcher.execute(commands, consistency).await)
    }

    async fn sleep_until_timeout(&self, start: Duration, timeout_ms: u64) {
        if !(1..=MAX_TIMEOUT_MS).contains(&timeout_ms) {
            return pending().await;
        }
        let timeout = Duration::from_millis(timeout_ms);
        self.env.runtime.client_timeout(start, timeout).await;
    }

    /// Makes a new client's first attempt, and returns its reply unless it must wait. A pop is submitted only if a key has
    /// more elements than waiting clients: the new client must not overtake waiting ones, and clients that find their keys
    /// empty must not fill the log with failed pops.
    async fn first_attempt(
        &self,
        request: &Request,
        registration: &QueueRegistration<'_>,
        cancel: Pin<&mut impl Future<Output = Reply>>,
    ) -> Option<Reply> {
        let (wait, consistency) = (&request.command, request.consistency);
        if matches!(wait.source, WaitSource::List | WaitSource::SortedSet) {
            // The pop itself is linearizable, so the local state is reason enough to try it. Only an error or the decision
            // to wait needs a probe with the client's consistency.
            let weak = Consistency {
                weak: true,
                ..consistency
            };
            let is_local = |key: &Bytes| self.applies_locally(self.env.mode.range_of(key));
            let seems_ready = !self.cluster.is_single_node()
                && wait.keys().iter().all(is_local)
                && (self.probe(request, registration, weak).await)
                    .is_some_and(|length| !length.is_error());
            if !seems_ready {
                let length = self.probe(request, registration, consistency).await?;
                if length.is_error() {
                    return Some(length);
                }
            }
        }
        if let Some(denial) = request.denial() {
            return Some(denial);
        }
        // The client may have disconnected while the probes waited for a leader (rule 17).
        if !self.cluster.is_single_node()
            && self.env.now_ms() >= request.since_ms + MAX_HANDOVER_WAIT_MS
            && let Err(reply) = run_until(cancel, ready(())).await
        {
            return Some(reply);
        }
        let response = self.execute_one(wait.command(), consistency).await;
        BlockingCommand::non_null(into_reply(response))
    }

    /// Reads the lengths of a new client's keys. Returns the first that is an error or includes a spare element.
    async fn probe(
        &self,
        request: &Request,
        registration: &QueueRegistration<'_>,
        consistency: Consistency,
    ) -> Option<Reply> {
        let wait = &request.command;
        let probe = |key| wait.source.probe(wait.database, key);
        let probes = wait.keys().iter().flat_map(probe).collect();
        let lengths = self.read(probes, consistency).await;
        let (_, length) = lengths.into_iter().enumerate().find(|(position, length)| {
            let supply = wait.source.clients_to_wake(std::slice::from_ref(length));
            registration.has_spare_element(*position, supply, request.since_ms) || length.is_error()
        })?;
        Some(length)
    }

    /// Serves each ready queue in which this client is the first idle one, until the client has a reply or `end` completes.
    async fn run_queue_passes(
        &self,
        registration: &QueueRegistration<'_>,
        consistency: Consistency,
        mut end: Pin<&mut impl Future<Output = Reply>>,
    ) -> Result<(), Reply> {
        while let Some(mut pass) = run_until(end.as_mut(), registration.next_pass()).await? {
            let queue = &pass.queue;
            // Retry a probe that another node serves: that node's state may be stale, and polling may stop before the next
            // probe.
            let may_be_stale = !self.applies_locally(queue.range);
            let probe = queue.source.probe(queue.database, &queue.key);
            // A probe has no effect, so unlike a pop it may be abandoned.
            let probed =
                run_until(end.as_mut(), self.dispatcher.execute(probe, consistency)).await?;
            if probed.iter().any(is_transient) {
                pass.retry_later();
            } else {
                let supply = queue.source.clients_to_wake(&into_replies(probed));
                self.serve_clients(&mut pass, supply).await;
            }
            if may_be_stale || pass.queue.source.depends_on_time() {
                pass.retry_later();
            }
            pass.finish();
        }
        Ok(())
    }

    /// Runs the commands of a queue's first clients, and delivers their replies.
    async fn serve_clients(&self, pass: &mut QueuePass<'_>, supply: usize) {
        let key = pass.queue.key.clone();
        let claimed = pass.claim(supply, self.env.now_ms());
        let batches = Vec::from_iter(claimed.chunk_by(|a, b| a.consistency == b.consistency));
        for clients in batches {
            let consistency = clients[0].consistency;
            let denials: Vec<_> = clients.iter().map(Request::denial).collect();
            let commands = (clients.iter().zip(&denials))
                .filter(|(_, denial)| denial.is_none())
                .map(|(client, _)| client.command.command_for(&key))
                .collect();
            let responses = self.dispatcher.execute(commands, consistency).await;
            let mut responses = responses.into_iter();
            for (client, denial) in clients.iter().zip(denials) {
                if denial.is_some() {
                    // A reply marks the queue as ready again, so the element is offered to the next client.
                    pass.release_next(denial);
                    continue;
                }
                let response = responses.next().unwrap_or(Err(Failure::Unknown));
                let mut must_retry = is_transient(&response);
                let (reply, mut type_reply) = (into_reply(response), None);
                if let Some(read) = client.command.type_query(&reply) {
                    let response = self.execute_one(read, consistency).await;
                    must_retry = is_transient(&response);
                    type_reply = Some(into_reply(response));
                }
                if must_retry {
                    pass.retry_later();
                    pass.release_next(None);
                } else {
                    pass.release_next(client.command.unblocking_reply(reply, type_reply.as_ref()));
                }
            }
        }
    }

    /// Schedules probes for keys whose changes are not applied on this node, and for keys whose clients could not be served
    /// at the last attempt.
    pub fn poll(&self) {
        self.waiters.poll(|range| !self.applies_locally(range));
        self.announce_waiters();
    }

    /// Announces long-waiting local clients to the other members, whose own clients should not overtake them; see
    /// [`fairness`].
    fn announce_waiters(&self) {
        if !HAS_PEERS {
            return;
        }
        if self.env.mode != Mode::Standalone || self.cluster.is_single_node() {
            return;
        }
        if let Some(waiters) = self.waiters.announcement(self.env.now_ms()) {
            self.cluster.broadcast(&PeerMessage::Waiters(waiters));
        }
    }

    pub fn on_remote_waiters(&self, node: NodeId, waiters: Vec<OldestWaiter>) {
        if (self.cluster.map()).is_some_and(|map| map.members.contains_key(&node)) {
            self.waiters
                .on_announcement(node, waiters, self.env.now_ms());
        }
    }

    /// Whether a local replica applies the range's entries as they are committed.
    fn applies_locally(&self, range: RangeId) -> bool {
        self.shards.replica_matches(range, |replica| {
            replica.leader().is_some()
                && replica.configuration().is_voter(self.env.id)
                && !replica.state().has_diverged
                && !replica.is_read_only()
                && !replica.is_stalled()
        })
    }
}

fn is_transient(response: &Response) -> bool {
    response.as_ref().is_err_and(Failure::is_transient)
}

/// Returns the output of `work`, or `Err` with the output of `end` if that completes first.
async fn run_until<O>(
    mut end: Pin<&mut impl Future<Output = Reply>>,
    work: impl Future<Output = O>,
) -> Result<O, Reply> {
    let mut work = pin!(work);
    poll_fn(|context| match end.as_mut().poll(context) {
        Poll::Ready(reply) => Poll::Ready(Err(reply)),
        Poll::Pending => work.as_mut().poll(context).map(Ok),
    })
    .await
}
