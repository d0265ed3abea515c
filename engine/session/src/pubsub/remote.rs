//! The subscriber counts that other nodes have [announced](super::announce). They affect only the replies to PUBLISH and
//! PUBSUB, never message delivery.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use parking_lot::RwLock;
use trilith_redis::command::pattern;

use super::{Announcement, Channels, SubscriptionKind};

/// Exceeds the number of clients that a node can have.
const MAX_SUBSCRIBERS: usize = 1 << 24;

/// The announced subscriber counts, by node ID.
#[derive(Debug, Default)]
pub(super) struct RemoteSubscribers(RwLock<BTreeMap<u64, NodeSubscribers>>);

#[derive(Debug, Default)]
struct NodeSubscribers {
    run_id: u64,
    /// The sequence number of the last announcement.
    sequence: u64,
    /// Whether no announcement has been missed since the last full snapshot.
    is_complete: bool,
    counts: [BTreeMap<Bytes, usize>; SubscriptionKind::ALL.len()],
}

impl RemoteSubscribers {
    pub(super) fn names(&self, kind: SubscriptionKind) -> BTreeSet<Bytes> {
        let nodes = self.0.read();
        let tables = nodes.values().map(|node| &node.counts[kind as usize]);
        tables.flat_map(BTreeMap::keys).cloned().collect()
    }

    pub(super) fn subscribers(&self, name: &Bytes, kind: SubscriptionKind) -> usize {
        let nodes = self.0.read();
        let tables = nodes.values().map(|node| &node.counts[kind as usize]);
        tables.filter_map(|table| table.get(name)).sum()
    }

    /// The number of subscribers to patterns that match `channel`.
    pub(super) fn matching(&self, channel: &[u8]) -> usize {
        let nodes = self.0.read();
        let patterns =
            (nodes.values()).flat_map(|node| &node.counts[SubscriptionKind::Pattern as usize]);
        let matching = patterns.filter(|(glob, _)| pattern::matches(glob, channel));
        matching.map(|(_, count)| count).sum()
    }
}

impl Channels {
    /// Applies another node's announcement; `run_id` changes whenever that node restarts. Returns false if the node must
    /// send a full snapshot.
    pub fn receive_announcement(&self, node: u64, run_id: u64, announcement: Announcement) -> bool {
        let mut nodes = self.remote.0.write();
        let state = nodes.entry(node).or_default();
        if state.run_id != run_id {
            *state = NodeSubscribers {
                run_id,
                ..NodeSubscribers::default()
            };
            // A restarted node has lost this node's counts too.
            self.announcer.request();
        }
        if announcement.sequence <= state.sequence {
            return state.is_complete;
        }
        state.is_complete = announcement.starts_snapshot
            || (state.is_complete && announcement.sequence - 1 == state.sequence);
        state.sequence = announcement.sequence;
        for (table, counts) in state.counts.iter_mut().zip(announcement.counts) {
            if announcement.starts_snapshot {
                table.clear();
            }
            for (name, count) in counts {
                match count {
                    0 => table.remove(&name),
                    // Bounded, so that no sum overflows.
                    _ => table.insert(name, count.min(MAX_SUBSCRIBERS)),
                };
            }
        }
        state.is_complete
    }

    /// Drops the subscriber counts of the nodes for which `keep` returns false.
    pub fn retain_nodes(&self, keep: impl Fn(u64) -> bool) {
        self.remote.0.write().retain(|&node, _| keep(node));
    }
}
