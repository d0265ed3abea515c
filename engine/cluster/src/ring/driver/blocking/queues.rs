//! The queues of blocked clients, without locking or I/O.
//!
//! A queue is ready if its key may have changed. In a pass, one client reads the key and runs the commands of as many
//! clients as there are elements. Invariant: if a queue is ready and has no pass in progress, its first idle client has
//! been woken.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Poll, Waker};

use bytes::Bytes;
use trilith_store::sorted::sort_cold_by_key;

use super::fairness::{
    ANNOUNCEMENT_DELAY_MS, MAX_ANNOUNCED_KEY_BYTES, MAX_ANNOUNCED_WAITERS, RemoteWaiters,
};
use crate::ring::driver::Consistency;
use crate::ring::ids::RangeId;
use crate::ring::mux::OldestWaiter;
use trilith_redis::command::{BlockingCommand, Reply, WaitSource};
use trilith_store::{MaybeSend, MaybeSync};

/// Statistics of a node's blocked clients.
#[derive(Clone, Copy, Debug, Default)]
pub struct BlockedStats {
    /// The number of keys that clients are blocked on.
    pub keys: usize,
    /// The number of keys that XREADGROUP is blocked on.
    pub group_keys: usize,
    /// The clients whose wait has a timeout.
    pub clients_with_timeout: usize,
}

/// Decides whether a blocked client may still be served: its permissions can change while it waits.
pub trait PermissionCheck: MaybeSend + MaybeSync {
    /// Returns the reply that ends the wait if the command is no longer permitted. Called before each attempt, from any
    /// task.
    fn denial(&self) -> Option<Reply>;
}

trilith_store::opaque_debug!(PermissionCheck);

/// The ID of a blocked client. IDs increase in the order of arrival.
pub(super) type ClientId = u64;

/// Identifies a queue. The ordering keeps the queues of one range, and of one key, adjacent.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueId {
    pub(super) range: RangeId,
    pub(super) database: u8,
    pub(super) key: Bytes,
    pub(super) source: WaitSource,
}

/// The reason that a queue's key must be checked for elements again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadyCause {
    /// The store reported a change of the key.
    Change,
    /// A change may have been missed. Implies nothing about the order in which keys changed.
    Retry,
}

#[derive(Debug, Default)]
struct Queue {
    clients: BTreeSet<ClientId>,
    /// Set if the key may have changed since it was last probed. The serial number determines the order in which a client's
    /// keys are served.
    ready_since: Option<(u64, ReadyCause)>,
    /// The reason that the queue became ready, while a pass is in progress; otherwise `None`.
    active_pass_cause: Option<ReadyCause>,
    /// The serial number of the last change of the key.
    last_change: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) command: Arc<BlockingCommand>,
    pub(super) consistency: Consistency,
    /// The arrival time, by the monotonic clock.
    pub(super) since_ms: u64,
    pub(super) permission_check: Option<Arc<dyn PermissionCheck>>,
}

impl Request {
    /// Returns the error reply if the command is no longer permitted. Must not be called while the queues are locked.
    pub(super) fn denial(&self) -> Option<Reply> {
        self.permission_check.as_ref()?.denial()
    }
}

#[derive(Debug)]
struct Client {
    request: Request,
    queues: Arc<[QueueId]>,
    state: State,
    /// One of the client's queues was served while the client was not idle, so it may have missed a change.
    was_skipped: bool,
    /// The client is leaving, and makes no further attempts.
    is_leaving: bool,
    waker: Option<Waker>,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    /// The client's first attempt is in progress.
    Arriving,
    Idle,
    /// The task that serves one of the client's queues is running the client's command.
    Claimed,
    /// The wait has ended, with or without a reply.
    Done(Option<Reply>),
}

/// A node's blocked clients, and a FIFO queue of them for each key.
#[derive(Debug, Default)]
pub(super) struct Queues {
    queues: BTreeMap<QueueId, Queue>,
    clients: BTreeMap<ClientId, Client>,
    /// The last serial number assigned to a client or a change.
    serial: u64,
    /// Queues that become ready at the next poll.
    pub(super) retries: BTreeSet<QueueId>,
    pub(super) remote_waiters: RemoteWaiters,
    /// The clients that were last announced to other nodes.
    pub(super) announced: Vec<ClientId>,
    /// Tasks to wake once the lock is released.
    pub(super) to_wake: Vec<Waker>,
}

impl Queues {
    pub(super) fn join(&mut self, request: Request, queues: Arc<[QueueId]>) -> ClientId {
        self.serial += 1;
        for id in queues.iter() {
            let queue = self.queues.entry(id.clone()).or_default();
            queue.clients.insert(self.serial);
        }
        let client = Client {
            request,
            queues,
            state: State::Arriving,
            was_skipped: false,
            is_leaving: false,
            waker: None,
        };
        self.clients.insert(self.serial, client);
        self.serial
    }

    pub(super) fn remove(&mut self, client_id: ClientId) {
        let Some(client) = self.clients.remove(&client_id) else {
            return;
        };
        for id in client.queues.iter() {
            let Some(queue) = self.queues.get_mut(id) else {
                continue;
            };
            queue.clients.remove(&client_id);
            if queue.clients.is_empty() {
                self.queues.remove(id);
                self.retries.remove(id);
            }
            self.wake_first(id);
        }
    }

    pub(super) fn stats(&self) -> BlockedStats {
        let count_keys = |filter: fn(&WaitSource) -> bool| {
            let ids = self.queues.keys().filter(|id| filter(&id.source));
            let mut keys: Vec<_> = ids.map(|id| (id.database, &id.key)).collect();
            keys.dedup();
            keys.len()
        };
        let has_timeout = |client: &&Client| client.request.command.timeout_ms > 0;
        BlockedStats {
            keys: count_keys(|_| true),
            group_keys: count_keys(|source| {
                matches!(source, WaitSource::Group(_) | WaitSource::Claim(..))
            }),
            clients_with_timeout: self.clients.values().filter(has_timeout).count(),
        }
    }

    /// Whether fewer than `count` clients wait in a queue.
    pub(super) fn has_fewer_waiters_than(&self, id: &QueueId, count: usize) -> bool {
        let is_waiting = |client: &Client| matches!(client.state, State::Idle | State::Claimed);
        let waiting = self.clients_in(id).filter(|(_, client)| is_waiting(client));
        waiting.take(count).count() < count
    }

    fn clients_in(&self, id: &QueueId) -> impl Iterator<Item = (ClientId, &Client)> {
        let queue = self.queues.get(id);
        let ids = queue.into_iter().flat_map(|queue| &queue.clients);
        ids.filter_map(|id| Some((*id, self.clients.get(id)?)))
    }

    fn first_idle(&self, id: &QueueId) -> Option<(ClientId, &Client)> {
        (self.clients_in(id)).find(|(_, client)| client.state == State::Idle)
    }

    /// Returns the client that must serve the queue now, and the serial number at which the queue became ready.
    fn next_serving_client(&self, id: &QueueId) -> Option<(ClientId, u64)> {
        let queue = self
            .queues
            .get(id)
            .filter(|queue| queue.active_pass_cause.is_none())?;
        let (since, _) = queue.ready_since?;
        let (first, _) = self.first_idle(id)?;
        Some((first, since))
    }

    fn wake_first(&mut self, id: &QueueId) {
        if let Some((first, _)) = self.next_serving_client(id)
            && let Some(client) = self.clients.get_mut(&first)
        {
            self.to_wake.extend(client.waker.take());
        }
    }

    pub(super) fn set_ready(&mut self, id: &QueueId) {
        self.set_ready_for(id, ReadyCause::Retry);
    }

    fn set_ready_for(&mut self, id: &QueueId, cause: ReadyCause) {
        if let Some(queue) = self.queues.get_mut(id) {
            self.serial += 1;
            // A reported change takes precedence over a scheduled retry, so that keys are served in the order of their
            // changes.
            queue.ready_since.take_if(|(_, earlier)| {
                (*earlier, cause) == (ReadyCause::Retry, ReadyCause::Change)
            });
            queue.ready_since.get_or_insert((self.serial, cause));
            self.wake_first(id);
        }
    }

    /// Marks consecutive queues as changed and ready, from `first` until `matches` returns false.
    pub(super) fn set_ready_from(&mut self, first: &QueueId, matches: impl Fn(&QueueId) -> bool) {
        let ids = self.queues.range(first..).map(|(id, _)| id);
        let ids: Vec<QueueId> = ids.take_while(|id| matches(id)).cloned().collect();
        for id in &ids {
            self.set_ready_for(id, ReadyCause::Change);
            if let Some(queue) = self.queues.get_mut(id) {
                queue.last_change = self.serial;
            }
        }
    }

    /// Returns how many of a key's elements local clients may pop. The rest are reserved for older clients on other nodes.
    pub(super) fn local_pop_limit(&mut self, id: &QueueId, supply: usize, now_ms: u64) -> usize {
        if supply == 0 {
            self.remote_waiters.on_empty(id);
            return 0;
        }
        let Some((_, oldest)) = self.clients_in(id).next() else {
            return supply;
        };
        let since_ms = oldest.request.since_ms;
        let reserved = self.remote_waiters.reserve(id, since_ms, now_ms);
        if reserved > 0 {
            self.retries.insert(id.clone());
        }
        supply.saturating_sub(reserved)
    }

    /// Returns the oldest client of each queue, if that client is still waiting after the queue's key has changed.
    pub(super) fn starved_waiters(&self, now_ms: u64) -> Vec<OldestWaiter> {
        let oldest = self.queues.iter().filter_map(|(id, queue)| {
            let mut clients_in = self.clients_in(id);
            let (client_id, client) =
                clients_in.find(|(_, client)| !matches!(client.state, State::Done(_)))?;
            let waited_ms = now_ms.saturating_sub(client.request.since_ms);
            // Stream readers do not compete, because each of them gets every entry.
            let competes =
                id.source != WaitSource::Stream && id.key.len() <= MAX_ANNOUNCED_KEY_BYTES;
            let is_overtaken = client_id < queue.last_change && waited_ms >= ANNOUNCEMENT_DELAY_MS;
            (competes && is_overtaken).then(|| OldestWaiter {
                database: id.database,
                key: id.key.clone(),
                source: id.source.clone(),
                client: client_id,
                waited_ms,
            })
        });
        let mut oldest: Vec<OldestWaiter> = oldest.collect();
        sort_cold_by_key(&mut oldest, |waiter| waiter.client);
        oldest.truncate(MAX_ANNOUNCED_WAITERS);
        oldest
    }

    /// Returns a ready queue that this client must serve, and marks it as being served. Returns `None` once the client has
    /// its reply.
    pub(super) fn poll_pass(&mut self, caller: ClientId, waker: &Waker) -> Poll<Option<QueueId>> {
        let client = self.clients.get_mut(&caller);
        let Some(client) = client.filter(|client| !matches!(client.state, State::Done(_))) else {
            return Poll::Ready(None);
        };
        client.waker = Some(waker.clone());
        let queues = Arc::clone(&client.queues);
        let due = queues.iter().filter_map(|id| {
            let (first, since) = self.next_serving_client(id)?;
            (first == caller).then_some((since, id))
        });
        let Some((_, id)) = due.min() else {
            return Poll::Pending;
        };
        if let Some(queue) = self.queues.get_mut(id) {
            queue.active_pass_cause = queue.ready_since.take().map(|(_, cause)| cause);
        }
        Poll::Ready(Some(id.clone()))
    }

    pub(super) fn end_pass(&mut self, id: &QueueId) {
        if let Some(queue) = self.queues.get_mut(id) {
            queue.active_pass_cause = None;
        }
        self.wake_first(id);
    }

    /// Whether the queue is being served as a retry, while another key of its first idle client has an unprocessed change.
    /// In that case the probe may have seen a transaction that changed the other key first.
    fn may_serve_out_of_order(&self, id: &QueueId) -> bool {
        let is_retry = |queue: &Queue| queue.active_pass_cause == Some(ReadyCause::Retry);
        let has_changed =
            |queue: &Queue| matches!(queue.ready_since, Some((_, ReadyCause::Change)));
        let is_other_changed =
            |other: &QueueId| other != id && self.queues.get(other).is_some_and(has_changed);
        self.queues.get(id).is_some_and(is_retry)
            && (self.first_idle(id))
                .is_some_and(|(_, client)| client.queues.iter().any(is_other_changed))
    }

    /// Claims the first `count` idle clients of a queue for an attempt.
    pub(super) fn claim(&mut self, id: &QueueId, count: usize) -> Vec<(ClientId, Request)> {
        if count > 0 && self.may_serve_out_of_order(id) {
            // Requeue the key as changed rather than as a retry, so that it is deferred only once.
            self.set_ready_for(id, ReadyCause::Change);
            return Vec::new();
        }
        let (mut claimed, mut affected) = (Vec::new(), Vec::new());
        let queue = self.queues.get(id);
        for client_id in queue.into_iter().flat_map(|queue| &queue.clients) {
            match self.clients.get_mut(client_id) {
                _ if claimed.len() == count => break,
                Some(client) if client.state == State::Idle => {
                    client.state = State::Claimed;
                    claimed.push((*client_id, client.request.clone()));
                    affected.push(Arc::clone(&client.queues));
                }
                Some(client) => client.was_skipped = true,
                None => {}
            }
        }
        for id in affected.iter().flat_map(|queues| queues.iter()) {
            self.wake_first(id);
        }
        claimed
    }

    /// Ends a client's attempt.
    pub(super) fn release(&mut self, client_id: ClientId, reply: Option<Reply>) {
        let Some(client) = self.clients.get_mut(&client_id) else {
            return;
        };
        if reply.is_some() || client.is_leaving {
            client.state = State::Done(reply);
            return self.to_wake.extend(client.waker.take());
        }
        client.state = State::Idle;
        let was_skipped = std::mem::take(&mut client.was_skipped);
        for id in Arc::clone(&client.queues).iter() {
            match was_skipped {
                true => self.set_ready(id),
                false => self.wake_first(id),
            }
        }
    }

    /// Removes a client once it has no attempt in progress, and returns its reply, if any.
    pub(super) fn poll_leave(&mut self, client_id: ClientId, waker: &Waker) -> Poll<Option<Reply>> {
        let Some(client) = self.clients.get_mut(&client_id) else {
            return Poll::Ready(None);
        };
        let reply = match &mut client.state {
            State::Claimed => {
                (client.is_leaving, client.waker) = (true, Some(waker.clone()));
                return Poll::Pending;
            }
            State::Done(reply) => reply.take(),
            State::Arriving | State::Idle => None,
        };
        self.remove(client_id);
        Poll::Ready(reply)
    }
}
