//! Repairs the log after a write or a sync has failed, while the store stays open.
//!
//! The entries that the log was asked to hold are in memory, in its order. No writes are accepted until a new segment
//! holds them.
//!
//! *No space*: the store checks each second whether there is some. An embedded store rolls back the entries that were
//! not durable instead ([`OnFull`]). *Any other error*: the file is never synced again. Applied entries go to tables,
//! everything else to the new segment, and the old segments stay until then. If that fails too, the store accepts no
//! writes until it is opened again.

use std::time::Duration;

use super::apply::Applying;
use super::context::{MIN_FREE_BYTES, OnFull};
use super::core::Core;
use super::layer::Layer;
use crate::{Error, ErrorKind, Result, Runtime, Storage, Work};

/// The time between two attempts, and between two checks for space.
const RETRY: Duration = Duration::from_secs(1);
/// How often to try to write a new segment on storage that fails.
const MAX_ATTEMPTS: u32 = 5;

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    /// Reports that the log of this epoch has failed. Starts a repair, unless there was one.
    pub(super) fn repair(&self, error: Error, epoch: u64) {
        let mut wal = self.wal.lock();
        let has_begun = wal.end().epoch == epoch && wal.begin_repair(&error);
        drop(wal);
        if has_begun {
            self.spawn_repair(error);
        }
    }

    /// Runs a repair that has begun.
    pub(crate) fn spawn_repair(&self, error: Error) {
        tracing::warn!(%error, "WAL failed; rejecting writes until it is repaired");
        self.run_short(&error);
        self.spawn(Work::Upkeep, |this| async move {
            let Err(error) = this.repair_log(error).await else {
                return tracing::info!("WAL repaired; accepting writes again");
            };
            tracing::error!(%error, "cannot repair the WAL; read-only until the store is reopened");
            L::log_failed(&this, &error).await;
            this.wal.set_broken(error);
        });
    }

    async fn repair_log(&self, cause: Error) -> Result<()> {
        self.check_owner().await?;
        self.drop_retained_if_full(&cause).await;
        let waits_for_space =
            |error: &Error| L::POLICY.on_full == OnFull::Wait && error.kind() == ErrorKind::Full;
        // A new log needs a flush, which may need deletes first, which need a log. A cut needs no space.
        if cause.kind() == ErrorKind::Full && L::cut_log(self, &cause).await? {
            return Ok(());
        }
        let (mut error, mut attempts) = (cause.clone(), 0);
        loop {
            match waits_for_space(&error) {
                true => self.await_space().await,
                false => L::log_failed(self, &error).await,
            }
            if self.context.is_stopping() {
                return Err(error);
            }
            let Err(failed) = self.rewrite_log().await else {
                self.wal.report_rollback(cause);
                return Ok(());
            };
            (error, attempts) = (failed, attempts + 1);
            if attempts >= MAX_ATTEMPTS {
                self.wal
                    .report_rollback(cause.clone().into_kind(ErrorKind::Unknown));
            }
            match error.kind() {
                ErrorKind::Full | ErrorKind::OutOfDescriptors => {}
                ErrorKind::Failed if attempts < MAX_ATTEMPTS => {}
                _ => return Err(error),
            }
            tracing::debug!(%error, "cannot repair the WAL; retrying");
            if !waits_for_space(&error) {
                self.context.sleep(RETRY).await;
            }
        }
    }

    /// Where there is a reserve, it decides which writes there is space for, so very little is enough.
    pub(crate) async fn await_space_after_cut(&self) {
        while self.is_short() && !self.context.is_stopping() {
            if self.has_some_room().await {
                return;
            }
            self.context.sleep(RETRY).await;
        }
        self.await_space().await;
    }

    async fn await_space(&self) {
        while !self.context.is_stopping() {
            self.context.sleep(RETRY).await;
            match self.context.storage.room().await {
                Ok(Some(free)) if free < MIN_FREE_BYTES => {}
                Ok(_) => return,
                // An attempt will show what is wrong.
                Err(error) => return tracing::warn!(%error, "cannot determine free space"),
            }
        }
    }

    /// Writes everything that is applied to tables, and everything else to a new log, which ends the repair.
    pub(super) async fn rewrite_log(&self) -> Result<()> {
        self.wal.await_rotation().await;
        let applying = self.flush_applied().await?;
        let old = L::rewrite_log(self, self.context.new_id()).await?;
        drop(applying);
        if let Err(error) = self.tree.remove(old).await {
            // They are removed when the store is opened next.
            tracing::warn!(%error, "cannot remove the failed WAL's segments");
        }
        Ok(())
    }

    /// Waits until everything that is applied is in tables. Nothing more is applied while the returned right is held.
    async fn flush_applied(&self) -> Result<Applying<'_, S, R, L>> {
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
