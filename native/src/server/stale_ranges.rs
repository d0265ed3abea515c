//! Keeps client-side caches honest while a replica here receives no changes.
//!
//! Invalidations come from applying the log. A follower with a full disk, or without a leader, applies nothing although
//! its keys may change elsewhere. Its tracked keys are invalidated when that begins, and none is tracked until it ends.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use trilith::ring::RangeId;
use trilith::slot::RANGE_COUNT;
use trilith_session::Hub;

use super::Member;
use super::shared::{Shared, stopped};

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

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
    pub fn is_current(&self, range: RangeId, member: &Member, hub: &Hub) -> bool {
        member.holds(range)
            && (!self.0[range as usize].load(SeqCst) || self.check(range, member, hub))
    }

    /// Updates the flag of a range, and returns whether its replica is current.
    fn check(&self, range: RangeId, member: &Member, hub: &Hub) -> bool {
        let (view, index) = (member.view(), range as usize);
        let has_leader = view.led.get(index) == Some(&true)
            && (view.routes.get(index)).is_some_and(|leader| !view.silent.contains(leader));
        let is_current = (has_leader && member.trouble().is_none()) || member.leads(range);
        let was_stale = self.0[index].swap(!is_current, SeqCst);
        if !is_current && !was_stale {
            hub.invalidate_range(member.mode(), range);
        }
        is_current
    }
}

/// Checks the replicas while any client tracks keys, until the server stops.
pub async fn follow(member: Member, shared: Arc<Shared>) {
    let mut stopping = shared.stopping();
    loop {
        tokio::select! {
            () = stopped(&mut stopping) => return,
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
        if shared.hub.tracked_keys.clients() > 0 {
            for range in member.mode().ranges().filter(|&range| member.holds(range)) {
                shared.stale_ranges.check(range, &member, &shared.hub);
            }
        }
    }
}
