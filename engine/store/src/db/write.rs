//! The write path: admission at a rate that background work can sustain, the WAL append, and the wait for durability.
//!
//! An entry becomes visible only once it is durable.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::context::{OnFull, SpaceEffect};
use super::core::Core;
use super::layer::Layer;
use super::wal::{DurabilityResult, PendingEntry, WalAppendEnd, WalGuard};
use crate::storage::Durability;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// How long stalled writers wait for readers to release memory. Most pin it only briefly, like a flush that has just
/// finished.
const PINNED_TIMEOUT: Duration = Duration::from_secs(1);
/// Stalled writers must poll, because no signal is sent when the last reader releases memory.
const PINNED_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Long enough for a WAL repair to check for free space several times.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(5);
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state of a write stall that is no longer waiting for background work.
enum StallState {
    Ended,
    /// Nothing is left to flush, but readers pin the memory.
    Pinned,
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    /// Applies backpressure before `bytes` are appended. Costs a few atomic loads while there is no backlog.
    #[inline]
    pub(crate) async fn admit(&self, bytes: usize, effect: SpaceEffect) -> Result<()> {
        if self.tree.pressure().is_unthrottled() && self.wal.has_capacity() {
            return Ok(());
        }
        self.admit_slow(bytes, effect).await
    }

    #[cold]
    async fn admit_slow(&self, bytes: usize, effect: SpaceEffect) -> Result<()> {
        let (context, pressure) = (&self.context, self.tree.pressure());
        let rate = loop {
            context.health.check_accepts(effect)?;
            self.tree.update_pressure();
            let rate = pressure.rate();
            if rate > 0.0 {
                break rate;
            }
            match self.await_end_of_stall().await {
                // A flush or compaction that is waiting for space may depend on this delete, and there is memory for it.
                Err(error)
                    if error.kind() == ErrorKind::Full
                        && effect == SpaceEffect::Frees
                        && !self.tree.is_pinned(&self.tree.view()) =>
                {
                    return Ok(());
                }
                result => result?,
            }
        };
        if !pressure.is_unthrottled()
            && let Some(delay) = pressure.delay(context.runtime.monotonic(), bytes, rate)
        {
            context.counters.delayed_writes.fetch_add(1, Relaxed);
            context.runtime.sleep(delay).await;
        }
        self.drain_pending().await;
        Ok(())
    }

    /// Waits until the pending entries are within their budget, and helps to apply them: their writers may be waiting here
    /// too, or may have been cancelled.
    async fn drain_pending(&self) {
        let is_done = || self.wal.has_capacity() || self.context.health.read_only_error().is_some();
        while !is_done() {
            let last = {
                let wal = self.wal.lock();
                let position = wal.pending().back().map(|last| last.position);
                position.map(|position| WalAppendEnd {
                    // The WAL may have just failed, in which case the entry is not in it.
                    position: position.min(wal.end().position),
                    ..wal.end()
                })
            };
            match last {
                // The outcome is reported to the entry's writer.
                Some(append_end) => drop(self.await_applied(append_end).await),
                // The applier has taken the entries, and puts back any that it cannot apply.
                None => {
                    let has_changed = || is_done() || !self.wal.lock().pending().is_empty();
                    (self.context.wait_until(|| has_changed().then_some(()))).await;
                }
            }
        }
    }

    /// Waits until a write stall ends. Fails if it cannot be expected to end.
    async fn await_end_of_stall(&self) -> Result<()> {
        let context = &self.context;
        context.counters.stopped_writes.fetch_add(1, Relaxed);
        self.tree.wake_workers();
        let mut pinned_since = None;
        while let StallState::Pinned = context.wait_until(|| self.check_stall()).await? {
            let now = context.runtime.monotonic();
            if now >= *pinned_since.get_or_insert(now) + PINNED_TIMEOUT {
                let detail = "open scans are pinning memtables; finish or drop them, or raise the memory budget";
                return Err(Error::new(ErrorKind::Full, "writing", detail));
            }
            context.sleep(PINNED_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns `None` while writers must wait for background work.
    fn check_stall(&self) -> Option<Result<StallState>> {
        self.tree.update_pressure();
        if self.tree.pressure().rate() > 0.0 {
            return Some(Ok(StallState::Ended));
        }
        if self.context.is_stopping() {
            let writable = self.context.health.check_writable();
            return Some(writable.map(|()| StallState::Ended));
        }
        let view = self.tree.view();
        if view.frozen.is_empty() && self.tree.is_pinned(&view) {
            return Some(Ok(StallState::Pinned));
        }
        let error = self.context.counters.background_error()?;
        Some(Err(as_rejection(error)))
    }

    /// Logs and queues the entries that `build` returns. Their order is fixed when this returns.
    ///
    /// # Errors
    /// `Full`, `ReadOnly` and `Closed`: nothing was written.
    pub(crate) fn append<E: Iterator<Item = PendingEntry<L::Waiter>>>(
        &self,
        effect: SpaceEffect,
        build: impl FnOnce(&mut WalGuard<'_, S, R, L::Waiter>) -> E,
    ) -> Result<WalAppendEnd> {
        let mut wal = self.wal.lock();
        self.context.health.check_accepts(effect)?;
        let entries = build(&mut wal);
        wal.append(entries);
        self.end_append(wal)
    }

    /// Releases the WAL's lock, and starts any background work that the append requires.
    pub(crate) fn end_append(&self, wal: WalGuard<'_, S, R, L::Waiter>) -> Result<WalAppendEnd> {
        let mut appended = wal.finish();
        if let Some(error) = appended.repair_cause.take() {
            self.spawn_repair(error);
        }
        if appended.needs_rotation {
            self.spawn_rotation(appended.append_end.epoch);
        }
        L::on_append(self, &appended);
        appended.rejection.map_or(Ok(appended.append_end), Err)
    }

    /// Waits until everything up to `append_end` is durable and applied.
    ///
    /// # Errors
    /// `Full` if the entry was rolled back for lack of space; `Unknown` if it may or may not survive.
    pub(crate) async fn await_applied(&self, append_end: WalAppendEnd) -> Result<()> {
        self.await_durable(append_end, self.wal.durability())
            .await?;
        let position = match L::POLICY.on_full == OnFull::Wait && self.keeps_reserve() {
            true => self.wal.lock().durable_position_of(append_end),
            false => append_end.position,
        };
        self.apply_upto(position).await
    }

    /// Waits until everything up to `append_end` has the durability `level`, however long a repair takes.
    pub(crate) async fn await_durable(
        &self,
        append_end: WalAppendEnd,
        level: Durability,
    ) -> Result<()> {
        while !self.try_await_durable(append_end, level).await? {
            self.wal.await_repair(append_end).await;
        }
        Ok(())
    }

    /// Like [`Self::await_durable`], but returns `false` instead of waiting for a repair if the WAL fails.
    pub(super) async fn try_await_durable(
        &self,
        append_end: WalAppendEnd,
        level: Durability,
    ) -> Result<bool> {
        loop {
            match self.wal.wait_durable(append_end, level).await? {
                DurabilityResult::Durable => return Ok(true),
                DurabilityResult::Repairing => return Ok(false),
                DurabilityResult::Failed { error, epoch } => self.repair(error, epoch),
            }
        }
    }

    /// Syncs the WAL up to `position`, for a flush. It does not wait for a repair, because the repair waits for this flush;
    /// the entries then end up in the repaired WAL or in SSTables.
    pub(crate) async fn sync_upto(&self, position: u64) -> Result<()> {
        let epoch = self.wal.lock().end().epoch;
        let append_end = WalAppendEnd { epoch, position };
        self.try_await_durable(append_end, Durability::Synced)
            .await?;
        Ok(())
    }

    /// Like [`Self::sync_all`], but fails with the repair's cause if a repair times out. On a full disk it may never end.
    pub(super) async fn sync_with_repair_timeout(&self) -> Result<()> {
        let runtime = &self.context.runtime;
        let deadline = runtime.monotonic() + REPAIR_TIMEOUT;
        while let Some(append_end) = self.wal.unsynced()
            && !self
                .try_await_durable(append_end, Durability::Synced)
                .await?
        {
            match self.context.health.read_only_error() {
                Some(cause) if runtime.monotonic() >= deadline => return Err(cause),
                _ => runtime.sleep(REPAIR_POLL_INTERVAL).await,
            }
        }
        Ok(())
    }

    /// Syncs everything that has been appended so far.
    pub(crate) async fn sync_all(&self) -> Result<()> {
        while let Some(append_end) = self.wal.unsynced() {
            if let Err(error) = self.await_durable(append_end, Durability::Synced).await {
                // The WAL's own error is more informative than an unknown outcome.
                return self.wal.lock().check_not_broken().and(Err(error));
            }
            // After a rollback, the remaining entries may not be synced yet.
            if !self.wal.was_rolled_back(append_end) {
                break;
            }
        }
        Ok(())
    }
}

/// Converts a background error into the error for a write that is rejected because of it.
pub(crate) fn as_rejection(error: Error) -> Error {
    match error.kind() {
        ErrorKind::Full => error,
        _ => error.into_kind(ErrorKind::ReadOnly),
    }
}
