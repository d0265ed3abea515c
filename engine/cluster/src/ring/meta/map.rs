//! The cluster map: members, zones, placement and settings.

use std::borrow::Cow;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::replacement::Replacements;
use crate::ring::ids::{META, NodeId, RangeId};
use crate::ring::placement::{Member, State, Table, place};
use crate::ring::quorum::Quorum;
use trilith_redis::Mode;
use trilith_redis::command::SEMANTICS;
use trilith_store::sorted::{SortedMap, SortedSet};

const MAX_META_REPLICAS: usize = 5;

/// The semantics version of a cluster map that records none: strings in database 0.
pub const OLDEST_SEMANTICS: u8 = 2;

/// A node's address, as configured by the operator.
pub type Address = String;

/// The cluster-wide metadata that is distributed to every node.
///
/// ```
/// use trilith_cluster::ring::meta::{Map, Proposal};
/// use trilith_cluster::ring::{NodeId, Quorum};
/// let mut map = Map::alone(NodeId(1), "a:6379".into(), "here".into(), Quorum::new(3, 2, 2)?);
/// for id in [2, 3] {
///     let join = Proposal::join(NodeId(id), format!("{id}:6379"), "here".into());
///     map.apply(&join).expect("nothing speaks against it");
/// }
/// assert_eq!(map.holders(0).len(), 3);
/// # Ok::<(), trilith_store::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterMap {
    /// Incremented on every change. A higher version supersedes a lower one.
    pub version: u64,
    /// The partitioning of keys into ranges. Immutable.
    pub mode: Mode,
    /// The member nodes, by id.
    pub members: SortedMap<NodeId, MemberInfo>,
    /// The placement table: the nodes that should hold each range.
    pub table: Table,
    /// N, W and R of the data ranges.
    pub quorum: Quorum,
    /// The rebalancing settings.
    pub moving: MoveSettings,
    /// The ids of removed nodes, which can never rejoin.
    pub removed: SortedSet<NodeId>,
    /// ACL rules by user name, in the host's encoding. Opaque to the ring.
    pub users: SortedMap<String, String>,
    /// The [`SEMANTICS`] version that every member supports. It never decreases.
    pub semantics: u8,
    /// The source code of function libraries, by name. Opaque to the ring.
    pub libraries: SortedMap<String, Bytes>,
    /// The policy for replacing dead members, and the members replaced so far.
    pub replacements: Replacements,
}

/// A member's record in the cluster map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInfo {
    /// The node's address, as configured by the operator.
    pub address: Address,
    /// The node's failure domain: nodes in one zone may fail together.
    pub zone: String,
    /// The node's share of the replicas, relative to other nodes.
    pub weight: u32,
    /// Whether the node accepts replicas or is being drained.
    pub state: State,
}

/// Limits on moving replicas between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveSettings {
    /// No new move starts while this is set.
    pub paused: bool,
    /// The maximum rate at which a node sends data to new replicas.
    pub bytes_per_second: u64,
    /// The maximum number of ranges that a node moves concurrently.
    pub at_once: u16,
}

impl Default for MoveSettings {
    fn default() -> Self {
        Self {
            paused: false,
            bytes_per_second: 64 << 20,
            at_once: 4,
        }
    }
}

/// A change to the cluster map, logged as an entry of the meta range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proposal {
    /// Installs the initial cluster map, or replaces an older one. The latter restores changes that were lost with the meta
    /// replicas but survive in the members' maps.
    Bootstrap(Box<ClusterMap>),
    /// Adds a node, or updates its record. A draining node remains draining.
    Join {
        /// The joining node.
        node: NodeId,
        /// The node's record; its state is ignored.
        info: MemberInfo,
    },
    /// Moves all replicas off a node.
    Drain(NodeId),
    /// Removes a node permanently; its replicas are rebuilt on other nodes.
    Remove(NodeId),
    /// Sets N, W and R.
    Quorum(Quorum),
    /// Sets the rebalancing limits.
    MoveSettings(MoveSettings),
    /// Changes ACL users atomically.
    Users(Vec<UserChange>),
    /// Raises the cluster's semantics version, provided that every member is listed.
    Semantics {
        /// The new semantics version.
        semantics: u8,
        /// The nodes that support that version.
        supported_by: Vec<NodeId>,
    },
    /// Changes function libraries atomically. Nodes with the oldest semantics cannot decode this variant.
    Libraries(Vec<LibraryChange>),
    /// Makes a voter the preferred leader. Only for standalone mode, which no node with older semantics can join.
    PreferLeader(NodeId),
    /// Swaps a dead member for a new node in one change, so that no range drops below N replicas. This and later variants
    /// need semantics 5.
    Replace {
        /// The member to replace.
        dead: NodeId,
        /// The new node.
        node: NodeId,
        /// The new node's record; its state is ignored.
        info: MemberInfo,
    },
    /// Removes a dead member, unless fewer than N would be left to hold replicas.
    Retire(NodeId),
    /// Sets [`Replacements::after_ms`].
    ReplaceAfter(u64),
}

/// A change to a user's ACL rules.
pub type UserChange = CompareAndSwap<String>;

/// A change to a function library's code.
pub type LibraryChange = CompareAndSwap<Bytes>;

/// A compare-and-swap of a named value in the cluster map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareAndSwap<T> {
    /// The name of the user or library.
    pub name: String,
    /// The expected value. The change is rejected if the value has been modified since.
    pub before: Option<T>,
    /// The new value; `None` removes the name.
    pub after: Option<T>,
}

/// Applies all changes atomically.
fn compare_and_swap_all<T: Clone + PartialEq>(
    values: &mut SortedMap<String, T>,
    changes: &[CompareAndSwap<T>],
) -> Result<(), ProposalError> {
    let is_applicable = |change: &CompareAndSwap<T>| {
        let current = values.get(&change.name);
        current == change.before.as_ref() || current == change.after.as_ref()
    };
    if !changes.iter().all(is_applicable) {
        return Err(ProposalError::Conflict);
    }
    for CompareAndSwap { name, after, .. } in changes {
        match after {
            Some(value) => values.insert(name.clone(), value.clone()),
            None => values.remove(name),
        };
    }
    Ok(())
}

impl Proposal {
    /// Creates a `Join` proposal with the default weight.
    pub fn join(node: NodeId, address: Address, zone: String) -> Self {
        let info = MemberInfo {
            address,
            zone,
            weight: 1,
            state: State::Active,
        };
        Self::Join { node, info }
    }
}

/// The reason why a proposal was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ProposalError {
    /// The node is not a member.
    #[error("the node is not a member of the cluster")]
    NoSuchNode,
    /// At least one node has to hold the data.
    #[error("the node is the last active member")]
    LastNode,
    /// A removed node's store is stale.
    #[error("the node was removed and can only rejoin with an empty data directory")]
    Removed,
    /// A concurrent change was applied first.
    #[error("the user or library was modified concurrently")]
    Conflict,
    /// A node has joined since the proposal was made.
    #[error("a member may be running an older version")]
    OlderMember,
    /// In cluster mode placement balances the leaders, and in standalone mode a learner cannot lead.
    #[error("the node is not a voter of a cluster in standalone mode")]
    NotVoter,
    /// Ranges would have fewer than N replicas.
    #[error("too few members would be left for the replication factor")]
    TooFewMembers,
}

impl ClusterMap {
    /// Creates the map of a single-node cluster.
    pub fn single_node(node: NodeId, address: Address, zone: String, quorum: Quorum) -> Self {
        let info = MemberInfo {
            address,
            zone,
            weight: 1,
            state: State::Active,
        };
        Self {
            version: 1,
            mode: Mode::Cluster,
            members: SortedMap::from([(node, info)]),
            table: Table::new_single(node),
            quorum,
            moving: MoveSettings::default(),
            removed: SortedSet::new(),
            users: SortedMap::new(),
            semantics: SEMANTICS,
            libraries: SortedMap::new(),
            replacements: Replacements::default(),
        }
    }

    /// Converts an initial map to the given mode.
    #[must_use]
    pub fn with_mode(self, mode: Mode) -> Self {
        let table = self.table.truncated(mode.range_count());
        Self {
            mode,
            table,
            ..self
        }
    }

    /// Applies a proposal. A repeated proposal is a no-op, not an error.
    ///
    /// # Errors
    ///
    /// Returns the reason if the proposal is rejected; the map is then unchanged.
    pub fn apply(&mut self, proposal: &Proposal) -> Result<(), ProposalError> {
        let before = self.clone();
        match proposal {
            Proposal::Bootstrap(newer) => self.adopt_newer(newer),
            Proposal::Join { node, .. } | Proposal::Replace { node, .. }
                if self.removed.contains(node) =>
            {
                return Err(ProposalError::Removed);
            }
            Proposal::Join { node, info } => self.insert(*node, info),
            Proposal::Replace { dead, node, info } => self.replace(*dead, Some((*node, info)))?,
            Proposal::Retire(dead) => self.replace(*dead, None)?,
            Proposal::ReplaceAfter(after_ms) => self.replacements.after_ms = *after_ms,
            Proposal::Drain(node) => {
                self.check_not_last_active(*node)?;
                let member = self
                    .members
                    .get_mut(node)
                    .ok_or(ProposalError::NoSuchNode)?;
                member.state = State::Draining;
            }
            Proposal::Remove(node) => {
                self.check_not_last_active(*node)?;
                self.members.remove(node).ok_or(ProposalError::NoSuchNode)?;
                self.removed.insert(*node);
            }
            Proposal::Semantics {
                semantics,
                supported_by,
            } => {
                if !self.members.keys().all(|node| supported_by.contains(node)) {
                    return Err(ProposalError::OlderMember);
                }
                self.semantics = self.semantics.max(*semantics);
            }
            Proposal::Quorum(quorum) => self.quorum = *quorum,
            Proposal::MoveSettings(moving) => self.moving = *moving,
            Proposal::Users(changes) => compare_and_swap_all(&mut self.users, changes)?,
            Proposal::Libraries(changes) => compare_and_swap_all(&mut self.libraries, changes)?,
            Proposal::PreferLeader(node) => {
                if self.mode != Mode::Standalone || !self.holders(0).contains(node) {
                    return Err(ProposalError::NotVoter);
                }
                self.table = self.table.led_by(*node);
            }
        }
        self.table = place(
            &self.table,
            &self.candidates(),
            usize::from(self.quorum.replicas()),
        );
        if *self != before {
            // A map from another node may have any version.
            self.version = self.version.saturating_add(1);
        }
        Ok(())
    }

    /// Adds a member, or updates its record except for its state.
    pub(super) fn insert(&mut self, node: NodeId, info: &MemberInfo) {
        let state = (self.members.get(&node)).map_or(State::Active, |member| member.state);
        let info = MemberInfo {
            state,
            ..info.clone()
        };
        self.members.insert(node, info);
    }

    /// Adopts a newer map. A node that either map has removed stays removed.
    fn adopt_newer(&mut self, newer: &Self) {
        let mut newer = newer.clone();
        newer.semantics = newer.semantics.max(self.semantics);
        newer.removed.extend(self.removed.iter().copied());
        newer
            .members
            .retain(|node, _| !newer.removed.contains(node));
        let mut members = newer.members.values();
        let has_active_member = members.any(|member| member.state == State::Active);
        if newer.version > self.version && has_active_member && newer.mode == self.mode {
            *self = newer;
        }
    }

    fn check_not_last_active(&self, node: NodeId) -> Result<(), ProposalError> {
        let is_other_active =
            |(&id, member): (&NodeId, &MemberInfo)| id != node && member.state == State::Active;
        let has_other = self.members.iter().any(is_other_active);
        has_other.then_some(()).ok_or(ProposalError::LastNode)
    }

    fn candidates(&self) -> Vec<Member> {
        let candidate = |(&id, member): (&NodeId, &MemberInfo)| Member {
            id,
            zone: member.zone.clone(),
            weight: member.weight,
            state: member.state,
        };
        self.members.iter().map(candidate).collect()
    }

    /// Whether a node is being drained.
    pub fn is_draining(&self, node: NodeId) -> bool {
        let member = self.members.get(&node);
        member.is_some_and(|member| member.state == State::Draining)
    }

    /// The nodes that should hold a range, the preferred leader first.
    pub fn holders(&self, range: RangeId) -> &[NodeId] {
        let mut rows = self.table.rows();
        rows.nth(range as usize).unwrap_or_default()
    }

    /// Returns the target nodes and the quorums of a range, which may be the meta range. Nodes after the first N are
    /// learners: in standalone mode, every active member has a replica.
    pub fn target_placement(&self, range: RangeId) -> (Cow<'_, [NodeId]>, Quorum) {
        if range == META {
            return (self.meta_holders().into(), self.meta_quorum());
        }
        let holders = self.holders(range);
        if self.mode == Mode::Cluster || holders.is_empty() {
            return (holders.into(), self.quorum);
        }
        let learners = self.active().filter(|node| !holders.contains(node));
        (
            holders.iter().copied().chain(learners).collect(),
            self.quorum,
        )
    }

    /// The active members, in order of id.
    pub fn active(&self) -> impl Iterator<Item = NodeId> {
        let members = self.members.iter();
        members.filter_map(|(&node, member)| (member.state == State::Active).then_some(node))
    }

    /// The nodes that should hold the meta range: the one, three or five active members with the lowest ids.
    pub fn meta_holders(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.active().collect();
        let count = nodes.len().min(MAX_META_REPLICAS);
        nodes.truncate(if count.is_multiple_of(2) {
            count.max(2) - 1
        } else {
            count
        });
        nodes
    }

    /// The quorums of the meta range: a majority of its holders.
    pub fn meta_quorum(&self) -> Quorum {
        let n = self.meta_holders().len().max(1) as u8;
        let majority = n / 2 + 1;
        Quorum::new(n, majority, majority).unwrap_or(Quorum::SINGLE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(nodes: u64) -> ClusterMap {
        let quorum = Quorum::new(3, 2, 2).unwrap();
        let mut map = ClusterMap::single_node(NodeId(1), "1:6379".into(), "a".into(), quorum);
        for id in 2..=nodes {
            let join = Proposal::join(NodeId(id), format!("{id}:6379"), "a".into());
            map.apply(&join).unwrap();
        }
        map
    }

    #[test]
    fn each_node_that_joins_takes_its_share() {
        let replica_count = |map: &ClusterMap, node| {
            map.table
                .rows()
                .filter(|row| row.contains(&NodeId(node)))
                .count()
        };
        assert_eq!(replica_count(&map(2), 2), 256);
        assert_eq!(replica_count(&map(4), 4), 192);
        assert!((153..=154).contains(&replica_count(&map(5), 5)));
    }

    #[test]
    fn in_standalone_mode_a_join_adds_a_learner_and_moves_nothing() {
        let mut map = map(1).with_mode(Mode::Standalone);
        for (count, id) in (2..).zip([9, 0, 4, 7, 2]) {
            let before = map.holders(0).to_vec();
            let join = Proposal::join(NodeId(id), format!("{id}:6379"), "a".into());
            map.apply(&join).unwrap();
            assert!(map.holders(0).starts_with(&before), "{map:?}");
            assert_eq!(map.target_placement(0).0.len(), count);
        }
        assert_eq!((map.table.range_count(), map.holders(0).len()), (1, 3));
        map.apply(&Proposal::Drain(NodeId(7))).unwrap();
        assert_eq!(*map.target_placement(0).0, [1, 9, 0, 2, 4].map(NodeId));
        assert!(map.target_placement(1).0.is_empty());
    }

    #[test]
    fn preferred_leader_survives_other_changes_regardless_of_weights() {
        let join = |id, weight| {
            let mut join = Proposal::join(NodeId(id), format!("{id}:6379"), "a".into());
            if let Proposal::Join { info, .. } = &mut join {
                info.weight = weight;
            }
            join
        };
        let mut standalone = map(1).with_mode(Mode::Standalone);
        for proposal in [
            join(2, 100),
            join(3, 1),
            Proposal::PreferLeader(NodeId(3)),
            join(4, 1),
        ] {
            standalone.apply(&proposal).unwrap();
        }
        assert_eq!(standalone.holders(0), [3, 1, 2].map(NodeId));
        let prefer = |map: &mut ClusterMap, id| map.apply(&Proposal::PreferLeader(NodeId(id)));
        assert_eq!(prefer(&mut standalone, 4), Err(ProposalError::NotVoter));
        assert_eq!(prefer(&mut map(3), 2), Err(ProposalError::NotVoter));
    }

    #[test]
    fn repeated_proposal_is_a_no_op() {
        let mut map = map(3);
        let before = map.clone();
        map.apply(&Proposal::join(NodeId(2), "2:6379".into(), "a".into()))
            .unwrap();
        assert_eq!(map, before);
    }

    #[test]
    fn draining_node_is_assigned_no_replicas() {
        let mut map = map(4);
        map.apply(&Proposal::Drain(NodeId(3))).unwrap();
        assert!(
            map.table
                .rows()
                .all(|row| !row.contains(&NodeId(3)) && row.len() == 3)
        );
        assert!(map.members.contains_key(&NodeId(3)));
    }

    #[test]
    fn delayed_join_does_not_undo_drain_or_removal() {
        let mut map = map(4);
        map.apply(&Proposal::Drain(NodeId(3))).unwrap();
        let late = Proposal::join(NodeId(3), "3:6379".into(), "a".into());
        map.apply(&late).unwrap();
        assert_eq!(map.members[&NodeId(3)].state, State::Draining);
        map.apply(&Proposal::Remove(NodeId(3))).unwrap();
        assert_eq!(map.apply(&late), Err(ProposalError::Removed));
        assert!(!map.members.contains_key(&NodeId(3)));
    }

    #[test]
    fn conflicting_user_change_is_rejected() {
        let change = |before: Option<&str>, after: Option<&str>| {
            Proposal::Users(vec![UserChange {
                name: "alex".into(),
                before: before.map(Into::into),
                after: after.map(Into::into),
            }])
        };
        let mut map = map(1);
        for _ in 0..2 {
            map.apply(&change(None, Some("on"))).unwrap();
        }
        assert_eq!(
            map.apply(&change(None, Some("off"))),
            Err(ProposalError::Conflict)
        );
        map.apply(&change(Some("on"), None)).unwrap();
        assert!(map.users.is_empty());
    }

    #[test]
    fn lost_changes_are_restored_from_a_newer_map() {
        let user = UserChange {
            name: "default".into(),
            before: None,
            after: Some("on #1".into()),
        };
        let mut newer = map(4);
        newer.apply(&Proposal::Users(vec![user])).unwrap();
        // The newer map lacks this change.
        let mut older = map(3);
        older.apply(&Proposal::Remove(NodeId(3))).unwrap();
        let stale = older.clone();
        assert!(newer.version == older.version + 1);
        older
            .apply(&Proposal::Bootstrap(Box::new(newer.clone())))
            .unwrap();
        assert_eq!(older.users["default"], "on #1");
        assert!(older.version > newer.version);
        let members: Vec<u64> = older.members.keys().map(|node| node.0).collect();
        assert_eq!(members, [1, 2, 4]);
        assert!(older.removed.contains(&NodeId(3)));
        // Neither an older map nor a repeated bootstrap proposal has any effect.
        let after = older.clone();
        for map in [stale, map(1)] {
            older.apply(&Proposal::Bootstrap(Box::new(map))).unwrap();
            assert_eq!(older, after);
        }
    }

    #[test]
    fn semantics_upgrade_needs_all_members_and_never_decreases() {
        let raise = |semantics, nodes| Proposal::Semantics {
            semantics,
            supported_by: (1..=nodes).map(NodeId).collect(),
        };
        let mut raised = map(3);
        assert_eq!(raised.apply(&raise(9, 2)), Err(ProposalError::OlderMember));
        for proposal in [
            raise(9, 3),
            raise(8, 3),
            Proposal::Bootstrap(Box::new(map(6))),
        ] {
            raised.apply(&proposal).unwrap();
            assert_eq!(raised.semantics, 9);
        }
        assert_eq!(raised.members.len(), 6);
    }

    #[test]
    fn last_node_cannot_be_removed_or_drained() {
        let mut map = map(1);
        assert_eq!(
            map.apply(&Proposal::Remove(NodeId(1))),
            Err(ProposalError::LastNode)
        );
        assert_eq!(
            map.apply(&Proposal::Drain(NodeId(1))),
            Err(ProposalError::LastNode)
        );
    }

    #[test]
    fn meta_range_has_an_odd_number_of_replicas() {
        let replica_count = |nodes| map(nodes).meta_holders().len();
        assert_eq!([1, 2, 3, 4, 5, 8].map(replica_count), [1, 1, 3, 3, 5, 5]);
        assert_eq!(map(5).meta_quorum(), Quorum::new(5, 3, 3).unwrap());
    }
}
