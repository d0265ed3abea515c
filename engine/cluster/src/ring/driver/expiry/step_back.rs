//! Steps the clocks of ranges back, after removing the keys that would otherwise revive (rule 11).

use std::sync::Arc;

use super::Expiry;
use crate::ring::effect::{Hold, Input};
use crate::ring::ids::RangeId;
use crate::ring::replica::{Mutation, Replica};
use crate::ring::store::SweepCursor;
use trilith_store::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime> Expiry<S, R> {
    /// Begins a step back in every range that waits for one.
    pub fn step_clocks_back(self: &Arc<Self>) {
        let ahead = self.logs.solo.advance_clocks();
        if self.env.store.trouble().is_some() {
            return;
        }
        ahead.into_iter().for_each(|it| self.logs.solo.release(it));
        for range in self.shards.select(&|replica| replica.hold().is_some()) {
            if !self.shards.lock(range).node.is_granted(range) {
                self.begin_step_back(range);
            }
        }
    }

    fn begin_step_back(self: &Arc<Self>, range: RangeId) {
        if !self.stepping_back.lock().insert(range) {
            return;
        }
        let this = Arc::clone(self);
        self.env.spawn(async move {
            if let Err(error) = this.step_back(range).await {
                tracing::warn!(%error, range, "cannot scan for expired keys before stepping the range clock back");
            }
            this.stepping_back.lock().remove(&range);
        });
    }

    /// Removes every key that has expired, and then has the leader step back. If anything interferes, a later tick
    /// starts again.
    async fn step_back(&self, range: RangeId) -> Result<()> {
        let Some(first) = self.hold_of(range) else {
            return Ok(());
        };
        let skips = self.env.options.ring.breaks(Mutation::StepBackUnswept);
        let is_same = |hold: &Hold| hold.time_ms == first.time_ms;
        let mut cursor = SweepCursor::from_deadline(0);
        let mut is_whole_scan = true;
        while let Some(hold) = self.hold_of(range).filter(is_same) {
            let expired = (self.env.store).expired(range, &mut cursor, hold.time_ms, false);
            let (payloads, _) = expired.await?;
            if (payloads.is_empty() && is_whole_scan) || skips {
                self.shards.input(range, Input::StepBack(hold));
                // What a sweep has noted by the old time may now lie far in the future.
                self.env.store.commands().record_deadline(0);
                break;
            }
            is_whole_scan = payloads.is_empty();
            if is_whole_scan {
                // Keys that were listed early have moved to their deadlines, which may be behind the cursor.
                cursor = SweepCursor::from_deadline(0);
            } else if !self.logs.log_upkeep(range, payloads).await {
                break;
            }
        }
        Ok(())
    }

    fn hold_of(&self, range: RangeId) -> Option<Hold> {
        self.shards.inspect(range, Replica::hold)?
    }
}
