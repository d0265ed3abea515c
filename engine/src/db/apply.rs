//! Applies entries in the order of the log: the one way from the log to the state, for embedded stores, nodes and
//! replay.
//!
//! There is no dedicated applier task. A task whose entry is durable applies all durable entries, in log order; a
//! future that is dropped on the way leaves its entry in the queue for the next. Entries of ranges with several members
//! are applied when the ring reports them committed.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use bytes::Bytes;

use super::applier::{Applier, Applying};
use super::batch::Ops;
use super::boxed::boxed;
use super::changes::{Action, Changes};
use super::commit::Pending;
use super::core::Core;
use super::entry::{Content, Entry};
use super::lookups::{Lookups, Meta};
use super::machine::{Applicable, Machine};
use crate::halt::Halt;
use crate::{ErrorKind, Result, Runtime, Storage};

impl<S: Storage> Applier<S> {
    /// Applies a range's next entry. The machine's reply, if the entry was the machine's.
    pub(super) async fn apply<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        range: u32,
        entry: &Entry,
    ) -> Result<Option<M::Reply>> {
        let mut is_held = false;
        if M::HAS_RANGES {
            core.await_archive(range, entry).await?;
            is_held = core.check_next(range, entry.index)?;
        } else if let Some(ops) = Ops::new(entry.payload()) {
            // A plain batch reads nothing, and is written as it lies in the entry.
            self.apply_ops(core, entry.payload(), ops)?;
            (self.index, self.time_ms) = (entry.index, entry.time_ms);
            core.tree.visible.store(self.seq, Release);
            return Ok(None);
        }
        let is_archived = M::HAS_RANGES && core.is_archived(range);
        let next = Applicable {
            entry,
            range,
            is_archived,
        };
        let (mut reply, mut changes) = (None, self.spare.take().unwrap_or_default());
        if let Content::Command(_) = entry.content {
            let ran = core
                .machine
                .apply(next, &Lookups::new(core, self.seq), &mut changes);
            let (answer, summary) = match ran {
                Ok(done) => done,
                Err(halt) => boxed(core.run_halted(next, self.seq, halt, &mut changes)).await?,
            };
            if is_archived && changes.clears() {
                core.archive_clear(range, entry, &changes);
            }
            self.write(core, &changes);
            // Last: a task that is woken by this finds the entry's writes in the store.
            core.machine.applied(summary, changes.counts(range));
            reply = Some(answer);
        }
        (self.index, self.time_ms) = (entry.index, entry.time_ms);
        if M::HAS_RANGES {
            core.note_applied(range, entry, is_held, &changes)?;
            self.tell(core, next, &changes);
        }
        changes.clear();
        self.spare = Some(changes);
        Ok(reply)
    }

    /// Writes what an entry does. Of an atomic cross-range batch nothing is visible before all of it is written.
    pub(super) fn write<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        changes: &Changes,
    ) {
        if changes.is_empty() {
            return;
        }
        if M::HAS_RANGES {
            // Writes get their sequence numbers in order.
            for &number in changes.blind() {
                core.log.blind_writes.mark(self.seq + 1 + number as u64);
            }
        }
        self.apply_writes(core, changes);
        if !self.is_amid {
            core.tree.visible.store(self.seq, Release);
        }
    }

    /// Reports an entry that has taken effect to the watchers and the archive.
    fn tell<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        applied: Applicable<'_>,
        changes: &Changes,
    ) {
        if self.is_amid {
            // A watcher may read at once, and must not find the state before the change.
            self.untold.extend_from_slice(&changes.events);
        } else {
            core.tell_watchers(&changes.events);
        }
        if !applied.is_archived {
            return core.note_unarchived(changes);
        }
        core.archive_entry(applied.range, applied.entry, changes);
        if changes.clears() {
            core.archive_cleared();
        }
    }
}

/// The changes that set one key, outside of any machine.
pub(super) fn plain_put(key: &[u8], value: &[u8]) -> Changes {
    let mut changes = Changes::default();
    changes.push(
        key,
        Action::Put(Bytes::copy_from_slice(value), Meta::default()),
    );
    changes
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Runs an entry that was halted until it ends. The caller holds the right to apply.
    async fn run_halted(
        &self,
        next: Applicable<'_>,
        seq: u64,
        mut halt: Halt,
        changes: &mut Changes,
    ) -> Result<(M::Reply, M::Summary)> {
        let mut below = Lookups::new(self, seq);
        loop {
            let resolved = match halt {
                Halt::Cold(cold) => {
                    self.counters.apply_reads.fetch_add(1, Relaxed);
                    below.load(cold).await
                }
                Halt::Uncounted if M::HAS_RANGES => self.count_while_applying().await,
                Halt::Uncounted => Ok(()),
                halt @ (Halt::OverQuota | Halt::Failed(_)) => Err(halt.into_error()),
            };
            if let Err(error) = resolved {
                self.await_descriptor(error).await?;
            }
            changes.clear();
            match self.machine.apply(next, &below, changes) {
                Ok(done) => return Ok(done),
                Err(again) => halt = again,
            }
        }
    }

    fn tell_watchers(&self, events: &[u8]) {
        if !events.is_empty() && self.machine.is_watched() {
            self.machine.watched(events);
        }
    }

    /// Returns once everything up to a durable position is applied, by this task or by others. Positions only grow when
    /// the log is repaired.
    pub(crate) async fn apply_upto(&self, position: u64) -> Result<()> {
        loop {
            // Taken as a statement of its own: the lock must not live through the body.
            let taken = self.log.applier.lock().take();
            if let Some(applier) = taken {
                let mut turn = Turn {
                    core: self,
                    applier: Some(applier),
                    pending: None,
                };
                let applied = turn.apply_durable().await;
                if !self.is_applied(position) {
                    applied?;
                }
            }
            if self.is_applied(position) {
                return Ok(());
            }
            self.await_turn(position).await?;
        }
    }

    /// Applies the rest of an atomic cross-range batch, of which a task that was dropped has applied a part.
    pub(super) async fn finish_amid(&self, applier: Applier<S>) -> Result<()> {
        let mut turn = Turn {
            core: self,
            applier: Some(applier),
            pending: None,
        };
        turn.apply_durable().await
    }

    fn is_applied(&self, position: u64) -> bool {
        self.log.applied.load(Acquire) >= position
    }

    /// Waits until the entry is applied, or until this task can take the right to apply and has memory to do so.
    async fn await_turn(&self, position: u64) -> Result<()> {
        // Applying takes well under a microsecond a record: cheaper to look again than to sleep.
        for _ in 0..64 {
            if self.is_applied(position) {
                return Ok(());
            }
            std::hint::spin_loop();
        }
        self.changed
            .wait(|| {
                if self.is_applied(position) {
                    return Some(Ok(()));
                }
                if self.log.applier.lock().is_some() {
                    return if M::HAS_RANGES {
                        self.check_memory()
                    } else {
                        Some(Ok(()))
                    };
                }
                // Closing does not keep durable entries from being applied.
                let failed = self.health.check_alive().err()?;
                Some(Err(failed.into_kind(ErrorKind::Unknown)))
            })
            .await
    }
}

/// The exclusive right to apply. Released on drop; an entry whose application was interrupted goes back to the queue.
struct Turn<'a, S: Storage, R: Runtime, M: Machine> {
    core: &'a Core<S, R, M>,
    applier: Option<Applier<S>>,
    pending: Option<Pending<M>>,
}

impl<S: Storage, R: Runtime, M: Machine> Turn<'_, S, R, M> {
    /// Applies the entries that are durable, as far as there is memory for them.
    async fn apply_durable(&mut self) -> Result<()> {
        let mut may_lack_memory = true;
        loop {
            self.core.health.check_alive()?;
            let (durable_upto, next_position) = {
                let mut commit = self.core.log.commit.lock();
                self.pending = commit.next_durable();
                let next = commit.pending.front();
                (commit.durable_upto, next.map(|next| next.position))
            };
            let (Some(pending), Some(applier)) = (&self.pending, &mut self.applier) else {
                // Between the last entry and here lies a header: a task that waits for this position would otherwise
                // take the right to apply again and again, with nothing to do.
                self.core.log.applied.fetch_max(durable_upto, Release);
                return Ok(());
            };
            // A node's writers may have logged more at once than memory has room for.
            if M::HAS_RANGES && may_lack_memory && !applier.is_amid && self.core.lacks_memory() {
                // The flush waits for the counts, and only the holder of the right to apply can correct them.
                return boxed(self.core.count_while_applying()).await;
            }
            let is_linked = M::HAS_RANGES && self.core.is_archived_with_next(pending);
            if is_linked {
                self.core.begin_archive_batch(&pending.entry).await?;
            }
            applier.is_amid |= pending.goes_on;
            let reply = match M::HAS_RANGES && self.core.log.replaying.load(Relaxed) {
                true => boxed(self.core.apply_replayed(applier, pending)).await,
                false => {
                    applier
                        .apply(self.core, pending.range, &pending.entry)
                        .await
                }
            };
            let reply = reply.map_err(|error| {
                self.core.health.fail(error.clone());
                error.into_kind(ErrorKind::Unknown)
            })?;
            if M::HAS_RANGES && !is_linked {
                self.core.end_archive_batch();
            }
            if let (Some(slot), Some(reply)) = (&pending.reply, reply) {
                slot.put(reply);
            }
            let (position, goes_on) = (pending.position, pending.goes_on);
            self.core
                .log
                .pending_bytes
                .fetch_sub(pending.entry.payload().len(), Relaxed);
            self.pending = None;
            if goes_on {
                continue;
            }
            if std::mem::take(&mut applier.is_amid) {
                self.core.tree.visible.store(applier.seq, Release);
                self.core
                    .tell_watchers(&std::mem::take(&mut applier.untold));
            }
            applier.position = position;
            // Applying may pause between entries that share a position: those of a batch that is replayed, and those
            // that a repair has logged again.
            if !is_linked && next_position != Some(position) {
                self.core.log.applied.store(position, Release);
            }
            may_lack_memory = applier.freeze_if_full(self.core);
        }
    }
}

impl<S: Storage, R: Runtime, M: Machine> Drop for Turn<'_, S, R, M> {
    fn drop(&mut self) {
        if let Some(pending) = self.pending.take() {
            self.core.log.commit.lock().pending.push_front(pending);
        }
        *self.core.log.applier.lock() = self.applier.take();
        self.core.changed.notify();
    }
}

impl<S: Storage, R: Runtime, M: Machine> Applying<'_, S, R, M> {
    /// Applies a range's next entry, which the ring reports committed. Returns the machine's reply, if the entry was
    /// the machine's. Call [`Self::with_memory`] first.
    ///
    /// # Errors
    /// The range must not go on. What was to be read is broken: then the store fails.
    pub(crate) async fn apply(&mut self, range: u32, entry: &Entry) -> Result<Option<M::Reply>> {
        let core = self.core;
        let applier = self.applier()?;
        let reply = applier.apply(core, range, entry).await?;
        applier.freeze_if_full(core);
        Ok(reply)
    }

    /// Applies a range's next entry as one write: its effect was computed before.
    pub(crate) async fn apply_put(
        &mut self,
        range: u32,
        entry: &Entry,
        key: &[u8],
        value: &[u8],
    ) -> Result<()> {
        let core = self.core;
        let is_held = core.check_next(range, entry.index)?;
        let changes = plain_put(key, value);
        let applier = self.applier()?;
        applier.write(core, &changes);
        core.note_applied(range, entry, is_held, &changes)?;
        applier.freeze_if_full(core);
        Ok(())
    }
}
