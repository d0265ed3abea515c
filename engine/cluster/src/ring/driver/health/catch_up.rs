//! Whether the replicas on this node have caught up since it started or was last unable to follow. A rolling restart must
//! not stop the next node before that. Ordinary lag does not count, or readiness would flap under load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use super::{CUT_OFF_MS, Health};
use crate::ring::driver::{Admin, Cluster, Env, Shards, View};
use crate::ring::health::Condition;
use crate::ring::ids::{META, RangeId};
use trilith_store::sorted::SortedMap;
use trilith_store::{Runtime, Storage, Work};

/// The pause before leaders are asked again.
const RETRY_MS: u64 = 100;

/// How long to wait for a range without a leader. By then, a node that is only cut off from the leader of some keys
/// has noticed.
const LEADER_TIMEOUT_MS: u64 = 2 * CUT_OFF_MS;

#[derive(Default)]
pub(super) struct CatchUp {
    /// Counts the times that the replicas have fallen behind.
    generation: AtomicU64,
    /// One more than the last generation in which they have caught up.
    confirmed: AtomicU64,
    is_running: AtomicBool,
}

impl CatchUp {
    pub fn invalidate(&self) {
        self.generation.fetch_add(1, SeqCst);
    }
}

impl<S: Storage, R: Runtime> Health<S, R> {
    /// Whether the node knows the current map, and its replicas have caught up. If not, it starts to find out.
    pub(super) fn has_caught_up(&self, view: &View) -> bool {
        let generation = self.catch_up.generation.load(SeqCst);
        // A node that is the whole cluster has applied its log before it serves.
        if view.is_single_node() && self.shards.leads(META) {
            self.catch_up.confirmed.store(generation + 1, SeqCst);
        }
        if self.catch_up.confirmed.load(SeqCst) > generation {
            return true;
        }
        if !view.is_single_node() && !self.catch_up.is_running.swap(true, SeqCst) {
            let state = Arc::clone(&self.catch_up);
            let attempt = Attempt {
                env: Arc::clone(&self.env),
                cluster: Arc::clone(&self.cluster),
                shards: Arc::clone(&self.shards),
                admin: Arc::clone(&self.admin),
                unavailable_since_ms: SortedMap::new(),
            };
            let ranges = self.shards.select(&|_| true);
            self.env.runtime.spawn(Work::Ring, async move {
                if attempt.run(ranges).await {
                    state.confirmed.fetch_max(generation + 1, SeqCst);
                }
                state.is_running.store(false, SeqCst);
            });
        }
        false
    }
}

/// One wait for the current map, and for the replicas on this node.
struct Attempt<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    admin: Arc<Admin<S, R>>,
    /// Since when each awaited range has been unavailable.
    unavailable_since_ms: SortedMap<RangeId, u64>,
}

impl<S: Storage, R: Runtime> Attempt<S, R> {
    /// Returns `true` once these ranges have caught up, or `false` if the node stops first.
    async fn run(mut self, mut ranges: Vec<RangeId>) -> bool {
        let mut knows_map = false;
        while self.env.stop_reason().is_none() {
            knows_map = knows_map || self.admin.confirm_map().await;
            self.observe(&ranges);
            if knows_map || self.has_timed_out(META) {
                ranges = self.admin.lagging(ranges).await;
                self.observe(&ranges);
                let is_map_settled = knows_map || self.has_timed_out(META);
                if is_map_settled && ranges.iter().all(|&range| self.has_timed_out(range)) {
                    return true;
                }
            }
            self.env.sleep_ms(RETRY_MS).await;
        }
        false
    }

    /// Notes which ranges are unavailable on all nodes alike, while others are served. Waiting for them would keep every
    /// restarted node unready, and so turn the loss of some keys, or only of changes to the map, into the loss of all.
    fn observe(&mut self, ranges: &[RangeId]) {
        // A node that is isolated or cut off has another condition.
        let is_serving = self.cluster.condition() == Condition::CatchingUp
            && self.cluster.view().led.contains(&true);
        let now_ms = self.env.now_ms();
        for &range in ranges.iter().chain([&META]) {
            if is_serving && !self.shards.leads(range) && !self.cluster.is_led_elsewhere(range) {
                self.unavailable_since_ms.entry(range).or_insert(now_ms);
            } else {
                self.unavailable_since_ms.remove(&range);
            }
        }
    }

    fn has_timed_out(&self, range: RangeId) -> bool {
        let since_ms = self.unavailable_since_ms.get(&range);
        since_ms.is_some_and(|since_ms| self.env.now_ms() >= since_ms + LEADER_TIMEOUT_MS)
    }
}
