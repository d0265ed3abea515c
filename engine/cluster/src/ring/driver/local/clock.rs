//! The clocks of ranges under exclusive ownership. Each follows the host's wall clock forward; for a step back the range
//! returns to its replica.

use std::sync::atomic::Ordering::Relaxed;

use super::{LocalPath, Owned};
use crate::ring::effect::Now;
use crate::ring::ids::RangeId;
use trilith_redis::slot::RANGE_COUNT;

impl LocalPath {
    /// Moves a range's clock forward to `time_ms`. Returns its time, unless the range is not under exclusive ownership.
    pub(super) fn advance_clock(
        &self,
        table: &mut [Option<Owned>],
        range: RangeId,
        time_ms: u64,
        now: Now,
    ) -> Option<u64> {
        let owned = table.get_mut(range as usize)?.as_mut()?;
        let time_ms = owned.ownership.advance_clock(time_ms, now);
        self.slots[range as usize].time_ms.store(time_ms, Relaxed);
        Some(time_ms)
    }

    /// The time of a range that is under exclusive ownership, or on its way back to its replica.
    pub(in crate::ring::driver) fn read_clock(&self, range: RangeId, now: Now) -> u64 {
        let time_ms = self.advance_clock(&mut self.table.lock(), range, now.wall_ms, now);
        let last_ms = || self.slots[range as usize].time_ms.load(Relaxed);
        time_ms.unwrap_or_else(|| last_ms().max(now.wall_ms))
    }

    /// Moves all clocks forward to the host's. Returns the ranges whose clocks have to step back.
    pub(in crate::ring::driver) fn advance_clocks(&self, now: Now) -> Vec<RangeId> {
        let mut table = self.table.lock();
        let mut ahead = Vec::new();
        for range in 0..RangeId::from(RANGE_COUNT) {
            self.advance_clock(&mut table, range, now.wall_ms, now);
            if is_ahead(&table, range, now) {
                ahead.push(range);
            }
        }
        ahead
    }

    /// Whether any of these ranges has to step back, or has left the local path for that and is not back yet.
    pub(in crate::ring::driver) fn awaits_step_back(
        &self,
        mut ranges: impl Iterator<Item = RangeId>,
        now: Now,
    ) -> bool {
        let table = self.table.lock();
        ranges.any(|range| {
            is_ahead(&table, range, now) || self.slots[range as usize].steps_back.load(Relaxed)
        })
    }
}

/// Whether a range is under exclusive ownership, and its clock has to step back.
pub(super) fn is_ahead(table: &[Option<Owned>], range: RangeId, now: Now) -> bool {
    let owned = table.get(range as usize).and_then(Option::as_ref);
    owned.is_some_and(|owned| owned.ownership.is_ahead(now))
}
