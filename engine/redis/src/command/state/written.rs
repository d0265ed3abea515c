//! Copies of the chunks written on an overlay, for readers that outlive it.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::ranges::WriteOp;

use super::State;
use crate::collection::{ChunkKey, ChunkWrites, Chunks};
use crate::command::incremental::build::BUILD_PROGRESS_CHUNK;

/// The chunks written on an overlay. `None` marks a deleted chunk.
#[derive(Default)]
pub struct WrittenChunks(BTreeMap<ChunkKey, Option<Bytes>>);

struct LayeredChunks<'a> {
    written: &'a WrittenChunks,
    below: &'a dyn Chunks,
}

impl WrittenChunks {
    /// Returns a view of these chunks layered over `below`.
    pub fn over<'a>(&'a self, below: &'a dyn Chunks) -> impl Chunks {
        let written = self;
        LayeredChunks { written, below }
    }

    /// Converts the chunks to writes. They must all belong to one value.
    pub fn into_writes(self) -> ChunkWrites {
        let chunks = self.0.into_iter();
        chunks.map(|(key, bytes)| (key.chunk, bytes)).collect()
    }
}

/// Omits the collection ids, which may differ between runs.
impl Hash for WrittenChunks {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        for (key, bytes) in &self.0 {
            (key.chunk, bytes).hash(hasher);
        }
    }
}

impl Chunks for LayeredChunks<'_> {
    fn find(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort> {
        let written = self.written.0.get(&key).cloned();
        written.map_or_else(|| self.below.find(key), Ok)
    }

    fn prefetch(&self, keys: &[ChunkKey]) -> Result<(), Abort> {
        self.below.prefetch(keys)
    }
}

impl State<'_> {
    /// Returns the chunks written so far for which `filter` is true.
    pub(in crate::command) fn written_chunks(
        &self,
        filter: impl Fn(ChunkKey) -> bool,
    ) -> Result<WrittenChunks, Abort> {
        let mut chunks = BTreeMap::new();
        for (key, op) in self.changes.writes() {
            if let Some(key) =
                ChunkKey::parse(key).filter(|&key| key.chunk != BUILD_PROGRESS_CHUNK && filter(key))
            {
                self.meter.retain(96)?;
                let bytes = match op {
                    WriteOp::Put(bytes, _) => Some(bytes.clone()),
                    _ => None,
                };
                chunks.insert(key, bytes);
            }
        }
        Ok(WrittenChunks(chunks))
    }
}
