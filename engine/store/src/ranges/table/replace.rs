//! The part of replacing a range's whole state that concerns the range table.

use super::RangeTable;
use super::state::{Held, RangeState};
use crate::Result;
use crate::lsm::manifest::Manifest;
use crate::ranges::replace::{Replacement, Reservation};
use crate::ranges::{Counts, Span, StoredHardState, no_such_range};

impl Replacement {
    fn to_state(&self, reserved: Reservation) -> RangeState {
        RangeState {
            node: self.node,
            incarnation: self.incarnation,
            destroyed: self.destroyed,
            hard_state: StoredHardState {
                version: reserved.hard_version,
                ..self.hard_state
            },
            deleted_at: if self.destroyed { reserved.seq } else { 0 },
            void_upto: reserved.position,
            configured: self.configured.clone(),
            applied: self.applied,
            changed: self.applied,
            counts: self.counts,
            flushed: self.applied.index,
            ..RangeState::default()
        }
    }

    /// Writes the range's new record into the manifest.
    pub(in crate::ranges) fn record_in(&self, manifest: &mut Manifest, reserved: Reservation) {
        manifest.staged.retain(|staged| staged.range != self.range);
        manifest.ranges.retain(|other| other.range != self.range);
        let index = manifest
            .ranges
            .partition_point(|other| other.range < self.range);
        manifest
            .ranges
            .insert(index, self.to_state(reserved).record(self.range));
    }
}

impl RangeTable {
    /// Fails unless a replica may begin here.
    pub(in crate::ranges) fn check_absent(&self, new: &Replacement) -> Result<()> {
        match self.ranges.get(&new.range) {
            Some(state) if !state.destroyed => {
                Err(no_such_range(new.range, "this node already has a replica"))
            }
            Some(state) if new.incarnation <= state.incarnation => Err(no_such_range(
                new.range,
                "this incarnation of the replica was removed",
            )),
            _ => Ok(()),
        }
    }

    /// Whether anything may have been written to a range's keys.
    pub(in crate::ranges) fn may_have_keys(&self, range: u32) -> Result<bool> {
        Ok(self.live(range)?.may_have_keys())
    }

    /// The sequence number of the last range delete over all keys of a range.
    pub(in crate::ranges) fn deleted_at(&self, range: u32) -> Result<u64> {
        Ok(self.live(range)?.deleted_at)
    }

    /// Whether a replacement adds or removes keys.
    pub(in crate::ranges) fn changes_keys(&self, new: &Replacement) -> bool {
        let removes =
            |old: &RangeState| old.counts.keys != 0 || (new.destroyed && old.may_have_keys());
        new.counts.keys != 0 || self.ranges.get(&new.range).is_some_and(removes)
    }

    /// Marks ranges as being replaced at `seq`. Returns the version for their new hard state.
    pub(in crate::ranges) fn begin_replacement(&mut self, ranges: &[u32], seq: u64) -> u64 {
        self.set_replacing(ranges, Some(seq));
        self.next_version()
    }

    pub(in crate::ranges) fn end_replacement(&mut self, ranges: &[u32]) {
        self.set_replacing(ranges, None);
    }

    fn set_replacing(&mut self, ranges: &[u32], seq: Option<u64>) {
        for range in ranges {
            if let Some(state) = self.ranges.get_mut(range) {
                state.replacing = seq;
            }
        }
    }

    /// The lowest sequence number at which a range is being replaced.
    pub(in crate::ranges) fn oldest_replacement(&self) -> Option<u64> {
        self.ranges
            .values()
            .filter_map(|state| state.replacing)
            .min()
    }

    /// Replaces the states once the manifest is committed. Entries that were logged after the reservation are kept.
    /// Returns the change of the counts.
    pub(in crate::ranges) fn replace(
        &mut self,
        news: &[Replacement],
        reserved: Reservation,
    ) -> Counts {
        let mut change = Counts::default();
        for new in news {
            let (range, mut state) = (new.range, new.to_state(reserved));
            let before = self.ranges.remove(&range).unwrap_or_default();
            state.generation = before.generation + 1;
            // The hash table still has records of the old state.
            state.replacing = before.replacing;
            state.deleted_at = state.deleted_at.max(before.deleted_at);
            if before.hard_state.version > state.hard_state.version {
                state.hard_state = before.hard_state;
            }
            state.held = before.held;
            let flushed = state.flushed;
            let is_new = |index, held: &Held| held.position > reserved.position && index > flushed;
            state.held.retain(is_new);
            change = change.plus(state.counts.less(before.counts));
            self.ranges.insert(range, state);
        }
        self.flushes += 1;
        change
    }

    /// Where the hash table may still have records of destroyed ranges.
    pub(in crate::ranges) fn left_over(&self) -> impl Iterator<Item = (u32, &Span)> {
        let ranges = self.ranges.iter();
        ranges.filter_map(|(&range, state)| Some((range, state.left_over.as_ref()?)))
    }

    pub(in crate::ranges) fn set_left_over(&mut self, range: u32, span: Option<Span>) {
        if let Some(state) = self.ranges.get_mut(&range) {
            state.left_over = span;
        }
    }
}
