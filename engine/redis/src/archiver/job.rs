//! Long jobs of the archive, one at a time: writing a snapshot, and rewriting the AOF.

use std::time::Duration;

use super::Archiver;
use crate::archive::{JobConflict, JobStart, JobStats};
use trilith_store::db::closing;
use trilith_store::{Result, Runtime, Storage, Work};

/// How long a job that was not requested waits after it has failed: twice as long each time, within these limits.
const RETRY_LEAST: Duration = Duration::from_secs(1);
const RETRY_MOST: Duration = Duration::from_secs(60);

/// How long a rewrite that closes a gap waits after the previous one, which wrote `base_bytes`.
///
/// Each range that moves leaves a gap. The delay keeps a node from rewriting a large AOF for every one, and is short for a
/// small AOF, so that a new node is soon restorable.
fn gap_rewrite_delay(base_bytes: u64) -> Duration {
    const BYTES_PER_SECOND: u64 = 1 << 20;
    Duration::from_secs((base_bytes / BYTES_PER_SECOND).clamp(2, 60))
}

/// A kind of job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Writes a snapshot.
    Save,
    /// Rewrites the AOF.
    Rewrite,
}

/// The running job, and the results of earlier ones.
#[derive(Default)]
pub(super) struct Jobs {
    running: Option<(Kind, Duration)>,
    save: JobStats,
    rewrite: JobStats,
}

impl Jobs {
    fn of(&mut self, kind: Kind) -> &mut JobStats {
        match kind {
            Kind::Save => &mut self.save,
            Kind::Rewrite => &mut self.rewrite,
        }
    }

    pub(super) fn stats(&self, kind: Kind, now: Duration) -> JobStats {
        let mut stats = match kind {
            Kind::Save => self.save.clone(),
            Kind::Rewrite => self.rewrite.clone(),
        };
        let running = self.running.filter(|&(running, _)| running == kind);
        stats.running_ms = running.map(|(_, since)| now.saturating_sub(since).as_millis() as u64);
        stats
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_none()
    }

    pub(super) fn note_keys(&mut self, kind: Kind, keys: u64, total: u64) {
        let stats = self.of(kind);
        (stats.keys, stats.keys_total) = (keys, total);
    }
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Begins a job. Fails while one is running, unless that is of the other kind and this one is `scheduled`: then it
    /// begins afterwards.
    pub(super) fn begin_job(&self, kind: Kind, scheduled: bool) -> Result<JobStart, JobConflict> {
        let mut jobs = self.jobs.lock();
        if let Some((running, _)) = jobs.running {
            if running != kind && scheduled {
                jobs.of(kind).is_scheduled = true;
                return Ok(JobStart::Later);
            }
            return Err(match running {
                Kind::Save => JobConflict::Saving,
                Kind::Rewrite => JobConflict::Rewriting,
            });
        }
        jobs.running = Some((kind, self.context.runtime().monotonic()));
        jobs.of(kind).is_scheduled = false;
        drop(jobs);
        // Nothing can be recovered before the first base exists. That of a new store is tiny, so it does not wait for an
        // idle processor.
        let is_first = kind == Kind::Rewrite && self.status.lock().base_bytes == 0;
        let work = match is_first
            && self
                .db
                .upgrade()
                .is_ok_and(|db| db.total_counts().keys == 0)
        {
            true => Work::Archive,
            false => Work::Dump,
        };
        self.spawn(work, move |this| async move {
            this.files.rdb.try_resume();
            let done = match kind {
                Kind::Save => this.write_dump().await,
                Kind::Rewrite => this.rewrite().await,
            };
            this.end_job(kind, done);
        });
        Ok(JobStart::Now)
    }

    fn end_job(&self, kind: Kind, done: Result<()>) {
        let now = self.context.runtime().monotonic();
        let next = {
            let mut jobs = self.jobs.lock();
            let since = jobs.running.take().map_or(now, |(_, since)| since);
            let stats = jobs.of(kind);
            stats.last_ms = Some(now.saturating_sub(since).as_millis() as u64);
            (stats.keys, stats.keys_total) = (0, 0);
            match &done {
                Ok(()) => {
                    stats.successes += 1;
                    (stats.error, stats.failures) = (None, 0);
                }
                Err(error) => {
                    stats.error = Some(error.clone());
                    stats.failures += 1;
                }
            }
            let wait = match stats.failures {
                0 => Duration::ZERO,
                failures => RETRY_LEAST
                    .saturating_mul(1 << failures.min(10))
                    .min(RETRY_MOST),
            };
            self.put_off(kind, now, wait);
            let other = match kind {
                Kind::Save => Kind::Rewrite,
                Kind::Rewrite => Kind::Save,
            };
            jobs.of(other).is_scheduled.then_some(other)
        };
        if let Err(error) = done
            && !self.context.is_stopping()
        {
            match kind {
                Kind::Save => tracing::error!(%error, "cannot write RDB snapshot"),
                Kind::Rewrite => tracing::error!(%error, "cannot rewrite the AOF"),
            }
        }
        if let Some(next) = next
            && !self.context.is_stopping()
        {
            let _begun = self.begin_job(next, false);
        }
        self.context.notify();
    }

    /// Sets when a job may begin again without being requested.
    fn put_off(&self, kind: Kind, now: Duration, wait: Duration) {
        let mut status = self.status.lock();
        match kind {
            Kind::Save => {
                if wait.is_zero() {
                    status.saved = (Duration::ZERO, now);
                }
                status.save_from = now + wait;
            }
            Kind::Rewrite => {
                status.rewrite_from = now + wait;
                status.gap_from = now + wait.max(gap_rewrite_delay(status.base_bytes));
            }
        }
    }

    /// Writes a snapshot, once the AOF is not being rewritten, and waits for it.
    ///
    /// # Errors
    /// A snapshot is being written; or what kept it from being written.
    pub async fn save(&self) -> Result<Result<()>, JobConflict> {
        let _urgent = self.context.runtime().expedite(Work::Dump);
        self.begin_job(Kind::Save, true)?;
        let ended = || {
            let jobs = self.jobs.lock();
            let is_running = matches!(jobs.running, Some((Kind::Save, _)));
            if is_running || (jobs.save.is_scheduled && !self.context.is_stopping()) {
                return None;
            }
            Some(match &jobs.save.error {
                _ if jobs.save.is_scheduled => Err(closing()),
                Some(error) => Err(error.clone()),
                None => Ok(()),
            })
        };
        Ok(self.context.wait_until(ended).await)
    }
}
