//! Jobs: the commands of one client that run on an overlay (a private write buffer), and their state across runs.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use parking_lot::Mutex;

use super::build::BuildError;
use crate::ring::driver::Consistency;
use crate::ring::driver::keyspace::scan_cache::ScanCache;
use crate::ring::driver::remote::calls::{JobResult, encode};
use crate::ring::driver::response::{Failure, JobError};
use crate::ring::effect::Outcome;
use crate::ring::ids::{NodeId, RangeId, RequestId};
use crate::ring::mux::CallOrigin;
use trilith_redis::command::{BuiltValue, Command, Reply, SearchResult, SearchResults, Task};

/// The keys that a job may access.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyScope {
    /// Any key: this node is the whole cluster.
    All,
    /// The keys of one slot in the given range.
    Range(RangeId),
    /// No key: the script declares none, in cluster mode.
    #[default]
    NoKeys,
}

/// The deadline for appending a job's writes to the log.
#[derive(Clone, Copy, Debug)]
pub enum Deadline {
    /// A time on the monotonic clock, in milliseconds.
    At(u64),
    /// The deadline of a forwarded request, which the client's node may extend.
    Forwarded(RequestId),
}

impl Default for Deadline {
    fn default() -> Self {
        Self::At(u64::MAX)
    }
}

/// Consecutive commands of one client that run on an overlay (a private write buffer).
#[derive(Default)]
pub struct Job {
    pub scope: KeyScope,
    pub commands: Vec<Command>,
    pub consistency: Consistency,
    /// Whether the job is a single command that runs separately, may take long, and may use the whole memory quota.
    pub is_slow: bool,
    /// The forwarding node, if that node will look for the job's result in the log should the leader fail.
    pub origin: Option<CallOrigin>,
    pub deadline: Deadline,
    pub slow: Mutex<SlowJobState>,
    /// Scan results gathered concurrently with other writes, for reuse by the run during which those writes are paused.
    pub scans: Mutex<ScanCache>,
    pub searches: Mutex<SearchResults>,
    pub result: Mutex<Option<Result<Progress, Outcome>>>,
    /// The task that waits for another task to run the job.
    pub waker: Mutex<Option<Waker>>,
}

/// The result of running a prefix of a job's commands.
#[derive(Default)]
pub struct Progress {
    /// The replies to the commands that have run.
    pub replies: Vec<Reply>,
    /// Whether the next command must be rerun as a job of its own, for example because it is too slow for a batch.
    pub is_slow: bool,
    /// Whether any of the commands wrote.
    pub has_written: bool,
    /// The number of commands before the first one that wrote nothing.
    pub leading_writes: usize,
}

/// The state that a long-running job keeps across reruns.
#[derive(Default)]
pub struct SlowJobState {
    /// The owner ID of the job's lock on its source keys, assigned when it first builds a large value.
    pub owner: Option<u64>,
    /// The random seed, shared by all runs so that they compute the same plans for large values.
    pub seed: Option<u64>,
    pub built: Vec<BuiltValue>,
    pub unused_builds: usize,
    pub aborted_builds: u64,
    pub has_waited_for_key_lock: bool,
    /// The dependency that stopped the last run, which had no effect.
    pub dependency: Option<Dependency>,
}

pub enum Dependency {
    /// The release of this owner's key lock.
    KeyLockRelease(u64),
    /// The result of a search for the fields without a TTL in a mostly expired hash.
    Search(Pin<Box<dyn Task<trilith_store::Result<SearchResult>>>>),
    /// A large value, which `task` builds from the keys in `sources`.
    Build {
        owner: u64,
        sources: Vec<Bytes>,
        task: Pin<Box<dyn Task<Result<BuiltValue, BuildError>>>>,
    },
}

/// Jobs with the same key scope that run together on one overlay. A slow job has a batch of its own.
#[derive(Clone, Copy)]
pub struct JobBatch<'a>(pub &'a [Arc<Job>]);

impl Job {
    pub fn new(
        scope: KeyScope,
        commands: Vec<Command>,
        consistency: Consistency,
        is_slow: bool,
        deadline: Deadline,
    ) -> Self {
        Self {
            scope,
            commands,
            consistency,
            is_slow,
            deadline,
            ..Self::default()
        }
    }

    /// Whether the job's client is connected to another node.
    pub fn is_forwarded(&self) -> bool {
        matches!(self.deadline, Deadline::Forwarded(_))
    }

    /// Takes the job's result. The outcome is unknown if the task that ran the job was dropped before it stored one.
    pub fn take_result(&self) -> Result<Progress, Outcome> {
        // The job must stay finished: a task that has failed it may still be running its batch.
        let result = self.result.lock().replace(Err(Outcome::Unknown));
        result.unwrap_or(Err(Outcome::Unknown))
    }

    /// Fails the job, unless it already has a result.
    pub fn fail(&self, error: &JobError) {
        self.result.lock().get_or_insert_with(|| match error {
            JobError::Reply(reply) => {
                // The error concerns the batch's writes, so a coalesced read gets a run of its own.
                let is_shared = !self.is_slow && self.scope != KeyScope::All;
                let read = self
                    .commands
                    .iter()
                    .position(is_plain_read)
                    .filter(|_| is_shared);
                Ok(Progress {
                    is_slow: read.is_some(),
                    ..Progress::repeat(reply.clone(), read.unwrap_or(self.commands.len()))
                })
            }
            JobError::Outcome(outcome) => Err(outcome.clone()),
        });
    }

    /// Rejects the job's first `count` commands, and gives the next one a run of its own, unless the job has a result.
    pub fn reject_prefix(&self, count: usize, rejection: &Reply) {
        self.result.lock().get_or_insert(Ok(Progress {
            is_slow: true,
            ..Progress::repeat(rejection.clone(), count)
        }));
    }

    /// Encodes the job's result for the node that forwarded it.
    pub fn encode_result(&self, node: NodeId, progress: &Progress) -> Bytes {
        let completed = self.commands.iter().take(progress.replies.len());
        let scripts = completed.flat_map(Command::scripts);
        encode(&JobResult::Executed {
            replies: &progress.replies,
            node,
            outputs: scripts.map(|script| script.output()).collect(),
            is_slow: progress.is_slow,
        })
    }

    /// Encodes the job's result for its receipt. Plain reads fail there, because their replies would only bloat the log: the
    /// forwarding node needs the receipt of such a job only if the leader fails before it responds.
    pub fn encode_receipt(&self, node: NodeId, progress: &Progress) -> Bytes {
        if !self.commands.iter().any(is_plain_read) {
            return self.encode_result(node, progress);
        }
        let logged = |(command, reply): (&Command, &Reply)| match is_plain_read(command) {
            true => Failure::ReadOvertakenByWrite.into(),
            false => reply.clone(),
        };
        let replies = self
            .commands
            .iter()
            .zip(&progress.replies)
            .map(logged)
            .collect();
        self.encode_result(
            node,
            &Progress {
                replies,
                ..*progress
            },
        )
    }

    pub fn is_finished(&self) -> bool {
        self.result.lock().is_some()
    }

    /// Checks for the job's result. The task that stores it must then call [`Self::wake`].
    pub fn poll_finished(&self, context: &Context<'_>) -> Poll<()> {
        let mut waker = self.waker.lock();
        if self.is_finished() {
            return Poll::Ready(());
        }
        *waker = Some(context.waker().clone());
        Poll::Pending
    }

    pub fn wake(&self) {
        if let Some(waker) = self.waker.lock().take() {
            waker.wake();
        }
    }
}

/// Whether a command is a read that needs no overlay, and so is in a job only if it was coalesced with it.
pub fn is_plain_read(command: &Command) -> bool {
    !command.is_write() && !command.has_watches()
}

impl Progress {
    /// The index of the first command that has run and wrote nothing.
    pub fn first_read(&self) -> Option<usize> {
        (self.leading_writes < self.replies.len()).then_some(self.leading_writes)
    }

    /// Returns progress in which `count` commands all get the same reply.
    pub fn repeat(reply: Reply, count: usize) -> Self {
        Self {
            replies: vec![reply; count],
            ..Self::default()
        }
    }
}

impl<'a> JobBatch<'a> {
    pub fn first(self) -> &'a Job {
        &self.0[0]
    }

    pub fn commands(self) -> impl Iterator<Item = &'a Command> {
        self.0.iter().flat_map(|job| &job.commands)
    }

    /// The batch's command, if it is slow and has no script, such as a large transaction or one that scans.
    pub fn large_command(self) -> Option<&'a Command> {
        let first = self.commands().next();
        first.filter(|command| self.first().is_slow && command.first_script().is_none())
    }

    /// Whether any command has watches, or is a write other than a script. A script that writes nothing counts as a read.
    pub fn has_writes_or_watches(self) -> bool {
        let is_write = |command: &Command| command.is_write() && command.first_script().is_none();
        (self.commands()).any(|command| is_write(command) || command.has_watches())
    }

    /// The strictest consistency among the jobs.
    pub fn consistency(self) -> Consistency {
        let levels = || self.0.iter().map(|job| job.consistency);
        Consistency {
            w: levels().map(|level| level.w).max().unwrap_or(0),
            r: levels().map(|level| level.r).max().unwrap_or(0),
            weak: levels().all(|level| level.weak),
            ..Consistency::default()
        }
    }
}
