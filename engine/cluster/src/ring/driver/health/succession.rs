//! A new node at the address of a dead member is not ready while that member is still a voter in any range (rule 19).
//! If the new node were ready, an orchestrator would consider the replacement complete, and stop the next node.

use std::iter::successors;

use super::{Health, Predecessor};
use crate::ring::health::Condition;
use crate::ring::ids::{META, NodeId};
use crate::ring::meta::ClusterMap;
use crate::ring::replica::{Mutation, Replica};
use trilith_store::{Runtime, Storage};

/// The state of this process's search for predecessors at its address.
pub(super) enum PredecessorSearch {
    /// The members that this process has seen registered at its address.
    Pending(Vec<NodeId>),
    /// No predecessor is still a voter. This state is final: a later node at the same address must not make this one
    /// unready.
    Complete,
}

impl Default for PredecessorSearch {
    fn default() -> Self {
        Self::Pending(Vec::new())
    }
}

impl<S: Storage, R: Runtime> Health<S, R> {
    /// Returns this node's predecessor, as long as the predecessor is still a voter.
    pub(super) fn voting_predecessor(&self, map: &ClusterMap) -> Option<Predecessor> {
        let (me, mut succession) = (self.env.id, self.predecessors.lock());
        if self.env.has_mutation(Mutation::ReadyBeforeVoting) {
            return None;
        }
        let PredecessorSearch::Pending(predecessors) = &mut *succession else {
            return None;
        };
        // If this node has seen the other member running, it is not that member's replacement and has merely inherited
        // the address.
        let is_unseen = |node: &NodeId| !self.witness.has_seen(*node);
        if let Some(node) = self.admin.predecessor(map).filter(is_unseen) {
            if !predecessors.contains(&node) {
                predecessors.push(node);
            }
            return Some(match self.admin.will_replace_predecessor(map) {
                true => Predecessor::PendingReplacement(node),
                false => Predecessor::NeedsRemoval(node),
            });
        }
        // Follow the chain: a predecessor may have died before it finished replacing its own predecessor.
        let replaced = &map.replacements.replaced;
        let replaced_by = |node: &NodeId| {
            (replaced.iter()).find_map(|(&dead, new)| (*new == Some(*node)).then_some(dead))
        };
        let recorded = successors(replaced_by(&me), replaced_by).take(replaced.len());
        let observed = predecessors.iter().copied();
        let mut removed = recorded.chain(observed.filter(|node| map.removed.contains(node)));
        let voting = removed.find(|node| match self.cluster.unavailable_voters() {
            Some(absent) => absent.contains(node),
            None => self.has_pending_voter_promotion(map),
        });
        if voting.is_none() && self.cluster.condition() == Condition::Ready {
            *succession = PredecessorSearch::Complete;
        }
        voting.map(Predecessor::Removed)
    }

    /// Whether the cluster map assigns this node a vote in some range whose configuration does not count that vote yet.
    fn has_pending_voter_promotion(&self, map: &ClusterMap) -> bool {
        let is_voter = |replica: &Replica| {
            let configuration = replica.configuration();
            configuration.is_voter(self.env.id) && !configuration.is_joint()
        };
        let is_holder = |range| match range {
            META => map.target_placement(META).0.contains(&self.env.id),
            _ => map.holders(range).contains(&self.env.id),
        };
        let mut ranges = self.env.mode.ranges().chain([META]);
        ranges.any(|range| is_holder(range) && !self.shards.replica_matches(range, is_voter))
    }
}
