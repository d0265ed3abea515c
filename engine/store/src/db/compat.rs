//! Stubs for methods that released versions expose on every store, but that apply only to a node's store.

use super::{Db, Embedded, Options};
use crate::archive::{ArchiveStats, JobConflict, JobStart, SavePoint};
use crate::{Error, ErrorKind, Result, Runtime, Storage};

#[doc(hidden)]
impl<S: Storage, R: Runtime> Db<S, R> {
    /// Alias of [`Db::open`].
    pub async fn open_with(storage: S, runtime: R, _: Embedded, options: Options) -> Result<Self> {
        Self::open(storage, runtime, options).await
    }

    /// Returns the marker type of an embedded store.
    pub fn machine(&self) -> &Embedded {
        &Embedded
    }

    /// Returns immediately: an embedded store does not count its keys.
    pub async fn await_counts(&self) -> Result<()> {
        Ok(())
    }

    /// Returns empty statistics: an embedded store has no archive.
    pub fn archive(&self) -> ArchiveStats {
        ArchiveStats::default()
    }

    /// Always fails; use [`Db::checkpoint`] instead.
    pub async fn save(&self) -> Result<Result<()>, JobConflict> {
        let detail = "not supported by an embedded store; create a checkpoint instead";
        let error = Error::new(ErrorKind::Invalid, "writing an RDB snapshot", detail);
        Ok(Err(error))
    }

    /// No-op: an embedded store has no archive.
    pub fn save_in_background(&self, _scheduled: bool) -> Result<JobStart, JobConflict> {
        Ok(JobStart::Now)
    }

    /// Returns `true` only if `points` is empty: an embedded store cannot write RDB snapshots.
    pub fn set_save_points(&self, points: Vec<SavePoint>) -> bool {
        points.is_empty()
    }

    /// No-op: an embedded store has no archive.
    pub fn rewrite_aof(&self) -> Result<JobStart, JobConflict> {
        Ok(JobStart::Now)
    }
}
