//! The range table's part in replacing a range's whole state.

use super::RangeTable;
use super::state::{CachedEntry, RangeState};
use crate::Result;
use crate::lsm::manifest::Manifest;
use crate::ranges::replace::{Replacement, Reservation};
use crate::ranges::{Counts, Span, StoredHardState, no_such_range};

impl Replacement {
    fn to_state(&self, reservation: Reservation) -> RangeState {
        RangeState {
            node: self.node,
            incarnation: self.incarnation,
            destroyed: self.destroyed,
            hard_state: StoredHardState {
                version: reservation.hard_state_version,
                ..self.hard_state
            },
            deleted_at: if self.destroyed { reservation.seq } else { 0 },
            void_upto: reservation.position,
            config: self.config.clone(),
            applied: self.applied,
            last_change: self.applied,
            counts: self.counts,
            flushed_index: self.applied.index,
            ..RangeState::default()
        }
    }

    pub(in crate::ranges) fn write_to_manifest(
        &self,
        manifest: &mut Manifest,
        reservation: Reservation,
    ) {
        manifest.staged.retain(|staged| staged.range != self.range);
        let records = &mut manifest.ranges;
        records.retain(|other| other.range != self.range);
        let index = records.partition_point(|other| other.range < self.range);
        records.insert(index, self.to_state(reservation).record(self.range));
    }
}

impl RangeTable {
    /// Fails if the range already has a replica here, or had one of the same or a later incarnation.
    pub(in crate::ranges) fn check_absent(&self, new: &Replacement) -> Result<()> {
        let detail = match self.ranges.get(&new.range) {
            Some(old) if !old.destroyed => "this node already has a replica",
            Some(old) if new.incarnation <= old.incarnation => {
                "this incarnation of the replica was removed"
            }
            _ => return Ok(()),
        };
        Err(no_such_range(new.range, detail))
    }

    /// Whether any key of the range may have been written.
    pub(in crate::ranges) fn may_have_keys(&self, range: u32) -> Result<bool> {
        Ok(self.get_live(range)?.may_have_keys())
    }

    /// The sequence number of the last range delete over all keys of a range.
    pub(in crate::ranges) fn deleted_at(&self, range: u32) -> Result<u64> {
        Ok(self.get_live(range)?.deleted_at)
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
                state.replacing_seq = seq;
            }
        }
    }

    /// The lowest sequence number at which a range is being replaced.
    pub(in crate::ranges) fn oldest_replacement(&self) -> Option<u64> {
        let states = self.ranges.values();
        states.filter_map(|state| state.replacing_seq).min()
    }

    /// Replaces the states once the manifest is committed, keeping entries that were logged after the reservation. Returns
    /// the change in the key counts.
    pub(in crate::ranges) fn replace(
        &mut self,
        replacements: &[Replacement],
        reservation: Reservation,
    ) -> Counts {
        let mut change = Counts::default();
        for replacement in replacements {
            let (range, mut state) = (replacement.range, replacement.to_state(reservation));
            let before = self.ranges.remove(&range).unwrap_or_default();
            state.generation = before.generation + 1;
            // The replacement is not finished, because the hash table still has records of the old state.
            state.replacing_seq = before.replacing_seq;
            state.deleted_at = state.deleted_at.max(before.deleted_at);
            if before.hard_state.version > state.hard_state.version {
                state.hard_state = before.hard_state;
            }
            state.cached_entries = before.cached_entries;
            let (voided, flushed) = (reservation.position, state.flushed_index);
            let is_new = |index, cached: &CachedEntry| cached.position > voided && index > flushed;
            state.cached_entries.retain(is_new);
            change = change.plus(state.counts.minus(before.counts));
            self.ranges.insert(range, state);
        }
        self.flush_count += 1;
        change
    }

    /// Iterates over the spans in which the hash table may have stale records of destroyed ranges.
    pub(in crate::ranges) fn stale_spans(&self) -> impl Iterator<Item = (u32, &Span)> {
        let ranges = self.ranges.iter();
        ranges.filter_map(|(&range, state)| Some((range, state.stale_span.as_ref()?)))
    }

    pub(in crate::ranges) fn set_stale_span(&mut self, range: u32, span: Option<Span>) {
        if let Some(state) = self.ranges.get_mut(&range) {
            state.stale_span = span;
        }
    }
}
