//! The part of a repaired log that concerns ranges.

use std::collections::VecDeque;
use std::sync::Arc;

use super::RangeTable;
use super::record::truncate;
use super::state::{Held, RangeState};
use crate::db::wal::{NOT_LOGGED, Pending, WalGuard};
use crate::log::Log;
use crate::sorted::SortedSet;
use crate::{Result, Runtime, Storage, Writer};

impl RangeTable {
    /// Holds the entries in the log's queue, so that a rewritten log contains them.
    pub(in crate::ranges) fn hold_pending<T>(&mut self, pending: &VecDeque<Pending<T>>) {
        for Pending { range, entry, .. } in pending {
            if let Ok(state) = self.live_mut(*range) {
                state.hold(Arc::new(entry.clone()), NOT_LOGGED);
            }
        }
    }

    /// Copies all hard state, and every entry that is held.
    pub(in crate::ranges) fn copy_to<W: Writer>(
        &mut self,
        log: &mut Log<W>,
        time_ms: u64,
    ) -> Result<()> {
        for (&range, state) in &mut self.ranges {
            if !state.destroyed {
                let payload = state.hard_state.payload();
                log.append(&state.hard_state.record(range, time_ms, &payload))?;
            }
            for (_, held) in state.held.iter_mut() {
                held.position = log.append(&held.entry.record(range))?;
            }
        }
        Ok(())
    }

    /// Appends the operations of these ranges since they were copied.
    pub(in crate::ranges) fn catch_up<W: Writer>(
        &mut self,
        log: &mut Log<W>,
        ranges: SortedSet<u32>,
        time_ms: u64,
    ) -> Result<()> {
        for range in ranges {
            if let Ok(state) = self.live_mut(range) {
                catch_up(log, range, state, time_ms)?;
            }
        }
        self.min_cut = log.end();
        Ok(())
    }

    /// Whether [`Self::log_undurable`] can restore what a cut removes. It cannot restore truncations and replacements,
    /// which a single node does not have.
    pub(in crate::ranges) fn allows_cut<S: Storage, R: Runtime, T>(
        &self,
        wal: &WalGuard<'_, S, R, T>,
    ) -> bool {
        wal.durable().position >= self.min_cut.max(self.void_upto())
            && self.ranges.values().all(|state| state.replacing.is_none())
    }

    /// Logs all hard state again, and the held entries that a cut has removed.
    pub(in crate::ranges) fn log_undurable<S: Storage, R: Runtime, T>(
        &mut self,
        wal: &mut WalGuard<'_, S, R, T>,
    ) {
        let (cut, time_ms) = (wal.durable().position, wal.last_time_ms());
        wal.take_unlogged_ranges();
        for (&range, state) in &mut self.ranges {
            if !state.destroyed {
                let payload = state.hard_state.payload();
                wal.log_record(&state.hard_state.record(range, time_ms, &payload));
            }
            for (index, held) in state
                .held
                .iter_mut()
                .filter(|(_, held)| held.position > cut)
            {
                state.log_index.truncate(index);
                held.position = wal.log_record(&held.entry.record(range));
            }
        }
    }
}

fn catch_up<W: Writer>(
    log: &mut Log<W>,
    range: u32,
    state: &mut RangeState,
    time_ms: u64,
) -> Result<()> {
    let payload = state.hard_state.payload();
    log.append(&state.hard_state.record(range, time_ms, &payload))?;
    let is_new = |(_, held): &(u64, &Held)| held.position == NOT_LOGGED;
    let new = state.held.iter().find(is_new).map(|(index, _)| index);
    let after_all = || state.held.iter().next_back().map(|(last, _)| last + 1);
    let from = new.or_else(after_all);
    let from = from.unwrap_or(state.applied.index + 1);
    log.append(&truncate(range, from, time_ms))?;
    for (_, held) in state.held.iter_mut().filter(|(index, _)| *index >= from) {
        held.position = log.append(&held.entry.record(range))?;
    }
    Ok(())
}
