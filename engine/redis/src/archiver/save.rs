//! Snapshots: the whole state as one RDB file, which takes the place of the one before when it is complete.

use super::Archiver;
use super::job::Kind;
use crate::archive::rdb::{Item, Reader};
use crate::archive::{POSITIONS_FIELD, RDB_FILE};
use trilith_store::{Object, Result, Runtime, Storage};

/// What a snapshot records about itself.
#[derive(Default)]
pub(super) struct Dumped {
    /// The second of its newest entry.
    pub time_s: u64,
    /// The last entry of each range in it, as written.
    pub at: Vec<u8>,
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Writes a snapshot.
    pub(super) async fn write_dump(&self) -> Result<()> {
        self.db.upgrade()?.await_counts().await?;
        self.check_room().await?;
        let starting = self.between_batches(|this| {
            this.feed.mark();
            Ok(Some((this.start()?, this.feed.changes())))
        });
        let (start, changes) = starting.await?;
        let logged_bytes = self.db.upgrade()?.logged_bytes();
        self.write_rdb(Kind::Save, RDB_FILE, &start).await?;
        let mut status = self.status.lock();
        status.saved_s = self.context.runtime().wall_ms() / 1000;
        status.saved_changes = changes;
        status.saved_logged_bytes = logged_bytes;
        status.was_changed = false;
        Ok(())
    }

    /// Reads what the present snapshot records about itself.
    pub(super) async fn read_dump(&self) -> Result<Dumped> {
        let object = Object::Archive(RDB_FILE.into());
        let reader = self.files.rdb.open(object.clone()).await?;
        let mut reader = Reader::open(reader, object).await?;
        let mut dumped = Dumped::default();
        // These come first.
        while let Some(Item::Aux { name, value }) = reader.next().await? {
            if name == b"ctime" {
                let text = std::str::from_utf8(value).unwrap_or_default();
                dumped.time_s = text.parse().unwrap_or(0);
            } else if name == POSITIONS_FIELD.as_bytes() {
                dumped.at = value.to_vec();
            }
        }
        Ok(dumped)
    }
}
