//! Cluster statistics for INFO and the metrics.

use trilith_cluster::ring::driver::{RangeStatus, View};
use trilith_cluster::ring::{META, Quorum};
use trilith_frontend::stats::{Metric, metrics};

use crate::server::bus::{Link, LinkState};

/// A snapshot of cluster statistics, as seen from this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterStats {
    /// The version of the cluster map, or 0 before this node has joined.
    pub version: u64,
    semantics: u8,
    member_count: u64,
    unreachable_members: u64,
    quorum: Quorum,
    hosted_ranges: u64,
    ranges_led: u64,
    learner_ranges: u64,
    leaderless_ranges: u64,
    ranges_in_place: u64,
    ranges_moving: u64,
    snapshot_bytes: u64,
    link_count: u64,
    sent_bytes: u64,
    received_bytes: u64,
    dropped_packets: u64,
}

impl ClusterStats {
    /// Computes the statistics from this node's view, replicas and cluster bus links.
    pub fn new(view: &View, ranges: &[RangeStatus], links: &[Link]) -> Self {
        let count = |predicate: fn(&RangeStatus) -> bool| {
            let data_ranges = ranges.iter().filter(|range| range.range != META);
            data_ranges.filter(|range| predicate(range)).count() as u64
        };
        let is_connected = |link: &&Link| link.state == LinkState::Connected;
        let sum = |field: fn(&Link) -> u64| -> u64 { links.iter().map(field).sum() };
        let map = view.map.as_ref();
        Self {
            version: map.map_or(0, |map| map.version),
            semantics: map.map_or(0, |map| map.semantics),
            member_count: map.map_or(0, |map| map.members.len() as u64),
            unreachable_members: view.unreachable.len() as u64,
            quorum: map.map_or(Quorum::SINGLE, |map| map.quorum),
            hosted_ranges: count(|_| true),
            ranges_led: count(|range| range.role == "master"),
            learner_ranges: count(|range| range.role == "learner"),
            leaderless_ranges: count(|range| range.leader.is_none()),
            ranges_in_place: view.progress.in_place as u64,
            ranges_moving: view.progress.moving as u64,
            snapshot_bytes: view.progress.sent_bytes,
            link_count: links.iter().filter(is_connected).count() as u64,
            sent_bytes: sum(|link| link.sent_bytes),
            received_bytes: sum(|link| link.received_bytes),
            dropped_packets: sum(|link| link.dropped),
        }
    }

    /// Returns the fields of INFO's `Replication` section that follow the role.
    pub fn replication_fields(&self) -> Vec<(&'static str, String)> {
        let quorum = self.quorum;
        let lines: [(_, u64); _] = [
            ("quorum_n", quorum.replica_count().into()),
            ("quorum_w", quorum.write_quorum().into()),
            ("quorum_r", quorum.read_quorum().into()),
            ("quorum_elect", quorum.election_quorum().into()),
            ("quorum_commit", quorum.commit_quorum().into()),
            ("quorum_confirm", quorum.confirm_quorum().into()),
            ("reads_are_strong", quorum.reads_are_strong().into()),
            ("writes_survive", quorum.writes_survive_failover().into()),
            ("ranges_held", self.hosted_ranges),
            ("ranges_mastered", self.ranges_led),
            ("ranges_learning", self.learner_ranges),
            ("ranges_without_master", self.leaderless_ranges),
        ];
        lines.map(|(name, value)| (name, value.to_string())).into()
    }

    /// Returns the fields of INFO's `Cluster` section, except the first.
    pub fn cluster_fields(&self) -> Vec<(&'static str, String)> {
        let lines = [
            ("map_version", self.version),
            ("semantics", self.semantics.into()),
            ("members", self.member_count),
            ("members_silent", self.unreachable_members),
            ("ranges_in_place", self.ranges_in_place),
            ("ranges_moving", self.ranges_moving),
            ("snapshot_sent_bytes", self.snapshot_bytes),
            ("links", self.link_count),
        ];
        lines.map(|(name, value)| (name, value.to_string())).into()
    }

    pub fn metrics(&self) -> Vec<Metric> {
        Vec::from(metrics! {
            /// Version of the cluster map on this node, or 0 before it has joined.
            gauge map_version = self.version,
            /// Nodes in the cluster map.
            gauge members = self.member_count,
            /// Members that this node has not heard from recently.
            gauge members_silent = self.unreachable_members,
            /// Data ranges with a replica on this node.
            gauge ranges_held = self.hosted_ranges,
            /// Data ranges that this node leads.
            gauge ranges_mastered = self.ranges_led,
            /// Data ranges whose replica on this node is a learner and does not vote yet.
            gauge ranges_learning = self.learner_ranges,
            /// Data ranges whose replica on this node has no known leader.
            gauge ranges_without_master = self.leaderless_ranges,
            /// Ranges led by this node that match their target placement, including the meta range.
            gauge ranges_in_place = self.ranges_in_place,
            /// Ranges led by this node with a new replica catching up, including the meta range.
            gauge ranges_moving = self.ranges_moving,
            /// Established outgoing cluster bus connections.
            gauge links = self.link_count,
            /// Bytes of range snapshots and log entries sent to new replicas.
            counter snapshot_sent_bytes = self.snapshot_bytes,
            /// Bytes sent on the cluster bus.
            counter bus_out_bytes = self.sent_bytes,
            /// Bytes received on the cluster bus.
            counter bus_in_bytes = self.received_bytes,
            /// Outgoing cluster bus packets dropped because the queue was full or the peer was unreachable.
            counter bus_dropped_packets = self.dropped_packets,
        })
    }
}
