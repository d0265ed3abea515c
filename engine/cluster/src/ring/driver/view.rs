//! What a node reports of the cluster: to clients that look for a key, and to operators.

use serde::{Deserialize, Serialize};

use crate::ring::ids::{NodeId, RangeId};
use crate::ring::meta::Map;
use crate::ring::node::Progress;
use trilith_redis::command::Author;
use trilith_store::sorted::SortedSet;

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
    /// How far this node's ranges are from where the map wants them.
    pub progress: Progress,
}

/// A replica on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeStatus {
    /// The range.
    pub range: RangeId,
    /// `master`, `voter`, `learner`, `candidate` or `void`.
    pub role: String,
    /// Its leader, as far as this replica knows.
    pub leader: Option<NodeId>,
    /// The term.
    pub term: u64,
    /// The index of the last entry in the log.
    pub last: u64,
    /// The index up to which entries are known to be committed.
    pub commit: u64,
    /// The index up to which entries are applied.
    pub applied: u64,
    /// The nodes that vote, the preferred leader first.
    pub voters: Vec<NodeId>,
    /// The nodes that learn.
    pub learners: Vec<NodeId>,
    /// How many replicas the range should have.
    pub n: u8,
    /// Replicas that store a write before it is acknowledged.
    pub w: u8,
    /// Replicas that a read asks.
    pub r: u8,
    /// Writes that this node has taken for it since it started.
    pub writes: u64,
    /// Reads that this node has taken for it since it started.
    pub reads: u64,
}

/// How many replicas have to answer a request, where that is more than the cluster's setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Consistency {
    /// Replicas that store a write; 0 for the setting.
    pub w: u8,
    /// Replicas that a read asks; 0 for the setting.
    pub r: u8,
    /// Reads are answered at once, however old the state is.
    pub weak: bool,
    /// The caller takes a [`Reply::Long`](trilith_redis::command::Reply::Long), and a `Reply::Encoded`.
    pub streams: bool,
    /// The author that watchers see in the events of its writes.
    pub author: Option<Author>,
}

impl Consistency {
    /// The same with linearizable reads, whatever the cluster's quorums are.
    #[must_use]
    pub fn strong(self) -> Self {
        Self {
            r: self.r.max(1),
            weak: false,
            ..self
        }
    }
}
