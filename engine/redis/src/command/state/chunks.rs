//! Reads the chunks of collections through a command's state.

use bytes::Bytes;

use super::State;
use crate::collection::{ChunkKey, Chunks};
use trilith_store::abort::Abort;
use trilith_store::record::hash_key;

impl Chunks for State<'_> {
    fn find(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort> {
        Ok(self.record(&key.internal_key())?.map(|(bytes, _)| bytes))
    }

    fn prefetch(&self, keys: &[ChunkKey]) -> Result<(), Abort> {
        if keys.len() > 1 {
            self.hint(keys);
        }
        crate::collection::prefetch_chunks(self.records, keys, self.meter.limit())
    }

    fn find_transient(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort> {
        let record = self.transient_record(&key.internal_key())?;
        Ok(record.map(|(bytes, _)| bytes))
    }

    fn prefetch_transient(&self, keys: &[ChunkKey]) -> Result<(), Abort> {
        crate::collection::prefetch_chunks(self.records, keys, u64::MAX)
    }

    fn hint(&self, keys: &[ChunkKey]) {
        let mut hashes = keys.iter().map(|key| hash_key(&key.internal_key()));
        self.records.prefetch_hashes(&mut hashes);
    }

    fn charge(&self, bytes: u64) -> Result<(), Abort> {
        self.meter.charge(bytes)
    }
}
