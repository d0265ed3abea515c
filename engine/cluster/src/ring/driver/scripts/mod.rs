//! Runs what needs an overlay: scripts, transactions with watches, writes that may be large, and a single node's writes to
//! several slots.
//!
//! They run on the leader of their range, to which other nodes forward them (`remote`). All that wait there run one after
//! the other on one overlay (`batch`), while other writes are held back, and their effects are logged together. The
//! queue and the way to log differ between a single node (`single`) and a replicated range (`leader`).
//!
//! A script that turns out to be slow runs again by itself, on a thread of the host's, and holds nothing up meanwhile.
//! Only if other writes have made its result void does it run once more while those are held back.

mod batch;
mod follower;
mod leader;
pub(super) mod remote;
mod scans;
mod single;
mod slow;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;

use super::atomic::Prepared;
use super::backlog::Backlog;
use super::execute::NOT_UPGRADED;
use super::inner::Inner;
use super::retry::Attempts;
use super::route::range_of;
use super::view::Consistency;
use crate::ring::effect::Outcome;
use crate::ring::ids::RangeId;
use crate::ring::node::Origin;
use batch::Batch;
use trilith_redis::command::{Command, Reply, Task};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::turns::Turns;
use trilith_store::{Runtime, Storage};

pub(super) use remote::ExportedJob;

/// The keys that scripts may touch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// Any: this node is the whole cluster.
    All,
    /// Those of a slot in this range.
    Range(RangeId),
    /// None: they declare no key in a cluster.
    Nothing,
}

/// Scripts that wait: a queue for each range, and one for all ranges.
pub(super) struct Scripts {
    queues: Vec<Queue>,
}

#[derive(Default)]
struct Queue {
    jobs: Mutex<Vec<Arc<Job>>>,
    /// The task whose turn it is runs all jobs.
    turns: Turns,
    /// While this is above 0, clients' writes to the range wait at this node: see `follower`.
    holds: AtomicUsize,
}

/// Scripts of one client, in their order.
struct Job {
    commands: Vec<Command>,
    how: Consistency,
    /// Present if another node looks for the job's receipt in the log.
    origin: Option<Origin>,
    /// Whether its client is connected to another node.
    is_forwarded: bool,
    slow: Mutex<slow::SlowJob>,
    prepared: Prepared,
    ended: Mutex<Option<Result<Progress, Outcome>>>,
}

/// How far a job has come.
#[derive(Default)]
struct Progress {
    /// The replies to its first scripts.
    replies: Vec<Reply>,
    /// Whether the next one has to run by itself.
    is_slow: bool,
    /// Whether any of them has written.
    has_written: bool,
}

/// Why a batch has not taken effect, or may not have.
enum Failure {
    /// The reply to all of its commands.
    Reply(Reply),
    /// The outcome of a request to the replica. It decides whether the jobs are tried again.
    Outcome(Outcome),
}

/// The batch has had no effect, and is to be routed again.
const REROUTE: Failure = Failure::Outcome(Outcome::NotLeader(None));

impl<E: Into<Reply>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Reply(error.into())
    }
}

impl Default for Scripts {
    fn default() -> Self {
        Self {
            queues: (0..=RANGE_COUNT).map(|_| Queue::default()).collect(),
        }
    }
}

impl Scripts {
    fn queue(&self, reach: Reach) -> Option<&Queue> {
        match reach {
            Reach::All => self.queues.last(),
            Reach::Range(range) => self.queues.get(range as usize),
            Reach::Nothing => None,
        }
    }

    /// Whether writes to a range have to wait for scripts that others' writes have made void.
    pub(super) fn hold(&self, range: RangeId) -> bool {
        self.queue(Reach::Range(range))
            .is_some_and(|queue| queue.holds.load(Relaxed) > 0)
    }
}

impl Job {
    fn new(commands: Vec<Command>, how: Consistency) -> Self {
        Self {
            commands,
            how,
            origin: None,
            is_forwarded: false,
            slow: Mutex::default(),
            prepared: Prepared::default(),
            ended: Mutex::default(),
        }
    }

    /// Without a result, the task that took the job was dropped on the way.
    fn take_result(&self) -> Result<Progress, Outcome> {
        self.ended.lock().take().unwrap_or(Err(Outcome::Unknown))
    }

    /// Ends it, unless it has ended already.
    fn fail(&self, failure: &Failure) {
        self.ended.lock().get_or_insert_with(|| match failure {
            Failure::Reply(reply) => Ok(Progress::repeat(reply.clone(), self.commands.len())),
            Failure::Outcome(outcome) => Err(outcome.clone()),
        });
    }

    fn has_ended(&self) -> bool {
        self.ended.lock().is_some()
    }
}

impl Progress {
    /// The same reply to so many commands.
    fn repeat(reply: Reply, count: usize) -> Self {
        Self {
            replies: vec![reply; count],
            ..Self::default()
        }
    }
}

/// Boxes a task and hides its type. Otherwise the futures of callers would be nested too deeply for the compiler.
fn erased<'a>(task: impl Task + 'a) -> std::pin::Pin<Box<dyn Task + 'a>> {
    Box::pin(task)
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Answers commands that need an overlay, in their order, until the backlog is full.
    pub(super) async fn execute_scripts(
        self: &Arc<Self>,
        commands: &[Command],
        how: Consistency,
        backlog: &mut Backlog,
    ) -> Vec<Reply> {
        let mut replies = Vec::with_capacity(commands.len());
        let mut is_slow = false;
        while replies.len() < commands.len() && !backlog.is_full() {
            let left = &commands[replies.len()..];
            let left = if is_slow { &left[..1] } else { left };
            let progress = self.advance(left, how, is_slow).await;
            progress.replies.iter().for_each(|reply| backlog.add(reply));
            replies.extend(progress.replies);
            is_slow = progress.is_slow;
        }
        replies
    }

    /// Runs the first of these commands, and others that can share its job, wherever their range is led.
    async fn advance(
        self: &Arc<Self>,
        commands: &[Command],
        how: Consistency,
        is_slow: bool,
    ) -> Progress {
        let mut attempts = Attempts::default();
        loop {
            let is_all = self.is_all() && how.w <= 1;
            let reach = match self.reach_of(&commands[0], is_all) {
                Ok(reach) => reach,
                Err(reply) => return Progress::repeat(reply, 1),
            };
            let is_alike = |next: &&Command| is_all || self.reach_of(next, is_all) == Ok(reach);
            let job = &commands[..=commands[1..].iter().take_while(is_alike).count()];
            let ended = match reach {
                Reach::Range(range) if !self.is_upgraded() && job[0].first_script().is_none() => {
                    Ok(Box::pin(self.log_watched(range, &job[0], how)).await)
                }
                Reach::Range(range) if self.is_upgraded() && !self.leads(range) => {
                    Box::pin(self.forward_job(range, job, how, is_slow)).await
                }
                _ => (self.run_job(reach, Arc::new(Job::new(job.into(), how)), is_slow)).await,
            };
            match ended {
                Ok(progress) => return progress,
                Err(outcome) => {
                    if let Err(reply) = self.retry(&outcome, &mut attempts).await {
                        return Progress::repeat(reply, job.len());
                    }
                }
            }
        }
    }

    fn reach_of(&self, command: &Command, is_all: bool) -> Result<Reach, Reply> {
        if command.first_script().is_some() && self.semantics() < 3 {
            return Err(NOT_UPGRADED);
        }
        match is_all {
            true => Ok(Reach::All),
            false => Ok(range_of(command, self.mode)?.map_or(Reach::Nothing, Reach::Range)),
        }
    }

    /// Runs a job on this node. A slow one has one command.
    async fn run_job(
        self: &Arc<Self>,
        reach: Reach,
        job: Arc<Job>,
        is_slow: bool,
    ) -> Result<Progress, Outcome> {
        match is_slow {
            true => erased(self.run_slow(reach, &job)).await,
            false => self.run_in_turn(reach, &job).await,
        }
        job.take_result()
    }

    async fn run_in_turn(self: &Arc<Self>, reach: Reach, job: &Arc<Job>) {
        let mut jobs = vec![Arc::clone(job)];
        let mut _turn = None;
        if let Some(queue) = self.scripts.queue(reach) {
            queue.jobs.lock().append(&mut jobs);
            // Yields: the scripts that other tasks bring meanwhile share the entry.
            self.runtime.let_others_go().await;
            _turn = Some(queue.turns.wait().await);
            if !job.has_ended() {
                jobs = std::mem::take(&mut queue.jobs.lock());
            }
        }
        if !jobs.is_empty() {
            erased(self.run_jobs(reach, &jobs, false)).await;
        }
    }

    /// Runs jobs as one batch, and leaves each its result.
    async fn run_jobs(self: &Arc<Self>, reach: Reach, jobs: &[Arc<Job>], is_slow: bool) {
        let batch = Batch::new(reach, jobs, is_slow);
        // Most scripts run in database 0, and use the keys that they declare.
        let keys = batch.commands().flat_map(Command::keys);
        self.store.prefetch(keys.map(|key| (0, &key[..])));
        let ended = match reach {
            Reach::All => self.run_on_single_node(batch).await,
            Reach::Range(range) if self.may_run_as_follower(batch, range) => {
                Box::pin(self.run_as_follower(batch, range)).await
            }
            Reach::Range(range) => self.run_as_leader(batch, range).await,
            Reach::Nothing => {
                let ran = self.run_batch(batch, self.runtime.wall_ms()).await;
                ran.map(|ran| ran.progress).map_err(Failure::from)
            }
        };
        match ended {
            Ok(all) => {
                for (job, progress) in jobs.iter().zip(all) {
                    job.ended.lock().get_or_insert(Ok(progress));
                }
            }
            Err(failure) => jobs.iter().for_each(|job| job.fail(&failure)),
        }
    }
}
