//! The cluster's map: members, zones, placement and settings.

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

/// The most nodes that hold the meta range.
const META_MOST: usize = 5;

/// The semantics of a cluster whose map names none: strings in database 0.
pub const OLDEST_SEMANTICS: u8 = 2;

/// A node's address, as its operator wrote it.
pub type Address = String;

/// What every node should know of the cluster.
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
pub struct Map {
    /// Counts the changes; of two maps the one with the higher version is in force.
    pub version: u64,
    /// How keys are divided among ranges. It never changes.
    pub mode: Mode,
    /// The nodes.
    pub members: SortedMap<NodeId, MemberInfo>,
    /// Which nodes should hold which range.
    pub table: Table,
    /// N, W and R of the ranges that hold keys.
    pub quorum: Quorum,
    /// How replicas are moved.
    pub moving: Moving,
    /// Nodes that were removed. None of them comes back under its old id.
    pub removed: SortedSet<NodeId>,
    /// Access rules by user name, as the host writes them. The ring does not read them.
    pub users: SortedMap<String, String>,
    /// The [`SEMANTICS`] of commands that every member knows. It never decreases.
    pub semantics: u8,
    /// The code of libraries of functions, by name. The ring does not read it.
    pub libraries: SortedMap<String, Bytes>,
    /// How dead members are replaced, and which were.
    pub replacements: Replacements,
}

/// What the map says of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInfo {
    /// Its address.
    pub address: Address,
    /// Its failure domain: nodes of one zone may fail at the same time.
    pub zone: String,
    /// Its share of the replicas, relative to that of other nodes.
    pub weight: u32,
    /// Whether it takes replicas or gives them up.
    pub state: State,
}

/// How replicas are moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moving {
    /// No new move begins while this is set.
    pub paused: bool,
    /// Bytes a second that a node sends to new replicas, at most.
    pub bytes_per_second: u64,
    /// Ranges that a node moves at a time, at most.
    pub at_once: u16,
}

impl Default for Moving {
    fn default() -> Self {
        Self {
            paused: false,
            bytes_per_second: 64 << 20,
            at_once: 4,
        }
    }
}

/// A change of the map, as an entry of the meta range's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proposal {
    /// The first map of a cluster. It takes effect if there is none yet, or if the one that is there is older: then
    /// changes were lost with the replicas that had them, and members still know of them.
    Found(Box<Map>),
    /// A node joins to hold its share, or changes what the map says of it. One that is being drained stays so.
    Join {
        /// The node.
        node: NodeId,
        /// What the map is to say of it; the state is ignored.
        info: MemberInfo,
    },
    /// A node gives up all that it holds.
    Drain(NodeId),
    /// A node has gone for good, and the replicas that it held are made anew on others.
    Remove(NodeId),
    /// New quorums.
    Quorum(Quorum),
    /// New settings for moves.
    Moving(Moving),
    /// New rules for users: all of these or none.
    Users(Vec<UserChange>),
    /// Raises the cluster's semantics, unless it has a member that is not named here.
    Semantics {
        /// The new semantics.
        semantics: u8,
        /// The nodes that know them.
        known_by: Vec<NodeId>,
    },
    /// New code for libraries: all of these or none. Nodes of the oldest semantics cannot read this.
    Libraries(Vec<LibraryChange>),
    /// Makes a holder the preferred leader. Only for standalone mode, which no node of older semantics can join.
    Prefer(NodeId),
    /// Swaps a dead member for a new node, so that no range has fewer holders in between. This and the following need
    /// semantics 5.
    Replace {
        /// The member.
        dead: NodeId,
        /// The new node.
        node: NodeId,
        /// What the map is to say of the new node; the state is ignored.
        info: MemberInfo,
    },
    /// Removes a dead member, unless fewer than N would be left to hold replicas.
    Retire(NodeId),
    /// Sets [`Replacements::after_ms`].
    ReplaceAfter(u64),
}

/// New rules for a user.
pub type UserChange = Replacement<String>;

/// New code for a library of functions.
pub type LibraryChange = Replacement<Bytes>;

/// A new value for something that the map has by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement<T> {
    /// The name.
    pub name: String,
    /// The value when the change was prepared: if it has changed since, the change is refused.
    pub before: Option<T>,
    /// The new value; `None` removes the name.
    pub after: Option<T>,
}

/// Makes all of the changes, or none.
fn replace<T: Clone + PartialEq>(
    values: &mut SortedMap<String, T>,
    changes: &[Replacement<T>],
) -> Result<(), Refused> {
    let is_timely = |change: &Replacement<T>| {
        let present = values.get(&change.name);
        present == change.before.as_ref() || present == change.after.as_ref()
    };
    if !changes.iter().all(is_timely) {
        return Err(Refused::Changed);
    }
    for Replacement { name, after, .. } in changes {
        match after {
            Some(value) => values.insert(name.clone(), value.clone()),
            None => values.remove(name),
        };
    }
    Ok(())
}

impl Proposal {
    /// The proposal of a node of ordinary weight to join.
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

/// Why a proposal changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refused {
    /// There is no such node.
    #[error("the node is not a member of the cluster")]
    NoSuchNode,
    /// At least one node has to hold the data.
    #[error("the node is the last active member")]
    LastNode,
    /// The store of a removed node has missed what happened since.
    #[error("the node was removed and can only rejoin with an empty data directory")]
    Removed,
    /// Another change came first.
    #[error("the user or library was modified concurrently")]
    Changed,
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

impl Map {
    /// The map of a cluster with a single node.
    pub fn alone(node: NodeId, address: Address, zone: String, quorum: Quorum) -> Self {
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
            moving: Moving::default(),
            removed: SortedSet::new(),
            users: SortedMap::new(),
            semantics: SEMANTICS,
            libraries: SortedMap::new(),
            replacements: Replacements::default(),
        }
    }

    /// The same first map of a cluster, in a mode.
    #[must_use]
    pub fn in_mode(self, mode: Mode) -> Self {
        let table = self.table.truncated(mode.range_count());
        Self {
            mode,
            table,
            ..self
        }
    }

    /// Applies a proposal. One that is repeated changes nothing and is no error.
    ///
    /// # Errors
    ///
    /// Says why nothing has changed.
    pub fn apply(&mut self, proposal: &Proposal) -> Result<(), Refused> {
        let before = self.clone();
        match proposal {
            Proposal::Found(newer) => self.catch_up_with(newer),
            Proposal::Join { node, .. } | Proposal::Replace { node, .. }
                if self.removed.contains(node) =>
            {
                return Err(Refused::Removed);
            }
            Proposal::Join { node, info } => self.insert(*node, info),
            Proposal::Replace { dead, node, info } => self.replace(*dead, Some((*node, info)))?,
            Proposal::Retire(dead) => self.replace(*dead, None)?,
            Proposal::ReplaceAfter(after_ms) => self.replacements.after_ms = *after_ms,
            Proposal::Drain(node) => {
                self.check_another_holds(*node)?;
                let member = self.members.get_mut(node).ok_or(Refused::NoSuchNode)?;
                member.state = State::Draining;
            }
            Proposal::Remove(node) => {
                self.check_another_holds(*node)?;
                self.members.remove(node).ok_or(Refused::NoSuchNode)?;
                self.removed.insert(*node);
            }
            Proposal::Semantics {
                semantics,
                known_by,
            } => {
                if !self.members.keys().all(|node| known_by.contains(node)) {
                    return Err(Refused::OlderMember);
                }
                self.semantics = self.semantics.max(*semantics);
            }
            Proposal::Quorum(quorum) => self.quorum = *quorum,
            Proposal::Moving(moving) => self.moving = *moving,
            Proposal::Users(changes) => replace(&mut self.users, changes)?,
            Proposal::Libraries(changes) => replace(&mut self.libraries, changes)?,
            Proposal::Prefer(node) => {
                if self.mode != Mode::Standalone || !self.holders(0).contains(node) {
                    return Err(Refused::NotVoter);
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

    /// Adds a member, or updates everything about it but its state.
    pub(super) fn insert(&mut self, node: NodeId, info: &MemberInfo) {
        let state = (self.members.get(&node)).map_or(State::Active, |member| member.state);
        let info = MemberInfo {
            state,
            ..info.clone()
        };
        self.members.insert(node, info);
    }

    /// Takes over a newer map. A node that either of the two has removed stays removed.
    fn catch_up_with(&mut self, newer: &Self) {
        let mut newer = newer.clone();
        newer.semantics = newer.semantics.max(self.semantics);
        newer.removed.extend(self.removed.iter().copied());
        newer
            .members
            .retain(|node, _| !newer.removed.contains(node));
        let mut members = newer.members.values();
        let has_holder = members.any(|member| member.state == State::Active);
        if newer.version > self.version && has_holder && newer.mode == self.mode {
            *self = newer;
        }
    }

    fn check_another_holds(&self, node: NodeId) -> Result<(), Refused> {
        let holds =
            |(&id, member): (&NodeId, &MemberInfo)| id != node && member.state == State::Active;
        let another = self.members.iter().any(holds);
        another.then_some(()).ok_or(Refused::LastNode)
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

    /// Whether a node is giving up what it holds.
    pub fn is_draining(&self, node: NodeId) -> bool {
        let member = self.members.get(&node);
        member.is_some_and(|member| member.state == State::Draining)
    }

    /// The nodes that should hold a range, the preferred leader first.
    pub fn holders(&self, range: RangeId) -> &[NodeId] {
        let mut rows = self.table.rows();
        rows.nth(range as usize).unwrap_or_default()
    }

    /// The nodes that should hold a range, which may be the meta range, and its quorums. Those after the first N
    /// are learners: in standalone mode, every active member has a replica.
    pub fn wanted(&self, range: RangeId) -> (Cow<'_, [NodeId]>, Quorum) {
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

    /// The members that take replicas, by id.
    pub fn active(&self) -> impl Iterator<Item = NodeId> {
        let members = self.members.iter();
        members.filter_map(|(&node, member)| (member.state == State::Active).then_some(node))
    }

    /// The nodes that should hold the meta range: one, three or five active ones, those with the lowest ids.
    pub fn meta_holders(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.active().collect();
        let most = nodes.len().min(META_MOST);
        nodes.truncate(if most.is_multiple_of(2) {
            most.max(2) - 1
        } else {
            most
        });
        nodes
    }

    /// The quorums of the meta range: a majority of its holders.
    pub fn meta_quorum(&self) -> Quorum {
        let n = self.meta_holders().len().max(1) as u8;
        let majority = n / 2 + 1;
        Quorum::new(n, majority, majority).unwrap_or(Quorum::ALONE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(nodes: u64) -> Map {
        let quorum = Quorum::new(3, 2, 2).unwrap();
        let mut map = Map::alone(NodeId(1), "1:6379".into(), "a".into(), quorum);
        for id in 2..=nodes {
            let join = Proposal::join(NodeId(id), format!("{id}:6379"), "a".into());
            map.apply(&join).unwrap();
        }
        map
    }

    #[test]
    fn each_node_that_joins_takes_its_share() {
        let held = |map: &Map, node| {
            map.table
                .rows()
                .filter(|row| row.contains(&NodeId(node)))
                .count()
        };
        assert_eq!(held(&map(2), 2), 256);
        assert_eq!(held(&map(4), 4), 192);
        assert!((153..=154).contains(&held(&map(5), 5)));
    }

    #[test]
    fn in_standalone_mode_a_join_adds_a_learner_and_moves_nothing() {
        let mut map = map(1).in_mode(Mode::Standalone);
        for (count, id) in (2..).zip([9, 0, 4, 7, 2]) {
            let before = map.holders(0).to_vec();
            let join = Proposal::join(NodeId(id), format!("{id}:6379"), "a".into());
            map.apply(&join).unwrap();
            assert!(map.holders(0).starts_with(&before), "{map:?}");
            assert_eq!(map.wanted(0).0.len(), count);
        }
        assert_eq!((map.table.range_count(), map.holders(0).len()), (1, 3));
        map.apply(&Proposal::Drain(NodeId(7))).unwrap();
        assert_eq!(*map.wanted(0).0, [1, 9, 0, 2, 4].map(NodeId));
        assert!(map.wanted(1).0.is_empty());
    }

    #[test]
    fn a_preferred_leader_outlasts_other_changes_whatever_the_weights() {
        let join = |id, weight| {
            let mut join = Proposal::join(NodeId(id), format!("{id}:6379"), "a".into());
            if let Proposal::Join { info, .. } = &mut join {
                info.weight = weight;
            }
            join
        };
        let mut standalone = map(1).in_mode(Mode::Standalone);
        for proposal in [
            join(2, 100),
            join(3, 1),
            Proposal::Prefer(NodeId(3)),
            join(4, 1),
        ] {
            standalone.apply(&proposal).unwrap();
        }
        assert_eq!(standalone.holders(0), [3, 1, 2].map(NodeId));
        let prefer = |map: &mut Map, id| map.apply(&Proposal::Prefer(NodeId(id)));
        assert_eq!(prefer(&mut standalone, 4), Err(Refused::NotVoter));
        assert_eq!(prefer(&mut map(3), 2), Err(Refused::NotVoter));
    }

    #[test]
    fn a_proposal_that_is_repeated_changes_nothing() {
        let mut map = map(3);
        let before = map.clone();
        map.apply(&Proposal::join(NodeId(2), "2:6379".into(), "a".into()))
            .unwrap();
        assert_eq!(map, before);
    }

    #[test]
    fn a_node_that_is_drained_is_to_hold_nothing() {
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
    fn a_late_request_to_join_undoes_nothing() {
        let mut map = map(4);
        map.apply(&Proposal::Drain(NodeId(3))).unwrap();
        let late = Proposal::join(NodeId(3), "3:6379".into(), "a".into());
        map.apply(&late).unwrap();
        assert_eq!(map.members[&NodeId(3)].state, State::Draining);
        map.apply(&Proposal::Remove(NodeId(3))).unwrap();
        assert_eq!(map.apply(&late), Err(Refused::Removed));
        assert!(!map.members.contains_key(&NodeId(3)));
    }

    #[test]
    fn of_two_changes_of_a_user_the_first_counts() {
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
        assert_eq!(map.apply(&change(None, Some("off"))), Err(Refused::Changed));
        map.apply(&change(Some("on"), None)).unwrap();
        assert!(map.users.is_empty());
    }

    #[test]
    fn changes_that_the_ring_has_lost_are_taken_from_a_map_that_is_newer() {
        let user = UserChange {
            name: "default".into(),
            before: None,
            after: Some("on #1".into()),
        };
        let mut newer = map(4);
        newer.apply(&Proposal::Users(vec![user])).unwrap();
        // The newer map does not know of this change.
        let mut older = map(3);
        older.apply(&Proposal::Remove(NodeId(3))).unwrap();
        let older_than_it = older.clone();
        assert!(newer.version == older.version + 1);
        older
            .apply(&Proposal::Found(Box::new(newer.clone())))
            .unwrap();
        assert_eq!(older.users["default"], "on #1");
        assert!(older.version > newer.version);
        let members: Vec<u64> = older.members.keys().map(|node| node.0).collect();
        assert_eq!(members, [1, 2, 4]);
        assert!(older.removed.contains(&NodeId(3)));
        // An older map changes nothing, nor does one that a founder proposes twice.
        let after = older.clone();
        for map in [older_than_it, map(1)] {
            older.apply(&Proposal::Found(Box::new(map))).unwrap();
            assert_eq!(older, after);
        }
    }

    #[test]
    fn semantics_rise_once_all_members_know_them_and_never_fall() {
        let raise = |semantics, nodes| Proposal::Semantics {
            semantics,
            known_by: (1..=nodes).map(NodeId).collect(),
        };
        let mut raised = map(3);
        assert_eq!(raised.apply(&raise(9, 2)), Err(Refused::OlderMember));
        for proposal in [raise(9, 3), raise(8, 3), Proposal::Found(Box::new(map(6)))] {
            raised.apply(&proposal).unwrap();
            assert_eq!(raised.semantics, 9);
        }
        assert_eq!(raised.members.len(), 6);
    }

    #[test]
    fn the_last_node_stays() {
        let mut map = map(1);
        assert_eq!(
            map.apply(&Proposal::Remove(NodeId(1))),
            Err(Refused::LastNode)
        );
        assert_eq!(
            map.apply(&Proposal::Drain(NodeId(1))),
            Err(Refused::LastNode)
        );
    }

    #[test]
    fn meta_is_held_by_an_odd_number() {
        let held = |nodes| map(nodes).meta_holders().len();
        assert_eq!([1, 2, 3, 4, 5, 8].map(held), [1, 1, 3, 3, 5, 5]);
        assert_eq!(map(5).meta_quorum(), Quorum::new(5, 3, 3).unwrap());
    }
}
