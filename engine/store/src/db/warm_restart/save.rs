//! Saves the list of hot keys.

use std::sync::atomic::Ordering::Relaxed;

use super::WarmRestartTask;
use super::collect::{HotKeySet, KeyBatch, Limits};
use super::format::{self, KeysWriter};
use crate::db::MIN_FREE_BYTES;
use crate::storage::Durability;
use crate::{Result, Runtime, Storage, Writer};

const KEYS_PER_YIELD: usize = 1024;
const WRITE_BUFFER_BYTES: usize = 256 << 10;

impl<S: Storage, R: Runtime> WarmRestartTask<S, R> {
    /// Saves the hot keys if they differ from the last saved list. Keeps the older file if space or time runs out.
    pub(super) async fn save_hot_keys(&self) -> Result<()> {
        let Some(hot_keys) = self.collect_hot_keys().await else {
            return Ok(());
        };
        if *self.state.saved_fingerprint.lock() == Some(hot_keys.fingerprint) {
            return Ok(());
        }
        let storage = &self.context.storage;
        let free = storage.room().await?;
        if free.is_some_and(|free| free < hot_keys.file_bytes() + MIN_FREE_BYTES) {
            tracing::debug!(room = ?free, "not enough space to save the hot-key list");
            return Ok(());
        }
        match self.write_hot_keys(&hot_keys).await {
            Ok(true) => {
                storage
                    .replace(format::temp_object(), format::object())
                    .await?
            }
            outcome => {
                let removed = storage.remove(vec![format::temp_object()]).await;
                return outcome.and(removed);
            }
        }
        *self.state.saved_fingerprint.lock() = Some(hot_keys.fingerprint);
        self.state.keys_saved.store(hot_keys.len() as u64, Relaxed);
        Ok(())
    }

    /// Collects the hot keys. Returns `None` if shutdown interrupts it.
    async fn collect_hot_keys(&self) -> Option<HotKeySet> {
        let limits = Limits::new(self.tree.memory(), self.context.options.memory_bytes);
        let now_ms = self.context.runtime.wall_ms();
        let mut hot_keys = HotKeySet::default();
        let mut batch = KeyBatch::default();
        let mut next_bucket = Some(0);
        while let Some(bucket) = next_bucket.filter(|_| !hot_keys.is_full(limits)) {
            if !self.may_continue_saving() {
                return None;
            }
            next_bucket = self.tree.memory().hot_keys(bucket, |hot_key| {
                if hot_key.deadline_ms == 0 || hot_key.deadline_ms > now_ms {
                    batch.push(hot_key);
                }
            });
            hot_keys.add_batch(&mut batch, limits);
            self.context.runtime.breathe().await;
        }
        hot_keys.end_run();
        Some(hot_keys)
    }

    /// Writes the keys to a temporary file. Returns `false` if shutdown interrupts it.
    async fn write_hot_keys(&self, hot_keys: &HotKeySet) -> Result<bool> {
        let mut writer = self.context.storage.create(format::temp_object()).await?;
        let mut out = Vec::new();
        let mut file = KeysWriter::begin(&mut out);
        for (written, key) in hot_keys.keys().enumerate() {
            file.add(key, &mut out);
            if (written + 1).is_multiple_of(KEYS_PER_YIELD) {
                if !self.may_continue_saving() {
                    return Ok(false);
                }
                self.context.runtime.breathe().await;
            }
            if out.len() >= WRITE_BUFFER_BYTES {
                let end = writer.append(&out)?;
                writer.settle(end, Durability::Written).await?;
                out.clear();
            }
        }
        file.finish(&mut out);
        let end = writer.append(&out)?;
        // No sync is needed: the checksums detect corruption from a power loss.
        writer.settle(end, Durability::Written).await?;
        Ok(true)
    }
}
