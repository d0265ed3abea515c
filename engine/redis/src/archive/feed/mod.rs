//! The feed: effects that have been applied and are yet to be written to the AOF.
//!
//! The task that applies adds the effects of each entry here, one step at a time and in the order of apply; another
//! task takes what has gathered and writes it. Adding is a copy under a lock that is never held for longer than it
//! takes to swap two buffers, and allocates nothing once the buffers have grown.
//!
//! For each range the feed knows up to which entry everything has been added. An entry at or below that is not added
//! again: after a restart the log replays some entries that the files have.
//!
//! A range whose keys are removed at once is *held*: which keys they were is found out later, and until then nothing
//! else of the range is added. After a crash those DELs may be added again; no other command ever is.
//!
//! Commands that take effect together and are added in several steps form a [`unit`](mod@unit).

mod batch;
mod state;
mod unit;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;

use super::aof::{Missing, encode};
use trilith_store::ranges::AppliedEntry;
use trilith_store::sorted::{SortedMap, SortedSet};

pub(crate) use batch::Batch;
use unit::{Cause, Unit};

/// See the [module](self).
#[derive(Default)]
pub(crate) struct Feed {
    state: Mutex<State>,
    is_on: AtomicBool,
    /// Bytes that wait to be taken.
    waiting: AtomicUsize,
    /// Ranges that are held.
    held: AtomicUsize,
    /// Keys that were set or removed since the store was opened.
    changes: AtomicU64,
    /// Whether the entries of an atomic batch are being added.
    is_in_batch: AtomicBool,
}

#[derive(Default)]
struct State {
    bytes: Vec<u8>,
    /// By range.
    places: Vec<Place>,
    /// Ranges whose position has changed since the last batch.
    touched: Vec<u32>,
    entries: u64,
    /// The newest entry's time.
    time_ms: u64,
    /// The second that was written last.
    stamped_s: u64,
    gap: Option<Missing>,
    held: SortedMap<u32, Held>,
    /// The last batch for a file that ends.
    sealed: Option<Batch>,
    unit: Option<Unit>,
    /// Ranges whose position has changed within the open unit.
    staged: Vec<u32>,
    /// Whether commands were added since the last annotation.
    is_in_run: bool,
    /// The second of the oldest change that is not in a batch yet.
    waiting_from_s: Option<u64>,
    /// The second of the oldest change in the batch that is being written, or that was dropped when the feed stopped.
    unwritten_from_s: Option<u64>,
}

/// The position of a range.
#[derive(Clone, Copy, Default)]
struct Place {
    index: u64,
    /// The index without the entries of the open unit: the one that the files are told.
    complete: u64,
    is_touched: bool,
}

/// A range whose keys are being found out.
struct Held {
    /// Entries before the one that removes the keys.
    before: u64,
    /// The index of that entry.
    clear_index: u64,
    /// Its commands, which follow the DELs.
    journal: Vec<u8>,
    /// The range's newest entry.
    index: u64,
}

impl Feed {
    /// Whether effects are added.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Bytes that wait to be taken.
    #[inline]
    pub fn waiting(&self) -> usize {
        self.waiting.load(Relaxed)
    }

    /// Whether any range is held.
    #[inline]
    pub fn any_held(&self) -> bool {
        self.held.load(Relaxed) > 0
    }

    /// Keys that were set or removed since the store was opened.
    pub fn changes(&self) -> u64 {
        self.changes.load(Relaxed)
    }

    /// Counts changes that are not added.
    pub fn note_changes(&self, changes: u64) {
        self.changes.fetch_add(changes, Relaxed);
    }

    /// Begins to add effects, of ranges whose positions are `at`.
    pub fn begin(&self, at: impl IntoIterator<Item = (u32, u64)>, time_ms: u64) {
        let mut state = self.state.lock();
        let entries = state.entries;
        *state = State {
            entries,
            time_ms: time_ms.max(state.time_ms),
            stamped_s: time_ms / 1000,
            ..State::default()
        };
        for (range, index) in at {
            let place = state.place(range);
            (place.index, place.complete) = (index, index);
        }
        self.note(&state);
        self.is_on.store(true, Relaxed);
    }

    /// Stops adding, and drops what waits. Returns the second from which changes are missing in the files.
    pub fn stop(&self) -> u64 {
        let mut state = self.state.lock();
        let (entries, time_ms) = (state.entries, state.time_ms);
        let gap_s = (state.unwritten_from_s)
            .or(state.sealed.as_ref().and_then(|sealed| sealed.from_s))
            .or(state.waiting_from_s)
            .unwrap_or(time_ms / 1000);
        *state = State {
            entries,
            time_ms,
            unwritten_from_s: Some(gap_s),
            ..State::default()
        };
        self.note(&state);
        self.is_on.store(false, Relaxed);
        gap_s
    }

    /// Entries so far, including those of held ranges. Those of an unfinished atomic batch are not counted: a task that
    /// waits for them to be written could block the rest of the batch.
    pub fn entries(&self) -> u64 {
        let state = self.state.lock();
        match &state.unit {
            Some(unit) if unit.cause == Cause::Batch => unit.entries,
            _ => state.entries,
        }
    }

    /// The newest entry's time, in milliseconds since the Unix epoch.
    pub fn time_ms(&self) -> u64 {
        self.state.lock().time_ms
    }

    /// Raises the archive's time to at least `time_ms`, and returns it. Clocks may step back, but restores order the
    /// files by their timestamps, so every time that a file records has to pass through the feed.
    pub fn advance_time(&self, time_ms: u64) -> u64 {
        let mut state = self.state.lock();
        state.time_ms = state.time_ms.max(time_ms);
        state.time_ms
    }

    /// Adds the commands of entries, which lie in `journal`, and counts their changes. Returns how many bytes wait.
    pub fn add(&self, entries: &[AppliedEntry], journal: &[u8]) -> usize {
        let (mut state, mut changes) = (self.state.lock(), 0);
        for entry in entries {
            if let Some(commands) = entry.commands.clone()
                && self.is_on()
            {
                if !state.enter(entry.range, entry.index, entry.time_ms) {
                    continue;
                }
                state.push(&journal[commands]);
                state.reach(entry.range, entry.index);
            }
            changes += entry.keys;
        }
        self.changes.fetch_add(changes, Relaxed);
        self.note(&state)
    }

    /// Holds a range whose entry `index` removes keys without naming them, and then does what `journal` says.
    /// [`Self::delete`] adds which they were. False if that entry was added before.
    pub fn hold(&self, range: u32, index: u64, time_ms: u64, journal: &[u8]) -> bool {
        let mut state = self.state.lock();
        if !self.is_on() || state.place(range).index >= index {
            return false;
        }
        state.time_ms = state.time_ms.max(time_ms);
        state.note_waiting();
        let before = state.entries;
        state.entries += 1;
        let held = Held {
            before,
            clear_index: index,
            journal: journal.to_vec(),
            index,
        };
        state.held.insert(range, held);
        self.note(&state);
        true
    }

    /// Whether an entry is yet to be added. After a restart the files may have it already.
    pub fn lacks(&self, range: u32, index: u64) -> bool {
        self.is_on() && self.state.lock().place(range).index < index
    }

    /// Whether a range is held.
    pub fn is_held(&self, range: u32) -> bool {
        self.any_held() && self.state.lock().held.contains_key(&range)
    }

    /// Whether a command of a range must wait: the range is held, or the open unit lacks only the keys of held ranges.
    pub fn blocks(&self, range: u32) -> bool {
        if !self.any_held() {
            return false;
        }
        let state = self.state.lock();
        let awaits_keys = |unit: &Unit| unit.cause != Cause::Batch;
        state.held.contains_key(&range) || state.unit.as_ref().is_some_and(awaits_keys)
    }

    /// Adds the DELs of so many `keys` that the entry `index` has removed. False if its range is not held for it any
    /// more.
    pub fn delete(&self, range: u32, index: u64, commands: &[u8], keys: u64) -> bool {
        let mut state = self.state.lock();
        if !state.is_held_for(range, index) {
            return false;
        }
        state.open_unit(Cause::Clear(range));
        state.push(commands);
        self.changes.fetch_add(keys, Relaxed);
        self.note(&state);
        true
    }

    /// Releases a range, after all keys that its entry `index` has removed have been added.
    pub fn release(&self, range: u32, index: u64) {
        let mut state = self.state.lock();
        if state.is_held_for(range, index)
            && let Some(held) = state.held.remove(&range)
        {
            state.push(&held.journal);
            state.reach(range, held.index);
            state.close_unit_if_complete();
        }
        self.note(&state);
    }

    /// Adds commands that belong to no entry and may be repeated. They replace any that still wait for the open unit.
    pub fn add_absolute(&self, time_ms: u64, commands: Vec<u8>) {
        let mut state = self.state.lock();
        if self.is_on() {
            state.time_ms = state.time_ms.max(time_ms);
            match &mut state.unit {
                Some(unit) => unit.followed_by = commands,
                None => state.push(&commands),
            }
        }
        self.note(&state);
    }

    /// Adds the positions of all ranges, so that a reader can go on from a snapshot of this moment.
    pub fn mark(&self) {
        let mut state = self.state.lock();
        if !state.touched.is_empty() && state.unit.is_none() {
            state.mark();
            // Ends the mark: the next one may follow without a command in between.
            let time_s = state.stamped_s;
            encode::timestamp(&mut state.bytes, time_s);
        }
        self.note(&state);
    }

    /// Adds a FLUSHALL, as the store holds no key, and releases all ranges.
    pub fn clear(&self) {
        let mut state = self.state.lock();
        if !self.is_on() {
            return;
        }
        state.begin_commands();
        encode::flush_all(&mut state.bytes);
        for (range, held) in std::mem::take(&mut state.held) {
            state.reach(range, held.index);
        }
        state.close_unit_if_complete();
        self.changes.fetch_add(1, Relaxed);
        self.note(&state);
    }

    /// Adds a gap: a change that is missing from the commands, of these ranges, or of any. Returns the entries so far,
    /// this one included.
    pub fn gap(&self, now_ms: u64, of: Option<SortedSet<u32>>) -> u64 {
        self.gap_since(self.time_ms().max(now_ms) / 1000, of)
    }

    /// As [`Self::gap`], for changes that may be older than the newest entry.
    pub fn gap_since(&self, since_s: u64, of: Option<SortedSet<u32>>) -> u64 {
        let mut state = self.state.lock();
        if self.is_on() {
            state.waiting_from_s = Some(since_s.min(state.waiting_from_s.unwrap_or(since_s)));
            let missing = Missing { since_s, of };
            match &mut state.unit {
                Some(unit) => unit.gap = Missing::joined(unit.gap.take(), Some(missing)),
                None => state.add_gap(missing),
            }
            state.entries += 1;
        }
        self.note(&state);
        state.entries
    }

    /// Sets the position of a range that was replaced, by no entry.
    pub fn replace(&self, range: u32, index: u64) {
        let mut state = self.state.lock();
        if self.is_on() {
            state.held.remove(&range);
            state.reach(range, index);
            state.close_unit_if_complete();
        }
        self.note(&state);
    }

    /// Whether the files have more of a range than `at`. After a restart they do until the log has been applied again.
    pub fn is_ahead_of(&self, at: &SortedMap<u32, u64>) -> bool {
        let mut state = self.state.lock();
        at.iter()
            .any(|(&range, &index)| state.place(range).index > index)
    }

    /// Sends everything that is added from now on to another file. Nothing may be added meanwhile.
    pub fn cut(&self) {
        let mut state = self.state.lock();
        let mut batch = state.sealed.take().unwrap_or_default();
        state.fill(&mut batch);
        batch.ends_file = true;
        state.sealed = Some(batch);
    }

    /// Takes everything that waits, up to the open unit. False if that is nothing. The previous batch has been written.
    pub fn take(&self, batch: &mut Batch) -> bool {
        batch.clear();
        let mut state = self.state.lock();
        if let Some(sealed) = state.sealed.take() {
            *batch = sealed;
            state.unwritten_from_s = batch.from_s;
            return true;
        }
        let is_any = state.fill(batch);
        if self.is_on() {
            state.unwritten_from_s = batch.from_s;
        }
        self.note(&state);
        is_any
    }

    fn note(&self, state: &State) -> usize {
        let waiting = state.takable_bytes();
        self.waiting.store(waiting, Relaxed);
        self.held.store(state.held.len(), Relaxed);
        waiting
    }
}

#[cfg(test)]
mod tests;
