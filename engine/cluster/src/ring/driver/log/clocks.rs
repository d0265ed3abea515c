//! Reads the ranges' clocks. Expiry never uses the host's wall clock.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::ownership::OwnedRanges;
use crate::ring::driver::{Env, Shards};
use crate::ring::ids::RangeId;
use trilith_store::{Runtime, Storage};

/// The clocks of the ranges that are held here, whether their replicas have them or they are owned.
pub struct Clocks<S: Storage, R: Runtime> {
    pub(super) env: Arc<Env<S, R>>,
    pub(super) shards: Arc<Shards<S, R>>,
    pub(super) owned: Arc<OwnedRanges>,
}

impl<S: Storage, R: Runtime> Clocks<S, R> {
    /// The time by a range's clock, as far as this node knows it.
    pub fn time_of(&self, range: RangeId) -> u64 {
        let mut shard = self.shards.lock(range);
        let now = self.env.now();
        if !shard.node.is_granted(range) {
            return shard.node.read_clock(range, now).unwrap_or(now.wall_ms);
        }
        let mut owned = self.owned.lock(|| now);
        // The range may be on its way back to its replica.
        let last_ms = owned.slots[range as usize].time_ms.load(Relaxed);
        (owned.advance_clock(range, now.wall_ms)).unwrap_or(last_ms.max(now.wall_ms))
    }

    /// The time by the clock of some range of keys that is held here; 0 if there is none. The meta range's clock would
    /// not do, as it never steps back.
    pub fn time_of_keys(&self) -> u64 {
        let held = (self.env.mode.ranges()).find(|&range| self.shards.is_here(range));
        held.map_or(0, |range| self.time_of(range))
    }

    /// Each of these ranges with its time.
    pub fn times_of(&self, ranges: &[RangeId]) -> Vec<(RangeId, u64)> {
        let with_time = |&range: &RangeId| (range, self.time_of(range));
        ranges.iter().map(with_time).collect()
    }

    /// The latest time of the ranges that are led here.
    pub fn latest_time(&self) -> u64 {
        // A node that was opened without space serves reads before it leads.
        let ranges = match self.env.is_read_only() {
            true => self.shards.served(),
            false => self.shards.led(),
        };
        let times = ranges.into_iter().map(|range| self.time_of(range));
        times.max().unwrap_or(0)
    }
}
