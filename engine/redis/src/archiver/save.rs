//! RDB snapshots: the whole state in one file, which replaces the previous snapshot once it is complete.

use super::Archiver;
use super::job::JobKind;
use crate::archive::rdb::{Item, Reader};
use crate::archive::{POSITIONS_FIELD, RDB_FILE};
use trilith_store::{Object, Result, Runtime, Storage};

/// The metadata in a snapshot's auxiliary fields.
#[derive(Default)]
pub(super) struct SnapshotMetadata {
    /// The timestamp of the newest entry, in seconds.
    pub time_s: u64,
    /// The index of each range's last entry, in its unparsed text form.
    pub positions: Vec<u8>,
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    pub(super) async fn write_snapshot(&self) -> Result<()> {
        self.db.upgrade()?.await_counts().await?;
        self.check_free_space().await?;
        let pinning = self.between_batches(|this| {
            this.feed.mark_positions();
            Ok(Some((this.pin_state()?, this.feed.change_count())))
        });
        let (state, changes) = pinning.await?;
        let logged_bytes = self.db.upgrade()?.logged_bytes();
        self.write_rdb(JobKind::Save, RDB_FILE, &state).await?;
        let mut status = self.status.lock();
        status.last_save_s = self.context.runtime().wall_ms() / 1000;
        status.changes_at_save = changes;
        status.logged_bytes_at_save = logged_bytes;
        status.was_dirty_at_open = false;
        Ok(())
    }

    pub(super) async fn read_snapshot_metadata(&self) -> Result<SnapshotMetadata> {
        let object = Object::Archive(RDB_FILE.into());
        let reader = self.files.rdb.open(object.clone()).await?;
        let mut reader = Reader::open(reader, object).await?;
        let mut metadata = SnapshotMetadata::default();
        // Auxiliary fields come first in the file.
        while let Some(Item::Aux { name, value }) = reader.next().await? {
            if name == b"ctime" {
                let text = std::str::from_utf8(value).unwrap_or_default();
                metadata.time_s = text.parse().unwrap_or(0);
            } else if name == POSITIONS_FIELD.as_bytes() {
                metadata.positions = value.to_vec();
            }
        }
        Ok(metadata)
    }
}
