//! The task that writes the AOF, and begins jobs that are due.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use super::Archiver;
use super::job::Kind;
use crate::archive::{Appender, Batch, Fsync};
use trilith_store::{Error, Result, Runtime, Storage};

/// The time between two checks, and how much a power loss can take from an AOF that is synced each second.
const TICK: Duration = Duration::from_secs(1);
/// Once so many bytes have gathered, they are written before the next check.
pub(super) const WRITE_BYTES: usize = 1 << 20;

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Writes what has gathered until the store is closed, then all that is left.
    pub(super) async fn archive_forever(self: Arc<Self>) {
        let mut batch = Batch::default();
        let mut next = self.context.runtime().monotonic() + TICK;
        loop {
            let is_due = self.await_archive_work(next).await;
            if is_due {
                next = self.context.runtime().monotonic() + TICK;
            }
            let is_last = self.context.is_stopping();
            let written = self.write_archive(&mut batch, is_due, is_last).await;
            if let Err(error) = written {
                self.break_archive(error).await;
            }
            self.resume_after_stall().await;
            if is_last {
                break;
            }
            if is_due {
                self.begin_due_jobs().await;
            }
        }
        self.feed.stop();
        self.clears.lock().clear();
        self.pinned.lock().clear();
        self.context.notify();
    }

    /// Waits until there is something to do. True if a check is due.
    async fn await_archive_work(&self, next: Duration) -> bool {
        let left = next.saturating_sub(self.context.runtime().monotonic());
        let has_work = || self.has_archive_work().then_some(());
        let slept = self.context.runtime().sleep(left);
        self.wanted.wait_timeout(slept, has_work).await;
        self.context.runtime().monotonic() >= next
    }

    fn has_archive_work(&self) -> bool {
        let waiting = self.feed.waiting();
        let is_asked = self.must_resolve.load(SeqCst) || self.is_sync_wanted();
        self.context.is_stopping()
            || waiting >= WRITE_BYTES
            || (waiting > 0 && self.options.fsync == Fsync::Always)
            || (is_asked && self.feed.is_on())
    }

    async fn write_archive(&self, batch: &mut Batch, is_due: bool, is_last: bool) -> Result<()> {
        if !self.feed.is_on() {
            return Ok(());
        }
        let mut appender = self.appender.lock().await;
        let Some(appender) = appender.as_mut().filter(|appender| appender.is_open()) else {
            return Ok(());
        };
        // A rewrite or retention may have stalled.
        self.files.aof.check()?;
        let is_asked = self.is_sync_wanted();
        self.write_out(appender, batch).await?;
        let must_resolve = self.must_resolve.swap(false, SeqCst);
        if self.feed.any_held() && (is_due || is_asked || is_last || must_resolve) {
            self.resolve_clears(appender, batch).await?;
            self.write_out(appender, batch).await?;
        }
        let fsync = self.options.fsync;
        let is_due = is_due && fsync == Fsync::EverySecond;
        if is_due || is_asked || is_last || fsync == Fsync::Always {
            appender.sync().await?;
            self.note_synced(batch.entries);
        }
        Ok(())
    }

    /// Writes everything that has gathered.
    pub(super) async fn write_out(
        &self,
        appender: &mut Appender<S>,
        batch: &mut Batch,
    ) -> Result<()> {
        while self.feed.take(batch) {
            self.write_placeholders(appender, batch).await?;
            appender.write(batch, self.mode()).await?;
            self.note_files(appender);
            self.status.lock().written_bytes += batch.bytes.len() as u64;
            // Tasks that apply may wait for room.
            self.context.notify();
        }
        Ok(())
    }

    /// Records the sizes and the gap of the files.
    pub(super) fn note_files(&self, appender: &Appender<S>) {
        let mut status = self.status.lock();
        (status.base_bytes, status.bytes) = appender.sizes();
        status.history_bytes = appender.history().0;
        status.gap_s = appender.gap_s();
    }

    /// Called when the AOF cannot be written: the store goes on without it.
    pub(super) async fn break_archive(&self, error: Error) {
        if !self.context.is_stopping() {
            tracing::error!(%error, "cannot write the AOF; continuing without it until a rewrite succeeds");
        }
        let gap_s = self.feed.stop();
        self.clears.lock().clear();
        self.pinned.lock().clear();
        {
            let mut status = self.status.lock();
            status.trouble = Some(error);
            status.breaks += 1;
        }
        self.context.notify();
        if let Some(appender) = &mut *self.appender.lock().await {
            appender.close(gap_s).await;
            self.note_files(appender);
        }
    }

    /// Begins jobs that are due, and removes history that is too old.
    async fn begin_due_jobs(&self) {
        let options = &self.options;
        if options.aof && !self.files.is_stalled() && self.is_rewrite_due() {
            // If another job is running, this one stays due.
            let _begun = self.begin_job(Kind::Rewrite, false);
        }
        if !self.files.rdb.is_stalled() && self.is_save_due() {
            let _begun = self.begin_job(Kind::Save, false);
        }
        if let Some(Err(error)) = self.retain_history().await {
            tracing::warn!(%error, "cannot remove old AOF files");
        }
    }

    fn is_rewrite_due(&self) -> bool {
        let options = &self.options;
        let status = self.status.lock();
        if self.context.runtime().monotonic() < status.rewrite_from {
            return false;
        }
        if !self.feed.is_on() {
            return true;
        }
        if status.gap_s.is_some() && self.context.runtime().monotonic() >= status.gap_from {
            return true;
        }
        // A quarter later at most, and never sooner: small files are not to be rewritten.
        let late = 2.0 - self.context.jitter(status.rewritten_bytes);
        let grown_percent = |from: u64| {
            let grown = status.bytes.saturating_sub(from);
            grown as f64 / from.max(1) as f64 * 100.0
        };
        options.rewrite_percent > 0
            && status.bytes as f64 >= options.rewrite_least_bytes as f64 * late
            && grown_percent(status.rewritten_bytes) >= f64::from(options.rewrite_percent) * late
    }

    fn is_save_due(&self) -> bool {
        let Ok(db) = self.db.upgrade() else {
            return false;
        };
        let (now, stored_bytes) = (self.context.runtime().monotonic(), db.stored_bytes());
        let changes = self.changes_since_saved();
        let status = self.status.lock();
        // Up to a quarter sooner than requested, and never later.
        let share = self.context.jitter(status.saved_s);
        status.is_save_due(now, changes, share)
            && !status.defers_save(now, stored_bytes, db.logged_bytes())
    }

    async fn retain_history(&self) -> Option<Result<()>> {
        let options = &self.options;
        if self.status.lock().history_bytes == 0 || self.files.aof.is_stalled() {
            return None;
        }
        let mut appender = self.appender.lock().await;
        let appender = appender.as_mut()?;
        let oldest_s =
            (self.context.runtime().wall_ms() / 1000).saturating_sub(options.retain.as_secs());
        let retained = appender.retain(oldest_s, options.retain_bytes).await;
        self.note_files(appender);
        Some(retained)
    }
}
