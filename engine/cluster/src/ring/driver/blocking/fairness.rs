//! Keeps the blocked clients of one node from starving those of another, in standalone mode.
//!
//! The leader's clients hear of a push first, and would win every element. So each node announces its oldest client of
//! a key, once that has seen the key change and still waits. Nodes whose own clients are younger leave it one element.
//! This only orders attempts: the log still decides who gets an element, and a lost message costs a short delay.

use super::queues::{ClientId, QueueId};
use crate::ring::ids::NodeId;
use crate::ring::node::OldestWaiter;
use trilith_store::sorted::SortedMap;

/// The most clients in one announcement, and the longest key.
pub(super) const MAX_ANNOUNCED: usize = 64;
pub(super) const MAX_ANNOUNCED_KEY_BYTES: usize = 1_024;
/// A client is announced once it has waited this long. On a busy queue none does.
pub(super) const MIN_WAIT_MS: u64 = 50;
/// An announcement that is not repeated lapses after this time.
const LAPSE_MS: u64 = 300;
/// An element is left to a client for this long, in case its node cannot take it.
const RESERVE_MS: u64 = 250;
/// After this long, the same client gets another chance.
const RESERVE_AGAIN_MS: u64 = 1_000;

/// The oldest clients of the other nodes.
#[derive(Debug, Default)]
pub(super) struct Rivals {
    by_node: SortedMap<NodeId, SortedMap<QueueId, Rival>>,
}

#[derive(Debug)]
struct Rival {
    client: ClientId,
    since_ms: u64,
    heard_ms: u64,
    /// When an element was first left to it.
    reserved_ms: Option<u64>,
}

impl Rivals {
    /// Replaces a node's clients. Returns the queues in which an element was left to a client that waits no longer.
    pub(super) fn replace(
        &mut self,
        node: NodeId,
        waiters: Vec<OldestWaiter>,
        now_ms: u64,
    ) -> Vec<QueueId> {
        let mut before = self.by_node.remove(&node).unwrap_or_default();
        let mut rivals = SortedMap::new();
        for waiter in waiters.into_iter().take(MAX_ANNOUNCED) {
            let id = QueueId {
                range: 0,
                database: waiter.database,
                key: waiter.key,
                source: waiter.source,
            };
            let same = before
                .get_mut(&id)
                .filter(|rival| rival.client == waiter.client);
            let rival = Rival {
                client: waiter.client,
                since_ms: now_ms.saturating_sub(waiter.waited_ms),
                heard_ms: now_ms,
                reserved_ms: same.and_then(|rival| rival.reserved_ms.take()),
            };
            rivals.insert(id, rival);
        }
        if !rivals.is_empty() {
            self.by_node.insert(node, rivals);
        }
        let released = before
            .into_iter()
            .filter(|(_, rival)| rival.reserved_ms.is_some());
        released.map(|(id, _)| id).collect()
    }

    /// Forgets the nodes that have stopped announcing.
    pub(super) fn expire(&mut self, now_ms: u64) {
        let is_current = |rival: &Rival| now_ms < rival.heard_ms + LAPSE_MS;
        self.by_node
            .retain(|_, rivals| rivals.values().any(is_current));
    }

    /// What was left in a queue has been taken, so its clients get their full time with the next element.
    pub(super) fn note_empty(&mut self, id: &QueueId) {
        let rivals = self
            .by_node
            .values_mut()
            .filter_map(|rivals| rivals.get_mut(id));
        rivals.for_each(|rival| rival.reserved_ms = None);
    }

    /// How many elements of a queue to leave to other nodes, whose clients came before `since_ms`.
    pub(super) fn reserve(&mut self, id: &QueueId, since_ms: u64, now_ms: u64) -> usize {
        let mut reserved = 0;
        for rival in self
            .by_node
            .values_mut()
            .filter_map(|rivals| rivals.get_mut(id))
        {
            if rival.since_ms < since_ms {
                rival
                    .reserved_ms
                    .take_if(|first_ms| now_ms >= *first_ms + RESERVE_AGAIN_MS);
                reserved +=
                    usize::from(now_ms < *rival.reserved_ms.get_or_insert(now_ms) + RESERVE_MS);
            }
        }
        reserved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_client_that_takes_nothing_delays_others_only_briefly() {
        let (mut rivals, id) = (Rivals::default(), QueueId::default());
        let announced = |now_ms: u64| OldestWaiter {
            database: id.database,
            key: id.key.clone(),
            source: id.source.clone(),
            client: 7,
            waited_ms: now_ms - 500,
        };
        for (now_ms, reserved) in [(1_000, 1), (1_200, 1), (1_300, 0), (2_000, 1)] {
            assert!(
                rivals
                    .replace(NodeId(2), vec![announced(now_ms)], now_ms)
                    .is_empty()
            );
            assert_eq!(rivals.reserve(&id, 499, now_ms), 0);
            assert_eq!(rivals.reserve(&id, 501, now_ms), reserved);
        }
        assert_eq!(rivals.replace(NodeId(2), Vec::new(), 2_001), [id]);
    }
}
