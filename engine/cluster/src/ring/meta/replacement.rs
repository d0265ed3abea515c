//! Replacement of dead members in the cluster map (rule 19). `driver/admin/replacement.rs` decides when to replace one.

use serde::{Deserialize, Serialize};

use super::map::{ClusterMap, MemberInfo};
use super::proposal::ProposalError;
use crate::ring::ids::NodeId;
use trilith_store::sorted::SortedMap;

/// The cluster map's replacement policy and history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacements {
    /// The time a member may be unreachable before its replicas are rebuilt on other nodes; 0 for no limit.
    pub after_ms: u64,
    /// The members that were removed automatically, each with the new node that took its address, if any. If such a member
    /// returns, its data directory is left untouched.
    pub replaced: SortedMap<NodeId, Option<NodeId>>,
}

impl ClusterMap {
    /// Removes a dead member. Its replicas go to `successor`, or to the other members if there is no successor.
    pub(super) fn replace(
        &mut self,
        dead: NodeId,
        successor: Option<(NodeId, &MemberInfo)>,
    ) -> Result<(), ProposalError> {
        let new = successor.map(|(node, _)| node);
        if self.replacements.replaced.get(&dead) == Some(&new) {
            return Ok(());
        }
        if !self.members.contains_key(&dead) || new == Some(dead) {
            return Err(ProposalError::NoSuchNode);
        }
        match successor {
            Some((node, info)) => {
                if !self.table.rows().flatten().any(|&holder| holder == node) {
                    self.table = self.table.with_node_replaced(dead, node);
                }
                self.insert(node, info);
            }
            None if !self.has_enough_members_without(dead) => {
                return Err(ProposalError::TooFewMembers);
            }
            None => {}
        }
        self.members.remove(&dead);
        self.removed.insert(dead);
        self.replacements.replaced.insert(dead, new);
        Ok(())
    }

    /// Whether the other members are enough to hold N replicas of every range.
    pub fn has_enough_members_without(&self, member: NodeId) -> bool {
        let has_weight = |node: &NodeId| self.members.get(node).is_some_and(|info| info.weight > 0);
        let others = self.active().filter(|node| *node != member);
        others.filter(has_weight).count() >= usize::from(self.quorum.replica_count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::Quorum;
    use crate::ring::meta::{Proposal, decode_map, encode_map};
    use trilith_redis::Mode;

    fn map_of(mode: Mode, count: u64) -> ClusterMap {
        let quorum = Quorum::new(3, 2, 2).unwrap();
        let mut map = ClusterMap::single_node(NodeId(1), "1:6379".into(), String::new(), quorum)
            .with_mode(mode);
        for id in 2..=count {
            let join = Proposal::join(NodeId(id), format!("{id}:6379"), String::new());
            map.apply(&join).unwrap();
        }
        map
    }

    fn replace(map: &ClusterMap, dead: u64, node: u64) -> Proposal {
        Proposal::Replace {
            dead: NodeId(dead),
            node: NodeId(node),
            info: map.members.get(&NodeId(dead)).unwrap().clone(),
        }
    }

    #[test]
    fn a_successor_gets_exactly_the_replicas_of_the_dead_member_in_one_change() {
        for (mode, count) in [
            (Mode::Cluster, 3),
            (Mode::Cluster, 5),
            (Mode::Standalone, 4),
        ] {
            let before = map_of(mode, count);
            let (mut map, proposal) = (before.clone(), replace(&before, 2, 9));
            map.apply(&proposal).unwrap();
            map.apply(&proposal).unwrap();
            assert_eq!(map.version, before.version + 1);
            assert_eq!(
                map.table,
                before.table.with_node_replaced(NodeId(2), NodeId(9))
            );
            assert!(map.removed.contains(&NodeId(2)));
            let outcome = map.apply(&replace(&before, 2, 8));
            assert_eq!(outcome, Err(ProposalError::NoSuchNode));
            assert_eq!(decode_map(&encode_map(&map)).unwrap(), Some(map));
        }
    }

    #[test]
    fn member_is_retired_only_if_n_members_remain() {
        let mut map = map_of(Mode::Cluster, 4);
        map.apply(&Proposal::Retire(NodeId(4))).unwrap();
        let before = map.clone();
        let outcome = map.apply(&Proposal::Retire(NodeId(3)));
        assert_eq!((outcome, map), (Err(ProposalError::TooFewMembers), before));
    }
}
