//! Bulk-loads the initial records of a new store directly into its last level.

use bytes::Bytes;

use super::{Machine, RangeDb};
use crate::db::Meta;
use crate::db::tree::OutputWriter;
use crate::lsm::levels::LAST_LEVEL;
use crate::record::{Kind, Record};
use crate::{Result, Runtime, Storage};

/// The SSTables of an initial load. No reader or writer may have accessed their keys, and the caller must log their key
/// counts.
pub struct InitialLoad<S: Storage, R: Runtime, M: Machine> {
    db: RangeDb<S, R, M>,
    outputs: OutputWriter<S, R>,
    table_bytes: u64,
    /// The size of the open SSTable's separated values.
    values_bytes: u64,
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Begins an initial load.
    pub fn begin_initial_load(&self) -> InitialLoad<S, R, M> {
        InitialLoad {
            db: self.clone(),
            outputs: self.ingest_outputs(&[], 0),
            table_bytes: self.core.context.compaction_options().table_bytes,
            values_bytes: 0,
        }
    }
}

impl<S: Storage, R: Runtime, M: Machine> InitialLoad<S, R, M> {
    /// Adds a record. Keys must be strictly ascending.
    ///
    /// # Errors
    /// Storage errors.
    #[inline]
    pub async fn add(&mut self, key: &[u8], value: &[u8], meta: Meta) -> Result<()> {
        let record = Record {
            key,
            seq: 0,
            kind: Kind::Put(meta.value_type),
            deadline_ms: meta.deadline_ms,
            value,
        };
        let is_full = self.outputs.table_bytes() + self.values_bytes >= self.table_bytes;
        if is_full {
            self.values_bytes = 0;
        }
        if value.len() < self.db.core.context.options.large_value_bytes {
            return self.outputs.add(record, is_full).await;
        }
        self.values_bytes += value.len() as u64;
        let value = Bytes::copy_from_slice(value);
        Box::pin(self.outputs.add_large(record, value, is_full)).await
    }

    /// Adds the SSTables to the store.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn commit(self) -> Result<()> {
        let (core, mut edit) = (&self.db.core, self.outputs.finish(Ok(())).await?);
        for (level, _) in &mut edit.add {
            *level = LAST_LEVEL;
        }
        let opened = core.tree.open_added(&edit).await?;
        let manifest = core.edit_manifest().await;
        drop(manifest.commit_tables(&edit, opened, &[]).await?);
        core.tree.on_tables_changed();
        Ok(())
    }
}
