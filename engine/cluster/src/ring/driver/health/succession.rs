//! A new node at the address of a dead member is not ready while that member has votes (rule 19). An orchestrator would
//! otherwise count it as a replacement, and stop the next node.

use std::iter::successors;

use super::{Health, Predecessor};
use crate::ring::health::Condition;
use crate::ring::ids::{META, NodeId};
use crate::ring::meta::Map;
use crate::ring::replica::{Mutation, Replica};
use trilith_store::{Runtime, Storage};

/// What this process has found out about its predecessors.
pub(super) enum Succession {
    /// The members that it has seen at its address.
    Follows(Vec<NodeId>),
    /// It has none, or one without votes. This is final: a later node at the same address must not make this one unready.
    Complete,
}

impl Default for Succession {
    fn default() -> Self {
        Self::Follows(Vec::new())
    }
}

impl<S: Storage, R: Runtime> Health<S, R> {
    /// This node's predecessor, as long as that has votes.
    pub(super) fn voting_predecessor(&self, map: &Map) -> Option<Predecessor> {
        let (me, mut succession) = (self.env.id, self.succession.lock());
        let known = match &mut *succession {
            _ if self.env.options.ring.breaks(Mutation::ReadyBeforeVoting) => return None,
            Succession::Complete => return None,
            Succession::Follows(known) => known,
        };
        // A member that has run beside the other one has merely been given its former address.
        let is_stranger = |node: &NodeId| !self.witness.has_seen(*node);
        if let Some(node) = self.admin.predecessor(map).filter(is_stranger) {
            if !known.contains(&node) {
                known.push(node);
            }
            return Some(match self.admin.will_replace(map) {
                true => Predecessor::Awaited(node),
                false => Predecessor::NeedsRemoval(node),
            });
        }
        // A predecessor may have been lost before it had taken over from its own.
        let replaced = &map.replacements.replaced;
        let replaced_by = |node: &NodeId| {
            (replaced.iter()).find_map(|(&dead, new)| (*new == Some(*node)).then_some(dead))
        };
        let recorded = successors(replaced_by(&me), replaced_by).take(replaced.len());
        let named = known.iter().copied();
        let mut removed = recorded.chain(named.filter(|node| map.removed.contains(node)));
        let voting = removed.find(|node| match self.cluster.absent_voters() {
            Some(absent) => absent.contains(node),
            None => self.lacks_votes(map),
        });
        if voting.is_none() && self.cluster.condition() == Condition::Ready {
            *succession = Succession::Complete;
        }
        voting.map(Predecessor::Removed)
    }

    /// Whether some range of which the map makes this node a voter does not count it as one yet.
    fn lacks_votes(&self, map: &Map) -> bool {
        let votes = |replica: &Replica| {
            let configuration = replica.configuration();
            configuration.is_voter(self.env.id) && !configuration.is_joint()
        };
        let is_holder = |range| match range {
            META => map.wanted(META).0.contains(&self.env.id),
            _ => map.holders(range).contains(&self.env.id),
        };
        let mut ranges = self.env.mode.ranges().chain([META]);
        ranges.any(|range| is_holder(range) && !self.shards.is(range, votes))
    }
}
