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
mod group;
pub mod job;
pub mod key_locks;
mod remote;
mod run;
mod scans;
mod slow;

pub use group::CommandGroup;

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;

use async_lock::Semaphore;
use parking_lot::Mutex;

use super::compat::follower::FollowerScripts;
use super::response::{CLUSTER_NOT_UPGRADED, JobError};
use super::route::{Route, cross_slot_error, range_of};
use super::{Cluster, Env, Handles, Keyspace, Logs, Proposer, RemotePages, Shards, Watches};
use crate::ring::effect::Outcome;
use crate::ring::ids::RangeId;
use build::BuildRunner;
use job::{Job, JobBatch, KeyScope, Progress};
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

impl JobQueue {
    /// Waits for the lock. Returns `None` if an earlier holder runs `job`.
    async fn turn_unless_finished(&self, job: &Job) -> Option<FifoGuard<'_>> {
        let mut turn = pin!(self.run_lock.acquire());
        poll_fn(|context| match job.poll_finished(context) {
            Poll::Ready(()) => Poll::Ready(None),
            Poll::Pending => turn.as_mut().poll(context).map(Some),
        })
        .await
    }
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

    /// Runs a local client's job. The job is abandoned if it is blocked on a stalled disk and this node no longer leads the
    /// range.
    async fn run_local_job(self: &Arc<Self>, job: &Arc<Job>) -> Result<Progress, Outcome> {
        let run = pin!(self.run_job(job));
        let KeyScope::Range(range) = job.scope else {
            return run.await;
        };
        let is_deposed = || !self.shards.leads(range);
        let result = self.env.unless_stalled(run, &is_deposed).await;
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
            if let Some(_turn) = queue.turn_unless_finished(job).await {
                let jobs = std::mem::take(&mut *queue.jobs.lock());
                if !jobs.is_empty() {
                    boxed(self.run_jobs(JobBatch(&jobs))).await;
                }
                // Waking all tasks together lets their replies go out in a burst, and frees the lock for the next batch.
                jobs.iter().for_each(|job| job.wake());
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
