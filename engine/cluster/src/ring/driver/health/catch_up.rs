//! Tracks whether the local replicas have caught up since the node's start or last outage. A rolling restart must not
//! stop the next node until they have caught up. Ordinary lag does not count, or readiness would flap under load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use super::{Health, PARTITION_TIMEOUT_MS};
use crate::ring::driver::{Admin, Cluster, Env, Shards, View};
use crate::ring::health::Condition;
use crate::ring::ids::{META, RangeId};
use trilith_store::sorted::SortedMap;
use trilith_store::{Runtime, Storage, Work};

/// The delay before the leaders are queried again.
const RETRY_DELAY_MS: u64 = 100;

/// How long to wait for a leaderless range. Long enough for a node to detect that it is merely cut off from the range's
/// leader.
const LEADER_TIMEOUT_MS: u64 = 2 * PARTITION_TIMEOUT_MS;

#[derive(Default)]
pub(super) struct CatchUp {
    /// Incremented whenever the replicas fall behind.
    generation: AtomicU64,
    /// One more than the last generation in which the replicas caught up.
    confirmed_generation: AtomicU64,
    is_running: AtomicBool,
}

impl CatchUp {
    pub fn invalidate(&self) {
        self.generation.fetch_add(1, SeqCst);
    }
}

impl<S: Storage, R: Runtime> Health<S, R> {
    /// Whether the node has the current cluster map and its replicas have caught up. If not, starts a background check.
    pub(super) fn has_caught_up(&self, view: &View) -> bool {
        let generation = self.catch_up.generation.load(SeqCst);
        // A single node applies its log before it serves clients.
        if view.is_single_node() && self.shards.leads(META) {
            self.catch_up
                .confirmed_generation
                .store(generation + 1, SeqCst);
        }
        if self.catch_up.confirmed_generation.load(SeqCst) > generation {
            return true;
        }
        if !view.is_single_node() && !self.catch_up.is_running.swap(true, SeqCst) {
            let state = Arc::clone(&self.catch_up);
            let task = CatchUpTask {
                env: Arc::clone(&self.env),
                cluster: Arc::clone(&self.cluster),
                shards: Arc::clone(&self.shards),
                admin: Arc::clone(&self.admin),
                unavailable_since_ms: SortedMap::new(),
            };
            let ranges = self.shards.select(&|_| true);
            self.env.runtime.spawn(Work::Ring, async move {
                if task.run(ranges).await {
                    state.confirmed_generation.fetch_max(generation + 1, SeqCst);
                }
                state.is_running.store(false, SeqCst);
            });
        }
        false
    }
}

/// A background wait for the current cluster map, and for the local replicas to catch up.
struct CatchUpTask<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    admin: Arc<Admin<S, R>>,
    /// The time at which each awaited range became unavailable.
    unavailable_since_ms: SortedMap<RangeId, u64>,
}

impl<S: Storage, R: Runtime> CatchUpTask<S, R> {
    /// Returns `true` once these ranges have caught up, or `false` if the node stops first.
    async fn run(mut self, mut ranges: Vec<RangeId>) -> bool {
        let mut has_current_map = false;
        while self.env.stop_reason().is_none() {
            has_current_map = has_current_map || self.admin.confirm_map().await;
            self.track_unavailable(&ranges);
            if has_current_map || self.has_timed_out(META) {
                ranges = self.admin.lagging_ranges(ranges).await;
                self.track_unavailable(&ranges);
                let is_map_resolved = has_current_map || self.has_timed_out(META);
                if is_map_resolved && ranges.iter().all(|&range| self.has_timed_out(range)) {
                    return true;
                }
            }
            self.env.sleep_ms(RETRY_DELAY_MS).await;
        }
        false
    }

    /// Tracks the ranges that are unavailable cluster-wide while others are served. Waiting for the unavailable ranges
    /// would keep every restarted node unready, and turn an outage of some keys, or only of cluster map changes, into a
    /// total outage.
    fn track_unavailable(&mut self, ranges: &[RangeId]) {
        // An isolated or cut-off node has a condition other than `CatchingUp`.
        let is_serving = self.cluster.condition() == Condition::CatchingUp
            && self.cluster.view().has_leader.contains(&true);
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
