//! Applies entries in log order. This is the only path from the WAL to the tree, for all stores and for replay.
//!
//! There is no dedicated task. Any task whose entry is durable applies all durable entries; a cancelled future leaves its
//! entry in the queue for the next task. No task waits for memory while it holds the apply lock, because that wait lasts as
//! long as a full disk makes the flush fail.

use std::collections::VecDeque;
use std::time::Duration;

use super::applier::{Applier, IdleApplier};
use super::context::{APPLY, Counters};
use super::core::Core;
use super::layer::Layer;
use super::wal::PendingEntry;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// The delay before an entry runs again after file descriptors ran out.
const DESCRIPTOR_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The guard of the apply lock. While it is held, the store is in a state between two entries.
pub struct ApplyGuard<'a, S: Storage, R: Runtime, L: Layer<S, R>> {
    core: &'a Core<S, R, L>,
    /// `None` only during `drop`.
    applier: Option<Applier<L::Scratch>>,
    /// Durable entries that are being applied. They return to the queue if that is interrupted.
    in_progress: VecDeque<PendingEntry<L::Waiter>>,
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Drop for ApplyGuard<'_, S, R, L> {
    fn drop(&mut self) {
        self.core.wal.return_unapplied(&mut self.in_progress);
        let queue = std::mem::take(&mut self.in_progress);
        let idle = self.applier.take().map(|applier| (applier, queue));
        self.core.applier.release(idle);
        self.core.context.notify();
    }
}

impl<'a, S: Storage, R: Runtime, L: Layer<S, R>> ApplyGuard<'a, S, R, L> {
    fn new(core: &'a Core<S, R, L>, idle: IdleApplier<L::Scratch, L::Waiter>) -> Self {
        let (applier, in_progress) = idle;
        Self {
            core,
            applier: Some(applier),
            in_progress,
        }
    }

    pub(crate) fn core(&self) -> &'a Core<S, R, L> {
        self.core
    }

    #[inline]
    pub(crate) fn applier(&mut self) -> &mut Applier<L::Scratch> {
        self.applier
            .as_mut()
            .expect("the applier is taken only on drop")
    }

    /// Freezes the memtable for a flush, even if it is empty: the manifest then records how far the log is applied.
    pub(crate) fn freeze(&mut self) {
        // The WAL is retained from the first entry in its queue onwards.
        self.core.wal.return_unapplied(&mut self.in_progress);
        let (core, applier) = (self.core, self.applier());
        debug_assert!(!applier.is_in_batch, "a batch is flushed as a whole");
        applier.reset_replay_cost();
        let writer = &mut applier.writer;
        let position = L::before_freeze(core, writer.active().id, applier.position);
        writer.freeze(&core.tree, applier.index, applier.time_ms, position);
    }

    pub(crate) fn freeze_unless_empty(&mut self) {
        if self.applier().writer.active().entries() > 0 {
            self.freeze();
        }
    }

    /// Returns whether the memtable was full.
    #[inline]
    pub(crate) fn freeze_if_full(&mut self) -> bool {
        let (core, applier) = (self.core, self.applier());
        let is_full = core.tree.is_full(applier.writer.active())
            || applier.exceeds_replay_limit(core.context.budget.memtable_bytes());
        if is_full {
            self.freeze_unless_empty();
        }
        is_full
    }

    /// Applies the durable entries, for as long as there is memory for them.
    async fn apply_durable(&mut self) -> Result<()> {
        let core = self.core;
        let mut may_lack_memory = true;
        loop {
            core.context.health.check_not_failed()?;
            if self.in_progress.is_empty() {
                core.wal.take_durable(&mut self.in_progress);
            }
            if self.in_progress.is_empty() {
                return Ok(());
            }
            let applier = self
                .applier
                .as_mut()
                .expect("the applier is taken only on drop");
            if may_lack_memory
                && !applier.is_in_batch
                && !matches!(L::check_memory(core), Some(Ok(())))
            {
                return L::before_stall(core).await;
            }
            let applied = L::apply(core, applier, self.in_progress.make_contiguous()).await;
            let count = applied.map_err(|error| {
                core.context.health.fail(error.clone());
                error.into_kind(ErrorKind::Unknown)
            })?;
            if self.mark_applied(count) {
                may_lack_memory = self.freeze_if_full();
            }
        }
    }

    /// Marks the first `count` entries in progress as applied. Returns false if they end within an atomic batch.
    #[inline]
    fn mark_applied(&mut self, count: usize) -> bool {
        let last = &self.in_progress[count - 1];
        let (index, time_ms, position) = (last.entry.index, last.entry.time_ms, last.position);
        // Entries that a WAL repair has re-logged share one position, which is applied only with the last of them.
        let is_shared = (self.in_progress.get(count)).is_some_and(|next| next.position == position);
        let applied = self.in_progress.drain(..count);
        let bytes = applied.map(|pending| pending.payload_len());
        self.core.wal.release(bytes.sum());
        let (core, applier) = (self.core, self.applier());
        if applier.is_in_batch {
            return false;
        }
        (applier.index, applier.time_ms, applier.position) = (index, time_ms, position);
        if !is_shared {
            core.wal.set_applied(position);
        }
        true
    }
}

/// Clears the background error of an entry that waits for a file descriptor, even if its task is cancelled.
struct ErrorGuard<'a>(&'a Counters);

impl Drop for ErrorGuard<'_> {
    fn drop(&mut self) {
        self.0.set_background_error(APPLY, None);
    }
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    /// Acquires the apply lock.
    pub(crate) async fn begin_apply(&self) -> Result<ApplyGuard<'_, S, R, L>> {
        loop {
            let mut guard = ApplyGuard::new(self, self.applier.take(&self.context).await?);
            if !guard.applier().is_in_batch {
                return Ok(guard);
            }
            // A cancelled task has left an atomic batch partially applied.
            Box::pin(guard.apply_durable()).await?;
        }
    }

    /// Lets other tasks apply. For a task that has a large backlog, and does not currently hold the apply lock.
    pub(crate) async fn yield_apply(&self) {
        self.applier.yield_to_waiter(&self.context).await;
    }

    /// Returns once everything up to a durable position is applied, by this task or by others.
    pub(super) async fn apply_upto(&self, position: u64) -> Result<()> {
        loop {
            if let Some(idle) = self.applier.try_take() {
                let applied = ApplyGuard::new(self, idle).apply_durable().await;
                if self.wal.applied_upto() < position {
                    applied?;
                }
            }
            if self.wal.applied_upto() >= position {
                return Ok(());
            }
            self.await_applied_or_lock(position).await?;
        }
    }

    /// Waits until `position` is applied, or until the apply lock is free and there is memory for applying.
    async fn await_applied_or_lock(&self, position: u64) -> Result<()> {
        // Applying takes well under a microsecond per record, so spinning is cheaper than sleeping.
        for _ in 0..64 {
            if self.wal.applied_upto() >= position {
                return Ok(());
            }
            std::hint::spin_loop();
        }
        let check = || {
            if self.wal.applied_upto() >= position {
                return Some(Ok(()));
            }
            if self.applier.is_free() {
                return L::check_memory(self);
            }
            // Closing does not keep durable entries from being applied.
            let error = self.context.health.check_not_failed().err()?;
            Some(Err(error.into_kind(ErrorKind::Unknown)))
        };
        self.context.wait_until(check).await
    }

    /// Waits before an entry is retried because its read ran out of file descriptors; any other error is returned. A
    /// committed entry cannot be skipped, and such a shortage is no reason to stop the store.
    pub(crate) async fn await_descriptor(&self, error: Error) -> Result<()> {
        let context = &self.context;
        if error.kind() != ErrorKind::OutOfDescriptors || context.is_stopping() {
            return Err(error);
        }
        context.counters.set_background_error(APPLY, Some(error));
        let _error_guard = ErrorGuard(&context.counters);
        context.notify();
        context.sleep(DESCRIPTOR_RETRY_DELAY).await;
        Ok(())
    }
}
