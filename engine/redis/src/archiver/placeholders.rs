//! Replaces each [`Placeholder`] in the feed with the commands that create its value.
//!
//! The commands are written in parts with no annotation in between, so readers load all of them or none. Later entries wait
//! in the feed meanwhile.

use trilith_store::db::Pin;
use trilith_store::{Error, Result, Runtime, Storage};

use super::Archiver;
use super::task::WRITE_THRESHOLD_BYTES;
use super::value_commands::ValueCommands;
use crate::archive::{Appender, FeedBatch};
use crate::command::Placeholder;

/// A placeholder, and the pinned state that contains its value.
pub(super) struct PinnedPlaceholder<S: Storage, R: Runtime> {
    placeholder: Placeholder,
    pin: Pin<S, R>,
    /// The number of entries in the feed before the placeholder's entry.
    entries_before: u64,
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Pins the current state for each placeholder in the next entry's journal.
    pub(super) fn pin_placeholders(&self, journal: &[u8]) {
        if let Ok(db) = self.db.upgrade() {
            let (pin, entries_before) = (db.pin(), self.feed.entry_count());
            let all = Placeholder::find_all(journal).map(|(_, placeholder)| PinnedPlaceholder {
                placeholder,
                pin: pin.clone(),
                entries_before,
            });
            self.placeholders.lock().extend(all);
        }
    }

    /// Writes a batch up to the end of its last placeholder, and leaves the remainder in `batch`.
    pub(super) async fn write_placeholders(
        &self,
        appender: &mut Appender<S>,
        batch: &mut FeedBatch,
    ) -> Result<()> {
        if self.placeholders.lock().is_empty() {
            return Ok(());
        }
        let mut part = FeedBatch {
            is_partial: true,
            ..FeedBatch::default()
        };
        let mut copied = 0;
        for (span, placeholder) in Vec::from_iter(Placeholder::find_all(&batch.bytes)) {
            let before = &batch.bytes[copied..span.start];
            part.bytes.extend_from_slice(before);
            self.write_value(appender, placeholder, &mut part).await?;
            copied = span.end;
        }
        batch.bytes.splice(..copied, part.bytes);
        let is_unwritten =
            |pinned: &PinnedPlaceholder<S, R>| pinned.entries_before >= batch.entry_count;
        self.placeholders.lock().retain(is_unwritten);
        Ok(())
    }

    async fn write_value(
        &self,
        appender: &mut Appender<S>,
        placeholder: Placeholder,
        part: &mut FeedBatch,
    ) -> Result<()> {
        let pin = self
            .placeholders
            .lock()
            .iter()
            .find(|pinned| pinned.placeholder == placeholder)
            .map(|pinned| pinned.pin.clone());
        let pin = pin
            .ok_or_else(|| Error::corrupt("archiving a large value", "its state is not pinned"))?;
        let (db, mut value) = (self.db.upgrade()?, ValueCommands::new(&placeholder, pin)?);
        while value.put_next(&db, &mut part.bytes).await? {
            if part.bytes.len() >= WRITE_THRESHOLD_BYTES {
                appender.write(part, self.mode()).await?;
                self.status.lock().written_bytes += part.bytes.len() as u64;
                part.bytes.clear();
            }
        }
        Ok(())
    }
}
