//! Checks that this node can reach the nodes that it needs to serve clients.

use super::{Health, NodeCounts};
use crate::ring::driver::View;
use crate::ring::ids::NodeId;
use crate::ring::meta::ClusterMap;
use crate::ring::replica::Replica;
use trilith_redis::Mode;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Health<S, R> {
    /// Returns the node counts if the reachable nodes are not a majority. Drained members and the learners of a standalone
    /// cluster are not counted: they cannot stand in for a voter that is down, and are not needed.
    pub(super) fn check_majority(&self, view: &View, map: &ClusterMap) -> Option<NodeCounts> {
        let voters_of = |replica: &Replica| {
            let voters = replica.configuration().voters.members.iter();
            Vec::from_iter(voters.map(|voter| voter.node))
        };
        let voters = (self.shards.inspect(0, voters_of))
            .filter(|voters| map.mode == Mode::Standalone && !voters.is_empty());
        let are_voters = voters.is_some();
        let nodes = voters.unwrap_or_else(|| map.active().collect());
        // A removed node remains a voter until it is replaced, but is not listed as unreachable.
        let is_reachable =
            |node: &&NodeId| map.members.contains_key(*node) && !view.unreachable.contains(node);
        let (reachable, total) = (nodes.iter().filter(is_reachable).count(), nodes.len());
        (reachable <= total / 2).then_some(NodeCounts {
            reachable,
            total,
            are_voters,
        })
    }

    /// Returns a leader with which this node has no two-way connectivity, although another member does. An election
    /// does not count: no member reaches a leader then, so no other node would serve clients better.
    pub(super) fn unreachable_leader(&self, view: &View) -> Option<NodeId> {
        let (me, reports) = (self.env.id, self.cluster.reports());
        let has_leaderless_range = view.has_leader.contains(&false);
        let is_needed = |node: NodeId| match reports.get(&node) {
            Some(report) => !report.reaches(me) && view.routes.contains(&node),
            // Without a report, it is unknown which ranges the node leads.
            None => view.unreachable.contains(&node) && has_leaderless_range,
        };
        let is_reached_by_others = |node: NodeId| {
            (reports.iter()).any(|(&other, report)| other != node && report.reaches(node))
        };
        let mut others = view.map.as_ref()?.members.keys().copied();
        others.find(|&node| node != me && is_needed(node) && is_reached_by_others(node))
    }
}
