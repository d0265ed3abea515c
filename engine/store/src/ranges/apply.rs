//! Applies the entries of ranges in [batches](super::apply_batch): from the WAL's apply queue if this node is the only
//! voter, and otherwise when the ring reports them committed.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::apply_batch::{ActiveBatch, ApplyBatch};
use super::submission::SubmissionGuard;
use super::{
    ApplyInput, Machine, RangeCore, Ranges, RecordReader, Records, Submission, blind_writes,
};
use crate::abort::Abort;
use crate::db::wal::PendingEntry;
use crate::db::{Applier, ApplyGuard, Content, Entry, Layer, Pin};
use crate::prefetch::{MAX_PREFETCH_DISTANCE, prefetch_all};
use crate::{MaybeSend, Result, Runtime, Storage};

/// The maximum length of an apply batch, unless it is atomic. The batch's records should stay in the CPU cache.
pub const MAX_APPLY_BATCH_ENTRIES: usize = 256;
/// How many entries ahead a payload is prefetched: slightly before its key is needed to prefetch the record.
const PAYLOAD_PREFETCH_DISTANCE: usize = MAX_PREFETCH_DISTANCE + 4;
const MAX_PREFETCHED_PAYLOAD_BYTES: usize = 256;

struct NextEntry<'a, S: Storage, R: Runtime, M: Machine> {
    range: u32,
    entry: &'a Entry,
    /// Whether the entry is applied atomically with the next one.
    atomic_with_next: bool,
    submission: Option<&'a Submission<S, R, M>>,
}

/// The reason that an entry cannot be applied yet.
enum BlockReason {
    /// The apply hook is not ready for the entry.
    Hook,
    Abort(Abort),
}

impl<E: Into<Abort>> From<E> for BlockReason {
    fn from(abort: E) -> Self {
        Self::Abort(abort.into())
    }
}

/// Whether applying must wait for a flush. Never on a full storage with a reserve, where the flush may depend on the very
/// deletes that would wait.
#[inline]
pub(super) fn must_stall<S: Storage, R: Runtime, M: Machine>(core: &RangeCore<S, R, M>) -> bool {
    core.tree.lacks_memory() && !core.is_reclaiming()
}

/// Applies some entries from the WAL's apply queue, and returns their number.
pub(super) async fn apply_queued<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Box<ApplyBatch<M>>>,
    entries: &[PendingEntry<Submission<S, R, M>>],
) -> Result<usize> {
    if core.wal.is_replaying() {
        return Box::pin(apply_replayed(core, applier, entries)).await;
    }
    let entry = |index| queued_entry(entries, index);
    apply_next_batch(core, applier, entry, |_, _, _| false).await
}

#[inline]
fn queued_entry<S: Storage, R: Runtime, M: Machine>(
    entries: &[PendingEntry<Submission<S, R, M>>],
    index: usize,
) -> Option<NextEntry<'_, S, R, M>> {
    entries.get(index).map(|pending| NextEntry {
        range: pending.range,
        entry: &pending.entry,
        atomic_with_next: pending.atomic_with_next,
        submission: pending.waiter.as_ref(),
    })
}

/// Applies entries during replay. An entry that fails must not prevent the store from opening: it and the range's later
/// entries are left to the ring, which stops the range.
async fn apply_replayed<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Box<ApplyBatch<M>>>,
    entries: &[PendingEntry<Submission<S, R, M>>],
) -> Result<usize> {
    // Only the first call has an effect. Keys flushed after it may have been evicted, but are in the SSTables.
    core.layer.blind_writes.allow_after(applier.writer.seq());
    let first = &entries[0];
    if !core.layer.table.lock().has_cached_entries(first.range)? {
        let entry = |index| queued_entry(entries, index);
        match apply_next_batch(core, applier, entry, |_, _, _| false).await {
            Err(error) if core.context.health.check_not_failed().is_ok() => {
                tracing::error!(range = first.range, %error, "cannot apply a log entry");
            }
            applied => return applied,
        }
    }
    let entry = Arc::new(first.entry.clone());
    (core.layer.table.lock()).cache_entry(first.range, entry, first.position)?;
    applier.is_in_batch = first.atomic_with_next;
    end_apply_batch(core, ActiveBatch::begin(core, applier));
    Ok(1)
}

/// Applies one batch of the entries that `entry` returns by index, and returns their number: at least one. Waits only for
/// the first entry. Entries without a submission pass their replies to `reply`, as in [`ApplyGuard::apply`].
async fn apply_next_batch<'a, S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Box<ApplyBatch<M>>>,
    entry: impl Fn(usize) -> Option<NextEntry<'a, S, R, M>> + MaybeSend,
    mut reply: impl FnMut(&Entry, M::Reply, Option<&dyn Records>) -> bool + MaybeSend,
) -> Result<usize> {
    let (mut lookups, context) = (RecordReader::new(core, applier.writer.seq()), &core.context);
    let start = context.runtime.monotonic();
    loop {
        match run_apply_batch(core, applier, &entry, &mut reply, &lookups) {
            Ok(count) => {
                let elapsed = context.runtime.monotonic().saturating_sub(start);
                (context.counters.apply_ns).fetch_add(elapsed.as_nanos() as u64, Relaxed);
                return Ok(count);
            }
            Err(BlockReason::Hook) => {
                let first = entry(0).expect("an entry was blocked");
                Box::pin(await_hook(core, first)).await?;
            }
            Err(BlockReason::Abort(abort)) => {
                Box::pin(resolve_abort(core, &mut lookups, abort)).await?
            }
        }
    }
}

/// Runs entries until the apply batch is full or an entry is blocked, and ends the batch. Fails if the first entry is
/// blocked; a later blocked entry starts the next batch.
fn run_apply_batch<'a, S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Box<ApplyBatch<M>>>,
    entry: &impl Fn(usize) -> Option<NextEntry<'a, S, R, M>>,
    reply: &mut impl FnMut(&Entry, M::Reply, Option<&dyn Records>) -> bool,
    lookups: &RecordReader<'_, S, R, M>,
) -> Result<usize, BlockReason> {
    let max_entries = core.layer.max_batch_entries.load(Relaxed);
    let mut batch = ActiveBatch::begin(core, applier);
    let (mut count, mut wants_pin, mut guard) = (0, None, SubmissionGuard::none());
    let hash_of =
        |index| entry(index).and_then(|next| M::predicted_key_hash(next.range, next.entry));
    let mut prefetcher = core.tree.memory().prefetcher(hash_of);
    while let Some(next) = entry(count) {
        if let Some(ahead) = entry(count + PAYLOAD_PREFETCH_DISTANCE) {
            let payload = ahead.entry.payload();
            prefetch_all(&payload[..payload.len().min(MAX_PREFETCHED_PAYLOAD_BYTES)]);
        }
        prefetcher.advance(count);
        let was_atomic = batch.applier.is_in_batch;
        // An atomic batch never shares an apply batch with other entries, because the hook needs its boundaries.
        if count > 0 && !was_atomic && (next.atomic_with_next || count >= max_entries) {
            break;
        }
        batch.applier.is_in_batch |= next.atomic_with_next;
        let requests = next.submission.map(|next| guard.requests_of(next));
        let outcome = match run_entry(core, &mut batch, &next, requests, reply, lookups) {
            Ok(outcome) => outcome,
            Err(reason) if count == 0 => return Err(reason),
            Err(_) => break,
        };
        count += 1;
        batch.applier.is_in_batch = next.atomic_with_next;
        wants_pin = next.submission.filter(|_| outcome.wants_pin);
        if !outcome.has_capacity || outcome.wants_pin || (was_atomic && !next.atomic_with_next) {
            break;
        }
    }
    drop(guard);
    end_apply_batch(core, batch);
    if let Some(submission) = wants_pin {
        let pin = Pin::including_expired(&core.tree);
        submission.lock().pins.push(pin);
    }
    Ok(count)
}

fn end_apply_batch<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    mut batch: ActiveBatch<'_, S, R, M>,
) {
    batch.end();
    if let Some(hook) = core.layer.hook.get()
        && !batch.applier.is_in_batch
    {
        hook.end_batch();
    }
}

/// The result of running an entry, which decides whether its apply batch continues.
struct EntryOutcome {
    has_capacity: bool,
    wants_pin: bool,
}

#[cfg_attr(not(target_family = "wasm"), inline(always))]
fn run_entry<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    batch: &mut ActiveBatch<'_, S, R, M>,
    next: &NextEntry<'_, S, R, M>,
    requests: Option<&mut M::Requests>,
    reply: &mut impl FnMut(&Entry, M::Reply, Option<&dyn Records>) -> bool,
    lookups: &RecordReader<'_, S, R, M>,
) -> Result<EntryOutcome, BlockReason> {
    if !is_hook_ready(core, next) {
        return Err(BlockReason::Hook);
    }
    let (machine, range, entry) = (&core.layer.machine, next.range, next.entry);
    let has_cached = batch.check_next(range, entry)?;
    if has_cached && core.wal.is_replaying() {
        // Fail, so that `apply_replayed` caches this entry behind the range's earlier unapplied ones.
        return Err(super::out_of_order(range).into());
    }
    let input = ApplyInput {
        entry,
        range,
        is_archived: (core.layer.hook.get()).is_some_and(|hook| hook.wants_journal(range)),
    };
    let (result, summary) = match entry.content {
        Content::Command(_) => {
            let buffers = &mut batch.applier.scratch;
            Some(buffers.run(machine, input, requests.as_deref(), lookups)?).unzip()
        }
        Content::NoOp | Content::Configuration(_) => (None, None),
    };
    let added = batch.add(input, has_cached, summary);
    let state = batch.applier.scratch.state(lookups);
    let state = added.is_buffered.then_some(&state);
    let wants_pin = match (requests, result) {
        (Some(requests), result) => M::deliver_reply(requests, result, state),
        (None, Some(result)) => reply(entry, result, state.map(|state| state as &dyn Records)),
        (None, None) => false,
    };
    Ok(EntryOutcome {
        has_capacity: added.has_capacity,
        wants_pin,
    })
}

#[inline]
fn is_hook_ready<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    next: &NextEntry<'_, S, R, M>,
) -> bool {
    core.layer.hook.get().is_none_or(|hook| {
        (!next.atomic_with_next || hook.try_begin_batch(next.entry.time_ms))
            && hook.is_ready_for(next.range, next.entry)
    })
}

#[cold]
async fn await_hook<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    next: NextEntry<'_, S, R, M>,
) -> Result<()> {
    if let Some(hook) = core.layer.hook.get() {
        hook.expedite();
    }
    let check = || match core.context.health.check_not_failed() {
        Ok(()) => is_hook_ready(core, &next).then_some(Ok(())),
        failed => Some(failed),
    };
    core.context.wait_until(check).await
}

/// Resolves the cause of an abort, so that the entry can run again.
async fn resolve_abort<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    lookups: &mut RecordReader<'_, S, R, M>,
    abort: Abort,
) -> Result<()> {
    let resolved = match abort {
        Abort::CacheMiss(miss) => {
            core.context.counters.apply_reads.fetch_add(1, Relaxed);
            lookups.load(*miss).await
        }
        Abort::Uncounted => blind_writes::recount_locked(core).await,
        abort @ (Abort::OverQuota | Abort::Failed(_)) => Err(abort.into_error()),
    };
    match resolved {
        Ok(()) => Ok(()),
        Err(error) => core.await_descriptor(error).await,
    }
}

impl<S: Storage, R: Runtime, M: Machine> ApplyGuard<'_, S, R, Ranges<M>> {
    /// Waits until there is memory for the next apply batch. Other tasks may take the apply lock meanwhile.
    pub async fn await_memory(mut self) -> Result<Self> {
        let core = self.core();
        while must_stall(core) {
            Ranges::before_stall(core).await?;
            drop(self);
            let check = || Ranges::check_memory(core);
            core.context.wait_until(check).await?;
            self = core.begin_apply().await?;
        }
        Ok(self)
    }

    /// Applies some of a range's next committed entries, and returns their number: at least one. Call
    /// [`Self::await_memory`] first.
    ///
    /// `reply` receives the state machine's reply to each command, and the state after the command, unless that is readable
    /// only once the apply batch has ended. If `reply` returns true, the batch ends with that entry.
    ///
    /// # Errors
    /// After any error, the range must stop.
    pub async fn apply(
        &mut self,
        range: u32,
        entries: &[Arc<Entry>],
        reply: impl FnMut(&Entry, M::Reply, Option<&dyn Records>) -> bool + MaybeSend,
    ) -> Result<usize> {
        let committed = |index: usize| {
            entries.get(index).map(|entry| NextEntry {
                range,
                entry,
                atomic_with_next: false,
                submission: None,
            })
        };
        let count = apply_next_batch(self.core(), self.applier(), committed, reply).await?;
        self.freeze_if_full();
        Ok(count)
    }

    /// Returns the state that the next entry will read.
    pub fn state(&mut self) -> impl Records {
        RecordReader::new(self.core(), self.applier().writer.seq())
    }

    /// Applies a range's next entry as a single put of a precomputed value.
    pub fn apply_put(&mut self, range: u32, entry: &Entry, key: &[u8], value: &[u8]) -> Result<()> {
        let mut batch = ActiveBatch::begin(self.core(), self.applier());
        let has_cached = batch.check_next(range, entry)?;
        batch.applier.scratch.put(key, value);
        let input = ApplyInput {
            entry,
            range,
            is_archived: false,
        };
        batch.add(input, has_cached, None);
        batch.end();
        self.freeze_if_full();
        Ok(())
    }

    /// Changes the state without a log entry, to simulate memory or disk corruption.
    pub fn tamper(&mut self, key: &[u8], value: &[u8]) {
        let (tree, writer) = (&self.core().tree, &mut self.applier().writer);
        let shared = || bytes::Bytes::copy_from_slice(value);
        writer.put(tree, key, value, crate::db::Meta::default(), shared);
        writer.publish(tree);
    }
}
