//! Runs the commands that need an overlay (a private write buffer over the current state): scripts, transactions with
//! watches or scans, potentially large writes, and multi-slot commands on a single node. Only their effects, the resulting
//! writes, are logged.
//!
//! These commands run on the range's leader, to which other nodes forward them (`remote`). All queued jobs run sequentially
//! on one overlay (`run`) while other writes are blocked, and are committed together (`commit`).
//!
//! A command that proves slow is rerun by itself on a separate thread (`slow`), without blocking anything. If concurrent
//! writes invalidate the result, the command runs once more with writes blocked.

mod build;
mod commit;
pub mod job;
pub mod key_locks;
mod remote;
mod run;
mod scans;
mod slow;

use std::pin::{Pin, pin};
use std::sync::Arc;

use async_lock::Semaphore;
use parking_lot::Mutex;

use super::compat::follower::FollowerScripts;
use super::proposer::retry::Attempts;
use super::response::{CLUSTER_NOT_UPGRADED, JobError};
use super::route::{Route, cross_slot_error, range_of};
use super::{
    Caller, Cluster, Consistency, Env, Handles, Keyspace, Logs, Proposer, RemotePages,
    ResponseBuffer, Shards, Watches,
};
use crate::ring::effect::Outcome;
use crate::ring::ids::RangeId;
use build::BuildRunner;
use job::{Deadline, Job, JobBatch, KeyScope, Progress};
use key_locks::KeyLocks;
use trilith_redis::command::{Command, Reply, Task};
use trilith_store::fifo_lock::{FifoGuard, FifoLock};
use trilith_store::{Runtime, Storage};

/// The jobs that wait to run as the next batch.
#[derive(Default)]
struct JobQueue {
    jobs: Mutex<Vec<Arc<Job>>>,
    /// A FIFO lock whose holder runs all queued jobs.
    run_lock: FifoLock,
}

/// Boxes a task to erase its type. Otherwise the callers' futures would be nested too deeply for the compiler.
fn boxed<'a>(task: impl Task + 'a) -> Pin<Box<dyn Task + 'a>> {
    Box::pin(task)
}

/// Runs commands on private write buffers (overlays), and commits the resulting writes.
pub struct Executor<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    proposer: Arc<Proposer<S, R>>,
    keyspace: Arc<Keyspace<S, R>>,
    watches: Arc<Watches<S, R>>,
    pages: Arc<RemotePages<S, R>>,
    pub key_locks: KeyLocks<S, R>,
    pub follower_scripts: FollowerScripts<S, R>,
    build_runner: Arc<BuildRunner<S, R>>,
    build_slots: Semaphore,
    /// One queue per range, and a final one for jobs that span all ranges.
    queues: Vec<JobQueue>,
    all_ranges: Vec<RangeId>,
}

impl<S: Storage, R: Runtime> Executor<S, R> {
    pub fn new(
        handles: &Handles<S, R>,
        proposer: &Arc<Proposer<S, R>>,
        keyspace: &Arc<Keyspace<S, R>>,
        watches: &Arc<Watches<S, R>>,
        pages: &Arc<RemotePages<S, R>>,
    ) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            proposer: Arc::clone(proposer),
            keyspace: Arc::clone(keyspace),
            watches: Arc::clone(watches),
            pages: Arc::clone(pages),
            key_locks: KeyLocks::new(handles),
            follower_scripts: FollowerScripts::new(handles, proposer, watches),
            build_slots: Semaphore::new(build::MAX_CONCURRENT_BUILDS),
            build_runner: Arc::new(BuildRunner::new(handles, proposer)),
            queues: Vec::from_iter(
                (0..=handles.env.mode.range_count()).map(|_| JobQueue::default()),
            ),
            all_ranges: handles.env.mode.ranges().collect(),
        }
    }

    /// Executes commands in order until the response buffer is full. With `is_slow`, the first command runs by itself, as a
    /// long-running job.
    pub async fn execute(
        self: &Arc<Self>,
        mut commands: &[Command],
        consistency: Consistency,
        mut is_slow: bool,
        caller: &Caller<'_>,
        buffer: &mut ResponseBuffer,
    ) {
        let mut attempts = self.new_retry_state(is_slow);
        while let [first, others @ ..] = commands
            && !buffer.is_full()
        {
            // A node may join, or a leader change, between two attempts.
            let can_span_ranges = self.logs.can_span_ranges(consistency);
            let scope = self.scope_of(first, can_span_ranges);
            let has_same_scope = |next: &&Command| {
                !is_slow && (can_span_ranges || self.scope_of(next, false) == scope)
            };
            let job = &commands[..=others.iter().take_while(has_same_scope).count()];
            let before = buffer.responses.len();
            // A slow job has no append deadline: only its own time limit applies.
            let deadline = self.proposer.next_deadline(&attempts, caller);
            let deadline = deadline.map(|at_ms| if is_slow { u64::MAX } else { at_ms });
            let result = match (scope, deadline) {
                (Err(reply), _) => Ok(Progress::repeat(reply, 1)),
                (_, Err(failure)) => {
                    job.iter().for_each(|_| buffer.push(Err(failure.clone())));
                    Ok(Progress::default())
                }
                (Ok(KeyScope::Range(range)), _)
                    if self.follower_scripts.must_log_watched(first) =>
                {
                    let logged =
                        Box::pin(self.follower_scripts.log_watched(range, first, consistency));
                    buffer.push(logged.await);
                    Ok(Progress::default())
                }
                (Ok(KeyScope::Range(range)), Ok(deadline_ms))
                    if self.cluster.supports_semantics_v4() && !self.shards.leads(range) =>
                {
                    Box::pin(self.forward_job(range, job, consistency, is_slow, deadline_ms)).await
                }
                (Ok(scope), Ok(deadline_ms)) => {
                    let deadline = Deadline::At(deadline_ms);
                    let job = Job::new(scope, job.into(), consistency, is_slow, deadline);
                    self.run_local_job(&job.into()).await
                }
            };
            match result {
                Ok(progress) => {
                    (progress.replies.into_iter()).for_each(|reply| buffer.push(Ok(reply)));
                    is_slow = progress.is_slow;
                }
                Err(outcome) => {
                    let Some(response) = self.proposer.retry(&outcome, &mut attempts).await else {
                        continue;
                    };
                    job.iter().for_each(|_| buffer.push(response.clone()));
                    is_slow = false;
                }
            }
            commands = &commands[buffer.responses.len() - before..];
            attempts = self.new_retry_state(is_slow);
        }
    }

    fn new_retry_state(&self, is_slow: bool) -> Attempts {
        match is_slow || self.cluster.is_single_node() {
            true => Attempts::default(),
            false => Attempts::starting_at(self.env.now_ms()),
        }
    }

    /// Runs a local client's job. The job is abandoned if it is blocked on a stalled disk and this node no longer leads the
    /// range.
    async fn run_local_job(self: &Arc<Self>, job: &Arc<Job>) -> Result<Progress, Outcome> {
        let is_deposed =
            || matches!(job.scope, KeyScope::Range(range) if !self.shards.leads(range));
        let result = self
            .env
            .unless_stalled(pin!(self.run_job(job)), &is_deposed)
            .await;
        result.unwrap_or_else(|| {
            // Prevents another task from running the job.
            job.fail(&JobError::Outcome(Outcome::Unknown));
            Err(Outcome::Unknown)
        })
    }

    fn scope_of(&self, command: &Command, can_span_ranges: bool) -> Result<KeyScope, Reply> {
        let mode = self.env.mode;
        if command.first_script().is_some() && self.cluster.semantics() < 3 {
            Err(CLUSTER_NOT_UPGRADED)
        } else if can_span_ranges {
            Ok(KeyScope::All)
        } else if Route::of(command, mode, false) == Route::CrossSlot {
            Err(cross_slot_error(command))
        } else {
            Ok(range_of(command, mode)?.map_or(KeyScope::NoKeys, KeyScope::Range))
        }
    }

    /// Runs a job on this node.
    async fn run_job(self: &Arc<Self>, job: &Arc<Job>) -> Result<Progress, Outcome> {
        if job.is_slow {
            boxed(self.run_slow(job)).await;
        } else if let Some(queue) = self.queue(job.scope) {
            queue.jobs.lock().push(Arc::clone(job));
            // Yield, so that jobs queued by other tasks can share one log entry.
            self.env.runtime.let_others_go().await;
            let _turn = queue.run_lock.acquire().await;
            let jobs = (!job.is_finished()).then(|| std::mem::take(&mut *queue.jobs.lock()));
            if let Some(jobs) = jobs.filter(|jobs| !jobs.is_empty()) {
                boxed(self.run_jobs(JobBatch(&jobs))).await;
            }
        } else {
            boxed(self.run_jobs(JobBatch(std::slice::from_ref(job)))).await;
        }
        job.take_result()
    }

    fn queue(&self, scope: KeyScope) -> Option<&JobQueue> {
        match scope {
            KeyScope::All => self.queues.last(),
            KeyScope::Range(range) => self.queues.get(range as usize),
            KeyScope::NoKeys => None,
        }
    }

    /// Acquires the queue's lock for a slow job. Other jobs already run under that lock.
    pub async fn lock_queue(&self, job: &Job) -> Option<FifoGuard<'_>> {
        let queue = self.queue(job.scope).filter(|_| job.is_slow)?;
        Some(queue.run_lock.acquire().await)
    }
}
