//! Checkpoints: consistent copies of a live store.

use super::Db;
use super::layer::Layer;
use crate::storage::Durability;
use crate::{Object, Result, Runtime, Storage};

impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    /// Creates a consistent copy of the store at `to`, without blocking writes.
    ///
    /// The checkpoint contains every write acknowledged before the call, and opens like any other store. SSTables are
    /// hard-linked if the storage supports it, and copied otherwise.
    ///
    /// # Errors
    /// `Invalid` if the destination is not empty, or the storage's error.
    pub async fn checkpoint(&self, to: S::Place) -> Result<()> {
        let (core, tree) = (self.core(), &self.core().tree);
        let files = tree.keep_files();
        core.wal.await_copyable().await?;
        let (mut manifest, segments, durable) = {
            let manifest = tree.edit_manifest().await;
            let wal = core.wal.lock();
            let durable = wal.durable();
            let segments = wal.segments_upto(durable.position);
            (manifest.clone(), segments, durable)
        };
        core.try_await_durable(durable, Durability::Written).await?;
        let mut objects = Vec::new();
        for (segment, end) in &segments {
            if segment.start < durable.position || segments.len() == 1 {
                let bytes = end.saturating_sub(segment.start);
                objects.push((Object::Segment(segment.id), bytes));
            }
        }
        let tables = manifest.levels.all();
        objects.extend(tables.map(|(_, meta)| (Object::Table(meta.id), meta.bytes)));
        let view = tree.view();
        for &id in manifest.levels.values().keys() {
            let bytes = match view.values.get(&id) {
                Some(values) => values.file_bytes(),
                None => tree.open_values(id).await?.file_bytes(),
            };
            objects.push((Object::Table(id), bytes));
        }
        // The checkpoint's WAL ends at the current durable position, and not with a clean shutdown.
        manifest.clean_shutdown = false;
        manifest.staged.clear();
        let storage = &core.context.storage;
        let copied = storage.checkpoint(to, objects, manifest.encode()).await;
        drop(files);
        tree.remove(Vec::new()).await?;
        copied
    }
}
