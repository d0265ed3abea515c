//! The range logs: the single path by which writes are ordered, stored and applied.
//!
//! A [`RangeLog`] has three operations. `propose` appends commands, which run when they are applied. `read_barrier` waits
//! until the local state is recent enough to be read. `exclusive` blocks other writes, so that the caller can compute
//! writes (effects) from the state and commit them.

mod clocks;
mod effects;
mod op;
mod ownership;
pub mod payloads;
mod replicated;
mod solo;

use std::sync::Arc;

use bytes::Bytes;

use super::response::JobError;
use super::{Cluster, Consistency, Env, Shards};
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::RangeId;
use clocks::Clocks;
pub use effects::{Effects, ReadPoint};
pub use op::{Kind, Op};
pub use replicated::ReplicatedLog;
use replicated::write_pause::WritePauseGuard;
use solo::{SoloLog, admission::SoloPauseGuard};
use trilith_store::{Runtime, Storage};

/// The log of one or more ranges.
pub enum RangeLog<'a, S: Storage, R: Runtime> {
    /// This node has the only replicas, and appends directly to the WAL, bypassing Raft.
    Solo(&'a SoloLog<S, R>),
    /// The ranges' leaders replicate each entry to a quorum.
    Replicated(&'a ReplicatedLog<S, R>),
}

impl<'a, S: Storage, R: Runtime> RangeLog<'a, S, R> {
    pub fn is_solo(&self) -> bool {
        matches!(self, Self::Solo(_))
    }

    /// Attempts each operation once, and sets its outcome. Operations on the same range take effect in order.
    pub async fn propose(&self, ops: &mut [Op<'_>], consistency: Consistency) {
        match self {
            Self::Solo(log) => log.propose(ops, consistency).await,
            Self::Replicated(log) => log.finish(log.submit(ops, consistency).await, ops).await,
        }
    }

    /// Waits until the local state of a range is as recent as `level` requires. The outcome is then [`Outcome::Read`].
    pub async fn read_barrier(&self, range: RangeId, level: ReadLevel) -> Outcome {
        match self {
            Self::Solo(log) => log.read_barrier(range, level).await,
            Self::Replicated(log) => log.shards.read_index(range, level).await,
        }
    }

    /// Returns a point at which to read `ranges`, without blocking other writes. A replicated log supports only one range.
    pub async fn read_point(
        &self,
        ranges: &[RangeId],
        consistency: Consistency,
    ) -> Result<ReadPoint, JobError> {
        match self {
            Self::Solo(log) => log.read_point(ranges).await,
            Self::Replicated(log) => log.read_point(ranges[0], consistency).await,
        }
    }

    /// Blocks other writes, and waits until the logs of `ranges` are applied.
    pub async fn exclusive(
        &self,
        ranges: &[RangeId],
    ) -> Result<ExclusiveGuard<'a, S, R>, JobError> {
        let (lock, point) = match self {
            Self::Solo(log) => {
                let lock = WritePauseLock::Solo(log, log.pause_writes().await);
                (lock, log.read_point(ranges).await?)
            }
            Self::Replicated(log) => {
                let (guard, point) = log.pause_writes(ranges[0]).await?;
                (WritePauseLock::Replicated(guard), point)
            }
        };
        Ok(ExclusiveGuard { lock, point })
    }
}

/// Blocks other writes to some ranges until it is committed or dropped.
pub struct ExclusiveGuard<'a, S: Storage, R: Runtime> {
    lock: WritePauseLock<'a, S, R>,
    /// The read point from which the effects must be computed.
    pub point: ReadPoint,
}

enum WritePauseLock<'a, S: Storage, R: Runtime> {
    Solo(&'a SoloLog<S, R>, SoloPauseGuard<'a>),
    Replicated(WritePauseGuard<'a, S, R>),
}

impl<S: Storage, R: Runtime> ExclusiveGuard<'_, S, R> {
    /// Logs the effects atomically, unblocks other writes, and waits until the effects are applied. A replicated log
    /// rejects the effects at or after `deadline_ms`.
    pub async fn commit(
        self,
        effects: &mut Effects,
        consistency: Consistency,
        deadline_ms: u64,
    ) -> Result<(), JobError> {
        match self.lock {
            WritePauseLock::Solo(log, guard) => log.commit(guard, &self.point, effects).await,
            WritePauseLock::Replicated(guard) => {
                guard.commit(effects, consistency, deadline_ms).await
            }
        }
    }
}

/// Chooses the log for a request.
pub struct Logs<S: Storage, R: Runtime> {
    pub clocks: Arc<Clocks<S, R>>,
    pub solo: SoloLog<S, R>,
    pub replicated: ReplicatedLog<S, R>,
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
        let replicated = || ReplicatedLog {
            env: Arc::clone(env),
            cluster: Arc::clone(cluster),
            shards: Arc::clone(shards),
            clocks: Arc::clone(&clocks),
        };
        Self {
            solo: SoloLog::new(replicated()),
            replicated: replicated(),
            clocks,
        }
    }

    /// Whether a write with this consistency can span ranges, through [`RangeLog::Solo`].
    #[inline]
    pub fn can_span_ranges(&self, consistency: Consistency) -> bool {
        consistency.w <= 1 && self.replicated.cluster.is_single_node()
    }

    pub fn select(&self, is_solo: bool) -> RangeLog<'_, S, R> {
        match is_solo {
            true => RangeLog::Solo(&self.solo),
            false => RangeLog::Replicated(&self.replicated),
        }
    }

    pub async fn propose(&self, ops: &mut [Op<'_>], consistency: Consistency) {
        let ReplicatedLog { env, cluster, .. } = &self.replicated;
        let bytes = ops.iter().map(|op| op.payload.len()).sum();
        let _announcement = cluster.announce_write(bytes).await;
        // On a single node, writes pass write admission and the free-space checks even while the driver does not own
        // their ranges.
        let is_solo = env.keeps_reserve()
            || cluster.is_single_node()
            || ops.iter().any(|op| self.solo.owns(op.range));
        self.select(is_solo).propose(ops, consistency).await;
    }

    /// Waits until a range's local state is as recent as `level` requires, and returns the index up to which it is applied.
    pub async fn read_barrier(&self, range: RangeId, level: ReadLevel) -> Result<u64, Outcome> {
        let log = self.select(self.solo.owns(range));
        match log.read_barrier(range, level).await {
            Outcome::Read { index, .. } => Ok(index),
            outcome => Err(outcome),
        }
    }

    pub fn time_of(&self, range: RangeId) -> u64 {
        self.clocks.time_of(range)
    }

    /// Logs removals of expired keys, evicted keys or garbage in one range. Returns whether all of them were applied.
    pub async fn log_cleanup(&self, range: RangeId, payloads: Vec<Bytes>) -> bool {
        let op = |payload| Op::write(range, payload);
        let ops = payloads.into_iter().map(op).collect();
        self.log_cleanup_ops(ops).await
    }

    /// Like `log_cleanup`, for any number of ranges. Returns whether all operations were applied.
    pub async fn log_cleanup_ops(&self, mut ops: Vec<Op<'_>>) -> bool {
        ops.iter_mut().for_each(|op| op.is_cleanup = true);
        self.propose(&mut ops, Consistency::default()).await;
        (ops.iter()).all(|op| matches!(op.outcome, Some(Outcome::Done { .. })))
    }

    /// Advances the timestamp of the logs of `ranges` to a time at which a key was seen as expired, so that a restart with
    /// an earlier clock cannot resurrect the key. The caller must not be blocking writes. Returns whether all logs reached
    /// that time.
    pub async fn log_expiry(&self, ranges: &[RangeId], time_ms: u64) -> bool {
        let status = |range| self.replicated.env.store.ranges().status(range);
        let is_logged = |range| status(range).is_ok_and(|state| state.applied.time_ms >= time_ms);
        let advance_clock = |&range| Op {
            kind: Kind::AdvanceClock,
            ..Op::write(range, Bytes::new())
        };
        let unlogged = ranges.iter().filter(|&&range| !is_logged(range));
        let mut ops = Vec::from_iter(unlogged.map(advance_clock));
        if !ops.is_empty() {
            Box::pin(self.propose(&mut ops, Consistency::default())).await;
        }
        (ops.iter()).all(|op| matches!(op.outcome, Some(Outcome::Read { .. })))
    }
}
