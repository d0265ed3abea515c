//! Writes an RDB file to storage, with bounded memory.

use super::{EncodeOptions, Encoder, KeyCounts};
use crate::archive::temp_file_for;
use trilith_store::Result;
use trilith_store::storage::{Durability, Object, Storage, Writer as _};

/// The maximum size of one append to storage.
const WRITE_BYTES: usize = 1 << 20;

/// Syncing at this interval avoids one long final sync, which would delay all other I/O on the disk.
const SYNC_INTERVAL_BYTES: u64 = 16 << 20;

/// The size and key count of a completed RDB file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteSummary {
    /// Length of the file in bytes.
    pub bytes: u64,
    /// The number of keys in the file.
    pub keys: u64,
}

/// Writes one RDB file under a temporary name, and renames it into place once it is complete and synced. Any existing file
/// of that name is kept until then. Buffers about 1 MiB, or the longest entry if that is larger.
pub struct Writer<S: Storage> {
    storage: S,
    writer: S::Writer,
    name: Box<str>,
    encoder: Encoder,
    buffer: Vec<u8>,
    appended_bytes: u64,
    synced_bytes: u64,
    keys: u64,
}

impl<S: Storage> Writer<S> {
    /// Creates the temporary file for the archive file `name`, replacing any leftover one.
    ///
    /// # Errors
    /// `Invalid` for an unsupported version, and any storage error.
    pub async fn create(
        storage: S,
        name: &str,
        options: EncodeOptions,
        aux: &[(&str, &[u8])],
        counts: KeyCounts,
    ) -> Result<Self> {
        let mut encoder = Encoder::new(options)?;
        let mut buffer = Vec::new();
        encoder.header(&mut buffer, aux, counts);
        let writer = storage.create(temp_file_for(name)).await?;
        Ok(Self {
            storage,
            writer,
            name: name.into(),
            encoder,
            buffer,
            appended_bytes: 0,
            synced_bytes: 0,
            keys: 0,
        })
    }

    /// Adds a key; see [`Encoder::entry`]. Waits for storage when the buffer is full.
    pub async fn entry(&mut self, key: &[u8], value: &[u8], deadline_ms: u64) -> Result<()> {
        self.encoder
            .entry(&mut self.buffer, key, value, deadline_ms);
        self.on_added(1).await
    }

    /// Adds pre-encoded items. `keys` is the number of keys that start in them.
    pub async fn items(&mut self, items: &[u8], keys: u64) -> Result<()> {
        self.encoder.items(&mut self.buffer, items);
        self.on_added(keys).await
    }

    async fn on_added(&mut self, keys: u64) -> Result<()> {
        self.keys += keys;
        if self.buffer.len() < WRITE_BYTES {
            return Ok(());
        }
        self.flush().await
    }

    /// The number of bytes encoded so far, including buffered ones.
    pub fn bytes(&self) -> u64 {
        self.appended_bytes + self.buffer.len() as u64
    }

    /// Completes and syncs the file, and renames it into place.
    pub async fn finish(mut self) -> Result<WriteSummary> {
        self.encoder.end(&mut self.buffer);
        self.flush().await?;
        let synced = self.writer.settle(self.appended_bytes, Durability::Synced);
        synced.await?;
        let summary = WriteSummary {
            bytes: self.appended_bytes,
            keys: self.keys,
        };
        drop(self.writer);
        let to = Object::Archive(self.name.clone());
        self.storage.replace(temp_file_for(&self.name), to).await?;
        Ok(summary)
    }

    /// Abandons the write and removes the temporary file.
    pub async fn abandon(self) -> Result<()> {
        drop(self.writer);
        self.storage.remove(vec![temp_file_for(&self.name)]).await
    }

    /// Writes the buffer in bounded appends, so that the storage layer also buffers at most one.
    async fn flush(&mut self) -> Result<()> {
        for bytes in self.buffer.chunks(WRITE_BYTES) {
            self.appended_bytes = self.writer.append(bytes)?;
            let durability = if self.appended_bytes - self.synced_bytes >= SYNC_INTERVAL_BYTES {
                self.synced_bytes = self.appended_bytes;
                Durability::Synced
            } else {
                Durability::Written
            };
            self.writer.settle(self.appended_bytes, durability).await?;
        }
        self.buffer.clear();
        self.buffer.shrink_to(2 * WRITE_BYTES);
        Ok(())
    }
}
