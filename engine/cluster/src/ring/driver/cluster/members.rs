//! The other members: when each was last seen, and what it has announced.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::Cluster;
use super::probation::Probation;
use crate::ring::health::HealthReport;
use crate::ring::ids::{NodeId, RangeId, Term};
use crate::ring::meta::ClusterMap;
use trilith_store::db::MIN_COMMAND_BYTES;
use trilith_store::sorted::SortedMap;
use trilith_store::{Runtime, Storage};

/// The state of a member of the newest cluster map. Non-members are not tracked.
#[derive(Default)]
pub(super) struct MemberState {
    pub last_seen_ms: u64,
    /// The version of the member's cluster map.
    map_version: u64,
    /// The ranges that the member claims to lead.
    pub led: Vec<(RangeId, Term)>,
    /// The member's memory quota for one command, in bytes.
    quota: Option<u64>,
    pub last_report: Option<ReceivedReport>,
    pub probation: Probation,
    /// The time since which no member has been able to reach this member.
    pub unreachable_since_ms: Option<u64>,
}

#[derive(Clone)]
pub(super) struct ReceivedReport {
    pub report: Arc<HealthReport>,
    pub at_ms: u64,
}

impl<S: Storage, R: Runtime> Cluster<S, R> {
    /// Updates the tracked members from a new cluster map. New members count as just seen.
    pub(super) fn set_members(&self, map: &ClusterMap) {
        let mut members = self.members.lock();
        members.retain(|node, _| map.members.contains_key(node));
        for &node in map.members.keys().filter(|&&node| node != self.env.id) {
            let new = || MemberState {
                last_seen_ms: self.env.now_ms(),
                ..MemberState::default()
            };
            members.entry(node).or_insert_with(new);
        }
        self.update_smallest_quota(&members);
    }

    /// Records a packet and the sender's cluster map version. Returns whether the sender is a member.
    pub fn record_packet(&self, from: NodeId, map_version: u64) -> bool {
        let mut members = self.members.lock();
        let Some(member) = members.get_mut(&from) else {
            return false;
        };
        (member.last_seen_ms, member.map_version) = (self.env.now_ms(), map_version);
        true
    }

    /// Returns how long a member may be silent before it counts as unreachable.
    pub(super) fn unreachable_timeout_ms(&self) -> u64 {
        2 * self.env.options.ring.election_timeout_ms + self.timeout_extension_ms()
    }

    /// Records the ranges that a member leads. Returns whether they have changed.
    pub fn record_led_ranges(&self, node: NodeId, led: Vec<(RangeId, Term)>) -> bool {
        let mut members = self.members.lock();
        (members.get_mut(&node))
            .is_some_and(|member| std::mem::replace(&mut member.led, led) != member.led)
    }

    pub fn record_quota(&self, node: NodeId, bytes: u64) {
        let mut members = self.members.lock();
        if let Some(member) = members.get_mut(&node) {
            member.quota = Some(bytes.max(MIN_COMMAND_BYTES as u64));
        }
        self.update_smallest_quota(&members);
    }

    fn update_smallest_quota(&self, members: &SortedMap<NodeId, MemberState>) {
        let smallest = members.values().filter_map(|member| member.quota).min();
        (self.smallest_quota).store(smallest.unwrap_or(u64::MAX), Relaxed);
    }

    /// Whether another reachable member claims to lead a range.
    pub fn is_led_elsewhere(&self, range: RangeId) -> bool {
        self.any_reachable(|member| member.led.iter().any(|&(led, _)| led == range))
    }

    /// Whether every other reachable member has at least this version of the cluster map.
    pub fn has_propagated(&self, version: u64) -> bool {
        !self.any_reachable(|member| member.map_version < version)
    }

    fn any_reachable(&self, condition: impl Fn(&MemberState) -> bool) -> bool {
        let (view, members) = (self.view(), self.members.lock());
        (members.iter()).any(|(node, member)| !view.unreachable.contains(node) && condition(member))
    }
}
