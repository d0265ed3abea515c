//! Brings the files into a known state after an error or a stall, and records the gap in them.

use super::Appender;
use crate::archive::aof::{Missing, checksum, encode, names};
use trilith_store::storage::{Durability, Writer as _};
use trilith_store::{Error, Result, Storage};

/// A file that is not appended to any more: its name, how far it is whole, and since when changes are missing.
pub(super) struct Unended {
    name: String,
    whole: u64,
    gap_s: u64,
}

impl<S: Storage> Appender<S> {
    /// Ends the present file, which may have failed: cuts off an incomplete write, and records that changes are missing
    /// from there on. A hidden file is removed.
    pub async fn close(&mut self, gap_s: u64) {
        let Some(current) = self.current.take() else {
            return;
        };
        // The commands in a hidden file are lost with it, so a gap of some ranges before it becomes a gap of all.
        if let Some(Missing {
            since_s,
            of: Some(_),
        }) = self.gap_before
            && let Some(last) = self.manifest.increments.last()
            && let Some(&whole) = self.sizes.get(&last.name)
        {
            self.unended = Some(Unended {
                name: last.name.clone(),
                whole,
                gap_s: since_s,
            });
        }
        let gap = Missing {
            since_s: gap_s,
            of: None,
        };
        self.gap_before = Missing::joined(self.gap_before.take(), Some(gap));
        let object = names::in_folder(&current.file.name);
        if current.is_hidden {
            drop(current);
            if self.restore_manifest().await.is_ok()
                && !self.storage.is_stalled()
                && let Err(error) = self.storage.remove(vec![object]).await
            {
                tracing::warn!(%error, "cannot remove unused AOF file");
            }
        } else {
            self.sizes.insert(current.file.name.clone(), current.whole);
            self.unended = Some(Unended {
                name: current.file.name,
                whole: current.whole,
                gap_s,
            });
        }
        self.end_file().await;
    }

    /// Ends a file that is not appended to any more, if there is one.
    pub async fn end_file(&mut self) {
        let Some(file) = self.unended.take() else {
            return;
        };
        let restored = self.restore_manifest().await;
        self.lines.clear();
        encode::gap(&mut self.lines, file.gap_s);
        checksum::end(&mut self.lines, b"");
        let object = names::in_folder(&file.name);
        let ended = async {
            restored?;
            let mut writer = self.storage.resume(object, file.whole).await?;
            let bytes = writer.append(&self.lines)?;
            writer.settle(bytes, Durability::Synced).await?;
            Ok::<u64, Error>(bytes)
        };
        let ended = ended.await;
        self.follows = ended.is_ok();
        match ended {
            Ok(bytes) => _ = self.sizes.insert(file.name, bytes),
            Err(error) => {
                tracing::debug!(%error, "cannot finalize the last AOF file");
                self.unended = Some(file);
            }
        }
    }

    /// Writes the manifest again if an attempt to replace it has failed. The replacement may have taken effect all the same,
    /// so the files that it lists must not be changed or removed until this succeeds.
    pub async fn restore_manifest(&mut self) -> Result<()> {
        match self.is_manifest_unknown {
            true => self.commit(self.manifest.clone()).await,
            false => Ok(()),
        }
    }
}
