//! The log of ranges that have no other replica, and that the driver therefore [owns](super::ownership).
//!
//! Writes are appended to the WAL as they come. The tasks that wait for them make them durable and apply them, as in a
//! store without a cluster. What cannot be appended here, as while a range is not owned, goes to the range's replica.

mod append;
mod exclusive;
mod full;
pub mod gate;
pub mod pipeline;
mod read;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::op::{Kind, Op};
use super::ownership::{Locked, Owned, OwnedRanges};
use super::replicated::Replicated;
use crate::ring::driver::response::RETRY_TIMEOUT_MS;
use crate::ring::driver::{Env, Shard, Shards};
use crate::ring::effect::Now;
use crate::ring::ids::{LogId, RangeId};
use crate::ring::node::NodeInput;
use gate::Gate;
use trilith_store::{Runtime, Storage};

/// See [`RangeLog::Solo`](super::RangeLog::Solo).
pub struct Solo<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    shards: Arc<Shards<S, R>>,
    owned: Arc<OwnedRanges>,
    gate: Gate,
    /// Takes the operations on ranges that are not owned.
    replicas: Replicated<S, R>,
}

impl<S: Storage, R: Runtime> Solo<S, R> {
    pub(super) fn new(replicas: Replicated<S, R>) -> Self {
        Self {
            env: Arc::clone(&replicas.env),
            shards: Arc::clone(&replicas.shards),
            owned: Arc::clone(&replicas.clocks.owned),
            gate: Gate::default(),
            replicas,
        }
    }

    #[inline]
    fn lock(&self) -> Locked<'_> {
        self.owned.lock(|| self.env.now())
    }

    /// Whether a range is owned at this moment.
    #[inline]
    pub fn owns(&self, range: RangeId) -> bool {
        (self.owned.slot(range)).is_some_and(|slot| slot.epoch().is_some())
    }

    /// Takes ownership of every range of a shard whose replica grants it.
    pub fn acquire(&self, shard: &mut Shard<S, R>, now: Now) {
        for (&range, _) in shard.lanes.iter().filter(|(_, lane)| lane.is_clear()) {
            if let Some(ownership) = shard.node.grant(now, range) {
                self.owned.lock(|| now).insert(range, ownership);
            }
        }
    }

    /// Takes the ranges that are granted, and ticks all replicas.
    pub fn tick_ranges(&self) {
        self.shards.step_each(|shard, now| {
            self.acquire(shard, now);
            shard.step(now, NodeInput::Tick);
        });
    }

    /// Returns a range to its replica, once everything that was logged is applied.
    pub fn release(&self, range: RangeId) {
        let Some(Owned { ownership, ticket }) = self.lock().remove(range) else {
            return;
        };
        let (env, shards) = (Arc::clone(&self.env), Arc::clone(&self.shards));
        self.env.spawn(async move {
            if let Some(ticket) = ticket
                && let Err(error) = env.store.ranges().finish(ticket).await
            {
                return shards.fail(error);
            }
            shards.step(shards.shard_of(range), |shard, now| {
                (shard.node).reclaim(now, range, &ownership, &mut shard.effects);
            });
        });
    }

    /// The last entry of an owned range.
    pub fn last(&self, range: RangeId) -> Option<LogId> {
        Some(self.lock().get(range)?.ownership.last())
    }

    /// The numbers of clients' writes and reads of a range while it was owned.
    pub fn traffic(&self, range: RangeId) -> (u64, u64) {
        self.owned.slot(range).map_or((0, 0), |slot| {
            (slot.writes.load(Relaxed), slot.reads.load(Relaxed))
        })
    }

    /// Moves all clocks forward to the host's. Returns the ranges whose clocks have to step back.
    pub fn advance_clocks(&self) -> Vec<RangeId> {
        let mut owned = self.lock();
        let is_ahead = |&range: &RangeId| {
            owned.advance_clock(range, owned.now.wall_ms);
            owned.is_ahead(range)
        };
        self.env.mode.ranges().filter(is_ahead).collect()
    }

    /// Waits until writes that have to take effect together can. For a step back of the clock their ranges return to
    /// their replicas, and are then granted again one by one.
    pub async fn await_clocks(&self, ops: &[Op<'_>]) {
        let deadline_ms = self.env.now_ms() + RETRY_TIMEOUT_MS;
        let steps_back = || {
            let mut owned = self.lock();
            ops.iter().filter(|op| op.kind == Kind::Write).any(|op| {
                owned.is_ahead(op.range) || owned.slots[op.range as usize].steps_back.load(Relaxed)
            })
        };
        let is_pending = || steps_back() && self.env.store.trouble().is_none();
        self.env.wait_while(deadline_ms, is_pending).await;
    }
}
