//! What INFO and the metrics say of a cluster.

use trilith::ring::driver::{RangeStatus, View};
use trilith::ring::{META, Quorum};
use trilith_frontend::stats::{Metric, metrics};

use crate::bus::{Link, LinkState};

/// A cluster at one moment, in numbers, from where this node stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Figures {
    /// The version of the map; 0 while this node is on none.
    pub version: u64,
    semantics: u8,
    members: u64,
    silent: u64,
    quorum: Quorum,
    held: u64,
    led: u64,
    learning: u64,
    leaderless: u64,
    in_place: u64,
    moving: u64,
    snapshot_bytes: u64,
    links: u64,
    sent_bytes: u64,
    received_bytes: u64,
    dropped: u64,
}

impl Figures {
    /// From a view, the replicas of this node, and its connections.
    pub fn of(view: &View, ranges: &[RangeStatus], links: &[Link]) -> Self {
        let count = |is: fn(&RangeStatus) -> bool| {
            let of_keys = ranges.iter().filter(|range| range.range != META);
            of_keys.filter(|range| is(range)).count() as u64
        };
        let connected = links
            .iter()
            .filter(|link| link.state == LinkState::Connected);
        let sum = |of: fn(&Link) -> u64| -> u64 { links.iter().map(of).sum() };
        let map = view.map.as_ref();
        Self {
            version: map.map_or(0, |map| map.version),
            semantics: map.map_or(0, |map| map.semantics),
            members: map.map_or(0, |map| map.members.len() as u64),
            silent: view.unreachable.len() as u64,
            quorum: map.map_or(Quorum::SINGLE, |map| map.quorum),
            held: count(|_| true),
            led: count(|range| range.role == "master"),
            learning: count(|range| range.role == "learner"),
            leaderless: count(|range| range.leader.is_none()),
            in_place: view.progress.in_place as u64,
            moving: view.progress.moving as u64,
            snapshot_bytes: view.progress.sent_bytes,
            links: connected.count() as u64,
            sent_bytes: sum(|link| link.sent_bytes),
            received_bytes: sum(|link| link.received_bytes),
            dropped: sum(|link| link.dropped),
        }
    }

    /// The lines of INFO's section `Replication` behind the role.
    pub fn replication(&self) -> Vec<(&'static str, String)> {
        let quorum = self.quorum;
        let lines = [
            ("quorum_n", quorum.replicas().into()),
            ("quorum_w", quorum.acknowledge().into()),
            ("quorum_r", quorum.read().into()),
            ("quorum_elect", quorum.elect().into()),
            ("quorum_commit", quorum.commit().into()),
            ("quorum_confirm", quorum.confirm().into()),
            ("reads_are_strong", quorum.reads_are_strong().into()),
            ("writes_survive", quorum.writes_survive().into()),
            ("ranges_held", self.held),
            ("ranges_mastered", self.led),
            ("ranges_learning", self.learning),
            ("ranges_without_master", self.leaderless),
        ];
        lines
            .map(|(name, value): (_, u64)| (name, value.to_string()))
            .into()
    }

    /// The lines of INFO's section `Cluster` behind the first.
    pub fn cluster(&self) -> Vec<(&'static str, String)> {
        let lines = [
            ("map_version", self.version),
            ("semantics", self.semantics.into()),
            ("members", self.members),
            ("members_silent", self.silent),
            ("ranges_in_place", self.in_place),
            ("ranges_moving", self.moving),
            ("snapshot_sent_bytes", self.snapshot_bytes),
            ("links", self.links),
        ];
        lines.map(|(name, value)| (name, value.to_string())).into()
    }

    /// All of it for Prometheus.
    pub fn metrics(&self) -> Vec<Metric> {
        Vec::from(metrics! {
            /// Version of the cluster map on this node, or 0 before it has joined.
            gauge map_version = self.version,
            /// Nodes in the cluster map.
            gauge members = self.members,
            /// Members that this node has not heard from recently.
            gauge members_silent = self.silent,
            /// Data ranges with a replica on this node.
            gauge ranges_held = self.held,
            /// Data ranges that this node leads.
            gauge ranges_mastered = self.led,
            /// Data ranges whose replica on this node is a learner and does not vote yet.
            gauge ranges_learning = self.learning,
            /// Data ranges whose replica on this node has no known leader.
            gauge ranges_without_master = self.leaderless,
            /// Ranges led by this node that match their target placement, including the meta range.
            gauge ranges_in_place = self.in_place,
            /// Ranges led by this node with a new replica catching up, including the meta range.
            gauge ranges_moving = self.moving,
            /// Established outgoing cluster bus connections.
            gauge links = self.links,
            /// Bytes of range snapshots and log entries sent to new replicas.
            counter snapshot_sent_bytes = self.snapshot_bytes,
            /// Bytes sent on the cluster bus.
            counter bus_out_bytes = self.sent_bytes,
            /// Bytes received on the cluster bus.
            counter bus_in_bytes = self.received_bytes,
            /// Outgoing cluster bus packets dropped because the queue was full or the peer was unreachable.
            counter bus_dropped_packets = self.dropped,
        })
    }
}
