//! The archive's numbers, and requests to it.

use super::Archiver;
use super::job::Kind;
use crate::archive::{AofStats, ArchiveStats, JobConflict, JobStart, RdbStats, SavePoint};
use trilith_store::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// The state of the archive.
    pub fn stats(&self) -> ArchiveStats {
        let now = self.context.runtime().monotonic();
        let (rewrites, saves) = {
            let jobs = self.jobs.lock();
            (jobs.stats(Kind::Rewrite, now), jobs.stats(Kind::Save, now))
        };
        let changes = self.changes_since_saved();
        // With the archive disabled, no task would notice the end of a stalled SAVE.
        self.files.rdb.try_resume();
        let is_stalled = self.files.is_stalled();
        let status = self.status.lock();
        ArchiveStats {
            is_stalled,
            aof: AofStats {
                is_enabled: self.options.aof,
                write_error: status.trouble.clone(),
                gap_s: status.gap_s,
                base_bytes: status.base_bytes,
                bytes: status.bytes,
                rewritten_bytes: status.rewritten_bytes,
                history_bytes: status.history_bytes,
                waiting_bytes: self.feed.waiting() as u64,
                written_bytes: status.written_bytes,
                rewrites,
            },
            rdb: RdbStats {
                changes,
                last_s: status.saved_s,
                saves,
            },
        }
    }

    /// Has a snapshot written in the background. While the AOF is being rewritten it begins afterwards if `scheduled`.
    ///
    /// # Errors
    /// The job that is running.
    pub fn save_in_background(&self, scheduled: bool) -> Result<JobStart, JobConflict> {
        self.begin_job(Kind::Save, scheduled)
    }

    /// Has a snapshot written whenever one of these points is reached; none for only on request. False if the store was
    /// opened without an archive: then nothing writes any. With `may_defer`, a large store waits until much has changed.
    pub fn set_save_points(&self, points: Vec<SavePoint>, may_defer: bool) -> bool {
        let is_on = self.options.aof || self.options.save_every.is_some();
        let is_taken = is_on || points.is_empty();
        if is_on {
            let mut status = self.status.lock();
            (status.save_points, status.may_defer) = (points, may_defer);
        }
        is_taken
    }

    /// Has the AOF rewritten in the background, as soon as nothing else is under way. Does nothing unless there is
    /// one.
    ///
    /// # Errors
    /// It is being rewritten.
    pub fn rewrite_aof(&self) -> Result<JobStart, JobConflict> {
        self.begin_job(Kind::Rewrite, true)
    }
}
