//! Runs scripts, and a single node's writes to several slots. All that wait run one after the other on one overlay, and
//! are logged together.
//!
//! A script that turns out to be slow runs again by itself, on a thread of the host's, and holds nothing up meanwhile.
//! Only if it has ended, and other writes have made its result void, does it run once more while those are held.

mod commit;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;

use super::backlog::Backlog;
use super::execute::{NOT_UPGRADED, UNKNOWN};
use super::inner::Inner;
use super::route::range_of;
use super::view::Consistency;
use crate::ring::ids::RangeId;
use trilith_redis::command::{Command, Reply};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::signal::Signal;
use trilith_store::turns::Turns;
use trilith_store::{Runtime, Storage};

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
    /// While this is above 0, clients' writes to the range wait at this node.
    holds: AtomicUsize,
}

/// Scripts of one client, in their order.
struct Job {
    commands: Vec<Command>,
    how: Consistency,
    progress: Mutex<Option<Progress>>,
}

/// How far a job has come.
#[derive(Default)]
struct Progress {
    /// The replies to its first scripts.
    replies: Vec<Reply>,
    /// Whether the next one needs a thread of its own.
    is_slow: bool,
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
    fn new(commands: Vec<Command>, how: Consistency) -> Arc<Self> {
        Arc::new(Self {
            commands,
            how,
            progress: Mutex::default(),
        })
    }

    /// Without any, the task that took the job was dropped on the way.
    fn take_progress(&self) -> Progress {
        self.progress
            .lock()
            .take()
            .unwrap_or_else(|| self.fail(&UNKNOWN))
    }

    fn fail(&self, reply: &Reply) -> Progress {
        Progress {
            replies: vec![reply.clone(); self.commands.len()],
            is_slow: false,
        }
    }
}

/// Tells a waiting task that a slow script's task has ended, or was dropped.
struct Ends(Arc<(Signal, Mutex<Option<()>>)>);

impl Drop for Ends {
    fn drop(&mut self) {
        let (signal, ended) = &*self.0;
        *ended.lock() = Some(());
        signal.notify();
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Answers scripts, and transactions with scripts, in their order, until the backlog is full.
    pub(super) async fn execute_scripts(
        self: &Arc<Self>,
        commands: &[Command],
        how: Consistency,
        backlog: &mut Backlog,
    ) -> Vec<Reply> {
        // Most scripts run in database 0, and use the keys that they declare.
        let keys = commands.iter().flat_map(Command::keys);
        self.store.prefetch(keys.map(|key| (0, &key[..])));
        let mut replies = Vec::with_capacity(commands.len());
        while let [first, others @ ..] = &commands[replies.len()..]
            && !backlog.is_full()
        {
            let is_all = self.is_all() && how.w <= 1;
            let reach = match self.reach_of(first, is_all) {
                Ok(reach) => reach,
                Err(reply) => {
                    replies.push(reply);
                    continue;
                }
            };
            let alike = others
                .iter()
                .take_while(|other| is_all || self.reach_of(other, is_all) == Ok(reach));
            let job = Job::new(std::iter::once(first).chain(alike).cloned().collect(), how);
            let progress = self.run_in_turn(reach, job).await;
            progress.replies.iter().for_each(|reply| backlog.add(reply));
            replies.extend(progress.replies);
            if progress.is_slow {
                let slow = self.run_slow(reach, &commands[replies.len()], how).await;
                backlog.add(&slow);
                replies.push(slow);
            }
        }
        replies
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

    async fn run_in_turn(self: &Arc<Self>, reach: Reach, job: Arc<Job>) -> Progress {
        let mut jobs = vec![Arc::clone(&job)];
        let mut turn = None;
        if let Some(queue) = self.scripts.queue(reach) {
            queue.jobs.lock().append(&mut jobs);
            // Yields: the scripts that other tasks bring meanwhile share the entry.
            self.runtime.let_others_go().await;
            turn = Some(queue.turns.wait().await);
            if job.progress.lock().is_none() {
                jobs = std::mem::take(&mut queue.jobs.lock());
            }
        }
        if !jobs.is_empty() {
            Box::pin(self.run_jobs(reach, &jobs, false)).await;
        }
        drop(turn);
        job.take_progress()
    }

    async fn run_slow(
        self: &Arc<Self>,
        reach: Reach,
        command: &Command,
        how: Consistency,
    ) -> Reply {
        let Some(script) = command.first_script() else {
            return Box::pin(self.execute_atomic(command, how)).await;
        };
        let (job, end) = (Job::new(vec![command.clone()], how), Arc::default());
        let (this, jobs, ends) = (Arc::clone(self), [Arc::clone(&job)], Ends(Arc::clone(&end)));
        script.spawn(Box::pin(async move {
            this.run_jobs(reach, &jobs, true).await;
            drop(ends);
        }));
        let (signal, ended) = &*end;
        signal.wait(|| *ended.lock()).await;
        job.take_progress().replies.pop().unwrap_or(UNKNOWN)
    }
}
