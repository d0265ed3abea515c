//! Applies the entries of ranges, in [steps](super::step): from the log's queue where no other node votes, otherwise
//! when the ring says so.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::step::{Step, Stepping};
use super::submission::Locked;
use super::{Applicable, Lookups, Machine, RangeCore, Ranges, Records, Submission, blind};
use crate::db::wal::Pending;
use crate::db::{Applier, Applying, Content, Entry, Layer, Pin};
use crate::halt::Halt;
use crate::prefetch::{MAX_PREFETCH_DISTANCE, prefetch_all};
use crate::{MaybeSend, Result, Runtime, Storage};

/// The most entries in a step, unless they are atomic. Their records should stay in the processor's cache.
pub const MAX_STEP_ENTRIES: usize = 256;
/// How many entries ahead a payload is prefetched: some before its key is needed to prefetch the record.
const PAYLOAD_PREFETCH_DISTANCE: usize = MAX_PREFETCH_DISTANCE + 4;
const MAX_PREFETCHED_PAYLOAD_BYTES: usize = 256;

/// An entry to be applied.
struct Next<'a, S: Storage, R: Runtime, M: Machine> {
    range: u32,
    entry: &'a Entry,
    /// Whether it takes effect atomically with the one after it.
    continues: bool,
    submission: Option<&'a Submission<S, R, M>>,
}

/// Why an entry cannot run now.
enum Blocked {
    /// The hook is not ready for it.
    Hook,
    Halt(Halt),
}

impl<E: Into<Halt>> From<E> for Blocked {
    fn from(halt: E) -> Self {
        Self::Halt(halt.into())
    }
}

/// Whether applying has to wait for a flush. Not on a full storage with a reserve: the flush may need the very deletes that
/// would wait.
#[inline]
pub(super) fn must_stall<S: Storage, R: Runtime, M: Machine>(core: &RangeCore<S, R, M>) -> bool {
    core.tree.lacks_memory() && !core.is_short()
}

/// Applies some entries from the log's queue, and returns how many.
pub(super) async fn apply_queued<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Box<Step<M>>>,
    entries: &[Pending<Submission<S, R, M>>],
) -> Result<usize> {
    if core.wal.is_replaying() {
        return Box::pin(apply_replayed(core, applier, entries)).await;
    }
    apply_some(core, applier, |at| queued(entries, at), |_, _, _| false).await
}

#[inline]
fn queued<S: Storage, R: Runtime, M: Machine>(
    entries: &[Pending<Submission<S, R, M>>],
    at: usize,
) -> Option<Next<'_, S, R, M>> {
    entries.get(at).map(|pending| Next {
        range: pending.range,
        entry: &pending.entry,
        continues: pending.continues,
        submission: pending.waiter.as_ref(),
    })
}

/// An entry that cannot be applied must not keep the store from being opened: from there on its range is left to the
/// ring, which stops it.
async fn apply_replayed<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Box<Step<M>>>,
    entries: &[Pending<Submission<S, R, M>>],
) -> Result<usize> {
    // Records that were flushed meanwhile may be evicted, but are in the tables.
    core.layer.blind_writes.allow_after(applier.writer.seq());
    let first = &entries[0];
    if !core.layer.table.lock().holds_entries(first.range)? {
        match apply_some(core, applier, |at| queued(entries, at), |_, _, _| false).await {
            Err(error) if core.context.health.check_alive().is_ok() => {
                tracing::error!(range = first.range, %error, "cannot apply a log entry");
            }
            applied => return applied,
        }
    }
    let entry = Arc::new(first.entry.clone());
    (core.layer.table.lock()).hold(first.range, entry, first.position)?;
    applier.is_in_batch = first.continues;
    end_step(core, Stepping::begin(core, applier));
    Ok(1)
}

/// Applies one step of the entries that `entry` returns by their number, and returns how many that were: at least one.
/// It waits only for the first. `reply` is as for [`Applying::apply`], for those that have no submission.
async fn apply_some<'a, S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Box<Step<M>>>,
    entry: impl Fn(usize) -> Option<Next<'a, S, R, M>> + MaybeSend,
    mut reply: impl FnMut(&Entry, M::Reply, Option<&dyn Records>) -> bool + MaybeSend,
) -> Result<usize> {
    let mut below = Lookups::new(core, applier.writer.seq());
    loop {
        match run_step(core, applier, &entry, &mut reply, &below) {
            Ok(count) => return Ok(count),
            Err(Blocked::Hook) => {
                let first = entry(0).expect("an entry was blocked");
                Box::pin(await_hook(core, first)).await?;
            }
            Err(Blocked::Halt(halt)) => Box::pin(resolve(core, &mut below, halt)).await?,
        }
    }
}

/// Runs entries until the step is full or one is blocked, and ends the step. Fails if the first one is blocked; any
/// other is the first of the next step.
fn run_step<'a, S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    applier: &mut Applier<Box<Step<M>>>,
    entry: &impl Fn(usize) -> Option<Next<'a, S, R, M>>,
    reply: &mut impl FnMut(&Entry, M::Reply, Option<&dyn Records>) -> bool,
    below: &Lookups<'_, S, R, M>,
) -> Result<usize, Blocked> {
    let max_entries = core.layer.max_step_entries.load(Relaxed);
    let mut stepping = Stepping::begin(core, applier);
    let (mut count, mut wants_pin, mut locked) = (0, None, Locked::none());
    let hash_of = |at| entry(at).and_then(|next| M::likely_hash(next.range, next.entry));
    let mut prefetcher = core.tree.memory().prefetcher(hash_of);
    while let Some(next) = entry(count) {
        if let Some(ahead) = entry(count + PAYLOAD_PREFETCH_DISTANCE) {
            let payload = ahead.entry.payload();
            prefetch_all(&payload[..payload.len().min(MAX_PREFETCHED_PAYLOAD_BYTES)]);
        }
        prefetcher.advance(count);
        let was_in_batch = stepping.applier.is_in_batch;
        // An atomic batch shares no step with other entries, as the hook has to know where it begins and ends.
        if count > 0 && !was_in_batch && (next.continues || count >= max_entries) {
            break;
        }
        stepping.applier.is_in_batch |= next.continues;
        let requests = next.submission.map(|next| locked.requests_of(next));
        let ran = match run_entry(core, &mut stepping, &next, requests, reply, below) {
            Ok(ran) => ran,
            Err(blocked) if count == 0 => return Err(blocked),
            Err(_) => break,
        };
        count += 1;
        stepping.applier.is_in_batch = next.continues;
        wants_pin = next.submission.filter(|_| ran.wants_pin);
        if !ran.has_room || ran.wants_pin || (was_in_batch && !next.continues) {
            break;
        }
    }
    drop(locked);
    end_step(core, stepping);
    if let Some(submission) = wants_pin {
        let pin = Pin::unexpired(&core.tree);
        submission.lock().pins.push(pin);
    }
    Ok(count)
}

fn end_step<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    mut stepping: Stepping<'_, S, R, M>,
) {
    stepping.end();
    if let Some(hook) = core.layer.hook.get()
        && !stepping.applier.is_in_batch
    {
        hook.end_batch();
    }
}

/// What follows from an entry for its step.
struct Ran {
    has_room: bool,
    wants_pin: bool,
}

#[cfg_attr(not(target_family = "wasm"), inline(always))]
fn run_entry<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    stepping: &mut Stepping<'_, S, R, M>,
    next: &Next<'_, S, R, M>,
    requests: Option<&mut M::Requests>,
    reply: &mut impl FnMut(&Entry, M::Reply, Option<&dyn Records>) -> bool,
    below: &Lookups<'_, S, R, M>,
) -> Result<Ran, Blocked> {
    if !is_hook_ready(core, next) {
        return Err(Blocked::Hook);
    }
    let (machine, range, entry) = (&core.layer.machine, next.range, next.entry);
    let is_held = stepping.check_next(range, entry)?;
    if is_held && core.wal.is_replaying() {
        // `apply_replayed` holds this entry too.
        return Err(super::out_of_order(range).into());
    }
    let applicable = Applicable {
        entry,
        range,
        is_archived: (core.layer.hook.get()).is_some_and(|hook| hook.wants_journal(range)),
    };
    let (answer, summary) = match entry.content {
        Content::Command(_) => {
            let step = &mut stepping.applier.scratch;
            Some(step.run(machine, applicable, requests.as_deref(), below)?).unzip()
        }
        Content::Empty | Content::Configuration(_) => (None, None),
    };
    let added = stepping.add(applicable, is_held, summary);
    let state = stepping.applier.scratch.state(below);
    let state = added.is_buffered.then_some(&state);
    let wants_pin = match (requests, answer) {
        (Some(requests), answer) => M::answer(requests, answer, state),
        (None, Some(answer)) => reply(entry, answer, state.map(|state| state as &dyn Records)),
        (None, None) => false,
    };
    Ok(Ran {
        has_room: added.has_room,
        wants_pin,
    })
}

#[inline]
fn is_hook_ready<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    next: &Next<'_, S, R, M>,
) -> bool {
    core.layer.hook.get().is_none_or(|hook| {
        (!next.continues || hook.try_begin_batch(next.entry.time_ms))
            && hook.is_ready_for(next.range, next.entry)
    })
}

#[cold]
async fn await_hook<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    next: Next<'_, S, R, M>,
) -> Result<()> {
    if let Some(hook) = core.layer.hook.get() {
        hook.hurry();
    }
    let check = || match core.context.health.check_alive() {
        Ok(()) => is_hook_ready(core, &next).then_some(Ok(())),
        failed => Some(failed),
    };
    core.context.wait_until(check).await
}

/// Removes the reason of a halt.
async fn resolve<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    below: &mut Lookups<'_, S, R, M>,
    halt: Halt,
) -> Result<()> {
    let resolved = match halt {
        Halt::Cold(cold) => {
            core.context.counters.apply_reads.fetch_add(1, Relaxed);
            below.load(*cold).await
        }
        Halt::Uncounted => blind::count_while_applying(core).await,
        halt @ (Halt::OverQuota | Halt::Failed(_)) => Err(halt.into_error()),
    };
    match resolved {
        Ok(()) => Ok(()),
        Err(error) => core.await_descriptor(error).await,
    }
}

impl<S: Storage, R: Runtime, M: Machine> Applying<'_, S, R, Ranges<M>> {
    /// Waits until there is memory for the next step. Other tasks may take the right to apply meanwhile.
    pub async fn with_memory(mut self) -> Result<Self> {
        let core = self.core();
        while must_stall(core) {
            Ranges::before_stall(core).await?;
            drop(self);
            core.context
                .wait_until(|| Ranges::check_memory(core))
                .await?;
            self = core.begin_apply().await?;
        }
        Ok(self)
    }

    /// Applies some of a range's next entries, which the ring reports committed, and returns how many: at least one.
    /// Call [`Self::with_memory`] first.
    ///
    /// `reply` gets the machine's reply to each command, and the state after it unless that is only readable once the step
    /// has ended. If it returns true, the step ends with that entry.
    ///
    /// # Errors
    /// The range must stop.
    pub async fn apply(
        &mut self,
        range: u32,
        entries: &[Arc<Entry>],
        reply: impl FnMut(&Entry, M::Reply, Option<&dyn Records>) -> bool + MaybeSend,
    ) -> Result<usize> {
        let committed = |at: usize| {
            entries.get(at).map(|entry| Next {
                range,
                entry,
                continues: false,
                submission: None,
            })
        };
        let count = apply_some(self.core(), self.applier(), committed, reply).await?;
        self.freeze_if_full();
        Ok(count)
    }

    /// Applies a range's next entry as one write, whose value was computed before.
    pub fn apply_put(&mut self, range: u32, entry: &Entry, key: &[u8], value: &[u8]) -> Result<()> {
        let mut stepping = Stepping::begin(self.core(), self.applier());
        let is_held = stepping.check_next(range, entry)?;
        stepping.applier.scratch.put(key, value);
        let applicable = Applicable {
            entry,
            range,
            is_archived: false,
        };
        stepping.add(applicable, is_held, None);
        stepping.end();
        self.freeze_if_full();
        Ok(())
    }

    /// Changes the state without a log entry, as failing memory or a failing disk might. For the simulator.
    pub fn tamper(&mut self, key: &[u8], value: &[u8]) {
        let (tree, writer) = (&self.core().tree, &mut self.applier().writer);
        let shared = || bytes::Bytes::copy_from_slice(value);
        writer.put(tree, key, value, crate::db::Meta::default(), shared);
        writer.publish(tree);
    }
}
