//! A node's waiting clients: their queues behind a lock, and the guards through which tasks use them.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::task::Waker;

use bytes::Bytes;
use parking_lot::Mutex;

use super::queues::{BlockedStats, ClientId, QueueId, Queues, Request};
use crate::ring::driver::Failure;
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::node::OldestWaiter;
use trilith_redis::Mode;
use trilith_redis::command::{Event, KeyspaceListener, Reply};

/// See the module.
#[derive(Debug)]
pub(super) struct Waiters {
    mode: Mode,
    queues: Mutex<Queues>,
    /// The number of clients. While it is 0, the store reports no changes.
    clients: AtomicUsize,
    /// The same for each range, so that writes to other ranges do not take the lock.
    by_range: Vec<AtomicUsize>,
}

impl Waiters {
    pub(super) fn new(mode: Mode) -> Self {
        Self {
            mode,
            queues: Mutex::default(),
            clients: AtomicUsize::new(0),
            by_range: mode.ranges().map(|_| AtomicUsize::new(0)).collect(),
        }
    }

    pub(super) fn stats(&self) -> BlockedStats {
        self.queues.lock().stats()
    }

    fn change<O>(&self, act: impl FnOnce(&mut Queues) -> O) -> O {
        let mut queues = self.queues.lock();
        let output = act(&mut queues);
        let woken = std::mem::take(&mut queues.woken);
        drop(queues);
        woken.into_iter().for_each(Waker::wake);
        output
    }

    fn has_clients(&self, range: RangeId) -> bool {
        self.by_range
            .get(range as usize)
            .is_some_and(|count| count.load(SeqCst) > 0)
    }

    /// Puts a client at the end of its keys' queues.
    pub(super) fn join(&self, request: Request) -> Ticket<'_> {
        let wait = &request.wait;
        let queue_of = |key: &Bytes| QueueId {
            range: self.mode.range_of(key),
            database: wait.database,
            // A queue may outlive this client, and must not keep its input buffer.
            key: Bytes::copy_from_slice(key),
            source: wait.source.clone(),
        };
        let ids: Arc<[QueueId]> = wait.keys().iter().map(queue_of).collect();
        self.clients.fetch_add(1, SeqCst);
        for id in ids.iter() {
            self.by_range[id.range as usize].fetch_add(1, SeqCst);
        }
        let client = self.change(|queues| queues.join(request, Arc::clone(&ids)));
        Ticket {
            waiters: self,
            client,
            queues: ids,
        }
    }

    /// What to announce to the other nodes; `None` if there is nothing, and was nothing before.
    pub(super) fn announcement(&self, now_ms: u64) -> Option<Vec<OldestWaiter>> {
        let mut queues = self.queues.lock();
        queues.rivals.expire(now_ms);
        let waiters = queues.overtaken(now_ms);
        let clients = waiters.iter().map(|waiter| waiter.client).collect();
        let before = std::mem::replace(&mut queues.announced, clients);
        (!waiters.is_empty() || !before.is_empty()).then_some(waiters)
    }

    /// Records the announcement of another node.
    pub(super) fn note_rivals(&self, node: NodeId, waiters: Vec<OldestWaiter>, now_ms: u64) {
        self.change(|queues| {
            for id in queues.rivals.replace(node, waiters, now_ms) {
                queues.set_ready(&id);
            }
        });
    }

    /// Makes the queues of some ranges ready, and those that are due for a retry.
    pub(super) fn poll(&self, is_polled: impl Fn(RangeId) -> bool) {
        if !self.is_enabled() {
            return;
        }
        let ranges = self
            .mode
            .ranges()
            .filter(|&range| self.has_clients(range) && is_polled(range));
        ranges.for_each(|range| self.on_range_reset(range));
        self.change(|queues| {
            for id in std::mem::take(&mut queues.retries) {
                queues.set_ready(&id);
            }
        });
    }
}

impl KeyspaceListener for Waiters {
    fn is_enabled(&self) -> bool {
        self.clients.load(SeqCst) > 0
    }

    fn on_change(&self, range: u32, event: Event<'_>) {
        if !self.has_clients(range) {
            return;
        }
        let first = QueueId {
            range,
            database: event.database,
            key: Bytes::copy_from_slice(event.key),
            ..QueueId::default()
        };
        let is_of_key = |id: &QueueId| id.database == first.database && id.key == first.key;
        self.change(|queues| queues.set_ready_from(&first, is_of_key));
    }

    fn on_range_reset(&self, range: u32) {
        let first = QueueId {
            range,
            ..QueueId::default()
        };
        self.change(|queues| queues.set_ready_from(&first, |id| id.range == range));
    }
}

/// A client's position in its queues, until it is dropped.
pub(super) struct Ticket<'a> {
    waiters: &'a Waiters,
    client: ClientId,
    /// A queue for each of its keys, in their order.
    queues: Arc<[QueueId]>,
}

impl Ticket<'_> {
    /// Whether this many elements, in the key at a position, are enough for those that wait and for this new client.
    pub(super) fn is_within(&self, position: usize, elements: usize, now_ms: u64) -> bool {
        let (mut queues, id) = (self.waiters.queues.lock(), &self.queues[position]);
        let elements = queues.share_of(id, elements, now_ms);
        queues.has_fewer(id, elements)
    }

    /// Whether other nodes may leave an element to this client.
    pub(super) fn is_announced(&self) -> bool {
        self.waiters.queues.lock().announced.contains(&self.client)
    }

    /// Ends the client's first try, which has found nothing.
    pub(super) fn begin_waiting(&self) {
        self.waiters.change(|queues| {
            // The applier has no fence between a write and its check for waiting clients, as all writes would pay for
            // it. So a write and a client that arrive together could miss each other, but for one more probe.
            queues.retries.extend(self.queues.iter().cloned());
            queues.release(self.client, None);
        });
    }

    /// Waits until a round falls to this client; `None` once it has its answer.
    pub(super) async fn next_round(&self) -> Option<Round<'_>> {
        let waiters = self.waiters;
        let due = poll_fn(|context| {
            waiters.change(|queues| queues.poll_round(self.client, context.waker()))
        });
        Some(Round {
            queue: due.await?,
            waiters,
            claimed: VecDeque::new(),
            is_finished: false,
        })
    }

    /// Leaves the queues, after the try that is under way. Returns the client's answer, if it has got one.
    pub(super) async fn leave(self) -> Option<Reply> {
        poll_fn(|context| {
            self.waiters
                .change(|queues| queues.poll_leave(self.client, context.waker()))
        })
        .await
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.waiters.change(|queues| queues.remove(self.client));
        self.waiters.clients.fetch_sub(1, SeqCst);
        for id in self.queues.iter() {
            self.waiters.by_range[id.range as usize].fetch_sub(1, SeqCst);
        }
    }
}

/// The right to serve a queue. If it is dropped unfinished, the next client begins another round.
pub(super) struct Round<'a> {
    pub(super) queue: QueueId,
    waiters: &'a Waiters,
    /// Clients whose tries are under way.
    claimed: VecDeque<ClientId>,
    is_finished: bool,
}

impl Round<'_> {
    /// Reserves an idle client for each of this node's share of `supply` elements: none of them can leave, or be tried
    /// for another key, until released.
    pub(super) fn claim(&mut self, supply: usize, now_ms: u64) -> Vec<Request> {
        let claimed = self.waiters.change(|queues| {
            let count = queues.share_of(&self.queue, supply, now_ms);
            queues.claim(&self.queue, count)
        });
        let (clients, requests) = claimed.into_iter().unzip();
        self.claimed = clients;
        requests
    }

    /// Ends the try of the first reserved client. Without an answer, it goes on waiting.
    pub(super) fn release_next(&mut self, answer: Option<Reply>) {
        let Some(client) = self.claimed.pop_front() else {
            return;
        };
        self.waiters.change(|queues| {
            // Rounds go on until one finds nothing: an error has left its element, and a supply may be an estimate.
            if answer.is_some() {
                queues.set_ready(&self.queue);
            }
            queues.release(client, answer);
        });
    }

    /// Asks for another round at the next poll.
    pub(super) fn retry_later(&self) {
        self.waiters
            .queues
            .lock()
            .retries
            .insert(self.queue.clone());
    }

    pub(super) fn finish(mut self) {
        self.is_finished = true;
    }
}

impl Drop for Round<'_> {
    fn drop(&mut self) {
        self.waiters.change(|queues| {
            for &client in &self.claimed {
                queues.release(client, Some(Failure::Unknown.into()));
            }
            if !self.is_finished {
                queues.set_ready(&self.queue);
            }
            queues.end_round(&self.queue);
        });
    }
}
