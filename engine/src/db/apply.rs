//! Applies entries in the order of the log: the one way from the log to the state, for embedded stores, nodes and
//! replay.
//!
//! There is no dedicated applier task. A task whose entry is durable applies all durable entries, in log order; a
//! future that is dropped on the way leaves its entry in the queue for the next. Entries of ranges with several members
//! are applied when the ring reports them committed.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};

use bytes::Bytes;

use super::applier::{Applier, Applying};
use super::batch::Ops;
use super::boxed::boxed;
use super::changes::{Changes, Scope, Write};
use super::commit::Pending;
use super::core::Core;
use super::entry::{Content, Entry};
use super::lookups::{Halt, Lookups};
use super::machine::{Counts, Machine};
use super::ranges::Before;
use crate::record::ValueType;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// Memtables that may wait to be flushed before more is applied.
const FROZEN_MOST: usize = 2;

/// What an entry has done to the keys.
#[derive(Default)]
pub(super) struct Effects {
    pub writes: Vec<Write>,
    /// What it did to the counts of its range.
    pub change: Counts,
    /// Whether it removed all keys of its range.
    pub clears: bool,
}

impl<S: Storage> Applier<S> {
    /// Applies a range's next entry. The machine's reply, if the entry was the machine's.
    pub(super) async fn apply<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        range: u32,
        entry: &Entry,
    ) -> Result<Option<M::Reply>> {
        let mut before = Before::default();
        if M::HAS_RANGES {
            core.await_archive(range, entry).await?;
            before = core.before_next(range, entry.index)?;
        }
        let (mut reply, mut effects) = (None, Effects::default());
        if let Content::Command(payload) = &entry.content {
            match Ops::new(payload).filter(|_| !M::HAS_RANGES) {
                Some(ops) => self.apply_ops(core, payload, ops)?,
                None => {
                    let done = self.run(core, range, entry, before.counts).await?;
                    (reply, effects) = (Some(done.0), done.1);
                }
            }
        }
        (self.index, self.time_ms) = (entry.index, entry.time_ms);
        if M::HAS_RANGES {
            core.note_applied(range, entry, before.is_held, &effects)?;
            self.tell(core, range, entry, &effects);
        } else {
            core.tree.visible.store(self.seq, Release);
        }
        Ok(reply)
    }

    /// Has the machine carry an entry out, and writes the result.
    async fn run<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        range: u32,
        entry: &Entry,
        counts: Counts,
    ) -> Result<(M::Reply, Effects)> {
        let mut below = Lookups::new(core, self.seq);
        let (reply, changes) = loop {
            let mut changes = Changes::new(&below, entry.time_ms);
            if M::HAS_RANGES {
                let span = M::span(range);
                changes = changes.within(Scope { span, counts });
            }
            match core.machine.apply(entry, &mut changes) {
                Ok(reply) => break (reply, changes),
                Err(Halt::Cold(cold)) => boxed(below.load(cold)).await?,
                Err(Halt::Uncounted) => boxed(core.count_while_applying()).await?,
                Err(Halt::Failed(error)) => return Err(error),
            }
        };
        let mut effects = Effects {
            clears: M::HAS_RANGES && core.is_archived(range) && changes.clears(),
            ..Effects::default()
        };
        let (writes, summary, blind) = changes.into_parts();
        effects.change = M::counted(&summary);
        if effects.clears {
            core.archive_clear(range, entry, counts.keys);
        }
        if M::HAS_RANGES {
            // Writes are numbered in their order.
            let seqs = blind.into_iter().map(|place| self.seq + 1 + place);
            seqs.for_each(|seq| core.log.blind_writes.mark(seq));
        }
        self.write(core, &writes)?;
        effects.writes = writes;
        // Last: a task that is woken by this finds the entry's writes in the store.
        core.machine.applied(summary);
        Ok((reply, effects))
    }

    /// Writes what an entry does. Of an atomic cross-range batch nothing is visible before all of it is written.
    pub(super) fn write<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        writes: &[Write],
    ) -> Result<()> {
        if writes.is_empty() {
            return Ok(());
        }
        let written = self.apply_writes(core, writes);
        written.inspect_err(|error| core.health.fail(error.clone()))?;
        if !self.is_amid {
            core.tree.visible.store(self.seq, Release);
        }
        Ok(())
    }

    /// Reports an entry that has taken effect to the watcher and the archive.
    fn tell<R: Runtime, M: Machine>(
        &mut self,
        core: &Core<S, R, M>,
        range: u32,
        entry: &Entry,
        effects: &Effects,
    ) {
        let writes = &effects.writes;
        if core.machine.is_watched() {
            if self.is_amid {
                // The watcher may read at once, and must not find the state before the change.
                self.untold.push((range, entry.clone(), writes.clone()));
            } else {
                core.tell_watcher(range, entry, writes);
            }
        }
        if core.is_archived(range) {
            core.archive_entry(range, entry, writes);
        } else {
            core.note_unarchived(writes.len() as u64);
        }
        if effects.clears {
            core.archive_cleared();
        }
    }
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Waits until there is memory for what is to be applied. The caller holds the right to apply.
    pub(super) async fn await_memory(&self) -> Result<()> {
        if self.tree.frozen.lock().len() < FROZEN_MOST {
            return Ok(());
        }
        // The flush waits for the counts, and only the holder of the right to apply can correct them.
        self.count_while_applying().await?;
        self.changed
            .wait(|| {
                if let Some(error) = self.health.failure() {
                    return Some(Err(error));
                }
                if self.tree.frozen.lock().len() < FROZEN_MOST {
                    return Some(Ok(()));
                }
                if self.work.stopping.load(SeqCst) {
                    let detail = "the store is being closed";
                    return Some(Err(Error::new(ErrorKind::Closed, "applying", detail)));
                }
                // Without its log nothing is flushed.
                self.log.commit.lock().broken.clone().map(Err)
            })
            .await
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

    /// Waits until the entry is applied, or until this task can take the right to apply.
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
                if self.is_applied(position) || self.log.applier.lock().is_some() {
                    return Some(Ok(()));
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
    async fn apply_durable(&mut self) -> Result<()> {
        loop {
            self.core.health.check_alive()?;
            let durable_upto = {
                let mut commit = self.core.log.commit.lock();
                self.pending = commit.next_durable();
                commit.durable_upto
            };
            let (Some(pending), Some(applier)) = (&self.pending, &mut self.applier) else {
                // Between the last entry and here lies a header: a task that waits for this position would otherwise
                // take the right to apply again and again, with nothing to do.
                self.core.log.applied.fetch_max(durable_upto, Release);
                return Ok(());
            };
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
                if M::HAS_RANGES {
                    self.core.tell_of_all(&mut applier.untold);
                }
            }
            applier.position = position;
            self.core.log.applied.store(position, Release);
            if applier.freeze_if_full(self.core) && M::HAS_RANGES {
                // A node's writers may have logged more at once than memory has room for.
                boxed(self.core.await_memory()).await?;
            }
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
    /// the machine's.
    ///
    /// # Errors
    /// The range must not go on. What was to be read is broken, or memory is: then the store fails.
    pub(crate) async fn apply(&mut self, range: u32, entry: &Entry) -> Result<Option<M::Reply>> {
        let core = self.core;
        core.await_memory().await?;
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
        core.await_memory().await?;
        let before = core.before_next(range, entry.index)?;
        let effects = Effects {
            writes: vec![Write::Put {
                key: Bytes::copy_from_slice(key),
                value: Bytes::copy_from_slice(value),
                of: ValueType::BYTES,
                deadline_ms: 0,
            }],
            ..Effects::default()
        };
        let applier = self.applier()?;
        applier.write(core, &effects.writes)?;
        core.note_applied(range, entry, before.is_held, &effects)?;
        applier.freeze_if_full(core);
        Ok(())
    }
}
