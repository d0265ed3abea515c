//! Handles a full storage that [keeps a reserve](Storage::keeps_reserve).
//!
//! No other process frees space there, so a full WAL can neither wait nor be rewritten, which needs a flush. It is
//! truncated to its durable prefix, and the rest is logged again in the reserve's space. Local entries are *voided*: they
//! lose their commands, which may never fit, but keep their indexes, so their ranges continue without a gap.

use std::time::Duration;

use super::{Machine, RangeCore, RangeDb, Submission};
use crate::db::context::{FLUSH, SpaceEffect};
use crate::db::{WalAppendEnd, ignore_full};
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// The delay between truncation and the next write, in which a flush or compaction that also ran out of space removes its
/// output.
const RELOG_DELAY: Duration = Duration::from_millis(50);
/// Replaces [`RELOG_DELAY`] if the previous repair also ran out of space.
const RELOG_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Delay before the reserve is refilled after a WAL repair, so that retried deletes can use the freed space first.
const REFILL_DELAY: Duration = Duration::from_millis(200);
/// How long a writer, or the opening of the store, waits for a repair.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(5);
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Repairs a full WAL by truncating it to its durable prefix. Returns `false` if it must be rewritten instead.
pub(super) async fn truncate_wal<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    cause: &Error,
) -> Result<bool> {
    let can_truncate = || core.layer.table.lock().can_truncate_wal(&core.wal.lock());
    if !core.keeps_reserve() || !can_truncate() {
        return Ok(false);
    }
    let has_progressed = core.wal.lock().is_last_repair_durable();
    // The reserve may have been refilled while the WAL was failing.
    core.release_reserve().await;
    core.reclaim_if_full(cause);
    if !core.wal.truncate(cause).await? {
        return Ok(false);
    }
    let voided = core.wal.lock().void_non_durable();
    voided.iter().for_each(Submission::set_void);
    let delay = match has_progressed {
        true => RELOG_DELAY,
        false => RELOG_RETRY_DELAY,
    };
    core.context.sleep(delay).await;
    core.await_space_after_truncation().await;
    if core.context.is_stopping() {
        return Err(cause.clone());
    }
    *core.layer.next_refill_time.lock() = core.context.runtime.monotonic() + REFILL_DELAY;
    let mut table = core.layer.table.lock();
    let mut wal = core.wal.lock();
    if !table.can_truncate_wal(&wal) {
        return Ok(false);
    }
    wal.resume_after_truncation(|wal| table.relog_truncated(wal));
    drop(table);
    let appended = core.end_append(wal);
    core.context.notify();
    appended.map(|_| true)
}

/// Flushes so that old WAL segments can be removed. Only a flush records hard states and applied indexes, so even an empty
/// memtable is flushed.
pub(super) async fn drop_flushed_segments<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) -> Result<()> {
    if core.wal.lock().segments().len() > 1 {
        core.begin_apply().await?.freeze();
    }
    core.tree.await_flush_before(u64::MAX).await
}

/// Waits a few seconds for the WAL to have space. Otherwise the store opens read-only.
pub(super) async fn await_writable<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) -> Result<()> {
    let health = &core.context.health;
    poll_repair(core, || health.read_only_error().is_none()).await;
    ignore_full(health.read_only_error().map_or(Ok(()), Err))
}

/// Polls until `is_done` is true. Returns `false` on timeout or shutdown.
async fn poll_repair<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    is_done: impl Fn() -> bool,
) -> bool {
    let deadline = core.context.runtime.monotonic() + REPAIR_TIMEOUT;
    while !is_done() {
        if core.context.is_stopping() || core.context.runtime.monotonic() >= deadline {
            return false;
        }
        core.context.sleep(REPAIR_POLL_INTERVAL).await;
    }
    true
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Whether the store reserves space, so that it can still be opened and accept deletes when the storage is full.
    #[inline]
    pub fn keeps_reserve(&self) -> bool {
        self.core.keeps_reserve()
    }

    /// Whether the storage is full and the reserve is in use. Entries are opaque to the store, so its owner must reject
    /// those that add data.
    #[inline]
    pub fn is_delete_only(&self) -> bool {
        self.keeps_reserve() && self.core.is_reclaiming()
    }

    /// Applies backpressure before `bytes` are appended. With a reserve, a stall for lack of space makes the store
    /// [delete-only](Self::is_delete_only).
    #[inline]
    pub async fn admit(&self, bytes: usize) -> Result<()> {
        let core = &*self.core;
        let effect = match self.is_delete_only() {
            true => SpaceEffect::Frees,
            false => SpaceEffect::Grows,
        };
        let admitted = core.admit(bytes, effect).await;
        if admitted.is_err()
            && let Some(error) = core.context.counters.background_error()
        {
            core.reclaim_if_full(&error);
        }
        admitted
    }

    /// Waits a few seconds for the outcome of an [interrupted](Self::await_interruption) append, which another task
    /// finishes. Returns whether the outcome is known: the entries were applied or [became no-ops](Submission::is_void).
    pub async fn await_outcome(
        &self,
        append_end: WalAppendEnd,
        submission: &Submission<S, R, M>,
    ) -> bool {
        let wal = &self.core.wal;
        let is_applied = || {
            let position = wal.lock().position_of(append_end);
            position.is_some_and(|position| wal.applied_upto() >= position)
        };
        poll_repair(&self.core, || submission.is_void() || is_applied()).await
    }

    /// Returns the error of a failing flush, unless the storage is full and deletes can resolve it.
    pub(super) fn flush_error(&self) -> Option<Error> {
        let error = self.core.context.counters.error_of(FLUSH)?;
        (error.kind() != ErrorKind::Full || !self.keeps_reserve()).then_some(error)
    }
}
