//! Replaces each [`Placeholder`] in the feed by the commands that create its value.
//!
//! They are written in parts with no annotation in between, so readers load all of them or none. Later entries wait in the
//! feed meanwhile.

use trilith_store::db::Pin;
use trilith_store::{Error, Result, Runtime, Storage};

use super::Archiver;
use super::task::WRITE_BYTES;
use super::value_commands::ValueCommands;
use crate::archive::{Appender, Batch};
use crate::command::Placeholder;

/// The state that has the value of a placeholder.
pub(super) struct Pinned<S: Storage, R: Runtime> {
    placeholder: Placeholder,
    pin: Pin<S, R>,
    /// The number of entries in the feed before the placeholder's.
    after: u64,
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Pins the present state for the journal of the next entry.
    pub(super) fn pin_placeholders(&self, journal: &[u8]) {
        if let Ok(db) = self.db.upgrade() {
            let (pin, after) = (db.pin(), self.feed.entries());
            let all = Placeholder::all_in(journal).map(|(_, placeholder)| Pinned {
                placeholder,
                pin: pin.clone(),
                after,
            });
            self.pinned.lock().extend(all);
        }
    }

    /// Writes a batch up to the end of its last placeholder, and leaves the rest in it.
    pub(super) async fn write_placeholders(
        &self,
        appender: &mut Appender<S>,
        batch: &mut Batch,
    ) -> Result<()> {
        if self.pinned.lock().is_empty() {
            return Ok(());
        }
        let (mut part, mut done) = (
            Batch {
                is_partial: true,
                ..Batch::default()
            },
            0,
        );
        for (position, placeholder) in Vec::from_iter(Placeholder::all_in(&batch.bytes)) {
            part.bytes
                .extend_from_slice(&batch.bytes[done..position.start]);
            self.write_value(appender, placeholder, &mut part).await?;
            done = position.end;
        }
        batch.bytes.splice(..done, part.bytes);
        self.pinned
            .lock()
            .retain(|pinned| pinned.after >= batch.entries);
        Ok(())
    }

    async fn write_value(
        &self,
        appender: &mut Appender<S>,
        placeholder: Placeholder,
        part: &mut Batch,
    ) -> Result<()> {
        let pin = self
            .pinned
            .lock()
            .iter()
            .find(|pinned| pinned.placeholder == placeholder)
            .map(|pinned| pinned.pin.clone());
        let pin = pin
            .ok_or_else(|| Error::corrupt("archiving a large value", "its state is not pinned"))?;
        let (db, mut value) = (self.db.upgrade()?, ValueCommands::new(&placeholder, pin)?);
        while value.put_next(&db, &mut part.bytes).await? {
            if part.bytes.len() >= WRITE_BYTES {
                appender.write(part, self.mode()).await?;
                self.status.lock().written_bytes += part.bytes.len() as u64;
                part.bytes.clear();
            }
        }
        Ok(())
    }
}
