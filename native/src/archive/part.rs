//! Which cluster a node's directory is of, and what of the cluster it has: of many nodes each has a part.

use std::fs;
use std::path::Path;

use trilith::ring::meta::ClusterMap;
use trilith::ring::{ManifestNodes, NodeId};
use trilith::slot::RANGE_COUNT;

use crate::last_map;
use crate::operate::name_ranges;

/// Whose a directory is, as far as its files say. They are read without opening the store.
pub struct Origin {
    /// The node.
    pub node: Option<NodeId>,
    /// The last map of its cluster that it knew.
    pub map: Option<ClusterMap>,
}

impl Origin {
    /// Of a directory, which need not be a node's.
    pub fn of(directory: &Path) -> Self {
        let meta = fs::read(directory.join("META")).ok();
        let named = meta.and_then(|meta| ManifestNodes::decode(&meta).ok());
        Self {
            node: named.map(|named| named.node),
            map: last_map::read(directory),
        }
    }

    /// How many nodes its cluster had.
    pub fn nodes(&self) -> usize {
        self.map.as_ref().map_or(0, |map| map.members.len())
    }
}

/// What else can be done about a moment that a directory does not have whole: other nodes of its cluster may. Empty if
/// there are none.
pub fn other_ways(from: &Path) -> String {
    match Origin::of(from).nodes() {
        0 | 1 => String::new(),
        nodes => format!(
            "; this node belongs to a cluster of {nodes} nodes, so you can also pass every node's data directory \
             with its own --from, or restore only this node's complete ranges with --partial"
        ),
    }
}

/// What is to be said of a source that has not all ranges of its cluster; nothing if it has. `moment` is what was given
/// with --to.
pub fn warning(from: &Path, missing: &[u32], moment: Option<&str>) -> Option<String> {
    let nodes = Origin::of(from).nodes();
    if missing.is_empty() || nodes == 1 {
        return None;
    }
    let of_nodes = match nodes {
        0 => "of a multi-node cluster".to_owned(),
        nodes => format!("of a cluster of {nodes} nodes"),
    };
    let to = moment.map_or(String::new(), |moment| format!(" --to {moment}"));
    Some(format!(
        "Partial restore: {from} belongs to one node {of_nodes} and holds {held} of {RANGE_COUNT} ranges.\n\
         MISSING: all keys of {ranges}.\n\
         To restore the whole cluster, pass the data directories of all its nodes: trilith restore --from {from} \
         --from OTHER_DIR ...{to} --into NEW_DIR\n",
        from = from.display(),
        held = usize::from(RANGE_COUNT) - missing.len(),
        ranges = name_ranges(missing),
    ))
}
