//! The part of a flush that concerns ranges: their records in the manifest, and their entries at the log's end.

use super::RangeTable;
use super::record::{DESTROYED, Extra};
use super::state::Held;
use crate::db::tree::Frozen;
use crate::db::wal::WalGuard;
use crate::lsm::manifest::{Manifest, RangeRecord};
use crate::ranges::blind::Corrections;
use crate::ranges::{Counts, StoredHardState};
use crate::sorted::SortedMap;
use crate::{Result, Runtime, Storage};

/// The ranges at the moment when a memtable was frozen.
pub(super) struct FrozenRanges {
    memtable: u64,
    hook_position: u64,
    /// Each with its generation.
    records: Vec<(u64, RangeRecord)>,
}

/// What is synced and may be recorded in the manifest with a flush. By default nothing, and the log stays as it is.
#[derive(Default)]
pub struct Forwarded {
    /// The first segment that replay needs from then on.
    log_start: u64,
    hard_state: SortedMap<u32, StoredHardState>,
}

impl RangeTable {
    /// Remembers the ranges for the flush of a memtable. The caller holds the right to apply.
    pub(in crate::ranges) fn freeze(&mut self, memtable: u64, hook_position: u64) {
        debug_assert!(
            self.frozen
                .back()
                .is_none_or(|last| last.memtable < memtable)
        );
        let ranges = self.ranges.iter();
        let records = ranges.map(|(&range, state)| (state.generation, state.record(range)));
        self.frozen.push_back(FrozenRanges {
            memtable,
            hook_position,
            records: records.collect(),
        });
    }

    fn frozen(&self, memtable: u64) -> &FrozenRanges {
        let found = self
            .frozen
            .iter()
            .find(|frozen| frozen.memtable == memtable);
        found.expect("it is kept from a memtable's freeze until its flush")
    }

    pub(in crate::ranges) fn hook_position(&self, memtable: u64) -> u64 {
        self.frozen(memtable).hook_position
    }

    /// A memtable's records of the ranges that have not been replaced since.
    fn current(&self, memtable: u64) -> impl Iterator<Item = &RangeRecord> {
        let is_current = |(generation, record): &&(u64, RangeRecord)| {
            (self.ranges.get(&record.range)).is_some_and(|state| state.generation == *generation)
        };
        self.frozen(memtable)
            .records
            .iter()
            .filter(is_current)
            .map(|(_, record)| record)
    }

    /// Chooses the segment at which the log starts after a flush, and logs the entries before it again that are still
    /// needed. It starts earlier where those would be more than `max_bytes`.
    pub(in crate::ranges) fn forward<S: Storage, R: Runtime, T>(
        &mut self,
        frozen: &Frozen,
        max_bytes: u64,
        wal: &mut WalGuard<'_, S, R, T>,
    ) -> Result<Forwarded> {
        let live = self.ranges.iter().filter(|(_, state)| !state.destroyed);
        let mut in_tables: SortedMap<u32, u64> =
            live.map(|(&range, state)| (range, state.flushed)).collect();
        for record in self.current(frozen.memtable.id) {
            in_tables.insert(record.range, record.applied_index);
        }
        let wanted = wal.segment_after(frozen.position);
        let mut newest_first = wal
            .segments()
            .iter()
            .rev()
            .filter(|segment| segment.id <= wanted);
        let first = newest_first
            .find(|segment| self.needs_little_before(segment.start, &in_tables, max_bytes));
        let first = first
            .or(wal.segments().front())
            .copied()
            .unwrap_or(wal.current_segment());
        for (&range, state) in &mut self.ranges {
            state.log_index.trim(wal.oldest_position());
            let in_tables = in_tables.get(&range).copied().unwrap_or(u64::MAX);
            for (index, held) in state.held.iter_mut() {
                if index > in_tables && held.position <= first.start {
                    held.position = wal.log_again(&held.entry.record(range))?;
                }
            }
        }
        let hard_state = self
            .ranges
            .iter()
            .map(|(&range, state)| (range, state.hard_state));
        Ok(Forwarded {
            log_start: first.id,
            hard_state: hard_state.collect(),
        })
    }

    /// Whether the entries before a position that are still needed are few enough to be logged again.
    fn needs_little_before(
        &self,
        start: u64,
        in_tables: &SortedMap<u32, u64>,
        max_bytes: u64,
    ) -> bool {
        let mut bytes = 0;
        for (range, state) in &self.ranges {
            let in_tables = in_tables.get(range).copied().unwrap_or(u64::MAX);
            let is_needed = |index, held: &Held| index > in_tables && held.position <= start;
            for (_, held) in (state.held.iter()).filter(|(index, held)| is_needed(*index, held)) {
                bytes += held.entry.payload().len() as u64 + 64;
                if state.replacing.is_some() || bytes > max_bytes {
                    return false;
                }
            }
        }
        true
    }

    /// Updates the manifest that commits the flush of a memtable.
    pub(in crate::ranges) fn record_flush(
        &self,
        memtable: u64,
        forwarded: &Forwarded,
        manifest: &mut Manifest,
    ) {
        let before = std::mem::take(&mut manifest.ranges);
        let mut records: SortedMap<u32, RangeRecord> = before
            .into_iter()
            .map(|record| (record.range, record))
            .collect();
        for record in self.current(memtable) {
            let newer = records.insert(record.range, record.clone());
            // A hard state that was written since, at a replacement of another range or at opening, is not older.
            if let Some(newer) = newer
                && let Some(hard_state) = hard_state_of(&newer)
                && let Some(record) = records.get_mut(&record.range)
            {
                set_hard_state(record, &hard_state);
            }
        }
        for (range, hard_state) in &forwarded.hard_state {
            if let Some(record) = records.get_mut(range) {
                set_hard_state(record, hard_state);
            }
        }
        manifest.ranges = records.into_values().collect();
        manifest.log_start = manifest.log_start.max(forwarded.log_start);
    }

    /// That manifest is committed, so entries that are in tables need not be held any more.
    pub(in crate::ranges) fn flushed(&mut self, memtable: u64) {
        let indexes = self
            .current(memtable)
            .map(|record| (record.range, record.applied_index));
        for (range, index) in indexes.collect::<Vec<_>>() {
            if let Some(state) = self.ranges.get_mut(&range) {
                let flushed = state.flushed.max(index);
                state.flushed = flushed;
                state.held.retain(|index, _| index > flushed);
                state.debug_check();
            }
        }
        self.frozen.retain(|frozen| frozen.memtable > memtable);
        self.flushes += 1;
    }

    pub(in crate::ranges) fn flushes(&self) -> u64 {
        self.flushes
    }

    /// Whether everything that is applied is in tables.
    pub(in crate::ranges) fn is_flushed(&self) -> bool {
        let mut live = self.ranges.values().filter(|state| !state.destroyed);
        live.all(|state| state.flushed == state.applied.index)
    }

    /// Corrects the counts of the ranges that have not been replaced since the store was opened: as of the end of each
    /// frozen memtable, and `now`. Returns the change of the total.
    pub(in crate::ranges) fn correct(
        &mut self,
        by_memtable: &[(u64, Corrections)],
        now: &Corrections,
    ) -> Counts {
        for frozen in &mut self.frozen {
            let then = by_memtable.iter().find(|(id, _)| *id == frozen.memtable);
            correct_records(&mut frozen.records, then.map_or(now, |(_, then)| then));
        }
        let mut sum = Counts::default();
        for (range, &change) in now {
            if let Some(state) = self
                .ranges
                .get_mut(range)
                .filter(|state| state.generation == 0)
            {
                state.counts = state.counts.plus(change);
                sum = sum.plus(change);
            }
        }
        sum
    }
}

fn correct_records(records: &mut [(u64, RangeRecord)], corrections: &Corrections) {
    for (_, record) in records
        .iter_mut()
        .filter(|(generation, _)| *generation == 0)
    {
        if let Some(change) = corrections.get(&record.range)
            && let Ok(mut extra) = Extra::decode(&record.configuration)
        {
            record.keys += change.keys;
            extra.with_deadline += change.with_deadline;
            record.configuration = extra.encode();
        }
    }
}

fn hard_state_of(record: &RangeRecord) -> Option<StoredHardState> {
    let extra = Extra::decode(&record.configuration).ok()?;
    Some(StoredHardState {
        version: extra.hard_version,
        term: record.term,
        vote: record.vote,
        flags: record.flags & !DESTROYED,
    })
}

/// Writes a hard state into a record unless it has a newer one.
fn set_hard_state(record: &mut RangeRecord, hard_state: &StoredHardState) {
    let Ok(mut extra) = Extra::decode(&record.configuration) else {
        return;
    };
    if extra.hard_version < hard_state.version {
        extra.hard_version = hard_state.version;
        record.configuration = extra.encode();
        (record.term, record.vote) = (hard_state.term, hard_state.vote);
        record.flags = record.flags & DESTROYED | hard_state.flags;
    }
}
