//! Units: commands that take effect together but reach the feed in several steps.
//!
//! A unit is an atomic cross-range batch, or the DELs of a cleared range and the rest of that entry. No annotation is
//! written inside a unit. Readers stop only at annotations (a checksum, a timestamp or a gap), so they load a unit
//! completely or not at all.

use std::sync::atomic::Ordering::Relaxed;

use super::{Batch, Feed, State};
use crate::archive::aof::Missing;

/// An open unit stays in memory up to this size. Beyond it, it is written in parts.
const SPILL_BYTES: usize = 256 << 10;

/// What an open unit is waiting for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The remaining entries of an atomic batch.
    Batch,
    /// The keys of all ranges that an atomic batch has cleared.
    BatchClears,
    /// The keys of one cleared range.
    Clear(u32),
}

/// The open unit.
pub(super) struct Unit {
    pub cause: Cause,
    /// Its offset in the buffer.
    pub start: usize,
    /// The number of entries before it.
    pub entries: u64,
    /// A gap that was reported meanwhile, and is written after it.
    pub gap: Option<Missing>,
    /// Commands of no entry that were added meanwhile, and are written after it.
    pub followed_by: Vec<u8>,
}

impl Feed {
    /// Whether an atomic batch has begun and not ended, also while the feed is off.
    #[inline]
    pub fn is_in_batch(&self) -> bool {
        self.is_in_batch.load(Relaxed)
    }

    /// Begins an atomic batch whose first entry has this time. No range may be held.
    pub fn begin_batch(&self, time_ms: u64) {
        let mut state = self.state.lock();
        if self.is_on() {
            state.time_ms = state.time_ms.max(time_ms);
            state.open_unit(Cause::Batch);
        }
        self.is_in_batch.store(true, Relaxed);
    }

    /// Ends an atomic batch, after its last entry was added. Returns how many bytes wait.
    pub fn end_batch(&self) -> usize {
        let mut state = self.state.lock();
        self.is_in_batch.store(false, Relaxed);
        if let Some(unit) = &mut state.unit {
            unit.cause = Cause::BatchClears;
        }
        state.close_unit_if_complete();
        self.note(&state)
    }
}

impl State {
    /// Opens a unit, unless one is open.
    pub(super) fn open_unit(&mut self, cause: Cause) {
        if self.unit.is_some() {
            return;
        }
        self.stamp();
        // A write may end just before the unit, which therefore needs its own `#BEGIN`.
        self.is_in_run = false;
        self.unit = Some(Unit {
            cause,
            start: self.bytes.len(),
            entries: self.entries,
            gap: None,
            followed_by: Vec::new(),
        });
    }

    pub(super) fn close_unit_if_complete(&mut self) {
        let held = &self.held;
        let is_complete = |unit: &mut Unit| match unit.cause {
            Cause::Batch => false,
            Cause::BatchClears => held.is_empty(),
            Cause::Clear(range) => !held.contains_key(&range),
        };
        let Some(unit) = self.unit.take_if(is_complete) else {
            return;
        };
        for place in 0..self.staged.len() {
            self.touch(self.staged[place]);
        }
        self.staged.clear();
        self.push(&unit.followed_by);
        if let Some(missing) = unit.gap {
            self.add_gap(missing);
        }
    }

    /// The length of the buffer without the open unit.
    pub(super) fn complete_bytes(&self) -> usize {
        let unit = self.unit.as_ref();
        unit.map_or(self.bytes.len(), |unit| unit.start)
    }

    /// The bytes that the writer would get now.
    #[inline]
    pub(super) fn takable_bytes(&self) -> usize {
        match &self.unit {
            Some(unit) if self.bytes.len() - unit.start < SPILL_BYTES => unit.start,
            _ => self.bytes.len(),
        }
    }

    /// Moves the open unit's bytes, which are all that is buffered, to an empty batch. False if they are few.
    pub(super) fn spill(&mut self, batch: &mut Batch) -> bool {
        batch.is_partial = self.takable_bytes() > 0;
        if batch.is_partial {
            std::mem::swap(&mut batch.bytes, &mut self.bytes);
        }
        batch.is_partial
    }
}
