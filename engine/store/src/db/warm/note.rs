//! Records the keys in use.

use std::sync::atomic::Ordering::Relaxed;

use super::Task;
use super::format::{self, KeysWriter};
use super::gather::{Gathered, Limits, Slice};
use crate::archive::draft_of;
use crate::db::MIN_FREE_BYTES;
use crate::storage::Durability;
use crate::{Result, Runtime, Storage, Writer};

/// Keys that are written before the task yields.
const KEYS_AT_ONCE: usize = 1024;
/// Bytes that go to the file at a time.
const WRITE_BYTES: usize = 256 << 10;

impl<S: Storage, R: Runtime> Task<S, R> {
    /// Records the keys in use, if they differ from those recorded last. Where there is no room, or no time left, the
    /// older file stays.
    pub(super) async fn note_hot_keys(&self) -> Result<()> {
        let Some(gathered) = self.gather_hot_keys().await else {
            return Ok(());
        };
        if *self.warm.noted.lock() == Some(gathered.fingerprint) {
            return Ok(());
        }
        let room = self.context.storage.room().await?;
        if room.is_some_and(|room| room < gathered.file_bytes() + MIN_FREE_BYTES) {
            tracing::debug!(?room, "not enough space to save the hot-key list");
            return Ok(());
        }
        let draft = draft_of(format::NAME);
        match self.write_hot_keys(&gathered).await {
            Ok(true) => {
                self.context
                    .storage
                    .replace(draft, format::object())
                    .await?
            }
            outcome => {
                let removed = self.context.storage.remove(vec![draft]).await;
                return outcome.and(removed);
            }
        }
        *self.warm.noted.lock() = Some(gathered.fingerprint);
        self.warm.keys_noted.store(gathered.len() as u64, Relaxed);
        Ok(())
    }

    /// `None` if there is no time for it.
    async fn gather_hot_keys(&self) -> Option<Gathered> {
        let limits = Limits::of(self.tree.memory(), self.context.options.memory_bytes);
        let now_ms = self.context.runtime.wall_ms();
        let mut gathered = Gathered::default();
        let mut slice = Slice::default();
        let mut from = Some(0);
        while let Some(bucket) = from.filter(|_| !gathered.is_full(limits)) {
            if !self.may_go_on_noting() {
                return None;
            }
            from = self.tree.memory().hot_keys(bucket, |hot| {
                if hot.deadline_ms == 0 || hot.deadline_ms > now_ms {
                    slice.take(hot);
                }
            });
            gathered.take(&mut slice, limits);
            self.context.runtime.breathe().await;
        }
        gathered.end_run();
        Some(gathered)
    }

    /// Writes the draft of the file. False if there is no time for it.
    async fn write_hot_keys(&self, gathered: &Gathered) -> Result<bool> {
        let mut writer = self.context.storage.create(draft_of(format::NAME)).await?;
        let mut out = Vec::new();
        let mut file = KeysWriter::begin(&mut out);
        for (written, key) in gathered.keys().enumerate() {
            file.add(key, &mut out);
            if (written + 1).is_multiple_of(KEYS_AT_ONCE) {
                if !self.may_go_on_noting() {
                    return Ok(false);
                }
                self.context.runtime.breathe().await;
            }
            if out.len() >= WRITE_BYTES {
                let end = writer.append(&out)?;
                writer.settle(end, Durability::Written).await?;
                out.clear();
            }
        }
        file.finish(&mut out);
        let end = writer.append(&out)?;
        // It is not synced: if a power loss damages it, its checksums fail.
        writer.settle(end, Durability::Written).await?;
        Ok(true)
    }
}
