//! Prevents the blocked clients of one node from starving those of another, in standalone mode.
//!
//! The leader's clients see a push first, and would win every element. Each node therefore announces its longest-waiting
//! client for a key to the others, if that client is still waiting after the key has changed. A node whose own clients
//! arrived later reserves one element for the announced client. Reservations only order the attempts: the log still decides
//! who gets an element, and a lost message costs a short delay.

use super::queues::{ClientId, QueueId};
use crate::ring::ids::NodeId;
use crate::ring::mux::OldestWaiter;
use trilith_store::sorted::SortedMap;

/// Limits on the number of clients in one announcement, and on the length of their keys.
pub(super) const MAX_ANNOUNCED_WAITERS: usize = 64;
pub(super) const MAX_ANNOUNCED_KEY_BYTES: usize = 1_024;
/// How long a client waits before it is announced to other nodes. Clients of a busy queue never wait this long.
pub(super) const ANNOUNCEMENT_DELAY_MS: u64 = 50;
/// An announcement expires unless it is repeated within this time.
const ANNOUNCEMENT_TTL_MS: u64 = 300;
/// An element is reserved for a remote client for at most this long, in case the client's node cannot pop the element.
const RESERVATION_TIMEOUT_MS: u64 = 250;
/// The interval after which the same client gets a new reservation.
const RESERVATION_INTERVAL_MS: u64 = 1_000;

/// The oldest blocked client for each key on each other node.
#[derive(Debug, Default)]
pub(super) struct RemoteWaiters {
    by_node: SortedMap<NodeId, SortedMap<QueueId, RemoteWaiter>>,
}

#[derive(Debug)]
struct RemoteWaiter {
    client: ClientId,
    since_ms: u64,
    last_seen_ms: u64,
    /// The time at which an element was first reserved for this client.
    reserved_at_ms: Option<u64>,
}

impl RemoteWaiters {
    /// Replaces the blocked clients that a node has announced. Returns the queues with a reservation for a client that is
    /// no longer waiting.
    pub(super) fn replace(
        &mut self,
        node: NodeId,
        waiters: Vec<OldestWaiter>,
        now_ms: u64,
    ) -> Vec<QueueId> {
        let mut before = self.by_node.remove(&node).unwrap_or_default();
        let mut remotes = SortedMap::new();
        for waiter in waiters.into_iter().take(MAX_ANNOUNCED_WAITERS) {
            let id = QueueId {
                range: 0,
                database: waiter.database,
                key: waiter.key,
                source: waiter.source,
            };
            let same = before
                .get_mut(&id)
                .filter(|remote| remote.client == waiter.client);
            let remote = RemoteWaiter {
                client: waiter.client,
                since_ms: now_ms.saturating_sub(waiter.waited_ms),
                last_seen_ms: now_ms,
                reserved_at_ms: same.and_then(|remote| remote.reserved_at_ms.take()),
            };
            remotes.insert(id, remote);
        }
        if !remotes.is_empty() {
            self.by_node.insert(node, remotes);
        }
        let released = |(id, remote): (QueueId, RemoteWaiter)| remote.reserved_at_ms.map(|_| id);
        before.into_iter().filter_map(released).collect()
    }

    /// Removes the nodes that have stopped announcing.
    pub(super) fn expire(&mut self, now_ms: u64) {
        let is_current = |remote: &RemoteWaiter| now_ms < remote.last_seen_ms + ANNOUNCEMENT_TTL_MS;
        self.by_node
            .retain(|_, remotes| remotes.values().any(is_current));
    }

    pub(super) fn has_waiter(&self, id: &QueueId) -> bool {
        (self.by_node.values()).any(|remotes| remotes.contains_key(id))
    }

    fn waiting_for(&mut self, id: &QueueId) -> impl Iterator<Item = &mut RemoteWaiter> {
        (self.by_node.values_mut()).filter_map(|remotes| remotes.get_mut(id))
    }

    /// Clears the reservations of an emptied queue, so that its clients get the full timeout for the next element.
    pub(super) fn on_empty(&mut self, id: &QueueId) {
        (self.waiting_for(id)).for_each(|remote| remote.reserved_at_ms = None);
    }

    /// Returns how many of a queue's elements to reserve for remote clients that arrived before `since_ms`.
    pub(super) fn reserve(&mut self, id: &QueueId, since_ms: u64, now_ms: u64) -> usize {
        let mut reserved = 0;
        for remote in self.waiting_for(id) {
            if remote.since_ms < since_ms {
                let reserved_at_ms = &mut remote.reserved_at_ms;
                reserved_at_ms.take_if(|first_ms| now_ms >= *first_ms + RESERVATION_INTERVAL_MS);
                let first_ms = *reserved_at_ms.get_or_insert(now_ms);
                reserved += usize::from(now_ms < first_ms + RESERVATION_TIMEOUT_MS);
            }
        }
        reserved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unused_reservation_delays_other_clients_only_briefly() {
        let (mut remotes, id) = (RemoteWaiters::default(), QueueId::default());
        let announced = |now_ms: u64| OldestWaiter {
            database: id.database,
            key: id.key.clone(),
            source: id.source.clone(),
            client: 7,
            waited_ms: now_ms - 500,
        };
        for (now_ms, reserved) in [(1_000, 1), (1_200, 1), (1_300, 0), (2_000, 1)] {
            let released = remotes.replace(NodeId(2), vec![announced(now_ms)], now_ms);
            assert!(released.is_empty());
            assert_eq!(remotes.reserve(&id, 499, now_ms), 0);
            assert_eq!(remotes.reserve(&id, 501, now_ms), reserved);
        }
        assert_eq!(remotes.replace(NodeId(2), Vec::new(), 2_001), [id]);
    }
}
