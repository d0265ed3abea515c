//! The feed's buffer and positions: what is done under its lock.

use super::{Batch, Place, State};
use crate::archive::aof::{Missing, Positions, encode};

impl State {
    pub(super) fn place(&mut self, range: u32) -> &mut Place {
        let at = range as usize;
        if self.places.len() <= at {
            self.places.resize(at + 1, Place::default());
        }
        &mut self.places[at]
    }

    /// Whether an entry is new. If so it is counted.
    pub(super) fn enter(&mut self, range: u32, index: u64, time_ms: u64) -> bool {
        if !self.held.is_empty()
            && let Some(held) = self.held.get_mut(&range)
        {
            // Entries with effects wait until the range is released.
            held.index = held.index.max(index);
            return false;
        }
        if self.place(range).index >= index {
            return false;
        }
        self.entries += 1;
        self.time_ms = self.time_ms.max(time_ms);
        true
    }

    pub(super) fn is_held_for(&self, range: u32, index: u64) -> bool {
        self.held
            .get(&range)
            .is_some_and(|held| held.clear_index == index)
    }

    #[inline]
    pub(super) fn push(&mut self, commands: &[u8]) {
        if !commands.is_empty() {
            self.begin_commands();
            self.bytes.extend_from_slice(commands);
        }
    }

    /// Adds the annotations that are due before the next command.
    #[inline]
    pub(super) fn begin_commands(&mut self) {
        if self.unit.is_none() {
            self.stamp();
        }
        if !std::mem::replace(&mut self.is_in_run, true) {
            encode::begin(&mut self.bytes);
        }
    }

    pub(super) fn add_gap(&mut self, missing: Missing) {
        self.mark();
        missing.encode(&mut self.bytes);
        self.gap = Missing::joined(self.gap.take(), Some(missing));
    }

    pub(super) fn reach(&mut self, range: u32, index: u64) {
        self.place(range).index = index;
        match self.unit {
            Some(_) => self.staged.push(range),
            None => self.touch(range),
        }
    }

    /// Includes a range's position in the next mark.
    pub(super) fn touch(&mut self, range: u32) {
        let place = self.place(range);
        place.complete = place.index;
        if !std::mem::replace(&mut place.is_touched, true) {
            self.touched.push(range);
        }
    }

    /// Adds the positions of the ranges that have changed since the last batch, for readers that stop here.
    pub(super) fn mark(&mut self) {
        let places = &self.places;
        let at = self.touched.iter();
        let at = at.map(|&range| (range, places[range as usize].complete));
        Positions::encode(&mut self.bytes, at);
        self.is_in_run = false;
    }

    /// Records the present second as that of the oldest waiting change, unless an older one waits.
    pub(super) fn note_waiting(&mut self) {
        self.waiting_from_s.get_or_insert(self.time_ms / 1000);
    }

    /// If a new second has begun, adds the positions at the end of the one before, and the new timestamp.
    pub(super) fn stamp(&mut self) {
        self.note_waiting();
        let time_s = self.time_ms / 1000;
        if time_s > self.stamped_s {
            self.mark();
            encode::timestamp(&mut self.bytes, time_s);
            self.stamped_s = time_s;
        }
    }

    /// Moves what waits to the end of a batch. False if that is nothing.
    pub(super) fn fill(&mut self, batch: &mut Batch) -> bool {
        let before = self.held.values().map(|held| held.before);
        let before = before.chain(self.unit.as_ref().map(|unit| unit.entries));
        batch.entries = before.min().unwrap_or(self.entries);
        batch.time_s = self.stamped_s;
        let complete = self.complete_bytes();
        if complete == 0 && self.touched.is_empty() {
            return self.spill(batch);
        }
        batch.from_s = batch.from_s.or(self.waiting_from_s);
        if self.unit.is_none() && self.held.is_empty() {
            self.waiting_from_s = None;
        }
        let end = batch.bytes.len() + complete;
        if batch.bytes.is_empty() {
            std::mem::swap(&mut batch.bytes, &mut self.bytes);
        } else {
            batch.bytes.append(&mut self.bytes);
        }
        match &mut self.unit {
            Some(unit) => {
                self.bytes.extend_from_slice(&batch.bytes[end..]);
                batch.bytes.truncate(end);
                unit.start = 0;
            }
            None => self.is_in_run = false,
        }
        for range in self.touched.drain(..) {
            let place = &mut self.places[range as usize];
            place.is_touched = false;
            batch.at.push((range, place.complete));
        }
        batch.gap = Missing::joined(batch.gap.take(), self.gap.take());
        true
    }
}
