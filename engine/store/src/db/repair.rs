//! Repairs the WAL after a failed write or sync, while the store stays open.
//!
//! All appended entries are still in memory, in WAL order. Writes are rejected until a new segment contains them.
//!
//! *Out of space*: the store polls for free space every second. An embedded store instead rolls back the entries that were
//! not durable ([`OnFull`]). *Any other error*: the file is never synced again. Applied entries are flushed to SSTables and
//! the rest written to the new segment; the old segments are kept until then. If that also fails, the store is read-only
//! until it is reopened.

use std::time::Duration;

use super::apply::ApplyGuard;
use super::context::{MIN_FREE_BYTES, OnFull};
use super::core::Core;
use super::layer::Layer;
use crate::{Error, ErrorKind, Result, Runtime, Storage, Work};

/// The interval between repair attempts, and between checks for free space.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The limit on attempts to write a new segment to a failing storage.
const MAX_ATTEMPTS: u32 = 5;

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    /// Reports a WAL failure in `epoch`. Starts a repair, unless one has already started for that epoch.
    pub(super) fn repair(&self, error: Error, epoch: u64) {
        let mut wal = self.wal.lock();
        let has_begun = wal.end().epoch == epoch && wal.begin_repair(&error);
        drop(wal);
        if has_begun {
            self.spawn_repair(error);
        }
    }

    /// Spawns the repair task. The WAL must already be in the repairing state.
    pub(crate) fn spawn_repair(&self, error: Error) {
        tracing::warn!(%error, "WAL failed; rejecting writes until it is repaired");
        self.reclaim_if_full(&error);
        self.spawn(Work::Upkeep, |this| async move {
            let Err(error) = this.repair_log(error).await else {
                return tracing::info!("WAL repaired; accepting writes again");
            };
            tracing::error!(%error, "cannot repair the WAL; read-only until the store is reopened");
            L::on_log_failure(&this, &error).await;
            this.wal.set_broken(error);
        });
    }

    async fn repair_log(&self, cause: Error) -> Result<()> {
        self.check_owner().await?;
        self.drop_retained_if_full(&cause).await;
        let waits_for_space =
            |error: &Error| L::POLICY.on_full == OnFull::Wait && error.kind() == ErrorKind::Full;
        // Prefer truncation, which needs no space. Rewriting the WAL needs a flush, which may need deletes to free space,
        // and those need a working WAL.
        if cause.kind() == ErrorKind::Full && L::truncate_log(self, &cause).await? {
            return Ok(());
        }
        let (mut error, mut attempts) = (cause.clone(), 0);
        loop {
            match waits_for_space(&error) {
                true => self.await_space().await,
                false => L::on_log_failure(self, &error).await,
            }
            if self.context.is_stopping() {
                return Err(error);
            }
            let Err(rewrite_error) = self.rewrite_log().await else {
                self.wal.report_rollback(cause);
                return Ok(());
            };
            (error, attempts) = (rewrite_error, attempts + 1);
            if attempts >= MAX_ATTEMPTS {
                let unknown = cause.clone().into_kind(ErrorKind::Unknown);
                self.wal.report_rollback(unknown);
            }
            match error.kind() {
                ErrorKind::Full | ErrorKind::OutOfDescriptors => {}
                ErrorKind::Failed if attempts < MAX_ATTEMPTS => {}
                _ => return Err(error),
            }
            tracing::debug!(%error, "cannot repair the WAL; retrying");
            if !waits_for_space(&error) {
                self.context.sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Waits for free space after a WAL truncation. While the reserve is released, space for the manifest is enough.
    pub(crate) async fn await_space_after_truncation(&self) {
        while self.is_reclaiming() && !self.context.is_stopping() {
            if self.has_space_for_manifest().await {
                return;
            }
            self.context.sleep(RETRY_INTERVAL).await;
        }
        self.await_space().await;
    }

    async fn await_space(&self) {
        while !self.context.is_stopping() {
            self.context.sleep(RETRY_INTERVAL).await;
            match self.context.storage.room().await {
                Ok(Some(free)) if free < MIN_FREE_BYTES => {}
                Ok(_) => return,
                // Proceed: the repair attempt will report the actual error.
                Err(error) => return tracing::warn!(%error, "cannot determine free space"),
            }
        }
    }

    /// Flushes all applied entries to SSTables and writes the rest to a new WAL, which completes the repair.
    pub(super) async fn rewrite_log(&self) -> Result<()> {
        self.wal.await_rotation().await;
        let applying = self.flush_applied().await?;
        let old_segments = L::rewrite_log(self, self.context.new_id()).await?;
        drop(applying);
        if let Err(error) = self.tree.remove(old_segments).await {
            // The segments are removed on the next open.
            tracing::warn!(%error, "cannot remove the failed WAL's segments");
        }
        Ok(())
    }

    /// Flushes all applied entries to SSTables. Returns the apply lock's guard, which blocks further applies.
    async fn flush_applied(&self) -> Result<ApplyGuard<'_, S, R, L>> {
        loop {
            self.tree.await_flush_before(u64::MAX).await?;
            let mut applying = self.begin_apply().await?;
            if self.tree.has_frozen() {
                continue;
            }
            if L::is_flushed(self) {
                return Ok(applying);
            }
            applying.freeze();
        }
    }
}
