//! Other nodes: when each was last heard from, and what it claims to lead.

use crate::ring::ids::{NodeId, RangeId, Term};
use crate::ring::meta::Map;
use trilith_store::db::MIN_COMMAND_BYTES;
use trilith_store::sorted::{SortedMap, SortedSet};

/// See the module.
#[derive(Default)]
pub(super) struct Heard {
    nodes: SortedMap<NodeId, Other>,
}

#[derive(Default)]
struct Other {
    heard_ms: u64,
    /// The version of the map that it goes by.
    version: u64,
    led: Vec<(RangeId, Term)>,
    /// The memory that one command may take there.
    quota: Option<u64>,
}

impl Heard {
    /// Takes note of a packet, from a node that goes by this version of the map.
    pub(super) fn note(&mut self, node: NodeId, now_ms: u64, version: u64) {
        // Nodes that are not members are not remembered.
        if let Some(other) = self.nodes.get_mut(&node) {
            other.heard_ms = now_ms;
            other.version = version;
        }
    }

    /// The version of the map that a member goes by, as far as it has said; else 0.
    pub(super) fn version(&self, node: NodeId) -> u64 {
        self.nodes.get(&node).map_or(0, |other| other.version)
    }

    /// Takes note of what a node leads. Returns whether that has changed.
    pub(super) fn note_led(&mut self, node: NodeId, led: Vec<(RangeId, Term)>) -> bool {
        let other = self.nodes.get_mut(&node);
        other.is_some_and(|other| std::mem::replace(&mut other.led, led) != other.led)
    }

    pub(super) fn note_quota(&mut self, node: NodeId, bytes: u64) {
        if let Some(other) = self.nodes.get_mut(&node) {
            other.quota = Some(bytes.max(MIN_COMMAND_BYTES as u64));
        }
    }

    /// The smallest quota that a member has announced, whether or not it is up now.
    pub(super) fn smallest_quota(&self) -> u64 {
        let quotas = self.nodes.values().filter_map(|other| other.quota);
        quotas.min().unwrap_or(u64::MAX)
    }

    /// Remembers the members, and no other node. New ones count as heard from.
    pub(super) fn adopt(&mut self, map: &Map, now_ms: u64) {
        self.nodes.retain(|node, _| map.members.contains_key(node));
        for &node in map.members.keys() {
            self.nodes.entry(node).or_insert_with(|| Other {
                heard_ms: now_ms,
                version: 0,
                led: Vec::new(),
                quota: None,
            });
        }
    }

    /// The other members that were not heard from for this long.
    pub(super) fn silent(&self, me: NodeId, now_ms: u64, timeout_ms: u64) -> SortedSet<NodeId> {
        let silent = self
            .nodes
            .iter()
            .filter(|(_, other)| other.heard_ms + timeout_ms <= now_ms);
        silent
            .map(|(&node, _)| node)
            .filter(|&node| node != me)
            .collect()
    }

    /// When each member was last heard from.
    pub(super) fn times_ms(&self) -> impl Iterator<Item = (NodeId, u64)> + '_ {
        self.nodes
            .iter()
            .map(|(&node, other)| (node, other.heard_ms))
    }

    /// What each node claims to lead.
    pub(super) fn led(&self) -> impl Iterator<Item = (RangeId, Term, NodeId)> + '_ {
        self.nodes.iter().flat_map(|(&node, other)| {
            let led = other.led.iter();
            led.map(move |&(range, term)| (range, term, node))
        })
    }
}
