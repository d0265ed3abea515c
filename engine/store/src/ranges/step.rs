//! A step: consecutive entries that run without waiting, and become visible together.
//!
//! Each entry runs by itself on the [write buffer](super::buffer), and adds its changes to it. The step then does once
//! what would otherwise follow every entry: it writes to the memtable, and updates the range table, the watchers and
//! the hook. A step never outlives a call, so it cannot be interrupted.

use bytes::Bytes;
use hashbrown::HashMap;

use super::buffer::WriteBuffer;
use super::changes::{Action, Changes};
use super::hook::Journaled;
use super::{Applicable, Applied, Counts, Lookups, Machine, RangeCore, Records};
use crate::db::tree::MemtableWriter;
use crate::db::{Applier, Content, Entry, Meta};
use crate::halt::Halt;
use crate::record::hash_key;
use crate::{Result, Runtime, Storage};

/// A step ends once its writes, journal and events take this many bytes, or an eighth of a memtable.
const MAX_BYTES: usize = 256 << 10;
/// The replay cost of an entry besides that of its writes, in records.
const ENTRY_COST: usize = 2;
/// So many bytes that a step writes cost as much as one more record. Scattered writes to a large collection spend their
/// time on fetching and searching its nodes.
const BYTES_PER_COST: usize = 256;

/// The buffers of the task that applies. Empty between steps, except for the events of an unfinished atomic batch.
pub struct Step<M: Machine> {
    /// Those of the entry that runs.
    changes: Changes,
    writes: WriteBuffer,
    ranges: HashMap<u32, RangeProgress, foldhash::fast::FixedState>,
    entries: Vec<Journaled>,
    journal: Vec<u8>,
    events: Vec<u8>,
    summaries: Vec<(M::Summary, Counts)>,
}

impl<M: Machine> Default for Step<M> {
    fn default() -> Self {
        Self {
            changes: Changes::default(),
            writes: WriteBuffer::default(),
            ranges: HashMap::default(),
            entries: Vec::new(),
            journal: Vec::new(),
            events: Vec::new(),
            summaries: Vec::new(),
        }
    }
}

/// What the entries of a step do to one range.
#[derive(Default)]
pub(super) struct RangeProgress {
    pub first_index: u64,
    pub last: Applied,
    /// The last entry that has written anything.
    pub changed: Option<Applied>,
    pub counts: Counts,
    /// The last configuration, with its index.
    pub configured: Option<(u64, Bytes)>,
    /// Whether the range holds entries.
    pub is_held: bool,
}

/// The state after the entries of a step so far.
pub(super) struct Buffered<'a, S: Storage, R: Runtime, M: Machine> {
    writes: &'a WriteBuffer,
    ranges: &'a HashMap<u32, RangeProgress, foldhash::fast::FixedState>,
    below: &'a Lookups<'a, S, R, M>,
}

impl<M: Machine> Step<M> {
    /// The state that the next entry would read.
    pub(super) fn state<'a, S: Storage, R: Runtime>(
        &'a self,
        below: &'a Lookups<'a, S, R, M>,
    ) -> Buffered<'a, S, R, M> {
        Buffered {
            writes: &self.writes,
            ranges: &self.ranges,
            below,
        }
    }

    /// Runs an entry, and leaves its changes to [`Stepping::add`].
    #[inline]
    pub(super) fn run<S: Storage, R: Runtime>(
        &mut self,
        machine: &M,
        next: Applicable<'_>,
        requests: Option<&M::Requests>,
        below: &Lookups<'_, S, R, M>,
    ) -> Result<(M::Reply, M::Summary), Halt> {
        let state = Buffered {
            writes: &self.writes,
            ranges: &self.ranges,
            below,
        };
        let ran = machine.apply(next, requests, &state, &mut self.changes);
        ran.inspect_err(|_| self.changes.clear())
    }

    /// Sets one key in place of running an entry.
    pub(super) fn put(&mut self, key: &[u8], value: &[u8]) {
        let action = Action::Put(Bytes::copy_from_slice(value), Meta::default());
        self.changes.push(key, action);
    }

    fn bytes(&self) -> usize {
        self.writes.bytes() + self.journal.len() + self.events.len()
    }
}

/// How an entry was added to its step.
pub(super) struct Added {
    /// Whether [`Step::state`] shows its writes.
    pub is_buffered: bool,
    /// Whether another entry may follow it.
    pub has_room: bool,
}

/// A step in progress. It has to be [ended](Self::end).
pub(super) struct Stepping<'a, S: Storage, R: Runtime, M: Machine> {
    core: &'a RangeCore<S, R, M>,
    pub applier: &'a mut Applier<Box<Step<M>>>,
    max_bytes: usize,
}

impl<'a, S: Storage, R: Runtime, M: Machine> Stepping<'a, S, R, M> {
    pub(super) fn begin(
        core: &'a RangeCore<S, R, M>,
        applier: &'a mut Applier<Box<Step<M>>>,
    ) -> Self {
        Self {
            core,
            applier,
            max_bytes: MAX_BYTES.min(core.context.budget.memtable_bytes() / 8),
        }
    }

    /// Checks that an entry is its range's next one. Returns whether the range holds entries.
    #[inline]
    pub(super) fn check_next(&self, range: u32, entry: &Entry) -> Result<bool> {
        match self.applier.scratch.ranges.get(&range) {
            Some(progress) if progress.last.index + 1 == entry.index => Ok(progress.is_held),
            Some(_) => Err(super::out_of_order(range)),
            None => self.core.layer.table.lock().check_next(range, entry.index),
        }
    }

    /// Adds the entry that has just run.
    #[inline]
    pub(super) fn add(
        &mut self,
        next: Applicable<'_>,
        is_held: bool,
        summary: Option<M::Summary>,
    ) -> Added {
        let changes = &self.applier.scratch.changes;
        let cost = ENTRY_COST + changes.writes().len();
        let is_direct = changes.clears()
            || changes.has_placeholders
            || changes.logical_bytes() > self.max_bytes as u64;
        if is_direct {
            self.write_directly(next);
        }
        self.applier.add_replay_cost(cost);
        let step = &mut *self.applier.scratch;
        step.record(next, is_held, summary);
        if !is_direct {
            step.changes.drain(|key, action, is_blind| {
                step.writes.insert(hash_key(key), key, action, is_blind);
            });
        }
        step.changes.clear();
        Added {
            is_buffered: !is_direct,
            has_room: !is_direct && step.bytes() < self.max_bytes,
        }
    }

    /// Writes an entry past the buffer, which holds neither range deletes nor very many writes.
    #[cold]
    fn write_directly(&mut self, next: Applicable<'_>) {
        // The hook needs the state before this entry.
        self.end();
        let (
            core,
            Applier {
                writer, scratch, ..
            },
        ) = (self.core, &mut *self.applier);
        let (tree, changes) = (&*core.tree, &scratch.changes);
        if let Some(hook) = core.layer.hook.get()
            && next.is_archived
        {
            if changes.has_placeholders {
                hook.before_placeholders(next.range, next.entry, changes);
            }
            if changes.clears() {
                hook.before_clear(next.range, next.entry, changes);
            }
        }
        // Writes get their sequence numbers in order.
        for &number in changes.blind() {
            let seq = writer.seq() + 1 + number as u64;
            core.layer.blind_writes.mark(seq);
        }
        for (key, action) in changes.writes() {
            match action {
                Action::Put(value, meta) => writer.put(tree, key, value, *meta, || value.clone()),
                Action::Delete => writer.delete(tree, key),
                Action::DeleteUpto(end) => writer.delete_range(tree, key, Some(end)),
            }
        }
    }

    /// Makes the entries so far take effect. Within an atomic batch they stay invisible until its last step.
    pub(super) fn end(&mut self) {
        let (core, is_in_batch) = (self.core, self.applier.is_in_batch);
        let bytes = self.applier.scratch.writes.bytes();
        self.applier.add_replay_cost(bytes / BYTES_PER_COST);
        let (writer, step) = (&mut self.applier.writer, &mut *self.applier.scratch);
        if is_in_batch {
            append(core, writer, &step.writes);
        } else if step.writes.is_empty() {
            writer.publish(&core.tree);
        } else {
            overwrite(core, writer, &step.writes);
        }
        core.layer.record_writes(&step.writes);
        step.writes.clear();
        // After the writes, so that a task which this wakes finds them in the store.
        let machine = &core.layer.machine;
        for (summary, counts) in step.summaries.drain(..) {
            machine.applied(summary, counts);
        }
        record_progress(core, step);
        if let Some(hook) = core.layer.hook.get() {
            hook.applied(&step.entries, &step.journal);
        }
        step.entries.clear();
        clear(&mut step.journal);
        // A watcher may read at once, and must not find the state before the change.
        if !is_in_batch {
            if !step.events.is_empty() && machine.is_watched() {
                machine.watched(&step.events);
            }
            clear(&mut step.events);
        }
    }
}

impl<M: Machine> Step<M> {
    /// Keeps what the entry that has just run does besides writing.
    #[inline]
    fn record(&mut self, next: Applicable<'_>, is_held: bool, summary: Option<M::Summary>) {
        let (entry, changes) = (next.entry, &mut self.changes);
        let counts = changes.counts(next.range);
        let progress = self
            .ranges
            .entry(next.range)
            .or_insert_with(|| RangeProgress {
                first_index: entry.index,
                is_held,
                ..RangeProgress::default()
            });
        progress.last = Applied::of(entry);
        if !changes.is_empty() {
            progress.changed = Some(progress.last);
            progress.counts = progress.counts.plus(counts);
        }
        if let Content::Configuration(encoded) = &entry.content {
            progress.configured = Some((entry.index, encoded.clone()));
        }
        self.summaries.extend(summary.map(|done| (done, counts)));
        let start = self.journal.len();
        move_to_end(&mut changes.journal, &mut self.journal);
        move_to_end(&mut changes.events, &mut self.events);
        self.entries.push(Journaled {
            range: next.range,
            index: entry.index,
            time_ms: entry.time_ms,
            commands: next.is_archived.then_some(start..self.journal.len()),
            keys: changes.writes().filter(|(key, _)| M::is_key(key)).count() as u64,
            clears: changes.clears(),
        });
    }
}

/// Moves bytes to the end of a buffer, without a copy if they are many.
#[inline]
fn move_to_end(from: &mut Vec<u8>, to: &mut Vec<u8>) {
    match to.is_empty() && from.len() > MAX_BYTES {
        true => *to = std::mem::take(from),
        false => to.extend_from_slice(from),
    }
}

/// Empties a buffer, and frees it if a large entry has grown it.
fn clear(buffer: &mut Vec<u8>) {
    buffer.clear();
    buffer.shrink_to(4 * MAX_BYTES);
}

/// Writes the buffer to the memtable and publishes it.
fn overwrite<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    writer: &mut MemtableWriter,
    writes: &WriteBuffer,
) {
    let blind_writes = &core.layer.blind_writes;
    let mut group = writer.in_place(&core.tree, blind_writes.floor());
    // By the end of a long step, much of what it has touched has left the processor's cache.
    let mut prefetcher = core.tree.memory().prefetcher(|at| writes.hash_at(at));
    for (at, write) in writes.writes().enumerate() {
        prefetcher.advance(at);
        writes.prefetch_value(at + 2);
        let seq = group.write(write.hash, write.key, write.value);
        if write.is_blind {
            blind_writes.mark(seq);
        }
    }
}

/// Writes the buffer to the memtable, and keeps every version that readers see.
#[cold]
fn append<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    writer: &mut MemtableWriter,
    writes: &WriteBuffer,
) {
    for write in writes.writes() {
        match write.value {
            Some((value, meta)) => writer.put(&core.tree, write.key, value, meta, || value.clone()),
            None => writer.delete(&core.tree, write.key),
        }
        if write.is_blind {
            core.layer.blind_writes.mark(writer.seq());
        }
    }
}

fn record_progress<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    step: &mut Step<M>,
) {
    // A memtable that is yet to be flushed may have been frozen since an entry was logged.
    let holds_entries = step.ranges.values().any(|progress| progress.is_held);
    let frozen_upto = holds_entries.then(|| core.tree.frozen_position());
    let mut table = core.layer.table.lock();
    for (range, progress) in step.ranges.drain() {
        table.record_applied(range, progress, frozen_upto);
    }
}

impl<S: Storage, R: Runtime, M: Machine> Records for Buffered<'_, S, R, M> {
    fn get(&self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Halt> {
        let hash = hash_key(key);
        // The nodes of a collection are not known in advance. Their cache miss can at least overlap this search.
        self.below.prefetch_bucket(hash);
        match self.writes.get(hash, key) {
            Some(written) => Ok(written.cloned()),
            None => self.below.get_hashed(hash, key),
        }
    }

    fn meta(&self, key: &[u8]) -> Result<Option<Meta>, Halt> {
        let hash = hash_key(key);
        match self.writes.get(hash, key) {
            Some(written) => Ok(written.map(|&(_, meta)| meta)),
            None => self.below.meta_hashed(hash, key),
        }
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<(u64, Meta)>, Halt> {
        match self.writes.get(hash_key(key), key) {
            Some(written) => Ok(written.map(|(value, meta)| (value.len() as u64, *meta))),
            None => self.below.value_len(key),
        }
    }

    fn counts(&self, range: u32) -> Result<Counts, Halt> {
        let change = self.ranges.get(&range).map(|progress| progress.counts);
        Ok(self.below.counts(range)?.plus(change.unwrap_or_default()))
    }

    fn allows_blind_writes(&self) -> bool {
        self.below.allows_blind_writes()
    }

    fn is_unseen(&self, key: &[u8]) -> bool {
        self.writes.get(hash_key(key), key).is_none() && self.below.is_unseen(key)
    }

    fn prefetch_hashes(&self, hashes: &[u64]) {
        self.below.prefetch_hashes(hashes);
    }

    fn prefetch(&self, keys: &mut dyn Iterator<Item = Bytes>, max_bytes: u64) -> Result<(), Halt> {
        let mut stored = keys.filter(|key| self.writes.get(hash_key(key), key).is_none());
        self.below.prefetch(&mut stored, max_bytes)
    }
}
