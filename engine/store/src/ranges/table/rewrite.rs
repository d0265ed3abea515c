//! The range table's part in repairing the WAL.

use std::collections::VecDeque;
use std::sync::Arc;

use super::RangeTable;
use super::record::truncate;
use super::state::RangeState;
use crate::db::wal::{NOT_LOGGED, PendingEntry, WalGuard};
use crate::log::SegmentWriter;
use crate::sorted::SortedSet;
use crate::{Result, Runtime, Storage, Writer};

impl RangeTable {
    /// Caches the entries in the apply queue, so that a rewritten WAL contains them.
    pub(in crate::ranges) fn cache_pending<T>(&mut self, pending: &VecDeque<PendingEntry<T>>) {
        for PendingEntry { range, entry, .. } in pending {
            if let Ok(state) = self.get_live_mut(*range) {
                state.cache_entry(Arc::new(entry.clone()), NOT_LOGGED);
            }
        }
    }

    /// Appends all hard state and every cached entry to `log`.
    pub(in crate::ranges) fn copy_to<W: Writer>(
        &mut self,
        log: &mut SegmentWriter<W>,
        time_ms: u64,
    ) -> Result<()> {
        for (&range, state) in &mut self.ranges {
            if !state.destroyed {
                let payload = state.hard_state.payload();
                log.append(&state.hard_state.record(range, time_ms, &payload))?;
            }
            for (_, cached) in state.cached_entries.iter_mut() {
                cached.position = log.append(&cached.entry.record(range))?;
            }
        }
        Ok(())
    }

    /// Appends the operations that `ranges` have received since [`Self::copy_to`].
    pub(in crate::ranges) fn catch_up<W: Writer>(
        &mut self,
        log: &mut SegmentWriter<W>,
        ranges: SortedSet<u32>,
        time_ms: u64,
    ) -> Result<()> {
        for range in ranges {
            if let Ok(state) = self.get_live_mut(range) {
                catch_up(log, range, state, time_ms)?;
            }
        }
        self.min_truncation = log.end();
        Ok(())
    }

    /// Whether [`Self::relog_truncated`] can restore the records after the WAL's durable prefix. It cannot restore log
    /// truncations or replacements, which a single node does not have.
    pub(in crate::ranges) fn can_truncate_wal<S: Storage, R: Runtime, T>(
        &self,
        wal: &WalGuard<'_, S, R, T>,
    ) -> bool {
        wal.durable().position >= self.min_truncation.max(self.void_upto())
            && self
                .ranges
                .values()
                .all(|state| state.replacing_seq.is_none())
    }

    /// Logs all hard state again, and the cached entries that truncating the WAL has removed.
    pub(in crate::ranges) fn relog_truncated<S: Storage, R: Runtime, T>(
        &mut self,
        wal: &mut WalGuard<'_, S, R, T>,
    ) {
        let (durable_end, time_ms) = (wal.durable().position, wal.last_time_ms());
        wal.take_unlogged_ranges();
        for (&range, state) in &mut self.ranges {
            if !state.destroyed {
                let payload = state.hard_state.payload();
                wal.log_record(&state.hard_state.record(range, time_ms, &payload));
            }
            let entries = state.cached_entries.iter_mut();
            for (index, cached) in entries.filter(|(_, cached)| cached.position > durable_end) {
                state.log_index.truncate(index);
                cached.position = wal.log_record(&cached.entry.record(range));
            }
        }
    }
}

fn catch_up<W: Writer>(
    log: &mut SegmentWriter<W>,
    range: u32,
    state: &mut RangeState,
    time_ms: u64,
) -> Result<()> {
    let payload = state.hard_state.payload();
    log.append(&state.hard_state.record(range, time_ms, &payload))?;
    let unlogged = (state.cached_entries.iter()).find(|(_, cached)| cached.position == NOT_LOGGED);
    let from = match unlogged {
        Some((index, _)) => index,
        None => state.last_cached().unwrap_or(state.applied.index) + 1,
    };
    log.append(&truncate(range, from, time_ms))?;
    for (_, cached) in state
        .cached_entries
        .iter_mut()
        .filter(|(index, _)| *index >= from)
    {
        cached.position = log.append(&cached.entry.record(range))?;
    }
    Ok(())
}
