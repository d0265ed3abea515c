//! The cluster map: members, zones, placement and settings.

use std::borrow::Cow;
use std::str::FromStr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::replacement::Replacements;
use crate::ring::ids::{META, NodeId, RangeId};
use crate::ring::placement::{State, Table};
use crate::ring::quorum::Quorum;
use trilith_redis::Mode;
use trilith_redis::command::SEMANTICS;
use trilith_store::sorted::{SortedMap, SortedSet};

const MAX_META_REPLICAS: usize = 5;

/// The semantics version of a cluster map that records none. It supports only strings in database 0.
pub const OLDEST_SEMANTICS: u8 = 2;

/// A node's address, as configured by the operator.
pub type Address = String;

/// The cluster-wide metadata that is distributed to every node.
///
/// ```
/// use trilith_cluster::ring::meta::{ClusterMap, Proposal};
/// use trilith_cluster::ring::{NodeId, Quorum};
/// let mut map = ClusterMap::single_node(NodeId(1), "a:6379".into(), "here".into(), Quorum::new(3, 2, 2)?);
/// for id in [2, 3] {
///     let join = Proposal::join(NodeId(id), format!("{id}:6379"), "here".into());
///     map.apply(&join).expect("a new node may join");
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
    pub rebalancing: MoveSettings,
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
    /// How the leaders of data ranges confirm strong reads.
    pub reads: ReadMode,
}

/// The way in which a leader rules out a newer leader before it serves a strong read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReadMode {
    /// A quorum confirms the leader after the read has arrived. This costs a round trip, and does not depend on clocks.
    #[default]
    Quorum,
    /// The leader relies on its followers' recent promises not to vote. This assumes bounded clock drift.
    Lease,
}

impl ReadMode {
    /// The mode's name in commands and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Quorum => "quorum",
            Self::Lease => "lease",
        }
    }
}

impl FromStr for ReadMode {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let is_named = |mode: &Self| name.eq_ignore_ascii_case(mode.name());
        let found = [Self::Quorum, Self::Lease].into_iter().find(is_named);
        found.ok_or("expected quorum or lease")
    }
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

impl MemberInfo {
    /// Creates the record of an active member with the default weight.
    pub(super) fn new(address: Address, zone: String) -> Self {
        Self {
            address,
            zone,
            weight: 1,
            state: State::Active,
        }
    }
}

/// Limits on moving replicas between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveSettings {
    /// No new move starts while this is set.
    pub paused: bool,
    /// The maximum rate at which a node sends data to new replicas.
    pub bytes_per_second: u64,
    /// The maximum number of ranges that a node moves concurrently.
    #[serde(rename = "at_once")]
    pub max_concurrent: u16,
}

impl Default for MoveSettings {
    fn default() -> Self {
        Self {
            paused: false,
            bytes_per_second: 64 << 20,
            max_concurrent: 4,
        }
    }
}

impl ClusterMap {
    /// Creates the map of a single-node cluster.
    pub fn single_node(node: NodeId, address: Address, zone: String, quorum: Quorum) -> Self {
        Self {
            version: 1,
            mode: Mode::Cluster,
            members: SortedMap::from([(node, MemberInfo::new(address, zone))]),
            table: Table::new_single(node),
            quorum,
            rebalancing: MoveSettings::default(),
            removed: SortedSet::new(),
            users: SortedMap::new(),
            semantics: SEMANTICS,
            libraries: SortedMap::new(),
            replacements: Replacements::default(),
            reads: ReadMode::default(),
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

    /// Whether a node is being drained.
    pub fn is_draining(&self, node: NodeId) -> bool {
        let member = self.members.get(&node);
        member.is_some_and(|member| member.state == State::Draining)
    }

    /// The nodes that should hold a range, the preferred leader first.
    pub fn holders(&self, range: RangeId) -> &[NodeId] {
        self.table.row(range).unwrap_or_default()
    }

    /// Returns the target nodes and the quorums of a range, which may be the meta range. Nodes after the first N are
    /// learners: in standalone mode, every active member has a replica.
    pub fn target_placement(&self, range: RangeId) -> (Cow<'_, [NodeId]>, Quorum) {
        if range == META {
            return (self.meta_replica_nodes().into(), self.meta_quorum());
        }
        let holders = self.holders(range);
        if self.mode == Mode::Cluster || holders.is_empty() {
            return (holders.into(), self.quorum);
        }
        let learners = self.active().filter(|node| !holders.contains(node));
        let nodes = holders.iter().copied().chain(learners);
        (nodes.collect(), self.quorum)
    }

    /// The active members, in order of id.
    pub fn active(&self) -> impl Iterator<Item = NodeId> {
        let members = self.members.iter();
        members.filter_map(|(&node, member)| (member.state == State::Active).then_some(node))
    }

    /// The nodes that should hold the meta range: the one, three or five active members with the lowest ids.
    pub fn meta_replica_nodes(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.active().collect();
        let count = nodes.len().min(MAX_META_REPLICAS);
        let odd_count = count.saturating_sub(1) | 1;
        nodes.truncate(odd_count);
        nodes
    }

    /// The quorums of the meta range: a majority of its replicas.
    pub fn meta_quorum(&self) -> Quorum {
        let n = self.meta_replica_nodes().len().max(1) as u8;
        let majority = n / 2 + 1;
        Quorum::new(n, majority, majority).unwrap_or(Quorum::SINGLE)
    }
}
