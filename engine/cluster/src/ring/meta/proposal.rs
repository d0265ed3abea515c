//! Changes to the cluster map. A proposal must have the same effect on every replica of the meta range.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::map::{Address, ClusterMap, MemberInfo, MoveSettings, ReadMode};
use crate::ring::ids::NodeId;
use crate::ring::placement::{Member, State, place};
use crate::ring::quorum::Quorum;
use trilith_redis::Mode;
use trilith_store::sorted::SortedMap;

/// A change to the cluster map, logged as an entry of the meta range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proposal {
    /// Installs the initial cluster map, or replaces an older map. Replacing the map restores changes that were lost with
    /// the meta range's replicas but survive in the members' copies of the map.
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
    /// Raises the cluster's semantics version, provided that every member is listed in `supported_by`.
    Semantics {
        /// The new semantics version.
        semantics: u8,
        /// The nodes that support that version.
        supported_by: Vec<NodeId>,
    },
    /// Changes function libraries atomically. Nodes at the oldest semantics version cannot decode this variant.
    Libraries(Vec<LibraryChange>),
    /// Makes a voter the preferred leader. Used only in standalone mode. Nodes too old to decode this variant cannot join a
    /// cluster in that mode.
    PreferLeader(NodeId),
    /// Swaps a dead member for a new node in one change, so that no range drops below N replicas. This and later variants
    /// need semantics version 5.
    Replace {
        /// The member to replace.
        dead: NodeId,
        /// The new node.
        node: NodeId,
        /// The new node's record; its state is ignored.
        info: MemberInfo,
    },
    /// Removes a dead member, unless fewer than N members would be left to hold replicas.
    Retire(NodeId),
    /// Sets the replacement timeout, [`Replacements::after_ms`](super::Replacements::after_ms).
    ReplaceAfter(u64),
    /// Sets how leaders confirm strong reads.
    Reads(ReadMode),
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
        let info = MemberInfo::new(address, zone);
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
    /// The node was removed, so its store is stale.
    #[error("the node was removed and can only rejoin with an empty data directory")]
    Removed,
    /// A concurrent change was applied first.
    #[error("the user or library was modified concurrently")]
    Conflict,
    /// A member is not listed as supporting the new version, because it joined after the proposal was made.
    #[error("a member may be running an older version")]
    OlderMember,
    /// The node cannot be the preferred leader: it is a learner, or placement chooses the leaders (cluster mode).
    #[error("the node is not a voter of a cluster in standalone mode")]
    NotVoter,
    /// Ranges would have fewer than N replicas.
    #[error("too few members would be left for the replication factor")]
    TooFewMembers,
}

impl ClusterMap {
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
            Proposal::Reads(mode) => self.reads = *mode,
            Proposal::Drain(node) => {
                self.check_not_last_active(*node)?;
                let member = self.members.get_mut(node);
                member.ok_or(ProposalError::NoSuchNode)?.state = State::Draining;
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
            Proposal::MoveSettings(moving) => self.rebalancing = *moving,
            Proposal::Users(changes) => compare_and_swap_all(&mut self.users, changes)?,
            Proposal::Libraries(changes) => compare_and_swap_all(&mut self.libraries, changes)?,
            Proposal::PreferLeader(node) => {
                if self.mode != Mode::Standalone || !self.holders(0).contains(node) {
                    return Err(ProposalError::NotVoter);
                }
                self.table = self.table.with_preferred_leader(*node);
            }
        }
        let replicas = usize::from(self.quorum.replica_count());
        self.table = place(&self.table, &self.placement_members(), replicas);
        if *self != before {
            // Saturate, because a map from another node may have any version number.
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
        let removed = &newer.removed;
        newer.members.retain(|node, _| !removed.contains(node));
        let has_active_member = newer.active().next().is_some();
        if newer.version > self.version && has_active_member && newer.mode == self.mode {
            *self = newer;
        }
    }

    fn check_not_last_active(&self, node: NodeId) -> Result<(), ProposalError> {
        let has_other = self.active().any(|other| other != node);
        has_other.then_some(()).ok_or(ProposalError::LastNode)
    }

    fn placement_members(&self) -> Vec<Member> {
        let candidate = |(&id, member): (&NodeId, &MemberInfo)| Member {
            id,
            zone: member.zone.clone(),
            weight: member.weight,
            state: member.state,
        };
        self.members.iter().map(candidate).collect()
    }
}
