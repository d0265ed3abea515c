//! What a node reports of the cluster, to clients that look for a key and to operators.

use crate::ring::health::Condition;
use crate::ring::ids::NodeId;
use crate::ring::meta::Map;
use crate::ring::node::Progress;
use trilith_store::sorted::{SortedMap, SortedSet};

/// What a node knows of the cluster at one moment.
#[derive(Clone, Debug)]
pub struct View {
    /// The node.
    pub me: NodeId,
    /// The newest map; `None` before the first is known.
    pub map: Option<Map>,
    /// For each range the node that clients should ask: its leader, if known, otherwise the first holder in the map
    /// that is not silent. Empty without a map.
    pub routes: Vec<NodeId>,
    /// For each range whether that node is known to be its leader. Clients are redirected to no other: two nodes that
    /// only guess might name each other.
    pub led: Vec<bool>,
    /// Members that were not heard from for longer than an election takes.
    pub silent: SortedSet<NodeId>,
    /// The conditions that this node and the reachable members have reported. Members of older versions report none.
    pub conditions: SortedMap<NodeId, Condition>,
    /// Members that have failed repeatedly, and do not get their ranges back yet.
    pub on_probation: Vec<NodeId>,
    /// How far this node's ranges are from where the map wants them.
    pub progress: Progress,
}

impl View {
    /// The view of a node that knows nothing yet.
    pub(super) fn unknown(me: NodeId) -> Self {
        Self {
            me,
            map: None,
            routes: Vec::new(),
            led: Vec::new(),
            silent: SortedSet::new(),
            conditions: SortedMap::new(),
            on_probation: Vec::new(),
            progress: Progress::default(),
        }
    }

    /// Whether this node is the whole cluster. Only then can a write span ranges.
    #[inline]
    pub(crate) fn is_single_node(&self) -> bool {
        (self.map.as_ref()).is_some_and(|map| map.members.len() == 1)
    }
}
