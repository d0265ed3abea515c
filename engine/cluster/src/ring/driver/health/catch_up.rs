//! Whether the replicas on this node have caught up since it started or was last unable to follow. A rolling restart must
//! not stop the next node before that. Ordinary lag does not count, or readiness would flap under load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use super::Health;
use crate::ring::driver::{Admin, View};
use crate::ring::ids::{META, RangeId};
use trilith_store::{Runtime, Storage, Work};

/// The pause before leaders are asked again.
const RETRY_MS: u64 = 100;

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
            let (state, env) = (Arc::clone(&self.catch_up), Arc::clone(&self.env));
            let (admin, mut ranges) = (Arc::clone(&self.admin), self.shards.select(&|_| true));
            self.env.runtime.spawn(Work::Ring, async move {
                let mut knows_map = false;
                while env.stop_reason().is_none() {
                    knows_map = knows_map || admin.confirm_map().await;
                    if knows_map && are_current(&admin, &mut ranges).await {
                        state.confirmed.fetch_max(generation + 1, SeqCst);
                        break;
                    }
                    env.sleep_ms(RETRY_MS).await;
                }
                state.is_running.store(false, SeqCst);
            });
        }
        false
    }
}

/// Removes the ranges whose replicas have caught up, and returns whether all have.
async fn are_current<S: Storage, R: Runtime>(
    admin: &Admin<S, R>,
    ranges: &mut Vec<RangeId>,
) -> bool {
    *ranges = admin.lagging(std::mem::take(ranges)).await;
    ranges.is_empty()
}
