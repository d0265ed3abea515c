//! Applies the entries of ranges: from the log's queue where no other node votes, otherwise when the ring says so.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::changes::{Action, Changes};
use super::{Applicable, ApplyHook, Lookups, Machine, RangeCore, Ranges, blind};
use crate::db::wal::Pending;
use crate::db::{Applier, Applying, Content, Entry, Layer, Meta};
use crate::halt::Halt;
use crate::{MaybeSync, Result, Runtime, Storage};

/// The buffers of the task that applies.
#[derive(Default)]
pub struct Scratch {
    /// Those of the entry before, to be used again.
    changes: Option<Box<Changes>>,
    /// The events of an atomic batch that is applied in part.
    deferred_events: Vec<u8>,
}

/// Applies an entry from the log's queue.
pub(super) async fn apply_queued<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Scratch>,
    pending: &Pending<M::Reply>,
) -> Result<Option<M::Reply>> {
    let (hook, continues) = (core.layer.hook.get(), pending.continues);
    if let Some(hook) = hook.filter(|_| continues) {
        let begin = || hook.try_begin_batch(pending.entry.time_ms);
        if !begin() {
            await_hook(core, &**hook, begin).await?;
        }
    }
    let reply = match core.wal.is_replaying() {
        true => Box::pin(apply_replayed(core, applier, pending)).await?,
        false => apply_entry(core, applier, pending.range, &pending.entry).await?,
    };
    if let Some(hook) = hook.filter(|_| !continues) {
        hook.end_batch();
    }
    Ok(reply)
}

/// An entry that cannot be applied must not keep the store from being opened: from there on its range is left to the
/// ring, which stops it.
async fn apply_replayed<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Scratch>,
    pending: &Pending<M::Reply>,
) -> Result<Option<M::Reply>> {
    // Records that were flushed meanwhile may be evicted, but are in the tables.
    core.layer.blind_writes.allow_after(applier.writer.seq());
    let range = pending.range;
    if !core.layer.table.lock().holds_entries(range)? {
        match apply_entry(core, applier, range, &pending.entry).await {
            Err(error) if core.context.health.check_alive().is_ok() => {
                tracing::error!(range, %error, "cannot apply a log entry");
            }
            applied => return applied,
        }
    }
    let entry = Arc::new(pending.entry.clone());
    core.layer
        .table
        .lock()
        .hold(range, entry, pending.position)?;
    Ok(None)
}

/// Applies a range's next entry. Returns the machine's reply, if the entry was the machine's.
async fn apply_entry<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Scratch>,
    range: u32,
    entry: &Entry,
) -> Result<Option<M::Reply>> {
    let (machine, hook) = (&core.layer.machine, core.layer.hook.get());
    if let Some(hook) = hook.filter(|hook| !hook.is_ready_for(range, entry)) {
        await_hook(core, &**hook, || hook.is_ready_for(range, entry)).await?;
    }
    let is_held = core.layer.table.lock().check_next(range, entry.index)?;
    let next = Applicable {
        entry,
        range,
        is_archived: hook.is_some_and(|hook| hook.wants_journal(range)),
    };
    let (mut reply, mut changes) = (None, applier.scratch.changes.take().unwrap_or_default());
    if let Content::Command(_) = entry.content {
        let seq = applier.writer.seq();
        let ran = machine.apply(next, &Lookups::new(core, seq), &mut changes);
        let (answer, summary) = match ran {
            Ok(done) => done,
            Err(halt) => run_halted(core, next, seq, halt, &mut changes).await?,
        };
        if let Some(hook) = hook.filter(|_| next.is_archived && changes.clears()) {
            hook.before_clear(range, entry, &changes);
        }
        write(core, applier, &changes);
        // Last, so that a task which this wakes finds the entry's writes in the store.
        machine.applied(summary, changes.counts(range));
        reply = Some(answer);
    }
    record_applied(core, range, entry, is_held, &changes)?;
    match applier.is_in_batch {
        // A watcher may read at once, and must not find the state before the change.
        true => applier
            .scratch
            .deferred_events
            .extend_from_slice(&changes.events),
        false => report(machine, &changes.events),
    }
    if let Some(hook) = hook {
        hook.applied(next, &changes);
    }
    changes.clear();
    applier.scratch.changes = Some(changes);
    Ok(reply)
}

/// Writes what an entry does, and makes it visible unless its batch continues.
fn write<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Scratch>,
    changes: &Changes,
) {
    if changes.is_empty() {
        return;
    }
    let (tree, writer) = (&*core.tree, &mut applier.writer);
    // Writes get their sequence numbers in order.
    for &number in changes.blind() {
        core.layer
            .blind_writes
            .mark(writer.seq() + 1 + number as u64);
    }
    for (key, action) in changes.writes() {
        match action {
            Action::Put(value, meta) => writer.put(tree, key, value, *meta, || value.clone()),
            Action::Delete => writer.delete(tree, key),
            Action::DeleteUpto(end) => writer.delete_range(tree, key, Some(end)),
        }
    }
    if !applier.is_in_batch {
        writer.publish(tree);
    }
}

fn record_applied<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    range: u32,
    entry: &Entry,
    is_held: bool,
    changes: &Changes,
) -> Result<()> {
    // A memtable that is yet to be flushed may have been frozen since the entry was logged.
    let frozen_upto = is_held.then(|| core.tree.frozen_position());
    let change = (!changes.is_empty()).then(|| changes.counts(range));
    core.layer
        .table
        .lock()
        .record_applied(range, entry, frozen_upto, change)
}

fn report(machine: &impl Machine, events: &[u8]) {
    if !events.is_empty() && machine.is_watched() {
        machine.watched(events);
    }
}

/// Reports the events of a batch that has become visible.
pub(super) fn report_deferred(machine: &impl Machine, scratch: &mut Scratch) {
    report(machine, &std::mem::take(&mut scratch.deferred_events));
}

#[cold]
async fn await_hook<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    hook: &dyn ApplyHook,
    is_ready: impl Fn() -> bool + MaybeSync,
) -> Result<()> {
    hook.hurry();
    let check = || match core.context.health.check_alive() {
        Ok(()) => is_ready().then_some(Ok(())),
        failed => Some(failed),
    };
    core.context.wait_until(check).await
}

/// Runs an entry that was halted until it ends.
async fn run_halted<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    next: Applicable<'_>,
    seq: u64,
    mut halt: Halt,
    changes: &mut Changes,
) -> Result<(M::Reply, M::Summary)> {
    let mut below = Lookups::new(core, seq);
    loop {
        let resolved = match halt {
            Halt::Cold(cold) => {
                core.context.counters.apply_reads.fetch_add(1, Relaxed);
                below.load(cold).await
            }
            Halt::Uncounted => blind::count_while_applying(core).await,
            halt @ (Halt::OverQuota | Halt::Failed(_)) => Err(halt.into_error()),
        };
        if let Err(error) = resolved {
            core.await_descriptor(error).await?;
        }
        changes.clear();
        match core.layer.machine.apply(next, &below, changes) {
            Ok(done) => return Ok(done),
            Err(again) => halt = again,
        }
    }
}

/// The changes that set one key, outside of any machine.
fn plain_put(key: &[u8], value: &[u8]) -> Changes {
    let mut changes = Changes::default();
    changes.push(
        key,
        Action::Put(Bytes::copy_from_slice(value), Meta::default()),
    );
    changes
}

impl<S: Storage, R: Runtime, M: Machine> Applying<'_, S, R, Ranges<M>> {
    /// Waits until there is memory for the next entry. Other tasks may take the right to apply meanwhile.
    pub async fn with_memory(mut self) -> Result<Self> {
        let core = self.core();
        while core.tree.lacks_memory() {
            Ranges::before_stall(core).await?;
            drop(self);
            core.context
                .wait_until(|| Ranges::check_memory(core))
                .await?;
            self = core.begin_apply().await?;
        }
        Ok(self)
    }

    /// Applies a range's next entry, which the ring reports committed. Returns the machine's reply, if the entry was
    /// the machine's. Call [`Self::with_memory`] first.
    ///
    /// # Errors
    /// The range must stop.
    pub async fn apply(&mut self, range: u32, entry: &Entry) -> Result<Option<M::Reply>> {
        let reply = apply_entry(self.core(), self.applier(), range, entry).await?;
        self.freeze_if_full();
        Ok(reply)
    }

    /// Applies a range's next entry as one write, whose value was computed before.
    pub fn apply_put(&mut self, range: u32, entry: &Entry, key: &[u8], value: &[u8]) -> Result<()> {
        let (core, changes) = (self.core(), plain_put(key, value));
        let is_held = core.layer.table.lock().check_next(range, entry.index)?;
        write(core, self.applier(), &changes);
        record_applied(core, range, entry, is_held, &changes)?;
        self.freeze_if_full();
        Ok(())
    }

    /// Changes the state without a log entry, as failing memory or a failing disk might. For the simulator.
    pub fn tamper(&mut self, key: &[u8], value: &[u8]) {
        write(self.core(), self.applier(), &plain_put(key, value));
    }
}
