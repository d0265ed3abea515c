//! The range table: what is kept in memory of each range, and what the manifest and the log record of it.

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

use super::step::RangeProgress;
use super::{
    AMNESIAC, Applied, Counts, LogOperation, Progress, RangeStatus, StoredHardState, StoredRange,
    no_such_range, out_of_order,
};
use crate::db::Entry;
use crate::db::wal::{NOT_LOGGED, WalGuard};
use crate::lsm::manifest::RangeRecord;
use crate::sorted::SortedMap;
use crate::{Result, Runtime, Storage};
use state::RangeState;

pub use flush::Forwarded;
pub(super) use log_index::Terms;
pub(super) use record::Settings;
pub(super) use replay::Replay;

/// All ranges of a store.
#[derive(Default)]
pub(super) struct RangeTable {
    ranges: SortedMap<u32, RangeState>,
    /// The newest version that was assigned to a hard state.
    hard_version: u64,
    /// The ranges as they were when each frozen memtable was frozen, oldest first.
    frozen: VecDeque<flush::FrozenRanges>,
    /// Counts how often what is in tables has advanced.
    flushes: u64,
    /// The log must not be cut before this position, as it has records there that only a rewrite can restore.
    min_cut: u64,
}

impl RangeTable {
    /// The ranges as the manifest records them.
    pub(super) fn load(records: &[RangeRecord]) -> Result<Self> {
        let mut table = Self::default();
        for record in records {
            let state = RangeState::from_record(record)?;
            table.hard_version = table.hard_version.max(state.hard_state.version);
            table.ranges.insert(record.range, state);
        }
        Ok(table)
    }

    /// The manifest's records if everything that is known here is synced.
    pub(super) fn records(&self) -> Vec<RangeRecord> {
        let ranges = self.ranges.iter();
        ranges.map(|(&range, state)| state.record(range)).collect()
    }

    pub(super) fn stored(&self) -> Vec<StoredRange> {
        let ranges = self.ranges.iter();
        ranges.map(|(&range, state)| state.stored(range)).collect()
    }

    pub(super) fn applied(&self, range: u32) -> Result<(Applied, (u64, Bytes))> {
        let state = self.live(range)?;
        Ok((state.applied, state.configured.clone()))
    }

    pub(super) fn status(&self, range: u32) -> Result<RangeStatus> {
        let state = self.live(range)?;
        Ok(RangeStatus {
            applied: state.applied,
            changed: state.changed,
            counts: state.counts,
            generation: state.generation,
            is_replacing: state.replacing.is_some(),
        })
    }

    pub(super) fn progress(&self) -> SortedMap<u32, Progress> {
        let progress = |state: &RangeState| {
            let held = state.held.iter().next_back().map_or(0, |(index, _)| index);
            Progress {
                flushed: state.flushed,
                applied: state.applied,
                logged: held.max(state.committed.index),
            }
        };
        let live = self.ranges.iter().filter(|(_, state)| !state.destroyed);
        live.map(|(&range, state)| (range, progress(state)))
            .collect()
    }

    pub(super) fn counts(&self, range: u32) -> Counts {
        self.ranges
            .get(&range)
            .map(|state| state.counts)
            .unwrap_or_default()
    }

    pub(super) fn total_counts(&self) -> Counts {
        let counts = self.ranges.values().map(|state| state.counts);
        counts.fold(Counts::default(), Counts::plus)
    }

    /// The time of the newest entry, after replay.
    pub(super) fn last_time_ms(&self) -> u64 {
        let times = self.ranges.values().flat_map(|state| {
            let held = state.held.iter().map(|(_, held)| held.entry.time_ms);
            held.chain([state.committed.time_ms])
        });
        times.max().unwrap_or(0)
    }

    /// The last log position that is void for any range.
    pub(super) fn void_upto(&self) -> u64 {
        self.ranges
            .values()
            .map(|state| state.void_upto)
            .max()
            .unwrap_or(0)
    }

    /// Marks every range as one that may have forgotten entries.
    pub(super) fn mark_amnesiac(&mut self) {
        for state in self.ranges.values_mut().filter(|state| !state.destroyed) {
            self.hard_version += 1;
            state.hard_state.version = self.hard_version;
            state.hard_state.flags |= AMNESIAC;
        }
    }

    /// Logs a range's operations, and keeps what they say.
    pub(super) fn append<S: Storage, R: Runtime, T>(
        &mut self,
        range: u32,
        incarnation: u128,
        operations: Vec<LogOperation>,
        wal: &mut WalGuard<'_, S, R, T>,
    ) -> Result<()> {
        if self.live(range)?.incarnation != incarnation {
            return Err(no_such_range(
                range,
                "this node has a different incarnation of the replica",
            ));
        }
        wal.check_not_broken()?;
        // Consecutive entries are handed to the writer together.
        let mut run: Vec<Arc<Entry>> = Vec::with_capacity(operations.len());
        for operation in operations {
            let continues =
                |entry: &Entry| run.last().is_some_and(|last| last.index + 1 == entry.index);
            if !matches!(&operation, LogOperation::Append(entry) if continues(entry)) {
                self.log_entries(range, &mut run, wal)?;
            }
            match operation {
                LogOperation::Append(entry) => {
                    if self.live(range)?.is_replaced_by(&entry) {
                        self.log_entries(range, &mut run, wal)?;
                        // Logged explicitly: once the record of a replaced entry is dropped with its segment, replay
                        // could not tell that the entries after it are void.
                        wal.log_record(&record::truncate(range, entry.index, wal.last_time_ms()));
                        self.live_mut(range)?.truncate(entry.index);
                        self.min_cut = u64::MAX;
                    }
                    run.push(entry);
                }
                LogOperation::HardState(hard_state) => {
                    let version = self.next_version();
                    let hard_state = StoredHardState {
                        version,
                        ..hard_state
                    };
                    wal.log_record(&hard_state.record(
                        range,
                        wal.last_time_ms(),
                        &hard_state.payload(),
                    ));
                    self.live_mut(range)?.hard_state = hard_state;
                }
                LogOperation::Truncate(index) => {
                    wal.log_record(&record::truncate(range, index, wal.last_time_ms()));
                    self.live_mut(range)?.truncate(index);
                    self.min_cut = u64::MAX;
                }
            }
        }
        self.log_entries(range, &mut run, wal)
    }

    /// Logs and holds consecutive entries, and leaves `entries` empty.
    fn log_entries<S: Storage, R: Runtime, T>(
        &mut self,
        range: u32,
        entries: &mut Vec<Arc<Entry>>,
        wal: &mut WalGuard<'_, S, R, T>,
    ) -> Result<()> {
        let state = self.live_mut(range)?;
        let (segment, mut start) = (wal.current_segment().start, wal.end().position);
        let positions = wal.log_entries(range, entries);
        for (entry, position) in entries.drain(..).zip(positions) {
            if position != NOT_LOGGED {
                state.log_index.add(&entry, start, segment, state.applied);
            }
            state.hold(entry, position);
            start = position;
        }
        Ok(())
    }

    /// Where in the log to look for a range's entry.
    pub(super) fn locate(&self, range: u32, index: u64) -> Option<(u64, Terms)> {
        self.live(range).ok()?.log_index.locate(index)
    }

    /// Keeps an entry that is logged and not applied.
    pub(super) fn hold(&mut self, range: u32, entry: Arc<Entry>, position: u64) -> Result<()> {
        self.live_mut(range)?.hold(entry, position);
        Ok(())
    }

    /// Whether a range has entries that a flush may have to log again.
    pub(super) fn holds_entries(&self, range: u32) -> Result<bool> {
        Ok(!self.live(range)?.held.is_empty())
    }

    /// Checks that `index` is a range's next entry to apply. Returns whether the range holds entries.
    #[inline]
    pub(super) fn check_next(&self, range: u32, index: u64) -> Result<bool> {
        let state = self.live(range)?;
        if index != state.applied.index + 1 {
            return Err(out_of_order(range));
        }
        Ok(!state.held.is_empty())
    }

    /// Records the entries of a step that has taken effect. If the range holds entries, `frozen_upto` is the log
    /// position of the newest frozen memtable.
    #[inline]
    pub(super) fn record_applied(
        &mut self,
        range: u32,
        progress: RangeProgress,
        frozen_upto: Option<u64>,
    ) {
        // The step has found it, and ranges are only removed between steps.
        let Some(state) = self.ranges.get_dense_mut(range) else {
            return;
        };
        if let Some(frozen_upto) = frozen_upto {
            for index in progress.first_index..=progress.last.index {
                state.release(index, frozen_upto);
            }
        }
        state.applied = progress.last;
        state.changed = progress.changed.unwrap_or(state.changed);
        state.counts = state.counts.plus(progress.counts);
        if let Some(configured) = progress.configured {
            state.configured = configured;
        }
        state.debug_check();
    }

    #[inline]
    fn live(&self, range: u32) -> Result<&RangeState> {
        match self.ranges.get_dense(range) {
            Some(state) if !state.destroyed => Ok(state),
            Some(_) => Err(no_such_range(
                range,
                "the replica was removed from this node",
            )),
            None => Err(no_such_range(range, "no replica on this node")),
        }
    }

    #[inline]
    fn live_mut(&mut self, range: u32) -> Result<&mut RangeState> {
        self.live(range)?;
        self.ranges
            .get_dense_mut(range)
            .ok_or_else(|| no_such_range(range, "no replica on this node"))
    }

    /// The version of a hard state that is about to be logged.
    fn next_version(&mut self) -> u64 {
        self.hard_version += 1;
        self.hard_version
    }
}
