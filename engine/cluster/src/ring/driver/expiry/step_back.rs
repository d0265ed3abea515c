//! Steps range clocks backwards, after removing the expired keys that would otherwise reappear (rule 11).

use std::sync::Arc;

use super::Expiry;
use crate::ring::effect::{ClockPause, Input};
use crate::ring::ids::RangeId;
use crate::ring::replica::{Mutation, Replica};
use crate::ring::store::SweepCursor;
use trilith_store::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime> Expiry<S, R> {
    /// Starts a backward clock step in every range whose clock has been paused because it is ahead of the wall clocks.
    pub fn step_clocks_back(self: &Arc<Self>) {
        let ahead = self.logs.solo.advance_clocks();
        if self.env.store.transient_error().is_some() {
            return;
        }
        for range in ahead {
            self.logs.solo.release(range);
        }
        let is_paused = |replica: &Replica| replica.clock_pause().is_some();
        for range in self.shards.select(&is_paused) {
            if !self.shards.lock(range).mux.is_raft_bypassed(range) {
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

    /// Removes all expired keys, and then lets the leader step its clock back. If the task is interrupted, a later tick
    /// restarts it.
    async fn step_back(&self, range: RangeId) -> Result<()> {
        let Some(first) = self.clock_pause(range) else {
            return Ok(());
        };
        let skips_sweep = self.env.has_mutation(Mutation::StepBackUnswept);
        let is_same = |pause: &ClockPause| pause.time_ms == first.time_ms;
        let mut cursor = SweepCursor::from_deadline(0);
        let mut is_full_scan = true;
        while let Some(pause) = self.clock_pause(range).filter(is_same) {
            let expired =
                (self.env.store).next_expirations(range, &mut cursor, pause.time_ms, false);
            let (payloads, _) = expired.await?;
            if (payloads.is_empty() && is_full_scan) || skips_sweep {
                self.shards.input(range, Input::StepClockBack(pause));
                // The next deadline, recorded under the old clock, may now lie far in the future.
                self.env.store.commands().record_deadline(0);
                break;
            }
            is_full_scan = payloads.is_empty();
            if is_full_scan {
                // Rescan: keys whose TTL was extended have been moved in the expiry index, possibly behind the cursor.
                cursor = SweepCursor::from_deadline(0);
            } else if !self.logs.log_cleanup(range, payloads).await {
                break;
            }
        }
        Ok(())
    }

    fn clock_pause(&self, range: RangeId) -> Option<ClockPause> {
        self.shards.inspect(range, Replica::clock_pause)?
    }
}
