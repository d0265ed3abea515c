//! Methods that released versions offer on every store, and that only a node's store has a use for.

use super::{Db, Embedded, Options};
use crate::archive::{ArchiveStats, Began, Busy, SavePoint};
use crate::{Error, ErrorKind, Result, Runtime, Storage};

#[doc(hidden)]
impl<S: Storage, R: Runtime> Db<S, R> {
    /// The same as [`Db::open`].
    pub async fn open_with(storage: S, runtime: R, _: Embedded, options: Options) -> Result<Self> {
        Self::open(storage, runtime, options).await
    }

    /// The kind of store.
    pub fn machine(&self) -> &Embedded {
        &Embedded
    }

    /// Returns at once: an embedded store does not count its keys.
    pub async fn await_counts(&self) -> Result<()> {
        Ok(())
    }

    /// An embedded store has no archive.
    pub fn archive(&self) -> ArchiveStats {
        ArchiveStats::default()
    }

    /// Fails: use [`Db::checkpoint`].
    pub async fn save(&self) -> Result<Result<()>, Busy> {
        let detail = "not supported by an embedded store; create a checkpoint instead";
        Ok(Err(Error::new(
            ErrorKind::Invalid,
            "writing an RDB snapshot",
            detail,
        )))
    }

    /// Does nothing without an archive.
    pub fn save_in_background(&self, _scheduled: bool) -> Result<Began, Busy> {
        Ok(Began::Now)
    }

    /// False, unless there are no points: nothing would write the snapshots.
    pub fn set_save_points(&self, points: Vec<SavePoint>) -> bool {
        points.is_empty()
    }

    /// Does nothing without an archive.
    pub fn rewrite_aof(&self) -> Result<Began, Busy> {
        Ok(Began::Now)
    }
}
