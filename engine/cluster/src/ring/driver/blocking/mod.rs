//! Blocking commands. Clients wait at the node that they are connected to, never in a log.
//!
//! A client joins the queues of its keys before it tries, so no change can fall between the two. A change of a key
//! makes its queues ready. The first idle client of a ready queue then runs a round: it probes the key with a read, and
//! sends the commands of as many clients as there are elements, as one batch that keeps their order. These are ordinary
//! writes, so the log decides which node's client gets an element.

mod fairness;
pub mod queues;
mod waiters;

use std::future::{pending, poll_fn, ready};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use super::client::BRIEF_MS;
use super::response::{into_replies, into_reply};
use super::route::{CROSSSLOT, Route};
use super::{Cluster, Consistency, Dispatcher, Env, Failure, Handles, Response, Shards};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::node::{OldestWaiter, Said};
use trilith_redis::Mode;
use trilith_redis::command::{BlockingCommand, Command, KeyspaceListener, Reply, Source};
use trilith_store::{Runtime, Storage};

use queues::{BlockedStats, Permit, Request};
use waiters::{Round, Ticket, Waiters};

/// Longer timeouts, of more than thirty years, count as none: they could overflow a host's clock.
const TIMEOUT_MAX_MS: u64 = 1 << 40;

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

    pub fn watcher(&self) -> Arc<dyn KeyspaceListener> {
        self.waiters.clone()
    }

    pub fn stats(&self) -> BlockedStats {
        self.waiters.stats()
    }

    /// Has every client try again: at a node that has stopped, each then gets an error.
    pub fn wake_all(&self) {
        self.waiters.poll(|_| true);
    }

    pub async fn execute(
        &self,
        command: Command,
        how: Consistency,
        permit: Option<Arc<dyn Permit>>,
        cancel: impl Future<Output = Reply>,
    ) -> Reply {
        let Some(mut wait) = BlockingCommand::from_command(&command) else {
            return into_reply(self.execute_one(command, how).await);
        };
        let began = self.env.runtime.monotonic();
        // Probes and rounds name one key at a time, and would not notice.
        if Route::of(&command, self.env.mode, self.cluster.is_single_node()) == Route::CrossSlot {
            return CROSSSLOT;
        }
        let id_reads = wait.last_id_queries();
        if !id_reads.is_empty()
            && let Err(reply) = wait.resolve_ids(self.read(id_reads, how).await)
        {
            return reply;
        }
        let wait = Arc::new(wait);
        let request = Request {
            wait: Arc::clone(&wait),
            how,
            since_ms: self.env.now_ms(),
            permit,
        };
        let ticket = self.waiters.join(request.clone());
        let mut cancel = pin!(cancel);
        if let Some(reply) = self.try_first(&request, &ticket, cancel.as_mut()).await {
            return reply;
        }
        ticket.begin_waiting();
        let end = pin!(async {
            let timeout = self.time_out(began, wait.timeout_ms);
            until(cancel, timeout)
                .await
                .err()
                .unwrap_or(Reply::NullArray)
        });
        let ended = self.run_rounds(&ticket, how, end).await;
        let was_announced = ticket.is_announced();
        let reply = ticket.leave().await;
        if was_announced {
            self.announce_waiters();
        }
        reply.or(ended.err()).unwrap_or(Failure::Unknown.into())
    }

    async fn execute_one(&self, command: Command, how: Consistency) -> Response {
        let mut responses = self.dispatcher.execute(vec![command], how).await;
        responses.pop().unwrap_or(Err(Failure::Unknown))
    }

    async fn read(&self, commands: Vec<Command>, how: Consistency) -> Vec<Reply> {
        into_replies(self.dispatcher.execute(commands, how).await)
    }

    async fn time_out(&self, began: Duration, timeout_ms: u64) {
        if !(1..=TIMEOUT_MAX_MS).contains(&timeout_ms) {
            return pending().await;
        }
        let deadline = began + Duration::from_millis(timeout_ms);
        let left = deadline.saturating_sub(self.env.runtime.monotonic());
        self.env.runtime.sleep(left).await;
    }

    /// Answers a new client at once, if it need not wait. A pop is sent only if a key has more elements than waiting
    /// clients: it must not overtake them, and idle workers must not fill the log.
    async fn try_first(
        &self,
        request: &Request,
        ticket: &Ticket<'_>,
        cancel: Pin<&mut impl Future<Output = Reply>>,
    ) -> Option<Reply> {
        let (wait, how) = (&request.wait, request.how);
        if matches!(wait.source, Source::List | Source::SortedSet) {
            let probes = wait
                .keys()
                .iter()
                .flat_map(|key| wait.source.probe(wait.database, key));
            let probes = probes.collect();
            let lengths = self.read(probes, how).await;
            let (_, length) = lengths.into_iter().enumerate().find(|(position, length)| {
                let supply = wait.source.clients_to_wake(std::slice::from_ref(length));
                ticket.is_within(*position, supply, request.since_ms) || length.is_error()
            })?;
            if length.is_error() {
                return Some(length);
            }
        }
        if let Some(denial) = request.denial() {
            return Some(denial);
        }
        // The client may have given up while the probes waited for a leader (rule 17).
        if !self.cluster.is_single_node()
            && self.env.now_ms() >= request.since_ms + BRIEF_MS
            && let Err(reply) = until(cancel, ready(())).await
        {
            return Some(reply);
        }
        BlockingCommand::non_null(into_reply(self.execute_one(wait.command(), how).await))
    }

    /// Runs the rounds that fall to a client until it has an answer, or `end` is ready with a reply.
    async fn run_rounds(
        &self,
        ticket: &Ticket<'_>,
        how: Consistency,
        mut end: Pin<&mut impl Future<Output = Reply>>,
    ) -> Result<(), Reply> {
        while let Some(mut round) = until(end.as_mut(), ticket.next_round()).await? {
            let queue = &round.queue;
            // Another node may answer the probe from stale state, and polling may end before the next one.
            let may_be_stale = !self.follows(queue.range);
            let probe = queue.source.probe(queue.database, &queue.key);
            // A probe has no effect, so unlike a pop it may be abandoned.
            let probed = until(end.as_mut(), self.dispatcher.execute(probe, how)).await?;
            if probed.iter().any(is_transient) {
                round.retry_later();
            } else {
                let supply = queue.source.clients_to_wake(&into_replies(probed));
                self.try_clients(&mut round, supply).await;
            }
            if may_be_stale || round.queue.source.depends_on_time() {
                round.retry_later();
            }
            round.finish();
        }
        Ok(())
    }

    /// Runs the commands of a queue's first clients, and hands them their replies.
    async fn try_clients(&self, round: &mut Round<'_>, supply: usize) {
        let key = round.queue.key.clone();
        let claimed = round.claim(supply, self.env.now_ms());
        let batches: Vec<_> = claimed
            .chunk_by(|one, other| one.how == other.how)
            .collect();
        for clients in batches {
            let how = clients[0].how;
            let denials: Vec<_> = clients.iter().map(Request::denial).collect();
            let commands = clients
                .iter()
                .zip(&denials)
                .filter(|(_, denial)| denial.is_none())
                .map(|(client, _)| client.wait.command_for(&key))
                .collect();
            let mut responses = self.dispatcher.execute(commands, how).await.into_iter();
            for (client, denial) in clients.iter().zip(denials) {
                if denial.is_some() {
                    // An answer begins another round, which offers the element to the next client.
                    round.release_next(denial);
                    continue;
                }
                let response = responses.next().unwrap_or(Err(Failure::Unknown));
                let mut must_retry = is_transient(&response);
                let (reply, mut type_reply) = (into_reply(response), None);
                if let Some(read) = client.wait.type_query(&reply) {
                    let response = self.execute_one(read, how).await;
                    must_retry = is_transient(&response);
                    type_reply = Some(into_reply(response));
                }
                if must_retry {
                    round.retry_later();
                    round.release_next(None);
                } else {
                    round.release_next(client.wait.unblocking_reply(reply, type_reply.as_ref()));
                }
            }
        }
    }

    /// Has the keys probed whose changes this node would not hear of, and those whose last round has failed.
    pub fn poll(&self) {
        self.waiters.poll(|range| !self.follows(range));
        self.announce_waiters();
    }

    /// Tells the other members which clients here they should not overtake: see [`fairness`].
    fn announce_waiters(&self) {
        if self.env.mode != Mode::Standalone || self.cluster.is_single_node() {
            return;
        }
        if let Some(waiters) = self.waiters.announcement(self.env.now_ms()) {
            self.cluster.broadcast(&Said::Waiting(waiters));
        }
    }

    pub fn note_waiters(&self, node: NodeId, waiters: Vec<OldestWaiter>) {
        if (self.cluster.map()).is_some_and(|map| map.members.contains_key(&node)) {
            self.waiters.note_rivals(node, waiters, self.env.now_ms());
        }
    }

    /// Whether a replica on this node applies a range's entries as they are committed.
    fn follows(&self, range: RangeId) -> bool {
        self.shards.is(range, |replica| {
            replica.leader().is_some()
                && replica.configuration().is_voter(self.env.id)
                && !replica.state().void
                && !replica.is_read_only()
                && !replica.is_stalled()
        })
    }
}

fn is_transient(response: &Response) -> bool {
    response.as_ref().is_err_and(Failure::is_transient)
}

/// The output of `work`, or that of `end` as an error if it is ready first.
async fn until<O>(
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
