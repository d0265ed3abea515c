//! Applies entries in the order of the log: the one way from the log to the tree, for all stores and for replay.
//!
//! There is no dedicated task. A task whose entry is durable applies all durable entries; a future that is dropped on
//! the way leaves its entry in the queue for the next. No task waits for memory while it holds the right to apply, as
//! that lasts as long as a full disk keeps the flush failing.

use std::collections::VecDeque;
use std::time::Duration;

use super::applier::{Applier, Idle};
use super::context::{APPLY, Counters};
use super::core::Core;
use super::layer::Layer;
use super::wal::Pending;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// How long an entry waits for a file descriptor before it runs again.
const DESCRIPTOR_RETRY: Duration = Duration::from_millis(100);

/// The exclusive right to apply. While it is held, the state is that between two entries.
pub struct Applying<'a, S: Storage, R: Runtime, L: Layer<S, R>> {
    core: &'a Core<S, R, L>,
    /// `None` only while this is dropped.
    applier: Option<Applier<L::Scratch>>,
    /// Durable entries that are being applied. They return to the queue if that is interrupted.
    taken: VecDeque<Pending<L::Waiter>>,
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Drop for Applying<'_, S, R, L> {
    fn drop(&mut self) {
        self.core.wal.return_unapplied(&mut self.taken);
        let queue = std::mem::take(&mut self.taken);
        let idle = self.applier.take().map(|applier| (applier, queue));
        self.core.applier.put_back(idle);
        self.core.context.notify();
    }
}

impl<'a, S: Storage, R: Runtime, L: Layer<S, R>> Applying<'a, S, R, L> {
    fn new(core: &'a Core<S, R, L>, (applier, taken): Idle<L::Scratch, L::Waiter>) -> Self {
        Self {
            core,
            applier: Some(applier),
            taken,
        }
    }

    pub(crate) fn core(&self) -> &'a Core<S, R, L> {
        self.core
    }

    #[inline]
    pub(crate) fn applier(&mut self) -> &mut Applier<L::Scratch> {
        self.applier.as_mut().expect("it is taken only on drop")
    }

    /// Hands the memtable to the flush, even if it is empty: the manifest then records how far the log is applied.
    pub(crate) fn freeze(&mut self) {
        // The log is kept from the first entry in its queue on.
        self.core.wal.return_unapplied(&mut self.taken);
        let (core, applier) = (self.core, self.applier());
        debug_assert!(!applier.is_in_batch, "a batch is flushed as a whole");
        applier.reset_replay_cost();
        let position = L::freeze(core, applier.writer.active().id, applier.position);
        applier
            .writer
            .freeze(&core.tree, applier.index, applier.time_ms, position);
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
            || applier.is_replay_long(core.context.budget.memtable_bytes());
        if is_full {
            self.freeze_unless_empty();
        }
        is_full
    }

    /// Applies the entries that are durable, as far as there is memory for them.
    async fn apply_durable(&mut self) -> Result<()> {
        let core = self.core;
        let mut may_lack_memory = true;
        loop {
            core.context.health.check_alive()?;
            if self.taken.is_empty() {
                core.wal.take_durable(&mut self.taken);
            }
            if self.taken.is_empty() {
                return Ok(());
            }
            let applier = self.applier.as_mut().expect("it is taken only on drop");
            if may_lack_memory
                && !applier.is_in_batch
                && !matches!(L::check_memory(core), Some(Ok(())))
            {
                return L::before_stall(core).await;
            }
            let applied = L::apply(core, applier, self.taken.make_contiguous()).await;
            let count = applied.map_err(|error| {
                core.context.health.fail(error.clone());
                error.into_kind(ErrorKind::Unknown)
            })?;
            if self.end_step(count) {
                may_lack_memory = self.freeze_if_full();
            }
        }
    }

    /// Records that the first `count` taken entries are applied. False if they end within an atomic batch.
    #[inline]
    fn end_step(&mut self, count: usize) -> bool {
        let last = &self.taken[count - 1];
        let (index, time_ms, position) = (last.entry.index, last.entry.time_ms, last.position);
        // Applying can pause between entries that a repair has logged again, and those share a position.
        let is_shared = (self.taken.get(count)).is_some_and(|next| next.position == position);
        let bytes = self.taken.drain(..count).map(|done| done.payload_len());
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

/// Withdraws the error of an entry that waits for a descriptor, also if its task is dropped.
struct Reported<'a>(&'a Counters);

impl Drop for Reported<'_> {
    fn drop(&mut self) {
        self.0.set_background_error(APPLY, None);
    }
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    /// Waits for the right to apply.
    pub(crate) async fn begin_apply(&self) -> Result<Applying<'_, S, R, L>> {
        loop {
            let mut applying = Applying::new(self, self.applier.take(&self.context).await?);
            if !applying.applier().is_in_batch {
                return Ok(applying);
            }
            // A task that was dropped has left a batch half applied.
            Box::pin(applying.apply_durable()).await?;
        }
    }

    /// Lets other tasks apply. For a task that has much to apply, and does not hold the right now.
    pub(crate) async fn yield_apply(&self) {
        self.applier.yield_turn(&self.context).await;
    }

    /// Returns once everything up to a durable position is applied, by this task or by others.
    pub(super) async fn apply_upto(&self, position: u64) -> Result<()> {
        loop {
            if let Some(idle) = self.applier.try_take() {
                let applied = Applying::new(self, idle).apply_durable().await;
                if self.wal.applied() < position {
                    applied?;
                }
            }
            if self.wal.applied() >= position {
                return Ok(());
            }
            self.await_turn(position).await?;
        }
    }

    /// Waits until the position is applied, or until this task can take the right to apply and has memory to use it.
    async fn await_turn(&self, position: u64) -> Result<()> {
        // Applying takes well under a microsecond a record, so checking again is cheaper than sleeping.
        for _ in 0..64 {
            if self.wal.applied() >= position {
                return Ok(());
            }
            std::hint::spin_loop();
        }
        let check = || {
            if self.wal.applied() >= position {
                return Some(Ok(()));
            }
            if self.applier.is_free() {
                return L::check_memory(self);
            }
            // Closing does not keep durable entries from being applied.
            let failed = self.context.health.check_alive().err()?;
            Some(Err(failed.into_kind(ErrorKind::Unknown)))
        };
        self.context.wait_until(check).await
    }

    /// Waits before an entry whose read has failed runs again. Returns the error instead unless descriptors ran out: a
    /// committed entry cannot be skipped, and that shortage is no reason to stop the store.
    pub(crate) async fn await_descriptor(&self, error: Error) -> Result<()> {
        let context = &self.context;
        if error.kind() != ErrorKind::OutOfDescriptors || context.is_stopping() {
            return Err(error);
        }
        context.counters.set_background_error(APPLY, Some(error));
        let _reported = Reported(&context.counters);
        context.notify();
        context.sleep(DESCRIPTOR_RETRY).await;
        Ok(())
    }
}
