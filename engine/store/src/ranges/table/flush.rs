//! The range table's part in a flush: updates the manifest's range records, and logs needed entries again.

use super::RangeTable;
use super::record::{DESTROYED, ExtraFields};
use crate::db::tree::FrozenMemtable;
use crate::db::wal::WalGuard;
use crate::lsm::manifest::{Manifest, RangeRecord};
use crate::ranges::blind_writes::Corrections;
use crate::ranges::{Counts, StoredHardState};
use crate::sorted::SortedMap;
use crate::{Result, Runtime, Storage};

/// A snapshot of the ranges, taken when a memtable was frozen.
pub(super) struct FrozenRanges {
    memtable: u64,
    hook_position: u64,
    /// Each range's generation and manifest record.
    records: Vec<(u64, RangeRecord)>,
}

/// The synced state that a flush may record in the manifest. The default records nothing, and keeps all WAL segments.
#[derive(Default)]
pub struct RelogOutcome {
    /// The first segment that replay needs after the flush.
    log_start: u64,
    hard_state: SortedMap<u32, StoredHardState>,
}

impl RangeTable {
    /// Takes a snapshot of the ranges for the flush of a memtable. The caller holds the apply lock.
    pub(in crate::ranges) fn freeze(&mut self, memtable: u64, hook_position: u64) {
        debug_assert!((self.frozen.back()).is_none_or(|last| last.memtable < memtable));
        let ranges = self.ranges.iter();
        let records = ranges.map(|(&range, state)| (state.generation, state.record(range)));
        self.frozen.push_back(FrozenRanges {
            memtable,
            hook_position,
            records: records.collect(),
        });
    }

    fn frozen(&self, memtable: u64) -> &FrozenRanges {
        let mut snapshots = self.frozen.iter();
        let found = snapshots.find(|frozen| frozen.memtable == memtable);
        found.expect("the snapshot is kept from a memtable's freeze until its flush")
    }

    pub(in crate::ranges) fn hook_position(&self, memtable: u64) -> u64 {
        self.frozen(memtable).hook_position
    }

    /// Iterates over a frozen memtable's range records, except for ranges that have been replaced since.
    fn current_records(&self, memtable: u64) -> impl Iterator<Item = &RangeRecord> {
        let is_current = |(generation, record): &&(u64, RangeRecord)| {
            (self.ranges.get(&record.range)).is_some_and(|state| state.generation == *generation)
        };
        let records = self.frozen(memtable).records.iter();
        records.filter(is_current).map(|(_, record)| record)
    }

    /// Chooses the segment at which the WAL starts after a flush, and logs the earlier entries that are still needed again.
    /// Chooses an earlier segment if those entries would exceed `max_bytes`.
    pub(in crate::ranges) fn relog<S: Storage, R: Runtime, T>(
        &mut self,
        frozen: &FrozenMemtable,
        max_bytes: u64,
        wal: &mut WalGuard<'_, S, R, T>,
    ) -> Result<RelogOutcome> {
        let live = self.ranges.iter().filter(|(_, state)| !state.destroyed);
        let mut flushed: SortedMap<u32, u64> = live
            .map(|(&range, state)| (range, state.flushed_index))
            .collect();
        for record in self.current_records(frozen.memtable.id) {
            flushed.insert(record.range, record.applied_index);
        }
        let preferred = wal.segment_after(frozen.position);
        let first = wal.segments().iter().rfind(|segment| {
            segment.id <= preferred && self.can_relog_before(segment.start, &flushed, max_bytes)
        });
        let first = first.or(wal.segments().front()).copied();
        let first = first.unwrap_or(wal.current_segment());
        for (&range, state) in &mut self.ranges {
            state.log_index.trim(wal.oldest_position());
            let flushed_index = flushed.get(&range).copied().unwrap_or(u64::MAX);
            for (index, cached) in state.cached_entries.iter_mut() {
                if index > flushed_index && cached.position <= first.start {
                    cached.position = wal.log_copy(&cached.entry.record(range))?;
                }
            }
        }
        let ranges = self.ranges.iter();
        let hard_state = ranges.map(|(&range, state)| (range, state.hard_state));
        Ok(RelogOutcome {
            log_start: first.id,
            hard_state: hard_state.collect(),
        })
    }

    /// Whether the needed entries before `start` can be logged again: they fit in `max_bytes`, and their ranges are not
    /// being replaced.
    fn can_relog_before(&self, start: u64, flushed: &SortedMap<u32, u64>, max_bytes: u64) -> bool {
        let mut bytes = 0;
        for (range, state) in &self.ranges {
            let flushed_index = flushed.get(range).copied().unwrap_or(u64::MAX);
            for (index, cached) in state.cached_entries.iter() {
                if index > flushed_index && cached.position <= start {
                    bytes += cached.entry.payload().len() as u64 + 64;
                    if state.replacing_seq.is_some() || bytes > max_bytes {
                        return false;
                    }
                }
            }
        }
        true
    }

    /// Updates the manifest that commits the flush of a memtable.
    pub(in crate::ranges) fn record_flush(
        &self,
        memtable: u64,
        relogged: &RelogOutcome,
        manifest: &mut Manifest,
    ) {
        let before = std::mem::take(&mut manifest.ranges).into_iter();
        let mut records: SortedMap<_, _> = before.map(|record| (record.range, record)).collect();
        for record in self.current_records(memtable) {
            let existing = records.insert(record.range, record.clone());
            // Keep a newer hard state that the manifest has received since, from another range's replacement or at opening.
            if let Some(existing) = existing
                && let Ok(extra) = ExtraFields::decode(&existing.configuration)
                && let Some(record) = records.get_mut(&record.range)
            {
                set_hard_state(record, &StoredHardState::from_manifest(&existing, &extra));
            }
        }
        for (range, hard_state) in &relogged.hard_state {
            if let Some(record) = records.get_mut(range) {
                set_hard_state(record, hard_state);
            }
        }
        manifest.ranges = records.into_values().collect();
        manifest.log_start = manifest.log_start.max(relogged.log_start);
    }

    /// Drops the flushed entries from the cache, once the manifest has committed the memtable's flush.
    pub(in crate::ranges) fn on_flushed(&mut self, memtable: u64) {
        let records = self.current_records(memtable);
        let indexes = records.map(|record| (record.range, record.applied_index));
        for (range, index) in indexes.collect::<Vec<_>>() {
            if let Some(state) = self.ranges.get_mut(&range) {
                let flushed = state.flushed_index.max(index);
                state.flushed_index = flushed;
                state.cached_entries.retain(|index, _| index > flushed);
                state.debug_check();
            }
        }
        self.frozen.retain(|frozen| frozen.memtable > memtable);
        self.flush_count += 1;
    }

    pub(in crate::ranges) fn flush_count(&self) -> u64 {
        self.flush_count
    }

    /// Whether all applied entries are in SSTables.
    pub(in crate::ranges) fn is_flushed(&self) -> bool {
        let mut live = self.ranges.values().filter(|state| !state.destroyed);
        live.all(|state| state.flushed_index == state.applied.index)
    }

    /// Corrects the key counts of the ranges that have not been replaced since the store was opened, both in each frozen
    /// memtable's snapshot and in the current state. Returns the change in the total.
    pub(in crate::ranges) fn correct_counts(
        &mut self,
        by_memtable: &[(u64, Corrections)],
        current: &Corrections,
    ) -> Counts {
        for frozen in &mut self.frozen {
            let found = by_memtable.iter().find(|(id, _)| *id == frozen.memtable);
            let corrections = found.map_or(current, |(_, corrections)| corrections);
            correct_records(&mut frozen.records, corrections);
        }
        let mut sum = Counts::default();
        for (range, &change) in current {
            if let Some(state) = self.ranges.get_mut(range)
                && state.generation == 0
            {
                state.counts = state.counts.plus(change);
                sum = sum.plus(change);
            }
        }
        sum
    }
}

fn correct_records(records: &mut [(u64, RangeRecord)], corrections: &Corrections) {
    for (generation, record) in records {
        if *generation == 0
            && let Some(change) = corrections.get(&record.range)
            && let Ok(mut extra) = ExtraFields::decode(&record.configuration)
        {
            record.key_count += change.keys;
            extra.with_deadline += change.with_deadline;
            record.configuration = extra.encode();
        }
    }
}

/// Writes a hard state into a manifest record, unless the record has a newer one.
fn set_hard_state(record: &mut RangeRecord, hard_state: &StoredHardState) {
    let Ok(mut extra) = ExtraFields::decode(&record.configuration) else {
        return;
    };
    if extra.hard_state_version < hard_state.version {
        extra.hard_state_version = hard_state.version;
        record.configuration = extra.encode();
        (record.term, record.vote) = (hard_state.term, hard_state.vote);
        record.flags = record.flags & DESTROYED | hard_state.flags;
    }
}
