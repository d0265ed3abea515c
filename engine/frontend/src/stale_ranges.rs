//! Invalidates client-side caches while a local replica receives no changes.
//!
//! Invalidations come from applying the log. A follower with a full or stalled disk, or without a leader, applies nothing
//! although its keys may change elsewhere. Its tracked keys are invalidated when it becomes stale, and none are tracked
//! until it recovers.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use trilith_cluster::ring::RangeId;
use trilith_redis::slot::RANGE_COUNT;
use trilith_session::Hub;

use crate::Platform;
use crate::stats::may_miss_changes;

/// For each range, whether its replica was stale at the last check.
#[derive(Debug)]
pub struct StaleRanges([AtomicBool; RANGE_COUNT as usize]);

impl Default for StaleRanges {
    fn default() -> Self {
        Self([const { AtomicBool::new(false) }; RANGE_COUNT as usize])
    }
}

impl StaleRanges {
    /// Whether this node sees the changes of a range, so that its keys can be tracked.
    pub fn is_current<H: Platform>(&self, range: RangeId, host: &H, hub: &Hub) -> bool {
        host.has_replica(range)
            && (!self.0[range as usize].load(SeqCst) || self.check(range, host, hub))
    }

    /// Updates the flag of a range, and returns whether its replica is current.
    pub(crate) fn check<H: Platform>(&self, range: RangeId, host: &H, hub: &Hub) -> bool {
        let (view, index) = (host.view(), range as usize);
        let has_leader = view.has_leader.get(index) == Some(&true)
            && (view.routes.get(index)).is_some_and(|leader| !view.unreachable.contains(leader));
        let is_current = (has_leader && !may_miss_changes(host)) || host.leads(range);
        let was_stale = self.0[index].swap(!is_current, SeqCst);
        if !is_current && !was_stale {
            hub.invalidate_range(host.mode(), range);
        }
        is_current
    }
}
