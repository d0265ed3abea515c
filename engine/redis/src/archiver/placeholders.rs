//! Replaces each [`Placeholder`] in the feed by the commands that create its value.
//!
//! They are written in parts with no annotation in between, so readers load all of them or none. Later entries wait in the
//! feed meanwhile.

use bytes::Bytes;
use trilith_store::db::Pin;
use trilith_store::halt::Halt;
use trilith_store::ranges::RangeDb;
use trilith_store::{Error, Result, Runtime, Storage};

use super::Archiver;
use super::task::WRITE_BYTES;
use crate::archive::aof::encode;
use crate::archive::{Appender, Batch};
use crate::collection::{Context, Page, ReadPages, pages};
use crate::command::{Commands, Placeholder};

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

/// Generates the commands that create the value of a placeholder.
pub(super) struct ValueCommands<S: Storage, R: Runtime> {
    key: Bytes,
    pin: Pin<S, R>,
    next_page: Box<dyn ReadPages>,
    offset: usize,
}

impl<S: Storage, R: Runtime> ValueCommands<S, R> {
    pub fn new(placeholder: &Placeholder, pin: Pin<S, R>) -> Result<Self> {
        let context = Context {
            home: placeholder.home,
            ..Context::default()
        };
        let next_page =
            pages(placeholder.of, context, placeholder.record.clone()).map_err(Halt::into_error)?;
        Ok(Self {
            key: placeholder.key.clone(),
            pin,
            next_page,
            offset: 0,
        })
    }

    /// Appends the commands for the next page. False if none is left.
    pub async fn put_next(
        &mut self,
        db: &RangeDb<S, R, Commands>,
        out: &mut Vec<u8>,
    ) -> Result<bool> {
        let mut nodes = db.lookups(self.pin.seq());
        let page = nodes.run(|nodes| (self.next_page)(nodes)).await?;
        if let Some(page) = &page {
            put_page(out, &self.key, page, &mut self.offset);
        }
        Ok(page.is_some())
    }
}

/// Appends the commands that add a page to `key`. `offset` is the length of a string so far.
fn put_page(out: &mut Vec<u8>, key: &Bytes, page: &Page, offset: &mut usize) {
    match page {
        Page::Elements(piece) => piece
            .commands(key)
            .iter()
            .for_each(|words| encode::command(out, words)),
        Page::Bytes(bytes) => {
            // SETRANGE pads with zeros, so holes stay holes.
            let zeros = bytes
                .iter()
                .position(|&byte| byte != 0)
                .unwrap_or(bytes.len() - 1);
            encode::command(
                out,
                &[
                    b"SETRANGE",
                    &key[..],
                    (*offset + zeros).to_string().as_bytes(),
                    &bytes[zeros..],
                ],
            );
            *offset += bytes.len();
        }
    }
}
