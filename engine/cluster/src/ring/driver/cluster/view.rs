//! The view of the cluster that a node uses to route clients and reports to operators.

use crate::ring::health::Condition;
use crate::ring::ids::NodeId;
use crate::ring::meta::ClusterMap;
use crate::ring::mux::MoveProgress;
use trilith_store::sorted::{SortedMap, SortedSet};

/// An immutable snapshot of a node's cluster state.
#[derive(Clone, Debug)]
pub struct View {
    /// This node's ID.
    pub me: NodeId,
    /// The newest cluster map; `None` until the first one arrives.
    pub map: Option<ClusterMap>,
    /// The node that clients should contact for each range: its leader if known, otherwise its first reachable replica in
    /// the cluster map. Empty without a map.
    pub routes: Vec<NodeId>,
    /// For each range, whether its route is a known leader. Clients are redirected only to known leaders, because two
    /// nodes that guess the leader could redirect a client back and forth.
    pub has_leader: Vec<bool>,
    /// Members that are disconnected, or silent for two election timeouts plus any extension. Includes this node if it has
    /// failed.
    pub unreachable: SortedSet<NodeId>,
    /// The conditions that this node and the reachable members have reported. Members of older versions report none.
    pub conditions: SortedMap<NodeId, Condition>,
    /// Members that have failed repeatedly and may not regain leadership yet.
    pub on_probation: Vec<NodeId>,
    /// The progress of this node's ranges towards the placement in the cluster map.
    pub progress: MoveProgress,
}

impl View {
    /// Creates the view of a node that has no cluster map yet.
    pub(super) fn empty(me: NodeId) -> Self {
        Self {
            me,
            map: None,
            routes: Vec::new(),
            has_leader: Vec::new(),
            unreachable: SortedSet::new(),
            conditions: SortedMap::new(),
            on_probation: Vec::new(),
            progress: MoveProgress::default(),
        }
    }

    /// Whether this node is the whole cluster. Only then can a write span ranges.
    #[inline]
    pub(crate) fn is_single_node(&self) -> bool {
        (self.map.as_ref()).is_some_and(|map| map.members.len() == 1)
    }
}
