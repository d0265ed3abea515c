//! Reads the ranges' clocks, and carries out their steps back. Expiry never goes by the host's wall clock.

use std::sync::Arc;

use bytes::Bytes;

use super::clients::{Kind, Op};
use super::execute::RETRY_TIMEOUT_MS;
use super::inner::Inner;
use super::view::Consistency;
use crate::ring::effect::{Hold, Input, Outcome};
use crate::ring::ids::RangeId;
use crate::ring::node::NodeInput;
use crate::ring::replica::{Mutation, Replica};
use crate::ring::store::SweepCursor;
use trilith_store::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// The time by a range's clock, as far as this node knows it.
    pub(super) fn time_of(&self, range: RangeId) -> u64 {
        let mut shard = self.shards[self.shard_of(range)].lock();
        let now = self.now();
        if shard.node.is_granted(range) {
            return self.local.read_clock(range, now);
        }
        shard.node.read_clock(range, now).unwrap_or(now.wall_ms)
    }

    /// The time by the clock of some range of keys that is held here; 0 if there is none. The meta range's clock would
    /// not do, as it never steps back.
    pub(super) fn time_of_keys(&self) -> u64 {
        let held = self.mode.ranges().find(|&range| self.is_here(range));
        held.map_or(0, |range| self.time_of(range))
    }

    /// Each of these ranges with its time.
    pub(super) fn times_of(&self, ranges: &[RangeId]) -> Vec<(RangeId, u64)> {
        let with_time = |&range: &RangeId| (range, self.time_of(range));
        ranges.iter().map(with_time).collect()
    }

    /// The latest time of the ranges that are led here.
    pub(super) fn latest_time(&self) -> u64 {
        // A node that was opened without space serves reads before it leads.
        let ranges = if self.is_read_only() {
            self.served()
        } else {
            self.led()
        };
        let times = ranges.into_iter().map(|range| self.time_of(range));
        times.max().unwrap_or(0)
    }

    /// Whether a range is led here, and writes have to wait for its clock.
    pub(super) fn doubts_clock(&self, range: RangeId) -> bool {
        let shard = self.shards[self.shard_of(range)].lock();
        let replica = shard.node.range(range);
        replica.is_some_and(|replica| replica.doubts_clock(self.now()))
    }

    /// Waits until writes that have to take effect together can: during a step back their ranges leave the local path,
    /// and return to it one by one.
    pub(super) async fn await_clocks(&self, ops: &[Op<'_>]) {
        let began_ms = self.now_ms();
        let writes = || ops.iter().filter(|op| op.kind == Kind::Write);
        while self
            .local
            .awaits_step_back(writes().map(|op| op.range), self.now())
            && self.store.trouble().is_none()
            && self.due_ms() < began_ms + RETRY_TIMEOUT_MS
        {
            self.sleep_ms(1).await;
        }
    }

    /// Advances the logs of ranges to a time at which a key was found expired, so that a restart with an earlier clock
    /// cannot revive it. The caller must not hold the gate. Returns whether all logs have reached that time.
    pub(super) async fn log_expiry(self: &Arc<Self>, ranges: &[RangeId], time_ms: u64) -> bool {
        let is_logged = |range| {
            (self.store.ranges().status(range))
                .is_ok_and(|status| status.applied.time_ms >= time_ms)
        };
        let elapse = |&range| Op {
            kind: Kind::Elapse,
            ..Op::own(range, Bytes::new())
        };
        let behind = ranges.iter().filter(|&&range| !is_logged(range));
        let mut ops: Vec<_> = behind.map(elapse).collect();
        if ops.is_empty() {
            return true;
        }
        let outcomes = Box::pin(self.ask(&mut ops, Consistency::default())).await;
        outcomes
            .iter()
            .all(|outcome| matches!(outcome, Some(Outcome::Read { .. })))
    }

    /// Begins a step back in every range that waits for one.
    pub(super) fn step_clocks_back(self: &Arc<Self>) {
        let ahead = self.local.advance_clocks(self.now());
        if self.store.trouble().is_some() {
            return;
        }
        for range in ahead {
            self.reclaim(range);
        }
        for shard in &self.shards {
            let held: Vec<RangeId> = {
                let node = &shard.lock().node;
                let held = node.ranges().filter(|replica| replica.hold().is_some());
                let held = held.map(Replica::id);
                held.filter(|&range| !node.is_granted(range)).collect()
            };
            for range in held {
                self.begin_step_back(range);
            }
        }
    }

    fn begin_step_back(self: &Arc<Self>, range: RangeId) {
        if !self.stepping_back.lock().insert(range) {
            return;
        }
        let this = Arc::clone(self);
        self.run(async move {
            if let Err(error) = this.step_back(range).await {
                tracing::warn!(%error, range, "cannot scan for expired keys before stepping the range clock back");
            }
            this.stepping_back.lock().remove(&range);
        });
    }

    /// Removes every key that has expired, and then has the leader step back. If anything interferes, a later tick
    /// starts again.
    async fn step_back(self: &Arc<Self>, range: RangeId) -> Result<()> {
        let Some(first) = self.hold_of(range) else {
            return Ok(());
        };
        let skips = self.options.ring.breaks(Mutation::StepBackUnswept);
        let is_same = |hold: &Hold| hold.time_ms == first.time_ms;
        let mut cursor = SweepCursor::from_deadline(0);
        let mut is_whole_scan = true;
        while let Some(hold) = self.hold_of(range).filter(is_same) {
            let (payloads, _) = self
                .store
                .expired(range, &mut cursor, hold.time_ms, false)
                .await?;
            if (payloads.is_empty() && is_whole_scan) || skips {
                self.step(self.shard_of(range), |shard, now| {
                    shard.step(now, NodeInput::Range(range, Input::StepBack(hold)));
                });
                // What a sweep has noted by the old time may now lie far in the future.
                self.store.commands().note_deadline(0);
                break;
            }
            is_whole_scan = payloads.is_empty();
            if is_whole_scan {
                // Keys that were listed early have moved to their deadlines, which may be behind the cursor.
                cursor = SweepCursor::from_deadline(0);
            } else if !self.log_upkeep(range, payloads).await {
                break;
            }
        }
        Ok(())
    }

    fn hold_of(&self, range: RangeId) -> Option<Hold> {
        let shard = self.shards[self.shard_of(range)].lock();
        shard.node.range(range)?.hold()
    }
}
