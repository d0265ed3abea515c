//! Waits until entries are durable.
//!
//! When the WAL fails, its entries become durable in the WAL that replaces it. To a waiting task, this looks like a slow
//! disk.

use super::{Tail, Wal, WalAppendEnd};
use crate::db::context::Sync;
use crate::storage::Durability;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// The durability status of the records up to the end of an append.
enum AppendStatus {
    Durable,
    /// In the current segment, up to this position.
    InCurrent(WalAppendEnd),
    /// In the previous segment, which is being synced.
    InPrevious(WalAppendEnd),
    /// In a segment whose header is not synced yet.
    AwaitingHeader,
    Repairing,
}

/// The result of waiting for an append to become durable.
pub(crate) enum DurabilityResult {
    Durable,
    /// The WAL is being repaired.
    Repairing,
    /// The WAL has failed in this epoch, and the caller must start a repair.
    Failed {
        error: Error,
        epoch: u64,
    },
}

impl<S: Storage, T> Tail<S, T> {
    /// # Errors
    /// The entry was rolled back, or the WAL has failed permanently.
    fn status(&self, mut append_end: WalAppendEnd) -> Result<AppendStatus> {
        if let Some(status) = self.status_after_rollback(append_end) {
            return status;
        }
        if append_end.epoch < self.last_repair_end.epoch {
            append_end = self.last_repair_end;
        }
        if let Some(error) = &self.fatal_error {
            return Err(error.clone().into_kind(ErrorKind::Unknown));
        }
        if self.is_repairing {
            return Ok(AppendStatus::Repairing);
        }
        if append_end.position <= self.log.start() {
            // A segment is fully synced before its successor takes over.
            let previous = self.previous.as_ref();
            return Ok(previous.map_or(AppendStatus::Durable, |_| {
                AppendStatus::InPrevious(append_end)
            }));
        }
        match self.log.is_buffering() {
            true => Ok(AppendStatus::AwaitingHeader),
            false => Ok(AppendStatus::InCurrent(append_end)),
        }
    }

    /// Returns `None` unless entries were rolled back in the append's epoch or a later one.
    fn status_after_rollback(&self, append_end: WalAppendEnd) -> Option<Result<AppendStatus>> {
        let rollback = self.rollback.as_ref()?;
        if append_end.epoch > rollback.epoch {
            return None;
        }
        if append_end.epoch < rollback.epoch {
            let detail = "the WAL was repaired more than once during this write";
            return Some(Err(Error::new(ErrorKind::Unknown, "writing", detail)));
        }
        if append_end.position <= rollback.kept_upto {
            return Some(Ok(AppendStatus::Durable));
        }
        let error = rollback.error.clone();
        Some(error.map_or(Ok(AppendStatus::Repairing), Err))
    }
}

impl<S: Storage, R: Runtime, T> Wal<S, R, T> {
    /// The durability that entries must reach before they are applied and acknowledged.
    #[inline]
    pub(crate) fn durability(&self) -> Durability {
        match self.context.options.sync {
            Sync::Always => Durability::Synced,
            Sync::EverySecond | Sync::No => Durability::Written,
        }
    }

    /// Waits until everything up to `append_end` has the durability `level`, or the WAL has failed.
    ///
    /// # Errors
    /// `Full` if the entry was rolled back; `Unknown` if it may or may not survive.
    pub(crate) async fn wait_durable(
        &self,
        append_end: WalAppendEnd,
        level: Durability,
    ) -> Result<DurabilityResult> {
        // Also write the entries appended later, so that they are applied in the same batches. Not in a browser:
        // they may be in a later transaction there, which must not roll back this append's entries if it runs out of space.
        let includes_later = level == Durability::Written && !self.context.storage.keeps_reserve();
        loop {
            let wait = {
                let tail = self.tail.lock();
                match (tail.status(append_end)?, &tail.previous) {
                    (AppendStatus::Repairing, _) => return Ok(DurabilityResult::Repairing),
                    (AppendStatus::AwaitingHeader, _) => None,
                    (AppendStatus::InCurrent(target), _) if includes_later => {
                        debug_assert!(target.position <= tail.log.end());
                        if target.position <= tail.durable_upto {
                            return Ok(DurabilityResult::Durable);
                        }
                        Some((tail.end(), true, tail.log.persist(tail.log.end(), level)))
                    }
                    (AppendStatus::InCurrent(target), _) => {
                        Some((target, true, tail.log.persist(target.position, level)))
                    }
                    (AppendStatus::InPrevious(target), Some(previous)) => {
                        Some((target, false, previous.persist(target.position, level)))
                    }
                    (AppendStatus::Durable | AppendStatus::InPrevious(_), _) => {
                        return Ok(DurabilityResult::Durable);
                    }
                }
            };
            let Some((target, is_current, write)) = wait else {
                let is_held = |status| matches!(status, AppendStatus::AwaitingHeader);
                self.wait_while(append_end, is_held).await;
                continue;
            };
            let result = write.await;
            let mut tail = self.tail.lock();
            if tail.epoch != target.epoch || tail.is_repairing {
                // The repair decides the outcome.
                continue;
            }
            if let Err(error) = result {
                let epoch = target.epoch;
                return Ok(DurabilityResult::Failed { error, epoch });
            }
            if level >= self.durability() {
                tail.durable_upto = tail.durable_upto.max(target.position);
            }
            if level == Durability::Synced && is_current {
                tail.log.mark_synced(target.position);
            }
            return Ok(DurabilityResult::Durable);
        }
    }

    /// Waits until the append no longer depends on a running repair.
    pub(crate) async fn await_repair(&self, append_end: WalAppendEnd) {
        let is_repairing = |status| matches!(status, AppendStatus::Repairing);
        self.wait_while(append_end, is_repairing).await;
    }

    async fn wait_while(&self, append_end: WalAppendEnd, should_wait: fn(AppendStatus) -> bool) {
        let is_done =
            || (!self.tail.lock().status(append_end).is_ok_and(should_wait)).then_some(());
        self.context.wait_until(is_done).await;
    }

    /// Returns the end of the WAL, or `None` if everything is synced.
    pub(crate) fn unsynced(&self) -> Option<WalAppendEnd> {
        let tail = self.tail.lock();
        (tail.log.synced_upto() < tail.log.end() || tail.is_repairing).then(|| tail.end())
    }

    /// Whether entries of the append's epoch were rolled back.
    pub(crate) fn was_rolled_back(&self, append_end: WalAppendEnd) -> bool {
        let tail = self.tail.lock();
        (tail.rollback.as_ref()).is_some_and(|rollback| rollback.epoch == append_end.epoch)
    }
}
