//! Reads the ranges' clocks. Expiry never uses the host's wall clock.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::ownership::OwnedRanges;
use crate::ring::driver::{Env, Shards};
use crate::ring::ids::RangeId;
use trilith_store::{Runtime, Storage};

/// Access to the clocks of the local ranges, whether a range is owned by the driver or managed by its Raft replica.
pub struct Clocks<S: Storage, R: Runtime> {
    pub(super) env: Arc<Env<S, R>>,
    pub(super) shards: Arc<Shards<S, R>>,
    pub(super) owned: Arc<OwnedRanges>,
}

impl<S: Storage, R: Runtime> Clocks<S, R> {
    /// Returns this node's estimate of the time on a range's clock.
    pub fn time_of(&self, range: RangeId) -> u64 {
        let mut shard = self.shards.lock(range);
        let now = self.env.now();
        if !shard.mux.is_raft_bypassed(range) {
            return shard.mux.read_clock(range, now).unwrap_or(now.wall_ms);
        }
        let mut owned = self.owned.lock(|| now);
        // The driver may have released the range, and its Raft replica may not have reclaimed it yet.
        let last_ms = owned.atomics[range as usize].time_ms.load(Relaxed);
        (owned.advance_clock(range, now.wall_ms)).unwrap_or(last_ms.max(now.wall_ms))
    }

    /// Returns the clock time of any local data range, or 0 if there is none. The meta range's clock is unsuitable, because
    /// it never steps back.
    pub fn data_range_time(&self) -> u64 {
        let local = (self.env.mode.ranges()).find(|&range| self.shards.has_replica(range));
        local.map_or(0, |range| self.time_of(range))
    }

    /// Pairs each range with the time on its clock.
    pub fn times_of(&self, ranges: &[RangeId]) -> Vec<(RangeId, u64)> {
        let with_time = |&range: &RangeId| (range, self.time_of(range));
        ranges.iter().map(with_time).collect()
    }

    /// The latest clock time among the ranges that this node leads.
    pub fn latest_time(&self) -> u64 {
        // A node that was opened on a full disk serves reads before it becomes leader.
        let ranges = match self.env.is_read_only() {
            true => self.shards.served_ranges(),
            false => self.shards.led_ranges(),
        };
        let times = ranges.into_iter().map(|range| self.time_of(range));
        times.max().unwrap_or(0)
    }
}
