//! The nodes that a store's manifest names, found without opening the store, as it may not open.

use crate::ring::ids::NodeId;
use crate::ring::membership::Configuration;
use trilith_store::Result;
use trilith_store::ranges::read_manifest;
use trilith_store::sorted::SortedSet;

/// The nodes that a store's manifest names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    /// The store's own node.
    pub node: NodeId,
    /// All nodes that hold replicas of its ranges, by the configurations of its tables: the log may have newer ones.
    pub members: SortedSet<NodeId>,
}

impl Named {
    /// The nodes that the manifest `meta` names.
    ///
    /// # Errors
    /// `Corrupt` and `Newer`.
    pub fn by(meta: &[u8]) -> Result<Self> {
        let (store_id, ranges) = read_manifest(meta)?;
        let mut members = SortedSet::new();
        for range in ranges.iter().filter(|range| !range.destroyed) {
            let configuration = Configuration::decode(&range.config.1)?;
            members.extend(configuration.members().iter().map(|member| member.node));
        }
        Ok(Self {
            node: node_of(store_id),
            members,
        })
    }
}

/// The id of a store's node.
pub(super) fn node_of(store_id: u128) -> NodeId {
    NodeId(((store_id >> 64) as u64 ^ store_id as u64).max(1))
}
