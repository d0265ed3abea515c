//! The logs of the ranges: the one way in which a write is ordered, stored and applied.
//!
//! A [`RangeLog`] has three operations. `propose` appends commands, which run when they are applied. `read_barrier`
//! waits until the local state is recent enough to be read. `exclusive` holds back other writes, so that its caller can
//! compute effects from the state and commit them.

mod clocks;
mod effects;
mod op;
mod ownership;
pub mod payloads;
mod replicated;
mod solo;

use std::sync::Arc;

use bytes::Bytes;

use super::response::Abort;
use super::{Cluster, Consistency, Env, Shards};
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::RangeId;
use clocks::Clocks;
pub use effects::{Effects, ReadPoint};
pub use op::{Kind, Op};
pub use replicated::Replicated;
use replicated::fence::Fence;
use solo::{Solo, gate::Closed};
use trilith_store::{Runtime, Storage};

/// The log of one or more ranges.
pub enum RangeLog<'a, S: Storage, R: Runtime> {
    /// This node has the only replicas, and appends to the WAL without their state machines.
    Solo(&'a Solo<S, R>),
    /// The ranges' leaders replicate each entry to a quorum.
    Replicated(&'a Replicated<S, R>),
}

impl<'a, S: Storage, R: Runtime> RangeLog<'a, S, R> {
    pub fn is_solo(&self) -> bool {
        matches!(self, Self::Solo(_))
    }

    /// Makes one attempt at each operation, and sets its outcome. Those of one range take effect in their order.
    pub async fn propose(&self, ops: &mut [Op<'_>], how: Consistency) {
        match self {
            Self::Solo(log) => log.propose(ops, how).await,
            Self::Replicated(log) => log.finish(log.submit(ops, how).await, ops).await,
        }
    }

    /// Waits until the local state of a range is as recent as `level` requires. The outcome is then [`Outcome::Read`].
    pub async fn read_barrier(&self, range: RangeId, level: ReadLevel) -> Outcome {
        match self {
            Self::Solo(log) => log.read_barrier(range, level).await,
            Self::Replicated(log) => log.shards.read_index(range, level).await,
        }
    }

    /// Prepares a run on the state of `ranges`, while other writes continue. A replicated log takes only one range.
    pub async fn read_point(
        &self,
        ranges: &[RangeId],
        how: Consistency,
    ) -> Result<ReadPoint, Abort> {
        match self {
            Self::Solo(log) => log.read_point(ranges).await,
            Self::Replicated(log) => log.read_point(ranges[0], how).await,
        }
    }

    /// Holds back other writes, and waits until the logs of `ranges` are applied.
    pub async fn exclusive(&self, ranges: &[RangeId]) -> Result<Exclusive<'a, S, R>, Abort> {
        let (lock, point) = match self {
            Self::Solo(log) => (
                Lock::Gate(log, log.close_gate().await),
                log.read_point(ranges).await?,
            ),
            Self::Replicated(log) => {
                let (fence, point) = log.fence(ranges[0]).await?;
                (Lock::Fence(fence), point)
            }
        };
        Ok(Exclusive { lock, point })
    }
}

/// Holds back other writes to some ranges until it is committed or dropped.
pub struct Exclusive<'a, S: Storage, R: Runtime> {
    lock: Lock<'a, S, R>,
    /// The state that the effects have to be computed from.
    pub point: ReadPoint,
}

enum Lock<'a, S: Storage, R: Runtime> {
    Gate(&'a Solo<S, R>, Closed<'a>),
    Fence(Fence<'a, S, R>),
}

impl<S: Storage, R: Runtime> Exclusive<'_, S, R> {
    /// Logs the effects atomically, lets other writes continue, and waits until the effects are applied. A replicated
    /// log rejects them from `deadline_ms` on.
    pub async fn commit(
        self,
        effects: &mut Effects,
        how: Consistency,
        deadline_ms: u64,
    ) -> Result<(), Abort> {
        match self.lock {
            Lock::Gate(log, closed) => log.commit(closed, &self.point, effects).await,
            Lock::Fence(fence) => fence.commit(effects, how, deadline_ms).await,
        }
    }
}

/// Chooses the log for a request.
pub struct Logs<S: Storage, R: Runtime> {
    pub clocks: Arc<Clocks<S, R>>,
    pub solo: Solo<S, R>,
    pub replicated: Replicated<S, R>,
}

impl<S: Storage, R: Runtime> Logs<S, R> {
    pub fn new(
        env: &Arc<Env<S, R>>,
        cluster: &Arc<Cluster<S, R>>,
        shards: &Arc<Shards<S, R>>,
    ) -> Self {
        let clocks = Arc::new(Clocks {
            env: Arc::clone(env),
            shards: Arc::clone(shards),
            owned: Arc::default(),
        });
        let replicated = || Replicated {
            env: Arc::clone(env),
            cluster: Arc::clone(cluster),
            shards: Arc::clone(shards),
            clocks: Arc::clone(&clocks),
        };
        Self {
            solo: Solo::new(replicated()),
            replicated: replicated(),
            clocks,
        }
    }

    /// Whether a write with this consistency can span ranges, through [`RangeLog::Solo`].
    #[inline]
    pub fn can_span_ranges(&self, how: Consistency) -> bool {
        how.w <= 1 && self.replicated.cluster.is_single_node()
    }

    pub fn select(&self, is_solo: bool) -> RangeLog<'_, S, R> {
        match is_solo {
            true => RangeLog::Solo(&self.solo),
            false => RangeLog::Replicated(&self.replicated),
        }
    }

    /// Proposes operations to the log of their ranges.
    pub async fn propose(&self, ops: &mut [Op<'_>], how: Consistency) {
        let Replicated { env, cluster, .. } = &self.replicated;
        let bytes = ops.iter().map(|op| op.payload.len()).sum();
        let _large = cluster.announce_write(bytes).await;
        // A single node's writes pass the gate and the reserve's checks even while it does not own their ranges.
        let is_solo = env.keeps_reserve()
            || cluster.is_single_node()
            || ops.iter().any(|op| self.solo.owns(op.range));
        self.select(is_solo).propose(ops, how).await;
    }

    /// The index up to which a range is applied here, once that is as recent as `level` requires.
    pub async fn read_barrier(&self, range: RangeId, level: ReadLevel) -> Result<u64, Outcome> {
        let log = self.select(self.solo.owns(range));
        match log.read_barrier(range, level).await {
            Outcome::Read { index, .. } => Ok(index),
            outcome => Err(outcome),
        }
    }

    /// The time by a range's clock.
    pub fn time_of(&self, range: RangeId) -> u64 {
        self.clocks.time_of(range)
    }

    /// Logs removals of the node's own in one range. Returns whether all of them were applied.
    pub async fn log_upkeep(&self, range: RangeId, payloads: Vec<Bytes>) -> bool {
        let ops = payloads
            .into_iter()
            .map(|payload| Op::write(range, payload));
        self.log_own(ops.collect()).await
    }

    /// The same for entries of several ranges.
    pub async fn log_own(&self, mut ops: Vec<Op<'_>>) -> bool {
        ops.iter_mut().for_each(|op| op.is_upkeep = true);
        self.propose(&mut ops, Consistency::default()).await;
        (ops.iter()).all(|op| matches!(op.outcome, Some(Outcome::Done { .. })))
    }

    /// Advances the logs of ranges to a time at which a key was found expired, so that a restart with an earlier clock
    /// cannot revive it. The caller must not hold back writes. Returns whether all logs have reached that time.
    pub async fn log_expiry(&self, ranges: &[RangeId], time_ms: u64) -> bool {
        let status = |range| self.replicated.env.store.ranges().status(range);
        let is_logged = |range| status(range).is_ok_and(|it| it.applied.time_ms >= time_ms);
        let elapse = |&range| Op {
            kind: Kind::Elapse,
            ..Op::write(range, Bytes::new())
        };
        let mut ops = Vec::from_iter(ranges.iter().filter(|&&it| !is_logged(it)).map(elapse));
        if !ops.is_empty() {
            Box::pin(self.propose(&mut ops, Consistency::default())).await;
        }
        (ops.iter()).all(|op| matches!(op.outcome, Some(Outcome::Read { .. })))
    }
}
