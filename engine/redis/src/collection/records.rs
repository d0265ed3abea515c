//! Reads the chunks of collections from the records of a store.

use bytes::Bytes;

use super::{ChunkKey, Chunks};
use trilith_store::abort::Abort;
use trilith_store::ranges::{Machine, RecordReader, Records};
use trilith_store::{Error, Runtime, Storage};

impl<S: Storage, R: Runtime, M: Machine> Chunks for RecordReader<'_, S, R, M> {
    fn find(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort> {
        Ok(self.get(&key.internal_key())?.map(|(bytes, _)| bytes))
    }

    fn prefetch(&self, keys: &[ChunkKey]) -> Result<(), Abort> {
        prefetch_chunks(self, keys, u64::MAX)
    }
}

/// [`Records::prefetch`] for chunks.
pub(crate) fn prefetch_chunks(
    records: &dyn Records,
    keys: &[ChunkKey],
    max_bytes: u64,
) -> Result<(), Abort> {
    let encode = |key: &ChunkKey| Bytes::copy_from_slice(&key.internal_key());
    records.prefetch(&mut keys.iter().map(encode), max_bytes)
}

#[cold]
pub(super) fn missing_chunk(key: ChunkKey) -> Abort {
    let detail = format!(
        "chunk {} of collection {} in range {} is missing",
        key.chunk, key.collection, key.namespace.range
    );
    Error::corrupt("reading a collection", detail).into()
}
