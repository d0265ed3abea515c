//! Nodes that are written on an overlay only, for readers that outlive it.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::ranges::WriteOp;

use super::State;
use crate::collection::{NodeKey, NodeWrites, Nodes};
use crate::command::build::STAMP_NODE;

/// See the module. `None` stands for a deleted node.
#[derive(Default)]
pub struct WrittenNodes(BTreeMap<NodeKey, Option<Bytes>>);

struct Layered<'a>(&'a WrittenNodes, &'a dyn Nodes);

impl WrittenNodes {
    /// The nodes `below`, with these over them.
    pub fn over<'a>(&'a self, below: &'a dyn Nodes) -> impl Nodes {
        Layered(self, below)
    }

    /// The writes, which must be of one value.
    pub fn into_writes(self) -> NodeWrites {
        self.0
            .into_iter()
            .map(|(key, bytes)| (key.node, bytes))
            .collect()
    }
}

/// Without the ids, which may differ from run to run.
impl Hash for WrittenNodes {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0
            .iter()
            .for_each(|(key, bytes)| (key.node, bytes).hash(hasher));
    }
}

impl Nodes for Layered<'_> {
    fn find(&self, key: NodeKey) -> Result<Option<Bytes>, Abort> {
        self.0
            .0
            .get(&key)
            .cloned()
            .map_or_else(|| self.1.find(key), Ok)
    }

    fn prefetch(&self, keys: &[NodeKey]) -> Result<(), Abort> {
        self.1.prefetch(keys)
    }
}

impl State<'_> {
    /// Those of the nodes written so far that `is_wanted` selects.
    pub(in crate::command) fn written_nodes(
        &self,
        is_wanted: impl Fn(NodeKey) -> bool,
    ) -> Result<WrittenNodes, Abort> {
        let mut nodes = BTreeMap::new();
        for (key, action) in self.changes.writes() {
            if let Some(key) =
                NodeKey::of(key).filter(|&key| key.node != STAMP_NODE && is_wanted(key))
            {
                self.meter.retain(96)?;
                nodes.insert(
                    key,
                    match action {
                        WriteOp::Put(bytes, _) => Some(bytes.clone()),
                        _ => None,
                    },
                );
            }
        }
        Ok(WrittenNodes(nodes))
    }
}
