//! A node's blocked clients: their queues behind a lock, and the guards through which tasks use them.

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
use crate::ring::mux::OldestWaiter;
use trilith_redis::Mode;
use trilith_redis::command::{BlockingCommand, Event, KeyspaceListener, Reply};

/// The shared queues of blocked clients, which key changes mark as ready.
#[derive(Debug)]
pub(super) struct Waiters {
    mode: Mode,
    queues: Mutex<Queues>,
    /// The number of clients. While it is 0, the store reports no changes.
    client_count: AtomicUsize,
    /// The client count for each range, so that writes to other ranges do not take the lock.
    by_range: Vec<AtomicUsize>,
}

impl Waiters {
    pub(super) fn new(mode: Mode) -> Self {
        Self {
            mode,
            queues: Mutex::default(),
            client_count: AtomicUsize::new(0),
            by_range: mode.ranges().map(|_| AtomicUsize::new(0)).collect(),
        }
    }

    pub(super) fn stats(&self) -> BlockedStats {
        self.queues.lock().stats()
    }

    fn update<O>(&self, f: impl FnOnce(&mut Queues) -> O) -> O {
        let mut queues = self.queues.lock();
        let output = f(&mut queues);
        let woken = std::mem::take(&mut queues.to_wake);
        drop(queues);
        woken.into_iter().for_each(Waker::wake);
        output
    }

    fn has_clients(&self, range: RangeId) -> bool {
        let count = self.by_range.get(range as usize);
        count.is_some_and(|count| count.load(SeqCst) > 0)
    }

    /// Whether any client waits for one of a command's keys, here or, as far as is known, on another node.
    pub(super) fn has_competitor(&self, wait: &BlockingCommand) -> bool {
        let queues = self.queues.lock();
        wait.keys().iter().any(|key| {
            let id = self.queue_of(wait, key.clone());
            !queues.has_fewer_waiters_than(&id, 1) || queues.remote_waiters.has_waiter(&id)
        })
    }

    fn queue_of(&self, wait: &BlockingCommand, key: Bytes) -> QueueId {
        QueueId {
            range: self.mode.range_of(&key),
            database: wait.database,
            key,
            source: wait.source.clone(),
        }
    }

    /// Puts a client at the end of its keys' queues.
    pub(super) fn join(&self, request: Request) -> QueueRegistration<'_> {
        let wait = &request.command;
        // A queue may outlive this client, and must not keep the client's input buffer alive.
        let queue_of = |key: &Bytes| self.queue_of(wait, Bytes::copy_from_slice(key));
        let ids: Arc<[QueueId]> = wait.keys().iter().map(queue_of).collect();
        self.client_count.fetch_add(1, SeqCst);
        for id in ids.iter() {
            self.by_range[id.range as usize].fetch_add(1, SeqCst);
        }
        let client = self.update(|queues| queues.join(request, Arc::clone(&ids)));
        QueueRegistration {
            waiters: self,
            client,
            queues: ids,
        }
    }

    /// Returns the clients to announce to other nodes, or `None` if both this and the previous announcement are empty.
    pub(super) fn announcement(&self, now_ms: u64) -> Option<Vec<OldestWaiter>> {
        let mut queues = self.queues.lock();
        queues.remote_waiters.expire(now_ms);
        let waiters = queues.starved_waiters(now_ms);
        let clients = waiters.iter().map(|waiter| waiter.client).collect();
        let before = std::mem::replace(&mut queues.announced, clients);
        (!waiters.is_empty() || !before.is_empty()).then_some(waiters)
    }

    /// Records the announcement of another node.
    pub(super) fn on_announcement(&self, node: NodeId, waiters: Vec<OldestWaiter>, now_ms: u64) {
        self.update(|queues| {
            for id in queues.remote_waiters.replace(node, waiters, now_ms) {
                queues.set_ready(&id);
            }
        });
    }

    /// Marks as ready the queues of the ranges selected by `is_polled`, and those due for a retry.
    pub(super) fn poll(&self, is_polled: impl Fn(RangeId) -> bool) {
        if !self.is_enabled() {
            return;
        }
        for range in self.mode.ranges() {
            if self.has_clients(range) && is_polled(range) {
                self.on_range_reset(range);
            }
        }
        self.update(|queues| {
            for id in std::mem::take(&mut queues.retries) {
                queues.set_ready(&id);
            }
        });
    }
}

impl KeyspaceListener for Waiters {
    fn is_enabled(&self) -> bool {
        self.client_count.load(SeqCst) > 0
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
        self.update(|queues| queues.set_ready_from(&first, is_of_key));
    }

    fn on_range_reset(&self, range: u32) {
        let first = QueueId {
            range,
            ..QueueId::default()
        };
        self.update(|queues| queues.set_ready_from(&first, |id| id.range == range));
    }
}

/// A client's position in its queues. Dropping the registration removes the client.
pub(super) struct QueueRegistration<'a> {
    waiters: &'a Waiters,
    client: ClientId,
    /// The queue for each of the client's keys, in argument order.
    queues: Arc<[QueueId]>,
}

impl QueueRegistration<'_> {
    /// Whether `elements` in the key at `position` suffice for the waiting clients and this new one.
    pub(super) fn has_spare_element(&self, position: usize, elements: usize, now_ms: u64) -> bool {
        let (mut queues, id) = (self.waiters.queues.lock(), &self.queues[position]);
        let elements = queues.local_pop_limit(id, elements, now_ms);
        queues.has_fewer_waiters_than(id, elements)
    }

    /// Whether other nodes may be reserving an element for this client.
    pub(super) fn is_announced(&self) -> bool {
        self.waiters.queues.lock().announced.contains(&self.client)
    }

    /// Starts waiting after an unsuccessful first attempt.
    pub(super) fn begin_waiting(&self) {
        self.waiters.update(|queues| {
            // The applier has no memory fence between a write and its check for blocked clients, as that would slow all
            // writes. A concurrent write and a new client could thus miss each other, so schedule one more probe.
            queues.retries.extend(self.queues.iter().cloned());
            queues.release(self.client, None);
        });
    }

    /// Waits until this client must serve one of its queues. Returns `None` once it has its reply.
    pub(super) async fn next_pass(&self) -> Option<QueuePass<'_>> {
        let waiters = self.waiters;
        let due = poll_fn(|context| {
            waiters.update(|queues| queues.poll_pass(self.client, context.waker()))
        });
        Some(QueuePass {
            queue: due.await?,
            waiters,
            claimed: VecDeque::new(),
            is_finished: false,
        })
    }

    /// Leaves the queues after any attempt in progress. Returns the client's reply, if any.
    pub(super) async fn leave(self) -> Option<Reply> {
        let (waiters, client) = (self.waiters, self.client);
        poll_fn(|context| waiters.update(|queues| queues.poll_leave(client, context.waker()))).await
    }
}

impl Drop for QueueRegistration<'_> {
    fn drop(&mut self) {
        self.waiters.update(|queues| queues.remove(self.client));
        self.waiters.client_count.fetch_sub(1, SeqCst);
        for id in self.queues.iter() {
            self.waiters.by_range[id.range as usize].fetch_sub(1, SeqCst);
        }
    }
}

/// A guard with exclusive access to a queue for one pass: probing the key and serving the clients. If the guard is dropped
/// before the pass finishes, the next client starts another pass.
pub(super) struct QueuePass<'a> {
    pub(super) queue: QueueId,
    waiters: &'a Waiters,
    /// Clients with an attempt in progress.
    claimed: VecDeque<ClientId>,
    is_finished: bool,
}

impl QueuePass<'_> {
    /// Claims one idle client per element of `supply` that is not reserved for an older client on another node. Until it is
    /// released, a claimed client can neither leave nor be served from another key.
    pub(super) fn claim(&mut self, supply: usize, now_ms: u64) -> Vec<Request> {
        let claimed = self.waiters.update(|queues| {
            let count = queues.local_pop_limit(&self.queue, supply, now_ms);
            queues.claim(&self.queue, count)
        });
        let (clients, requests) = claimed.into_iter().unzip();
        self.claimed = clients;
        requests
    }

    /// Ends the oldest attempt in progress. If `reply` is `None`, its client stays blocked.
    pub(super) fn release_next(&mut self, reply: Option<Reply>) {
        let Some(client) = self.claimed.pop_front() else {
            return;
        };
        self.waiters.update(|queues| {
            // Serve the queue again until no client gets a reply: a failed pop leaves its element, and element counts may
            // be estimates.
            if reply.is_some() {
                queues.set_ready(&self.queue);
            }
            queues.release(client, reply);
        });
    }

    /// Schedules the queue to be served again at the next poll.
    pub(super) fn retry_later(&self) {
        let mut queues = self.waiters.queues.lock();
        queues.retries.insert(self.queue.clone());
    }

    pub(super) fn finish(mut self) {
        self.is_finished = true;
    }
}

impl Drop for QueuePass<'_> {
    fn drop(&mut self) {
        self.waiters.update(|queues| {
            for &client in &self.claimed {
                queues.release(client, Some(Failure::Unknown.into()));
            }
            if !self.is_finished {
                queues.set_ready(&self.queue);
            }
            queues.end_pass(&self.queue);
        });
    }
}
