//! The range table: the in-memory state of each range, and its records in the manifest and the WAL.

mod flush;
mod log_index;
mod record;
mod replace;
mod replay;
mod rewrite;
mod state;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::apply_batch::RangeProgress;
use super::{
    Counts, EntryMeta, LOSS_FLAG, LogOperation, LogProgress, RangeStatus, StoredRange,
    no_such_range, out_of_order,
};
use crate::db::Entry;
use crate::db::wal::{NOT_LOGGED, WalGuard};
use crate::lsm::manifest::RangeRecord;
use crate::sorted::SortedMap;
use crate::{Result, Runtime, Storage};
use state::RangeState;

pub use flush::RelogOutcome;
pub(super) use log_index::TermStarts;
pub(super) use record::Settings;
pub(super) use replay::Replay;

/// The state of all ranges in a store.
#[derive(Default)]
pub(super) struct RangeTable {
    ranges: SortedMap<u32, RangeState>,
    /// The newest version that was assigned to a hard state.
    hard_state_version: u64,
    /// A snapshot of the ranges for each frozen memtable, oldest first.
    frozen: VecDeque<flush::FrozenRanges>,
    /// The number of flushes and replacements, each of which advances the state in the SSTables.
    flush_count: u64,
    /// The WAL must not be truncated below this position, because only a full rewrite can restore the records there.
    min_truncation: u64,
}

impl RangeTable {
    /// Builds the table from the manifest's records.
    pub(super) fn load(records: &[RangeRecord]) -> Result<Self> {
        let mut table = Self::default();
        for record in records {
            let state = RangeState::from_record(record)?;
            table.hard_state_version = table.hard_state_version.max(state.hard_state.version);
            table.ranges.insert(record.range, state);
        }
        Ok(table)
    }

    /// Returns the manifest records for the current state, all of which must be synced.
    pub(super) fn records(&self) -> Vec<RangeRecord> {
        let ranges = self.ranges.iter();
        ranges.map(|(&range, state)| state.record(range)).collect()
    }

    pub(super) fn stored_ranges(&self) -> Vec<StoredRange> {
        let ranges = self.ranges.iter();
        ranges
            .map(|(&range, state)| state.to_stored(range))
            .collect()
    }

    pub(super) fn applied(&self, range: u32) -> Result<(EntryMeta, (u64, Bytes))> {
        let state = self.get_live(range)?;
        Ok((state.applied, state.config.clone()))
    }

    pub(super) fn status(&self, range: u32) -> Result<RangeStatus> {
        let state = self.get_live(range)?;
        Ok(RangeStatus {
            applied: state.applied,
            last_change: state.last_change,
            counts: state.counts,
            generation: state.generation,
            is_replacing: state.replacing_seq.is_some(),
        })
    }

    pub(super) fn progress(&self) -> SortedMap<u32, LogProgress> {
        let progress = |state: &RangeState| LogProgress {
            flushed: state.flushed_index,
            applied: state.applied,
            logged: state.last_cached().unwrap_or(0).max(state.committed.index),
        };
        let live = self.ranges.iter().filter(|(_, state)| !state.destroyed);
        live.map(|(&range, state)| (range, progress(state)))
            .collect()
    }

    pub(super) fn counts(&self, range: u32) -> Counts {
        let state = self.ranges.get(&range);
        state.map(|state| state.counts).unwrap_or_default()
    }

    pub(super) fn total_counts(&self) -> Counts {
        let counts = self.ranges.values().map(|state| state.counts);
        counts.fold(Counts::default(), Counts::plus)
    }

    /// Returns the timestamp of the newest entry, after replay.
    pub(super) fn last_time_ms(&self) -> u64 {
        let times = self.ranges.values().flat_map(|state| {
            let cached = state
                .cached_entries
                .iter()
                .map(|(_, cached)| cached.entry.time_ms);
            cached.chain([state.committed.time_ms])
        });
        times.max().unwrap_or(0)
    }

    /// Returns the highest WAL position up to which replay skips any range's records.
    pub(super) fn void_upto(&self) -> u64 {
        let positions = self.ranges.values().map(|state| state.void_upto);
        positions.max().unwrap_or(0)
    }

    /// Flags every live replica as one that may have lost entries.
    pub(super) fn set_loss_flag(&mut self) {
        for state in self.ranges.values_mut().filter(|state| !state.destroyed) {
            self.hard_state_version += 1;
            state.hard_state.version = self.hard_state_version;
            state.hard_state.flags |= LOSS_FLAG;
        }
    }

    /// Appends a range's operations to the WAL, and updates its state accordingly.
    pub(super) fn append<S: Storage, R: Runtime, T>(
        &mut self,
        range: u32,
        incarnation: u128,
        operations: Vec<LogOperation>,
        wal: &mut WalGuard<'_, S, R, T>,
    ) -> Result<()> {
        if self.get_live(range)?.incarnation != incarnation {
            let detail = "this node has a different incarnation of the replica";
            return Err(no_such_range(range, detail));
        }
        wal.check_not_broken()?;
        // Consecutive entries are handed to the writer together.
        let mut consecutive: Vec<Arc<Entry>> = Vec::with_capacity(operations.len());
        for operation in operations {
            let next_index = consecutive.last().map(|last| last.index + 1);
            if !matches!(&operation, LogOperation::Append(entry) if Some(entry.index) == next_index)
            {
                self.log_entries(range, &mut consecutive, wal)?;
            }
            match operation {
                LogOperation::Append(entry) => {
                    if self.get_live(range)?.conflicts_with(&entry) {
                        self.log_entries(range, &mut consecutive, wal)?;
                        // Log the truncation explicitly: once a replaced entry's record is removed with its segment, replay
                        // could not detect that the entries after it were discarded.
                        self.log_truncation(range, entry.index, wal)?;
                    }
                    consecutive.push(entry);
                }
                LogOperation::HardState(mut hard_state) => {
                    hard_state.version = self.next_version();
                    let payload = hard_state.payload();
                    wal.log_record(&hard_state.record(range, wal.last_time_ms(), &payload));
                    self.get_live_mut(range)?.hard_state = hard_state;
                }
                LogOperation::Truncate(index) => self.log_truncation(range, index, wal)?,
            }
        }
        self.log_entries(range, &mut consecutive, wal)
    }

    fn log_truncation<S: Storage, R: Runtime, T>(
        &mut self,
        range: u32,
        index: u64,
        wal: &mut WalGuard<'_, S, R, T>,
    ) -> Result<()> {
        wal.log_record(&record::truncate(range, index, wal.last_time_ms()));
        self.get_live_mut(range)?.truncate(index);
        self.min_truncation = u64::MAX;
        Ok(())
    }

    /// Logs and caches consecutive entries, and leaves `entries` empty.
    fn log_entries<S: Storage, R: Runtime, T>(
        &mut self,
        range: u32,
        entries: &mut Vec<Arc<Entry>>,
        wal: &mut WalGuard<'_, S, R, T>,
    ) -> Result<()> {
        let state = self.get_live_mut(range)?;
        let (segment_start, mut start) = (wal.current_segment().start, wal.end().position);
        let positions = wal.log_entries(range, entries);
        for (entry, position) in entries.drain(..).zip(positions) {
            if position != NOT_LOGGED {
                (state.log_index).add(&entry, start, segment_start, state.applied);
            }
            state.cache_entry(entry, position);
            start = position;
        }
        Ok(())
    }

    /// Returns the WAL position from which to search for a range's entry, and the range's terms.
    pub(super) fn locate(&self, range: u32, index: u64) -> Option<(u64, TermStarts)> {
        self.get_live(range).ok()?.log_index.locate(index)
    }

    /// Caches an entry that is logged but not applied.
    pub(super) fn cache_entry(
        &mut self,
        range: u32,
        entry: Arc<Entry>,
        position: u64,
    ) -> Result<()> {
        self.get_live_mut(range)?.cache_entry(entry, position);
        Ok(())
    }

    /// Whether a range has entries that a flush may have to log again.
    pub(super) fn has_cached_entries(&self, range: u32) -> Result<bool> {
        Ok(!self.get_live(range)?.cached_entries.is_empty())
    }

    /// Checks that `index` is a range's next entry to apply. Returns whether the range has cached entries.
    #[inline]
    pub(super) fn check_next(&self, range: u32, index: u64) -> Result<bool> {
        let state = self.get_live(range)?;
        if index != state.applied.index + 1 {
            return Err(out_of_order(range));
        }
        Ok(!state.cached_entries.is_empty())
    }

    /// Records a range's progress after an apply batch. If the range has cached entries, `frozen_upto` is the WAL position
    /// of the newest frozen memtable.
    #[inline]
    pub(super) fn record_applied(
        &mut self,
        range: u32,
        progress: RangeProgress,
        frozen_upto: Option<u64>,
    ) {
        // The range exists: the apply batch has checked it, and ranges are removed only between batches.
        let Some(state) = self.ranges.get_dense_mut(range) else {
            return;
        };
        if let Some(frozen_upto) = frozen_upto {
            for index in progress.first_index..=progress.last.index {
                state.release_entry(index, frozen_upto);
            }
        }
        state.applied = progress.last;
        state.last_change = progress.last_change.unwrap_or(state.last_change);
        state.counts = state.counts.plus(progress.counts);
        if let Some(config) = progress.config {
            state.config = config;
        }
        state.debug_check();
    }

    #[inline]
    fn get_live(&self, range: u32) -> Result<&RangeState> {
        let detail = match self.ranges.get_dense(range) {
            Some(state) if !state.destroyed => return Ok(state),
            Some(_) => "the replica was removed from this node",
            None => "no replica on this node",
        };
        Err(no_such_range(range, detail))
    }

    #[inline]
    fn get_live_mut(&mut self, range: u32) -> Result<&mut RangeState> {
        self.get_live(range)?;
        let state = self.ranges.get_dense_mut(range);
        state.ok_or_else(|| no_such_range(range, "no replica on this node"))
    }

    /// Allocates the version for a hard state that is about to be logged.
    fn next_version(&mut self) -> u64 {
        self.hard_state_version += 1;
        self.hard_state_version
    }
}
