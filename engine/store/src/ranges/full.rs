//! A store of ranges on a full storage that [keeps a reserve](Storage::keeps_reserve).
//!
//! Nobody else frees space there, so a log without space can neither wait nor be rewritten, which needs a flush. It is cut
//! back to its durable part, and the rest is logged again into the space of the reserve. Local entries are *voided*: they
//! lose their commands, which may never fit, and keep their indexes, so their ranges continue as if nothing had happened.

use std::time::Duration;

use super::{Machine, RangeCore, RangeDb, Submission};
use crate::db::context::Effect;
use crate::db::{Ticket, unless_full};
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// The pause between the cut and the next write, in which a flush or compaction that has also run out of space removes its output.
const RELOG_DELAY: Duration = Duration::from_millis(50);
/// The same if there was no space for the records of the previous repair either.
const RELOG_RETRY: Duration = Duration::from_millis(500);
/// How long the reserve stays released after a repair. Otherwise it could take the space before voided deletes are retried.
const REFILL_DELAY: Duration = Duration::from_millis(200);
/// How long a writer, or the opening of the store, waits for a repair.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(5);
const REPAIR_POLL: Duration = Duration::from_millis(10);

/// See [`Layer::cut_log`](crate::db::Layer::cut_log).
pub(super) async fn cut_log<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    cause: &Error,
) -> Result<bool> {
    let allows_cut = || core.layer.table.lock().allows_cut(&core.wal.lock());
    if !core.keeps_reserve() || !allows_cut() {
        return Ok(false);
    }
    let has_progressed = core.wal.lock().is_last_repair_durable();
    // The reserve may have been refilled while the log failed.
    core.give_up_reserve().await;
    core.run_short(cause);
    if !core.wal.cut_back(cause).await? {
        return Ok(false);
    }
    let voided = core.wal.lock().void_undurable();
    voided.iter().for_each(Submission::set_void);
    core.context
        .sleep(if has_progressed {
            RELOG_DELAY
        } else {
            RELOG_RETRY
        })
        .await;
    core.await_space_after_cut().await;
    if core.context.is_stopping() {
        return Err(cause.clone());
    }
    *core.layer.refills_from.lock() = core.context.runtime.monotonic() + REFILL_DELAY;
    let mut table = core.layer.table.lock();
    let mut wal = core.wal.lock();
    if !table.allows_cut(&wal) {
        return Ok(false);
    }
    wal.resume_after_cut(|wal| table.log_undurable(wal));
    drop(table);
    let appended = core.end_append(wal);
    core.context.notify();
    appended.map(|_| true)
}

/// Only a flush records hard states and applied indexes, so this flushes even an empty memtable.
pub(super) async fn drop_flushed_segments<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) -> Result<()> {
    if core.wal.lock().segments().len() > 1 {
        core.begin_apply().await?.freeze();
    }
    core.tree.await_flush_before(u64::MAX).await
}

/// Waits a few seconds for the log to have space. If it gets none, the store opens read-only.
pub(super) async fn await_writable<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) -> Result<()> {
    let health = &core.context.health;
    poll_repair(core, || health.stopped().is_none()).await;
    unless_full(health.stopped().map_or(Ok(()), Err))
}

/// False after the timeout.
async fn poll_repair<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    is_done: impl Fn() -> bool,
) -> bool {
    let deadline = core.context.runtime.monotonic() + REPAIR_TIMEOUT;
    while !is_done() {
        if core.context.is_stopping() || core.context.runtime.monotonic() >= deadline {
            return false;
        }
        core.context.sleep(REPAIR_POLL).await;
    }
    true
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// See [`Storage::keeps_reserve`].
    #[inline]
    pub fn keeps_reserve(&self) -> bool {
        self.core.keeps_reserve()
    }

    /// Whether the storage is full and the reserve is in use. The store cannot tell what an entry does, so its owner has to
    /// reject those that add data.
    #[inline]
    pub fn is_delete_only(&self) -> bool {
        self.keeps_reserve() && self.core.is_short()
    }

    /// Applies backpressure before `bytes` are appended. With a reserve, a stall for lack of space makes the store
    /// [delete-only](Self::is_delete_only).
    #[inline]
    pub async fn admit(&self, bytes: usize) -> Result<()> {
        let core = &*self.core;
        let effect = if self.is_delete_only() {
            Effect::Frees
        } else {
            Effect::Grows
        };
        let admitted = core.admit(bytes, effect).await;
        if admitted.is_err()
            && let Some(error) = core.context.counters.background_error()
        {
            core.run_short(&error);
        }
        admitted
    }

    /// Waits a few seconds for the outcome of an append that was [interrupted](Self::await_interruption), and that another
    /// task finishes. Returns whether it is known: the entries are applied, or they are [void](Submission::is_void).
    pub async fn await_outcome(&self, ticket: Ticket, submission: &Submission<S, R, M>) -> bool {
        let wal = &self.core.wal;
        let is_applied = || {
            let position = wal.lock().position_of(ticket);
            position.is_some_and(|position| wal.applied() >= position)
        };
        poll_repair(&self.core, || submission.is_void() || is_applied()).await
    }

    /// The error of a failing flush, unless deletes are to resolve it.
    pub(super) fn flush_error(&self) -> Option<Error> {
        let error = self.core.context.counters.flush_error()?;
        (error.kind() != ErrorKind::Full || !self.keeps_reserve()).then_some(error)
    }
}
