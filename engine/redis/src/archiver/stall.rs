//! Handles stalls of the archive's disk, and resumes after them.
//!
//! An operation that exceeds the stall timeout fails, and the usual error handling drops the feed and the pinned states.
//! Nothing is retried until the operation has completed. The AOF then gets its gap annotation, and a rewrite follows.

use parking_lot::Mutex;

use super::Archiver;
use crate::archive::TimedStorage;
use trilith_store::db::Context;
use trilith_store::{Object, Runtime, Storage};

/// Storage handles for AOF and RDB files. Each tracks stalls separately, so that a stalled RDB write does not interrupt
/// AOF appends.
pub(super) struct Files<S> {
    /// Incremental files and the manifest.
    pub aof: TimedStorage<S>,
    /// Snapshots and bases.
    pub rdb: TimedStorage<S>,
    /// The objects listed at startup, kept while a stall prevents opening the AOF.
    pub startup_objects: Mutex<Option<Vec<(Object, u64)>>>,
}

impl<S: Storage> Files<S> {
    pub fn new<R: Runtime>(context: &Context<S, R>) -> Self {
        let timeout = context.options().archive.stall_timeout;
        let (storage, runtime) = (context.storage(), context.runtime());
        let timed = || TimedStorage::new(storage.clone(), runtime.clone(), timeout);
        Self {
            aof: timed(),
            rdb: timed(),
            startup_objects: Mutex::default(),
        }
    }

    pub fn is_stalled(&self) -> bool {
        self.aof.is_stalled() || self.rdb.is_stalled()
    }
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Ends the stalls whose operations have completed, and records the gap in the AOF.
    pub(super) async fn resume_after_stall(&self) {
        self.files.rdb.try_resume();
        // The feed must stop first, because the file may end with part of the failed write.
        if self.feed.is_enabled() || !self.files.aof.try_resume() {
            return;
        }
        let mut appender = self.appender.lock().await;
        let unopened = self.files.startup_objects.lock().take();
        if let Some(objects) = unopened
            && let Some((opened, found)) = self.open_appender(&objects).await
        {
            self.feed.advance_time(found.time_s.saturating_mul(1000));
            appender.insert(opened).close(found.time_s).await;
        }
        if let Some(appender) = &mut *appender {
            appender.finalise_file().await;
            self.update_file_status(appender);
        }
    }
}
