//! Replaces dead members automatically (rule 19): with a new node at the same address or, after a delay, with the other
//! members.

use super::Admin;
use crate::ring::ids::{META, NodeId};
use crate::ring::meta::{ClusterMap, MemberInfo, Proposal};
use crate::ring::replica::Mutation;
use trilith_redis::command::SEMANTICS_0_3;
use trilith_store::{Runtime, Storage};

/// How long a member must be unreachable from all others before a new node replaces it.
const MIN_UNREACHABLE_MS: u64 = 10_000;

impl<S: Storage, R: Runtime> Admin<S, R> {
    /// Returns another member with this node's address, if any.
    pub fn predecessor(&self, map: &ClusterMap) -> Option<NodeId> {
        let address = self.address(map.members.get(&self.env.id));
        let has_host = !address.starts_with(':');
        let mut others = map.members.iter().filter(|(node, _)| **node != self.env.id);
        let found = others.find(|(_, member)| has_host && member.address == address);
        found.map(|(&node, _)| node)
    }

    /// Whether this node will replace its predecessor automatically. Automatic replacement needs a configured address:
    /// a discovered address may have been reassigned by chance while the predecessor is alive elsewhere.
    pub fn will_replace_predecessor(&self, map: &ClusterMap) -> bool {
        let options = &self.env.options;
        options.health.replaces_predecessor
            && !options.address.starts_with(':')
            && !map.members.contains_key(&self.env.id)
            && map.semantics >= SEMANTICS_0_3
    }

    /// Returns the proposal that adds this node to the cluster map, or `None` while it waits to replace its predecessor.
    pub(super) fn join_proposal(&self, map: &ClusterMap, info: MemberInfo) -> Option<Proposal> {
        let node = self.env.id;
        let Some(dead) = self
            .predecessor(map)
            .filter(|_| self.will_replace_predecessor(map))
        else {
            return Some(Proposal::Join { node, info });
        };
        // Wait until every range has a leader: an election may still need the dead member's replica.
        let is_due = self.cluster.unreachable_for_ms(dead) >= Some(MIN_UNREACHABLE_MS)
            && self.cluster.unavailable_voters().is_some();
        is_due.then_some(Proposal::Replace { dead, node, info })
    }

    /// Returns the proposal that removes a member that has been unreachable for too long, if this node leads the meta
    /// range.
    pub(super) fn removal_proposal(&self, map: &ClusterMap) -> Option<Proposal> {
        let after_ms = map.replacements.after_ms;
        if after_ms == 0 || map.rebalancing.paused || !self.shards.leads(META) {
            return None;
        }
        let is_dead = |&node: &NodeId| self.cluster.unreachable_for_ms(node) >= Some(after_ms);
        let dead = map.active().find(is_dead);
        let dead = dead.filter(|&node| map.has_enough_members_without(node))?;
        // A second failure suggests a partition or a wider outage, which moving data would make worse.
        let reports = self.cluster.reports();
        let is_leader_eligible = |node: NodeId| match node == self.env.id {
            true => self.cluster.condition().is_leader_eligible(),
            false => {
                (reports.get(&node)).is_some_and(|report| report.condition.is_leader_eligible())
            }
        };
        let is_only_failure = map
            .active()
            .all(|node| node == dead || is_leader_eligible(node))
            && (self.cluster.unavailable_voters())
                .is_some_and(|absent| absent.iter().all(|voter| *voter == dead));
        let skips_check = self.env.has_mutation(Mutation::ReplaceRashly);
        (is_only_failure || skips_check).then_some(Proposal::Retire(dead))
    }
}
