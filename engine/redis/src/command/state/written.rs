//! Copies of the chunks written on an overlay, for readers that outlive it.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::ranges::WriteOp;

use super::State;
use crate::collection::{ChunkKey, ChunkWrites, Chunks};
use crate::command::incremental::build::STAMP_CHUNK;

/// The chunks written on an overlay. `None` marks a deleted chunk.
#[derive(Default)]
pub struct WrittenChunks(BTreeMap<ChunkKey, Option<Bytes>>);

struct Layered<'a>(&'a WrittenChunks, &'a dyn Chunks);

impl WrittenChunks {
    /// Returns a view of these chunks layered over `below`.
    pub fn over<'a>(&'a self, below: &'a dyn Chunks) -> impl Chunks {
        Layered(self, below)
    }

    /// Converts the chunks to writes. They must all belong to one value.
    pub fn into_writes(self) -> ChunkWrites {
        self.0
            .into_iter()
            .map(|(key, bytes)| (key.chunk, bytes))
            .collect()
    }
}

/// Omits the collection ids, which may differ between runs.
impl Hash for WrittenChunks {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0
            .iter()
            .for_each(|(key, bytes)| (key.chunk, bytes).hash(hasher));
    }
}

impl Chunks for Layered<'_> {
    fn find(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort> {
        self.0
            .0
            .get(&key)
            .cloned()
            .map_or_else(|| self.1.find(key), Ok)
    }

    fn prefetch(&self, keys: &[ChunkKey]) -> Result<(), Abort> {
        self.1.prefetch(keys)
    }
}

impl State<'_> {
    /// Returns the chunks written so far for which `filter` is true.
    pub(in crate::command) fn written_chunks(
        &self,
        filter: impl Fn(ChunkKey) -> bool,
    ) -> Result<WrittenChunks, Abort> {
        let mut chunks = BTreeMap::new();
        for (key, action) in self.changes.writes() {
            if let Some(key) =
                ChunkKey::parse(key).filter(|&key| key.chunk != STAMP_CHUNK && filter(key))
            {
                self.meter.retain(96)?;
                chunks.insert(
                    key,
                    match action {
                        WriteOp::Put(bytes, _) => Some(bytes.clone()),
                        _ => None,
                    },
                );
            }
        }
        Ok(WrittenChunks(chunks))
    }
}
