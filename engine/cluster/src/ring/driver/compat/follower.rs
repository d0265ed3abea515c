//! Scripts and watches during an upgrade, while a leader may run 0.1.0 (semantics version 3), which cannot run them for
//! other nodes.
//!
//! A follower then runs its own clients' scripts, and logs their read set in the entry. If the read set has changed at
//! apply time, the entry has no effect, and the scripts are retried while this node pauses its clients' writes to the
//! range.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;

use crate::ring::driver::executor::job::{JobBatch, Progress};
use crate::ring::driver::proposer::retry::QUORUM_TIMEOUT_MS;
use crate::ring::driver::response::{
    ATOMIC_WRITE_TOO_LARGE, JobError, MAX_ATOMIC_BYTES, RETRY, into_reply,
};
use crate::ring::driver::{
    Cluster, Consistency, Env, Executor, Failure, Handles, Logs, Op, Proposer, Response, Shards,
    Watches,
};
use crate::ring::effect::ReadLevel;
use crate::ring::ids::RangeId;
use trilith_redis::command::{Command, Reply, conditional_payload};
use trilith_store::{Runtime, Storage};

/// A guard that pauses this node's writes to a range. Dropping the guard ends the pause.
struct PauseGuard<'a>(&'a AtomicUsize);

impl Drop for PauseGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// Runs scripts and transactions with watches on a node that does not lead their range.
pub struct FollowerScripts<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    proposer: Arc<Proposer<S, R>>,
    watches: Arc<Watches<S, R>>,
    /// For each range, the number of job batches that are pausing this node's writes.
    write_pause_counts: Vec<AtomicUsize>,
}

impl<S: Storage, R: Runtime> FollowerScripts<S, R> {
    pub fn new(
        handles: &Handles<S, R>,
        proposer: &Arc<Proposer<S, R>>,
        watches: &Arc<Watches<S, R>>,
    ) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            proposer: Arc::clone(proposer),
            watches: Arc::clone(watches),
            write_pause_counts: handles.env.mode.ranges().map(|_| 0.into()).collect(),
        }
    }

    /// Waits, up to a timeout, while the ranges that `ops` write to are paused for a script's retry.
    pub async fn await_scripts(&self, ops: &[Op<'_>]) {
        let is_paused = |op: &Op<'_>| self.write_pause_counts[op.range as usize].load(Relaxed) > 0;
        let must_wait = || ops.iter().any(|op| op.is_write() && is_paused(op));
        let deadline_ms = self.env.now_ms() + QUORUM_TIMEOUT_MS;
        self.env.wait_while(deadline_ms, must_wait).await;
    }

    /// Whether a command routed to an overlay (a private write buffer) must use [`Self::log_watched`] instead.
    pub fn must_log_watched(&self, command: &Command) -> bool {
        !self.cluster.supports_semantics_v4() && command.first_script().is_none()
    }

    /// Logs a transaction with watches as a command, which every version can apply. The fingerprints of its watched keys
    /// are checked at apply time.
    pub async fn log_watched(
        &self,
        range: RangeId,
        command: &Command,
        consistency: Consistency,
    ) -> Response {
        self.await_scripts(&[Op::write(range, Bytes::new())]).await;
        match self.watches.are_keys_unmodified(command) {
            true => {
                self.proposer
                    .run_on_range(range, command, consistency)
                    .await
            }
            false => Ok(Reply::NullArray),
        }
    }

    /// Whether the batch must run on this follower. Forwarded jobs never do: their sender has a newer cluster map, and
    /// relies on a receipt in the leader's log entry to learn the outcome.
    pub fn must_run_on_follower(&self, batch: JobBatch<'_>, range: RangeId) -> bool {
        !self.cluster.supports_semantics_v4()
            && !self.shards.leads(range)
            && batch.0.iter().all(|job| job.origin.is_none())
    }

    pub async fn run(
        &self,
        executor: &Executor<S, R>,
        batch: JobBatch<'_>,
        range: RangeId,
    ) -> Result<Vec<Progress>, JobError> {
        if let Some(progress) = self.try_run(executor, batch, range).await? {
            return Ok(progress);
        }
        let _turn = executor.lock_queue(batch.first()).await;
        let pause = PauseGuard(self.write_pause_counts.get(range as usize).ok_or(RETRY)?);
        pause.0.fetch_add(1, Relaxed);
        // Log a no-op entry as a barrier: once it is applied, all writes that were in flight have been applied.
        let barrier = self.log_conditional(range, conditional_payload(&[], None), 0);
        barrier.await.map_err(|_| Failure::NoLeader)?;
        self.try_run(executor, batch, range).await?.ok_or(RETRY)
    }

    /// Runs the batch once. Returns `None` if the scripts' read set has changed.
    async fn try_run(
        &self,
        executor: &Executor<S, R>,
        batch: JobBatch<'_>,
        range: RangeId,
    ) -> Result<Option<Vec<Progress>>, JobError> {
        let level = ReadLevel::Strong { min_replicas: 0 };
        (self.logs.read_barrier(range, level).await).or(Err(RETRY))?;
        let now_ms = self.logs.time_of(range);
        let mut output = executor.run(batch, now_ms, Some(range)).await?;
        let read_set = output.read_set.unwrap_or_default();
        let effects = output.effects.payloads.remove(&range);
        if !output.effects.has_read || (read_set.is_empty() && effects.is_none()) {
            return Ok(Some(output.progress));
        }
        // Log read-only scripts too: only the log confirms that their reads were current.
        let payload = conditional_payload(&read_set, effects.as_deref());
        let is_valid = self.log_conditional(range, payload, batch.consistency().w);
        Ok(is_valid.await?.then_some(output.progress))
    }

    /// Logs a conditional entry, and returns whether its read set was unchanged.
    async fn log_conditional(&self, range: RangeId, payload: Bytes, w: u8) -> Result<bool, Reply> {
        if payload.len() > MAX_ATOMIC_BYTES {
            return Err(ATOMIC_WRITE_TOO_LARGE);
        }
        let consistency = Consistency {
            w,
            ..Consistency::default()
        };
        let op = Op::write(range, payload);
        match into_reply(self.proposer.run_one(op, consistency).await) {
            reply if reply.is_error() => Err(reply),
            reply => Ok(reply == Reply::OK),
        }
    }
}
