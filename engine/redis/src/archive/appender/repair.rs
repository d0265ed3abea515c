//! Restores the AOF files to a known state after an error or a stall, and records the gap in them.

use super::Appender;
use crate::archive::aof::{MissingChanges, checksum, encode, names};
use trilith_store::storage::{Durability, Writer as _};
use trilith_store::{Error, Result, Storage};

/// A closed file that must still be truncated to `valid_len` and get a gap annotation for `gap_s`.
pub(super) struct UnfinalisedFile {
    name: String,
    valid_len: u64,
    gap_s: u64,
}

impl<S: Storage> Appender<S> {
    /// Closes the current file, possibly after an error: truncates any incomplete write, and records a gap from `gap_s`. A
    /// file that is not in the manifest yet is removed instead.
    pub async fn close(&mut self, gap_s: u64) {
        let Some(current) = self.current.take() else {
            return;
        };
        // Removing an unlisted file loses its commands, so a preceding gap in some ranges becomes a gap in all ranges.
        if let Some(gap) = &self.gap_before_base
            && gap.ranges.is_some()
            && let Some(last) = self.manifest.incrementals.last()
            && let Some(&valid_len) = self.sizes.get(&last.name)
        {
            self.unfinalised = Some(UnfinalisedFile {
                name: last.name.clone(),
                valid_len,
                gap_s: gap.since_s,
            });
        }
        let gap = MissingChanges {
            since_s: gap_s,
            ranges: None,
        };
        self.gap_before_base = MissingChanges::merge(self.gap_before_base.take(), Some(gap));
        let object = names::in_directory(&current.file.name);
        if current.is_unlisted {
            drop(current);
            if self.restore_manifest().await.is_ok()
                && !self.storage.is_stalled()
                && let Err(error) = self.storage.remove(vec![object]).await
            {
                tracing::warn!(%error, "cannot remove unused AOF file");
            }
        } else {
            let (name, valid_len) = (current.file.name, current.valid_len);
            self.sizes.insert(name.clone(), valid_len);
            self.unfinalised = Some(UnfinalisedFile {
                name,
                valid_len,
                gap_s,
            });
        }
        self.finalise_file().await;
    }

    /// Truncates the unfinalised file, if any, and appends its gap annotation. After an error, the next call retries.
    pub async fn finalise_file(&mut self) {
        let Some(file) = self.unfinalised.take() else {
            return;
        };
        let restored = self.restore_manifest().await;
        self.annotations.clear();
        encode::gap(&mut self.annotations, file.gap_s);
        checksum::append(&mut self.annotations, b"");
        let object = names::in_directory(&file.name);
        let finalised = async {
            restored?;
            let mut writer = self.storage.resume(object, file.valid_len).await?;
            let bytes = writer.append(&self.annotations)?;
            writer.settle(bytes, Durability::Synced).await?;
            Ok::<u64, Error>(bytes)
        };
        let finalised = finalised.await;
        self.is_contiguous = finalised.is_ok();
        match finalised {
            Ok(bytes) => _ = self.sizes.insert(file.name, bytes),
            Err(error) => {
                tracing::debug!(%error, "cannot finalize the last AOF file");
                self.unfinalised = Some(file);
            }
        }
    }

    /// Rewrites the manifest if an attempt to replace it has failed. The replacement may still have taken effect, so the
    /// files that it lists must not be changed or removed until this succeeds.
    pub async fn restore_manifest(&mut self) -> Result<()> {
        match self.is_manifest_unknown {
            true => self.commit_manifest(self.manifest.clone()).await,
            false => Ok(()),
        }
    }
}
