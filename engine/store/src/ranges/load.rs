//! Writes the first records of a new store straight to its last level.

use bytes::Bytes;

use super::{Machine, RangeDb};
use crate::db::Meta;
use crate::db::tree::Outputs;
use crate::lsm::levels::LAST;
use crate::record::{Kind, Record};
use crate::{Result, Runtime, Storage};

/// The tables of an initial load. No reader or writer may have used their keys, and the caller has to log their counts.
pub struct Load<S: Storage, R: Runtime, M: Machine> {
    db: RangeDb<S, R, M>,
    outputs: Outputs<S, R>,
    table_bytes: u64,
    /// The size of the separated values of the open table.
    values_bytes: u64,
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Begins an initial load.
    pub fn load(&self) -> Load<S, R, M> {
        Load {
            db: self.clone(),
            outputs: self.covering(&[], 0),
            table_bytes: self.core.context.compaction_options().table_bytes,
            values_bytes: 0,
        }
    }
}

impl<S: Storage, R: Runtime, M: Machine> Load<S, R, M> {
    /// Adds a record whose key is above all earlier ones.
    ///
    /// # Errors
    /// Those of storage.
    #[inline]
    pub async fn add(&mut self, key: &[u8], value: &[u8], meta: Meta) -> Result<()> {
        let record = Record {
            key,
            seq: 0,
            kind: Kind::Put(meta.of),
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
        Box::pin(
            self.outputs
                .add_large(record, Bytes::copy_from_slice(value), is_full),
        )
        .await
    }

    /// Adds the tables to the store.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn commit(self) -> Result<()> {
        let (core, mut edit) = (&self.db.core, self.outputs.finish(Ok(())).await?);
        edit.add.iter_mut().for_each(|(level, _)| *level = LAST);
        let opened = core.tree.open_added(&edit).await?;
        drop(
            core.edit_manifest()
                .await
                .commit_tables(&edit, opened, &[])
                .await?,
        );
        core.tree.tables_changed();
        Ok(())
    }
}
