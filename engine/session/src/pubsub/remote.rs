//! The subscribers of other nodes, as far as those have [announced](super::announce) them. They only decide the replies
//! of PUBLISH and PUBSUB, never who gets a message.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use parking_lot::RwLock;
use trilith_redis::command::pattern;

use super::{Announcement, Channels, Topic};

/// More clients than a node can have.
const MAX_SUBSCRIBERS: usize = 1 << 24;

/// By node.
#[derive(Debug, Default)]
pub(super) struct Remote(RwLock<BTreeMap<u64, Announced>>);

#[derive(Debug, Default)]
struct Announced {
    process: u64,
    /// That of the last announcement.
    number: u64,
    /// Whether no announcement is missing since the last restatement.
    is_complete: bool,
    counts: [BTreeMap<Bytes, usize>; Topic::ALL.len()],
}

impl Remote {
    pub(super) fn names(&self, topic: Topic) -> BTreeSet<Bytes> {
        let nodes = self.0.read();
        let tables = nodes.values().map(|node| &node.counts[topic as usize]);
        tables.flat_map(BTreeMap::keys).cloned().collect()
    }

    pub(super) fn subscribers(&self, name: &Bytes, topic: Topic) -> usize {
        let nodes = self.0.read();
        let tables = nodes.values().map(|node| &node.counts[topic as usize]);
        tables.filter_map(|table| table.get(name)).sum()
    }

    /// The subscribers of patterns that match a channel.
    pub(super) fn matching(&self, channel: &[u8]) -> usize {
        let nodes = self.0.read();
        let patterns = (nodes.values()).flat_map(|node| &node.counts[Topic::Pattern as usize]);
        let matching = patterns.filter(|(glob, _)| pattern::matches(glob, channel));
        matching.map(|(_, count)| count).sum()
    }
}

impl Channels {
    /// Takes an announcement of another node; `process` differs after each of its starts. Returns false if that node has
    /// to restate its names.
    pub fn receive_announcement(&self, node: u64, process: u64, news: Announcement) -> bool {
        let mut nodes = self.remote.0.write();
        let known = nodes.entry(node).or_default();
        if known.process != process {
            *known = Announced {
                process,
                ..Announced::default()
            };
            // A process that has just started knows nothing of this node either.
            self.announcer.request();
        }
        if news.number <= known.number {
            return known.is_complete;
        }
        known.is_complete = news.restates || (known.is_complete && news.number - 1 == known.number);
        known.number = news.number;
        for (table, counts) in known.counts.iter_mut().zip(news.counts) {
            if news.restates {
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
        known.is_complete
    }

    /// Forgets the subscribers of the nodes for which `keeps` is false.
    pub fn retain_nodes(&self, keeps: impl Fn(u64) -> bool) {
        self.remote.0.write().retain(|&node, _| keeps(node));
    }
}
