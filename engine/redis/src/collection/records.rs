//! The nodes of collections as records of a store.

use bytes::Bytes;

use super::{NodeKey, Nodes};
use trilith_store::abort::Abort;
use trilith_store::ranges::{Lookups, Machine, Records};
use trilith_store::{Error, Runtime, Storage};

impl<S: Storage, R: Runtime, M: Machine> Nodes for Lookups<'_, S, R, M> {
    fn find(&self, key: NodeKey) -> Result<Option<Bytes>, Abort> {
        Ok(self.get(&key.internal_key())?.map(|(bytes, _)| bytes))
    }

    fn prefetch(&self, keys: &[NodeKey]) -> Result<(), Abort> {
        prefetch_nodes(self, keys, u64::MAX)
    }
}

/// [`Records::prefetch`] for nodes.
pub(crate) fn prefetch_nodes(
    records: &dyn Records,
    keys: &[NodeKey],
    max_bytes: u64,
) -> Result<(), Abort> {
    let mut keys = keys
        .iter()
        .map(|key| Bytes::copy_from_slice(&key.internal_key()));
    records.prefetch(&mut keys, max_bytes)
}

#[cold]
pub(super) fn missing(key: NodeKey) -> Abort {
    let detail = format!(
        "node {} of collection {} in range {} is missing",
        key.node, key.collection, key.home.range
    );
    Error::corrupt("reading a collection", detail).into()
}
