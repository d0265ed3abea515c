//! Blocking commands. Clients wait at the node that they are connected to, never in a log.
//!
//! A client joins the queues of its keys before it tries, so no change can fall between the two. A change of a key
//! makes its queues ready. The first idle client of a ready queue then runs a round: it probes the key with a read, and
//! sends the commands of as many clients as there are elements, as one batch that keeps their order. These are ordinary
//! writes, so the log decides which node's client gets an element.

mod fairness;
mod queues;
mod waiters;

use std::fmt::Debug;
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use super::execute::UNKNOWN;
use super::inner::Inner;
use super::route::{CROSSSLOT, Route};
use super::view::Consistency;
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::node::{OldestWaiter, Said};
use trilith_redis::Mode;
use trilith_redis::command::{Command, Reply, Source, Wait};
use trilith_store::{MaybeSend, MaybeSync, Runtime, Storage};

use queues::Request;
pub(super) use waiters::Waiters;
use waiters::{Round, Ticket};

/// Longer timeouts, of more than thirty years, count as none: they could overflow a host's clock.
const TIMEOUT_MAX_MS: u64 = 1 << 40;

/// Statistics of a node's blocked clients.
#[derive(Clone, Copy, Debug, Default)]
pub struct BlockedStats {
    /// The keys that they wait on.
    pub keys: usize,
    /// Those of the keys that XREADGROUP waits on.
    pub group_keys: usize,
    /// The clients whose wait has a timeout.
    pub clients_with_timeout: usize,
}

/// Decides whether a blocked client may still be served: its permissions can change while it waits.
pub trait Permit: Debug + MaybeSend + MaybeSync {
    /// The reply that ends the wait, if the command may no longer run. Called before each attempt, from any task.
    fn denial(&self) -> Option<Reply>;
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn execute_blocking(
        self: &Arc<Self>,
        command: Command,
        how: Consistency,
        permit: Option<Arc<dyn Permit>>,
        cancel: impl Future<Output = Reply>,
    ) -> Reply {
        let Some(mut wait) = Wait::of(&command) else {
            return self.execute_one(command, how).await;
        };
        let began = self.runtime.monotonic();
        // Probes and rounds name one key at a time, and would not notice.
        if !self.is_all() && Route::of(&command, self.mode, false) == Route::Atomic {
            return CROSSSLOT;
        }
        let id_reads = wait.id_reads();
        if !id_reads.is_empty()
            && let Err(reply) = wait.resolve_ids(self.execute(id_reads, how).await)
        {
            return reply;
        }
        let wait = Arc::new(wait);
        let request = Request {
            wait: Arc::clone(&wait),
            how,
            since_ms: self.now_ms(),
            permit,
        };
        let ticket = self.waiters.join(request.clone());
        if let Some(reply) = self.try_first(&request, &ticket).await {
            return reply;
        }
        ticket.begin_waiting();
        let end = pin!(async {
            let timeout = self.time_out(began, wait.timeout_ms);
            until(pin!(cancel), timeout)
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
        reply.or(ended.err()).unwrap_or(UNKNOWN)
    }

    async fn execute_one(self: &Arc<Self>, command: Command, how: Consistency) -> Reply {
        self.execute(vec![command], how)
            .await
            .pop()
            .unwrap_or(UNKNOWN)
    }

    async fn time_out(&self, began: Duration, timeout_ms: u64) {
        if !(1..=TIMEOUT_MAX_MS).contains(&timeout_ms) {
            return pending().await;
        }
        let deadline = began + Duration::from_millis(timeout_ms);
        self.runtime
            .sleep(deadline.saturating_sub(self.runtime.monotonic()))
            .await;
    }

    /// Answers a new client at once, if it need not wait. A pop is sent only if a key has more elements than waiting
    /// clients: it must not overtake them, and idle workers must not fill the log.
    async fn try_first(self: &Arc<Self>, request: &Request, ticket: &Ticket<'_>) -> Option<Reply> {
        let (wait, how) = (&request.wait, request.how);
        if matches!(wait.source, Source::List | Source::SortedSet) {
            let probes = wait
                .keys()
                .iter()
                .flat_map(|key| wait.source.probe(wait.database, key));
            let probes = probes.collect();
            let lengths = self.execute(probes, how).await;
            let (_, length) = lengths.into_iter().enumerate().find(|(position, length)| {
                let supply = wait.source.supply(std::slice::from_ref(length));
                ticket.is_within(*position, supply, request.since_ms) || length.is_error()
            })?;
            if length.is_error() {
                return Some(length);
            }
        }
        if let Some(denial) = request.denial() {
            return Some(denial);
        }
        Wait::found(self.execute_one(wait.command(), how).await)
    }

    /// Runs the rounds that fall to a client until it has an answer, or `end` is ready with a reply.
    async fn run_rounds(
        self: &Arc<Self>,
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
            let probed = until(end.as_mut(), self.execute(probe, how)).await?;
            if probed.iter().any(is_transient) {
                round.retry_later();
            } else {
                let supply = queue.source.supply(&probed);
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
    async fn try_clients(self: &Arc<Self>, round: &mut Round<'_>, supply: usize) {
        let key = round.queue.key.clone();
        let claimed = round.claim(supply, self.now_ms());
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
            let mut replies = self.execute(commands, how).await.into_iter();
            for (client, denial) in clients.iter().zip(denials) {
                if denial.is_some() {
                    // An answer begins another round, which offers the element to the next client.
                    round.release_next(denial);
                    continue;
                }
                let reply = replies.next().unwrap_or(UNKNOWN);
                let type_reply = match client.wait.type_read(&reply) {
                    Some(read) => Some(self.execute_one(read, how).await),
                    None => None,
                };
                if is_transient(type_reply.as_ref().unwrap_or(&reply)) {
                    round.retry_later();
                    round.release_next(None);
                } else {
                    round.release_next(client.wait.answer(reply, type_reply.as_ref()));
                }
            }
        }
    }

    /// Has the keys probed whose changes this node would not hear of, and those whose last round has failed.
    pub(super) fn poll_waiters(&self) {
        self.waiters.poll(|range| !self.follows(range));
        self.announce_waiters();
    }

    /// Tells the other members which clients here they should not overtake: see [`fairness`].
    fn announce_waiters(&self) {
        if self.mode != Mode::Standalone || self.is_all() {
            return;
        }
        let (Some(waiters), Some(map)) = (self.waiters.announcement(self.now_ms()), self.map())
        else {
            return;
        };
        for &node in map.members.keys().filter(|&&node| node != self.id) {
            self.tell(node, Said::Waiting(waiters.clone()));
        }
    }

    pub(super) fn note_waiters(&self, node: NodeId, waiters: Vec<OldestWaiter>) {
        if self
            .map()
            .is_some_and(|map| map.members.contains_key(&node))
        {
            self.waiters.note_rivals(node, waiters, self.now_ms());
        }
    }

    /// Whether a replica on this node applies a range's entries as they are committed.
    fn follows(&self, range: RangeId) -> bool {
        let shard = self.shards[self.shard_of(range)].lock();
        shard.node.range(range).is_some_and(|replica| {
            replica.leader().is_some()
                && replica.configuration().is_voter(self.id)
                && !replica.state().void
                && !replica.is_read_only()
        })
    }
}

/// Whether a command had no effect for a reason that passes, such as an election.
fn is_transient(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("TRYAGAIN"))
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
