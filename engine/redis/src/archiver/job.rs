//! The archive's background jobs, which run one at a time: RDB snapshots and AOF rewrites.

use std::time::Duration;

use super::Archiver;
use crate::archive::{JobConflict, JobStart, JobStats};
use trilith_store::db::closing_error;
use trilith_store::{Result, Runtime, Storage, Work};

/// Bounds of the exponential backoff after which a failed job is retried automatically.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The delay before a rewrite that closes a gap, after the previous rewrite wrote `base_bytes`.
///
/// Each range that moves leaves a gap. The delay avoids rewriting a large AOF for every gap, and is short for a small AOF,
/// so that a new node soon becomes restorable.
fn gap_rewrite_delay(base_bytes: u64) -> Duration {
    const BYTES_PER_SECOND: u64 = 1 << 20;
    Duration::from_secs((base_bytes / BYTES_PER_SECOND).clamp(2, 60))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobKind {
    /// Writes a snapshot.
    Save,
    /// Rewrites the AOF.
    Rewrite,
}

/// The running job, and the results of earlier ones.
#[derive(Default)]
pub(super) struct Jobs {
    running: Option<(JobKind, Duration)>,
    save: JobStats,
    rewrite: JobStats,
}

impl Jobs {
    fn stats_mut(&mut self, kind: JobKind) -> &mut JobStats {
        match kind {
            JobKind::Save => &mut self.save,
            JobKind::Rewrite => &mut self.rewrite,
        }
    }

    pub(super) fn stats(&self, kind: JobKind, now: Duration) -> JobStats {
        let mut stats = match kind {
            JobKind::Save => self.save.clone(),
            JobKind::Rewrite => self.rewrite.clone(),
        };
        let running = self.running.filter(|&(running, _)| running == kind);
        stats.running_ms = running.map(|(_, start)| now.saturating_sub(start).as_millis() as u64);
        stats
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_none()
    }

    pub(super) fn record_progress(&mut self, kind: JobKind, keys: u64, total: u64) {
        let stats = self.stats_mut(kind);
        (stats.keys, stats.keys_total) = (keys, total);
    }
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Starts a job. Fails if one is already running, unless it is of the other kind and `scheduled` is set, which queues
    /// this job after it.
    pub(super) fn begin_job(
        &self,
        kind: JobKind,
        scheduled: bool,
    ) -> Result<JobStart, JobConflict> {
        let mut jobs = self.jobs.lock();
        if let Some((running, _)) = jobs.running {
            if running != kind && scheduled {
                jobs.stats_mut(kind).is_scheduled = true;
                return Ok(JobStart::Later);
            }
            return Err(match running {
                JobKind::Save => JobConflict::Saving,
                JobKind::Rewrite => JobConflict::Rewriting,
            });
        }
        jobs.running = Some((kind, self.context.runtime().monotonic()));
        jobs.stats_mut(kind).is_scheduled = false;
        drop(jobs);
        // Nothing can be recovered until the first base exists. A new store's base is tiny, so it is not written at the low
        // priority of other snapshots.
        let is_first = kind == JobKind::Rewrite && self.status.lock().base_bytes == 0;
        let work = match is_first && self.is_store_empty() {
            true => Work::Archive,
            false => Work::Dump,
        };
        self.spawn(work, move |this| async move {
            this.files.rdb.try_resume();
            let result = match kind {
                JobKind::Save => this.write_snapshot().await,
                #[cfg(feature = "archive-writer")]
                JobKind::Rewrite => this.rewrite().await,
                #[cfg(not(feature = "archive-writer"))]
                JobKind::Rewrite => unreachable!("the AOF is disabled"),
            };
            this.end_job(kind, result);
        });
        Ok(JobStart::Now)
    }

    fn end_job(&self, kind: JobKind, result: Result<()>) {
        let now = self.context.runtime().monotonic();
        let next = {
            let mut jobs = self.jobs.lock();
            let start = jobs.running.take().map_or(now, |(_, start)| start);
            let stats = jobs.stats_mut(kind);
            stats.last_ms = Some(now.saturating_sub(start).as_millis() as u64);
            (stats.keys, stats.keys_total) = (0, 0);
            match &result {
                Ok(()) => {
                    stats.successes += 1;
                    (stats.error, stats.failures) = (None, 0);
                }
                Err(error) => {
                    stats.error = Some(error.clone());
                    stats.failures += 1;
                }
            }
            let backoff = match stats.failures {
                0 => Duration::ZERO,
                failures => MAX_RETRY_DELAY.min(MIN_RETRY_DELAY * (1 << failures.min(10))),
            };
            self.schedule_next(kind, now, backoff);
            let other = match kind {
                JobKind::Save => JobKind::Rewrite,
                JobKind::Rewrite => JobKind::Save,
            };
            jobs.stats_mut(other).is_scheduled.then_some(other)
        };
        if let Err(error) = result
            && !self.context.is_stopping()
        {
            match kind {
                JobKind::Save => tracing::error!(%error, "cannot write RDB snapshot"),
                JobKind::Rewrite => tracing::error!(%error, "cannot rewrite the AOF"),
            }
        }
        if let Some(next) = next
            && !self.context.is_stopping()
        {
            let _started = self.begin_job(next, false);
        }
        self.context.notify();
    }

    /// Sets the earliest time at which a job may next start automatically.
    fn schedule_next(&self, kind: JobKind, now: Duration, backoff: Duration) {
        let mut status = self.status.lock();
        match kind {
            JobKind::Save => {
                if backoff.is_zero() {
                    status.save_age_sample = (Duration::ZERO, now);
                }
                status.save_not_before = now + backoff;
            }
            JobKind::Rewrite => {
                status.rewrite_not_before = now + backoff;
                status.gap_rewrite_not_before =
                    now + backoff.max(gap_rewrite_delay(status.base_bytes));
            }
        }
    }

    /// Writes a snapshot, after any running AOF rewrite, and waits for it to finish.
    ///
    /// # Errors
    /// `JobConflict` if a snapshot is already being written. The inner error is the snapshot's own failure.
    pub async fn save(&self) -> Result<Result<()>, JobConflict> {
        let _urgent = self.context.runtime().expedite(Work::Dump);
        self.begin_job(JobKind::Save, true)?;
        let outcome = || {
            let jobs = self.jobs.lock();
            let is_running = matches!(jobs.running, Some((JobKind::Save, _)));
            if is_running || (jobs.save.is_scheduled && !self.context.is_stopping()) {
                return None;
            }
            Some(match &jobs.save.error {
                _ if jobs.save.is_scheduled => Err(closing_error()),
                Some(error) => Err(error.clone()),
                None => Ok(()),
            })
        };
        Ok(self.context.wait_until(outcome).await)
    }
}
