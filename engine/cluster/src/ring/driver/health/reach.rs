//! Whether this node reaches the nodes that it needs to serve clients.

use super::{Health, Majority};
use crate::ring::driver::View;
use crate::ring::ids::NodeId;
use crate::ring::meta::Map;
use crate::ring::replica::Replica;
use trilith_redis::Mode;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Health<S, R> {
    /// The count of reachable nodes, if they are no majority. Drained members and the learners of a standalone cluster
    /// neither make up for a voter that is down, nor are they needed.
    pub(super) fn lacking_majority(&self, view: &View, map: &Map) -> Option<Majority> {
        let voters_of = |replica: &Replica| {
            let voters = replica.configuration().voters.members.iter();
            Vec::from_iter(voters.map(|voter| voter.node))
        };
        let voters = (self.shards.inspect(0, voters_of))
            .filter(|voters| map.mode == Mode::Standalone && !voters.is_empty());
        let are_voters = voters.is_some();
        let nodes = voters.unwrap_or_else(|| map.active().collect());
        // A removed node stays a voter until it is replaced, and is not listed as silent.
        let is_reachable =
            |node: &&NodeId| map.members.contains_key(*node) && !view.silent.contains(node);
        let (reachable, total) = (nodes.iter().filter(is_reachable).count(), nodes.len());
        (reachable <= total / 2).then_some(Majority {
            reachable,
            total,
            are_voters,
        })
    }

    /// A leader with which this node cannot talk in both directions, although another member can. During an election no
    /// member reaches a leader, and none is better for clients than another.
    pub(super) fn unreachable_leader(&self, view: &View) -> Option<NodeId> {
        let (me, reports) = (self.env.id, self.cluster.reports());
        let has_unled_range = view.led.contains(&false);
        let is_needed = |node: NodeId| match reports.get(&node) {
            Some(report) => !report.reaches(me) && view.routes.contains(&node),
            // What it leads now is not known here.
            None => view.silent.contains(&node) && has_unled_range,
        };
        let is_reached_by_others = |node: NodeId| {
            (reports.iter()).any(|(&other, report)| other != node && report.reaches(node))
        };
        let mut others = view.map.as_ref()?.members.keys().copied();
        others.find(|&node| node != me && is_needed(node) && is_reached_by_others(node))
    }
}
