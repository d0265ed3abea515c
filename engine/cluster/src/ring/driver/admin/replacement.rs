//! Replaces dead members without an operator (rule 19): by a new node at the same address, or after a delay by the others.

use super::Admin;
use crate::ring::ids::{META, NodeId};
use crate::ring::meta::{Map, MemberInfo, Proposal};
use crate::ring::replica::Mutation;
use trilith_redis::command::SEMANTICS_0_3;
use trilith_store::{Runtime, Storage};

/// How long no member may have reached the member that a new node replaces.
const SILENCE_MS: u64 = 10_000;

impl<S: Storage, R: Runtime> Admin<S, R> {
    /// Another member that has this node's address.
    pub fn predecessor(&self, map: &Map) -> Option<NodeId> {
        let address = self.address(map.members.get(&self.env.id));
        let mut others = map.members.iter().filter(|(node, _)| **node != self.env.id);
        let found = others.find(|(_, it)| it.address == address && !address.starts_with(':'));
        found.map(|(&node, _)| node)
    }

    /// Whether this node will replace its predecessor by itself. An address that it has merely learned may have been given
    /// to it by chance, while the member is alive elsewhere.
    pub fn will_replace(&self, map: &Map) -> bool {
        let options = &self.env.options;
        options.health.replaces
            && !options.address.starts_with(':')
            && !map.members.contains_key(&self.env.id)
            && map.semantics >= SEMANTICS_0_3
    }

    /// The proposal by which this node enters the map. `None` while it waits to replace its predecessor.
    pub(super) fn admission(&self, map: &Map, info: MemberInfo) -> Option<Proposal> {
        let node = self.env.id;
        let Some(dead) = self.predecessor(map).filter(|_| self.will_replace(map)) else {
            return Some(Proposal::Join { node, info });
        };
        // A range without a leader may need the very replica that a replacement would lock out.
        let is_due = self.cluster.unreached_for_ms(dead) >= Some(SILENCE_MS)
            && self.cluster.absent_voters().is_some();
        is_due.then_some(Proposal::Replace { dead, node, info })
    }

    /// The proposal that removes a member which has been dead for too long, if this node leads the meta range.
    pub(super) fn retirement(&self, map: &Map) -> Option<Proposal> {
        let after_ms = map.replacements.after_ms;
        if after_ms == 0 || map.moving.paused || !self.shards.leads(META) {
            return None;
        }
        let is_dead = |&node: &NodeId| self.cluster.unreached_for_ms(node) >= Some(after_ms);
        let dead = map.active().find(is_dead).filter(|&it| map.can_spare(it))?;
        // A second failure suggests a partition or a wider outage, in which moving data would only do harm.
        let reports = self.cluster.reports();
        let is_fit = |node: NodeId| match node == self.env.id {
            true => self.cluster.condition().is_fit(),
            false => reports.get(&node).is_some_and(|it| it.condition.is_fit()),
        };
        let is_only_failure = map.active().all(|node| node == dead || is_fit(node))
            && (self.cluster.absent_voters()).is_some_and(|all| all.iter().all(|it| *it == dead));
        let is_rash = self.env.options.ring.breaks(Mutation::ReplaceRashly);
        (is_only_failure || is_rash).then_some(Proposal::Retire(dead))
    }
}
