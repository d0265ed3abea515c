//! The other members: when each was last seen, and what it has announced.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::Cluster;
use super::probation::Probation;
use crate::ring::health::HealthReport;
use crate::ring::ids::{NodeId, RangeId, Term};
use crate::ring::meta::Map;
use trilith_store::db::MIN_COMMAND_BYTES;
use trilith_store::sorted::SortedMap;
use trilith_store::{Runtime, Storage};

/// A member of the newest map. Other nodes are not remembered.
#[derive(Default)]
pub(super) struct Member {
    pub last_seen_ms: u64,
    /// The version of the map that it uses.
    version: u64,
    /// The ranges that it claims to lead.
    pub led: Vec<(RangeId, Term)>,
    /// The memory that one command may take there.
    quota: Option<u64>,
    pub received: Option<Received>,
    pub probation: Probation,
    /// Since when no member has reached it.
    pub unreached_since_ms: Option<u64>,
}

/// The last report of a member.
#[derive(Clone)]
pub(super) struct Received {
    pub report: Arc<HealthReport>,
    pub at_ms: u64,
}

impl<S: Storage, R: Runtime> Cluster<S, R> {
    /// Remembers the members of a new map. New ones count as seen.
    pub(super) fn set_members(&self, map: &Map) {
        let mut members = self.members.lock();
        members.retain(|node, _| map.members.contains_key(node));
        for &node in map.members.keys().filter(|&&node| node != self.env.id) {
            let new = || Member {
                last_seen_ms: self.env.now_ms(),
                ..Member::default()
            };
            members.entry(node).or_insert_with(new);
        }
        self.update_smallest_quota(&members);
    }

    /// Records a packet from a node that uses this version of the map. Returns whether the node is a member.
    pub fn note_packet(&self, from: NodeId, map_version: u64) -> bool {
        let mut members = self.members.lock();
        let member = members.get_mut(&from);
        member
            .map(|it| (it.last_seen_ms, it.version) = (self.env.now_ms(), map_version))
            .is_some()
    }

    /// How long a member may be silent before it counts as unreachable.
    pub(super) fn silence_ms(&self) -> u64 {
        2 * self.env.options.ring.election_ms + self.slack_ms()
    }

    /// Records what a member leads. Returns whether that has changed.
    pub fn note_led(&self, node: NodeId, led: Vec<(RangeId, Term)>) -> bool {
        let mut members = self.members.lock();
        (members.get_mut(&node)).is_some_and(|it| std::mem::replace(&mut it.led, led) != it.led)
    }

    pub fn note_quota(&self, node: NodeId, bytes: u64) {
        let mut members = self.members.lock();
        if let Some(member) = members.get_mut(&node) {
            member.quota = Some(bytes.max(MIN_COMMAND_BYTES as u64));
        }
        self.update_smallest_quota(&members);
    }

    fn update_smallest_quota(&self, members: &SortedMap<NodeId, Member>) {
        let smallest = members.values().filter_map(|member| member.quota).min();
        (self.smallest_quota).store(smallest.unwrap_or(u64::MAX), Relaxed);
    }

    /// Whether another reachable member claims to lead a range.
    pub fn is_led_elsewhere(&self, range: RangeId) -> bool {
        self.any_reachable(|member| member.led.iter().any(|&(led, _)| led == range))
    }

    /// Whether every other reachable member uses this version of the map, or a later one.
    pub fn is_known_to_all(&self, version: u64) -> bool {
        !self.any_reachable(|member| member.version < version)
    }

    fn any_reachable(&self, condition: impl Fn(&Member) -> bool) -> bool {
        let (view, members) = (self.view(), self.members.lock());
        (members.iter()).any(|(node, member)| !view.silent.contains(node) && condition(member))
    }
}
