//! Reads the cluster's members directly from a manifest, so that this works even if the store cannot be opened.

use crate::ring::ids::NodeId;
use crate::ring::membership::Configuration;
use trilith_store::Result;
use trilith_store::ranges::read_manifest;
use trilith_store::sorted::SortedSet;

/// The node ids recorded in a store's manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestNodes {
    /// The store's own node.
    pub node: NodeId,
    /// All nodes with replicas of the store's ranges, according to the flushed configurations. The WAL may have newer ones.
    pub members: SortedSet<NodeId>,
}

impl ManifestNodes {
    /// Extracts the node ids from the encoded manifest `meta`.
    ///
    /// # Errors
    /// `Corrupt` or `Newer` if the manifest cannot be decoded.
    pub fn decode(meta: &[u8]) -> Result<Self> {
        let (store_id, ranges) = read_manifest(meta)?;
        let mut members = SortedSet::new();
        for range in ranges.iter().filter(|range| !range.destroyed) {
            let configuration = Configuration::decode(&range.config.1)?;
            members.extend(configuration.members().iter().map(|member| member.node));
        }
        Ok(Self {
            node: node_id_of_store(store_id),
            members,
        })
    }
}

/// Derives a node's id from its store's id.
pub(super) fn node_id_of_store(store_id: u128) -> NodeId {
    NodeId(((store_id >> 64) as u64 ^ store_id as u64).max(1))
}
