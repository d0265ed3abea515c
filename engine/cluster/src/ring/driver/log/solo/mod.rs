//! The log of owned ranges: the driver [owns](super::ownership) the log of a range that has no other replica, and
//! bypasses Raft.
//!
//! Writes are appended to the WAL in arrival order. The waiting tasks persist and apply the writes themselves, as in an
//! embedded store. An operation that cannot be appended directly, for example while its range is not owned, is passed
//! to the range's Raft replica.

pub mod admission;
mod append;
mod exclusive;
mod full;
pub mod pipeline;
mod read;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::op::Op;
use super::ownership::{OwnedRange, OwnedRanges, OwnedRangesGuard};
use super::replicated::ReplicatedLog;
use crate::ring::driver::response::RETRY_TIMEOUT_MS;
use crate::ring::driver::{Env, Shard, Shards};
use crate::ring::effect::Now;
use crate::ring::ids::{LogId, RangeId};
use crate::ring::mux::MuxInput;
use admission::WriteAdmission;
use trilith_store::{Runtime, Storage};

/// The log of owned ranges, which appends directly to the WAL and bypasses Raft.
pub struct SoloLog<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    shards: Arc<Shards<S, R>>,
    owned: Arc<OwnedRanges>,
    admission: WriteAdmission,
    /// The fallback for operations on ranges that are not owned.
    replicated: ReplicatedLog<S, R>,
}

impl<S: Storage, R: Runtime> SoloLog<S, R> {
    pub(super) fn new(replicated: ReplicatedLog<S, R>) -> Self {
        Self {
            env: Arc::clone(&replicated.env),
            shards: Arc::clone(&replicated.shards),
            owned: Arc::clone(&replicated.clocks.owned),
            admission: WriteAdmission::default(),
            replicated,
        }
    }

    #[inline]
    fn lock(&self) -> OwnedRangesGuard<'_> {
        self.owned.lock(|| self.env.now())
    }

    /// Whether the driver owns a range at this moment.
    #[inline]
    pub fn owns(&self, range: RangeId) -> bool {
        (self.owned.atomics_of(range)).is_some_and(|state| state.epoch().is_some())
    }

    /// Takes ownership of every range of a shard whose replica grants it.
    pub fn acquire(&self, shard: &mut Shard<S, R>, now: Now) {
        for (&range, _) in shard.queues.iter().filter(|(_, queue)| queue.is_idle()) {
            if let Some(ownership) = shard.mux.grant_log_ownership(now, range) {
                self.owned.lock(|| now).insert(range, ownership);
            }
        }
    }

    /// Takes ownership of every range whose replica grants it, and ticks all replicas.
    pub fn tick_ranges(&self) {
        self.shards.step_each(|shard, now| {
            self.acquire(shard, now);
            shard.step(now, MuxInput::Tick);
        });
    }

    /// Hands an owned range back to its Raft replica, once everything that was logged is applied.
    pub fn release(&self, range: RangeId) {
        let Some(OwnedRange {
            ownership,
            append_end,
        }) = self.lock().remove(range)
        else {
            return;
        };
        let (env, shards) = (Arc::clone(&self.env), Arc::clone(&self.shards));
        self.env.spawn(async move {
            if let Some(append_end) = append_end
                && let Err(error) = env.store.ranges().await_applied(append_end).await
            {
                return shards.fail(error);
            }
            shards.step(shards.shard_of(range), |shard, now| {
                (shard.mux).reclaim_log_ownership(now, range, &ownership, &mut shard.effects);
            });
        });
    }

    /// The ID of an owned range's last entry.
    pub fn last_log_id(&self, range: RangeId) -> Option<LogId> {
        Some(self.lock().get(range)?.ownership.last())
    }

    /// The number of client writes and reads that a range served while it was owned.
    pub fn request_counts(&self, range: RangeId) -> (u64, u64) {
        self.owned.atomics_of(range).map_or((0, 0), |state| {
            (state.writes.load(Relaxed), state.reads.load(Relaxed))
        })
    }

    /// Advances the clocks of all owned ranges to the host's wall clock. Returns the ranges whose clocks must step
    /// back.
    pub fn advance_clocks(&self) -> Vec<RangeId> {
        let mut owned = self.lock();
        let is_ahead = |&range: &RangeId| {
            owned.advance_clock(range, owned.now.wall_ms);
            owned.is_clock_ahead(range)
        };
        self.env.mode.ranges().filter(is_ahead).collect()
    }

    /// Waits until no range of an atomic group of writes is stepping its clock back. For such a step, the driver
    /// releases the ranges, and then reacquires them one by one.
    pub async fn await_clock_step_back(&self, ops: &[Op<'_>]) {
        let deadline_ms = self.env.now_ms() + RETRY_TIMEOUT_MS;
        let is_stepping_back = || {
            let mut owned = self.lock();
            ops.iter().filter(|op| op.is_write()).any(|op| {
                owned.is_clock_ahead(op.range)
                    || (owned.atomics[op.range as usize].is_stepping_back).load(Relaxed)
            })
        };
        let is_pending = || is_stepping_back() && self.env.store.transient_error().is_none();
        self.env.wait_while(deadline_ms, is_pending).await;
    }
}
