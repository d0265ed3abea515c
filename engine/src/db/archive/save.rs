//! Snapshots: the whole state as one RDB file, which takes the place of the one before when it is complete.

use super::super::core::Core;
use super::super::machine::Machine;
use super::job::Kind;
use crate::archive::rdb::{Item, Reader};
use crate::archive::{DUMP, POSITIONS_FIELD};
use crate::{Object, Result, Runtime, Storage};

/// What a snapshot records about itself.
#[derive(Default)]
pub(super) struct Dumped {
    /// The second of its newest entry.
    pub time_s: u64,
    /// The last entry of each range in it, as written.
    pub at: Vec<u8>,
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Writes a snapshot.
    pub(super) async fn save(&self) -> Result<()> {
        self.await_counts().await?;
        self.check_room().await?;
        let starting = self.between_batches(|core| {
            core.archive.feed.mark();
            Ok(Some((core.start()?, core.archive.feed.changes())))
        });
        let (start, changes) = starting.await?;
        self.write_rdb(Kind::Save, DUMP, &start).await?;
        let mut standing = self.archive.standing.lock();
        standing.saved_s = self.runtime.wall_ms() / 1000;
        standing.saved_changes = changes;
        standing.was_changed = false;
        Ok(())
    }

    /// Reads what the present snapshot records about itself.
    pub(super) async fn read_dump(&self) -> Result<Dumped> {
        let object = Object::Archive(DUMP.into());
        let reader = self.storage.open(object.clone()).await?;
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
