//! The executor runs what needs an overlay: scripts, transactions with watches or scans, writes that may be large, and a
//! single node's commands on several slots. Only their effects are logged.
//!
//! They run on the leader of their range, to which other nodes forward them (`remote`). All that wait there run one after
//! the other on one overlay (`run`), while other writes are held back, and are committed together (`commit`).
//!
//! A command that turns out to be slow runs again by itself, on a thread of the host's (`slow`), and holds nothing up
//! meanwhile. Only if other writes have made its result void does it run once more while those are held back.

mod build;
mod commit;
pub mod holds;
pub mod job;
mod remote;
mod run;
mod scans;
mod slow;

use std::pin::{Pin, pin};
use std::sync::Arc;

use async_lock::Semaphore;
use parking_lot::Mutex;

use super::compat::follower::FollowerScripts;
use super::response::{Abort, NOT_UPGRADED};
use super::rounds::retry::Attempts;
use super::route::{Route, cross_slot_error, range_of};
use super::{
    Backlog, Caller, Cluster, Consistency, Env, Handles, Keyspace, Logs, RemotePages, Rounds,
    Shards, Watches,
};
use crate::ring::effect::Outcome;
use crate::ring::ids::RangeId;
use build::Builders;
use holds::KeyHolds;
use job::{Deadline, Job, JobBatch, Progress, Reach};
use trilith_redis::command::{Command, Reply, Task};
use trilith_store::fifo_lock::{FifoGuard, FifoLock};
use trilith_store::{Runtime, Storage};

/// The jobs that wait for an overlay.
#[derive(Default)]
struct Queue {
    jobs: Mutex<Vec<Arc<Job>>>,
    /// The task whose turn it is runs all jobs.
    turns: FifoLock,
}

/// Boxes a task and hides its type. Otherwise the futures of callers would be nested too deeply for the compiler.
fn erased<'a>(task: impl Task + 'a) -> Pin<Box<dyn Task + 'a>> {
    Box::pin(task)
}

/// Runs commands on overlays, and commits their effects.
pub struct Executor<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    rounds: Arc<Rounds<S, R>>,
    keyspace: Arc<Keyspace<S, R>>,
    watches: Arc<Watches<S, R>>,
    pages: Arc<RemotePages<S, R>>,
    pub holds: KeyHolds<S, R>,
    pub compat: FollowerScripts<S, R>,
    builders: Arc<Builders<S, R>>,
    build_slots: Semaphore,
    /// One for each range, and a last one for jobs that reach all ranges.
    queues: Vec<Queue>,
    all_ranges: Vec<RangeId>,
}

impl<S: Storage, R: Runtime> Executor<S, R> {
    pub fn new(
        handles: &Handles<S, R>,
        rounds: &Arc<Rounds<S, R>>,
        keyspace: &Arc<Keyspace<S, R>>,
        watches: &Arc<Watches<S, R>>,
        pages: &Arc<RemotePages<S, R>>,
    ) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            rounds: Arc::clone(rounds),
            keyspace: Arc::clone(keyspace),
            watches: Arc::clone(watches),
            pages: Arc::clone(pages),
            holds: KeyHolds::new(handles),
            compat: FollowerScripts::new(handles, rounds, watches),
            build_slots: Semaphore::new(build::MAX_CONCURRENT),
            builders: Arc::new(Builders::new(handles, rounds)),
            queues: Vec::from_iter((0..=handles.env.mode.range_count()).map(|_| Queue::default())),
            all_ranges: handles.env.mode.ranges().collect(),
        }
    }

    /// Answers commands in their order, until the backlog is full. With `is_slow` the first one runs by itself from the start.
    pub async fn execute(
        self: &Arc<Self>,
        mut commands: &[Command],
        how: Consistency,
        mut is_slow: bool,
        caller: &Caller<'_>,
        backlog: &mut Backlog,
    ) {
        let mut attempts = self.first_attempt(is_slow);
        while let [first, others @ ..] = commands
            && !backlog.is_full()
        {
            // A node may join, or a leader change, between two attempts.
            let can_span = self.logs.can_span_ranges(how);
            let reach = self.reach_of(first, can_span);
            let is_alike =
                |next: &&Command| !is_slow && (can_span || self.reach_of(next, false) == reach);
            let job = &commands[..=others.iter().take_while(is_alike).count()];
            let before = backlog.responses.len();
            // A slow job may run for as long as its own limit allows.
            let deadline = self.rounds.deadline_after(&attempts, caller);
            let deadline = deadline.map(|at_ms| if is_slow { u64::MAX } else { at_ms });
            let ended = match (reach, deadline) {
                (Err(reply), _) => Ok(Progress::repeat(reply, 1)),
                (_, Err(failure)) => {
                    job.iter().for_each(|_| backlog.push(Err(failure.clone())));
                    Ok(Progress::default())
                }
                (Ok(Reach::Range(range)), _) if self.compat.must_log(first) => {
                    backlog.push(Box::pin(self.compat.log_watched(range, first, how)).await);
                    Ok(Progress::default())
                }
                (Ok(Reach::Range(range)), Ok(deadline_ms))
                    if self.cluster.is_upgraded() && !self.shards.leads(range) =>
                {
                    Box::pin(self.forward_job(range, job, how, is_slow, deadline_ms)).await
                }
                (Ok(reach), Ok(deadline_ms)) => {
                    let job = Job::new(reach, job.into(), how, is_slow, Deadline::At(deadline_ms));
                    self.run_own_job(&job.into()).await
                }
            };
            match ended {
                Ok(progress) => {
                    (progress.replies.into_iter()).for_each(|reply| backlog.push(Ok(reply)));
                    is_slow = progress.is_slow;
                }
                Err(outcome) => {
                    let Some(response) = self.rounds.retry(&outcome, &mut attempts).await else {
                        continue;
                    };
                    job.iter().for_each(|_| backlog.push(response.clone()));
                    is_slow = false;
                }
            }
            commands = &commands[backlog.responses.len() - before..];
            attempts = self.first_attempt(is_slow);
        }
    }

    fn first_attempt(&self, is_slow: bool) -> Attempts {
        match is_slow || self.cluster.is_single_node() {
            true => Attempts::default(),
            false => Attempts::arriving(self.env.now_ms()),
        }
    }

    /// Runs a job of this node's client. It is given up if it hangs on the disk after the range has got another leader.
    async fn run_own_job(self: &Arc<Self>, job: &Arc<Job>) -> Result<Progress, Outcome> {
        let is_deposed = || matches!(job.reach, Reach::Range(range) if !self.shards.leads(range));
        let ran = self
            .env
            .unless_stalled(pin!(self.run_job(job)), &is_deposed)
            .await;
        ran.unwrap_or_else(|| {
            // Keeps another task from running it.
            job.fail(&Abort::Outcome(Outcome::Unknown));
            Err(Outcome::Unknown)
        })
    }

    fn reach_of(&self, command: &Command, can_span: bool) -> Result<Reach, Reply> {
        let mode = self.env.mode;
        if command.first_script().is_some() && self.cluster.semantics() < 3 {
            Err(NOT_UPGRADED)
        } else if can_span {
            Ok(Reach::All)
        } else if Route::of(command, mode, false) == Route::CrossSlot {
            Err(cross_slot_error(command))
        } else {
            Ok(range_of(command, mode)?.map_or(Reach::Nothing, Reach::Range))
        }
    }

    /// Runs a job on this node.
    async fn run_job(self: &Arc<Self>, job: &Arc<Job>) -> Result<Progress, Outcome> {
        if job.is_slow {
            erased(self.run_slow(job)).await;
        } else if let Some(queue) = self.queue(job.reach) {
            queue.jobs.lock().push(Arc::clone(job));
            // The jobs that other tasks bring meanwhile share the entry.
            self.env.runtime.let_others_go().await;
            let _turn = queue.turns.acquire().await;
            let jobs = (!job.has_ended()).then(|| std::mem::take(&mut *queue.jobs.lock()));
            if let Some(jobs) = jobs.filter(|jobs| !jobs.is_empty()) {
                erased(self.run_jobs(JobBatch(&jobs))).await;
            }
        } else {
            erased(self.run_jobs(JobBatch(std::slice::from_ref(job)))).await;
        }
        job.take_result()
    }

    fn queue(&self, reach: Reach) -> Option<&Queue> {
        match reach {
            Reach::All => self.queues.last(),
            Reach::Range(range) => self.queues.get(range as usize),
            Reach::Nothing => None,
        }
    }

    /// Waits for the turn of a slow job's queue. Other jobs run with that turn already.
    pub async fn take_turn(&self, job: &Job) -> Option<FifoGuard<'_>> {
        let queue = self.queue(job.reach).filter(|_| job.is_slow)?;
        Some(queue.turns.acquire().await)
    }
}
