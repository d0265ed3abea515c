//! Jobs: the commands of one client that need an overlay, and what they keep from one run to the next.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::build::Aborted;
use crate::ring::driver::Consistency;
use crate::ring::driver::keyspace::scan_cache::ScanCache;
use crate::ring::driver::remote::calls::{Returned, encode};
use crate::ring::driver::response::Abort;
use crate::ring::effect::Outcome;
use crate::ring::ids::{NodeId, RangeId, RequestId};
use crate::ring::node::Origin;
use trilith_redis::command::{BuiltValue, Command, Reply, SearchResult, SearchResults, Task};

/// The keys that scripts may touch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    /// Any: this node is the whole cluster.
    All,
    /// Those of a slot in this range.
    Range(RangeId),
    /// None: they declare no key in a cluster.
    #[default]
    Nothing,
}

/// Until when a job's effects may be appended.
#[derive(Clone, Copy, Debug)]
pub enum Deadline {
    /// A time by the monotonic clock.
    At(u64),
    /// That of this call. The job's client is connected to another node, which may postpone it.
    OfCall(RequestId),
}

impl Default for Deadline {
    fn default() -> Self {
        Self::At(u64::MAX)
    }
}

/// Commands of one client, in their order.
#[derive(Default)]
pub struct Job {
    pub reach: Reach,
    pub commands: Vec<Command>,
    pub how: Consistency,
    /// Whether it is one command that runs by itself, may take long, and may use the whole quota.
    pub is_slow: bool,
    /// Present if another node looks for the job's receipt in the log.
    pub origin: Option<Origin>,
    pub deadline: Deadline,
    pub slow: Mutex<SlowJob>,
    /// What it has found out while other writes continued, for the run that holds them back.
    pub scans: Mutex<ScanCache>,
    pub searches: Mutex<SearchResults>,
    pub ended: Mutex<Option<Result<Progress, Outcome>>>,
}

/// How far a job has come.
#[derive(Default)]
pub struct Progress {
    /// The replies to its first commands.
    pub replies: Vec<Reply>,
    /// Whether the next one has to run by itself.
    pub is_slow: bool,
    /// Whether any of them has written.
    pub has_written: bool,
}

/// What a slow job keeps from one run to the next.
#[derive(Default)]
pub struct SlowJob {
    /// That of its hold, from its first build on.
    pub owner: Option<u64>,
    /// All runs make the same random choices, so that they arrive at the same plans.
    pub seed: Option<u64>,
    pub built: Vec<BuiltValue>,
    pub unused: usize,
    pub aborted: u64,
    pub has_waited: bool,
    /// Why its last run has ended without an effect.
    pub need: Option<Need>,
}

pub enum Need {
    /// The release of this owner's hold.
    Release(u64),
    /// The result of this search.
    Search(Pin<Box<dyn Task<trilith_store::Result<SearchResult>>>>),
    /// A value, which the task builds from these keys.
    Build {
        owner: u64,
        sources: Vec<Bytes>,
        task: Pin<Box<dyn Task<Result<BuiltValue, Aborted>>>>,
    },
}

/// Jobs of one reach that run together on one overlay. A slow job is alone.
#[derive(Clone, Copy)]
pub struct JobBatch<'a>(pub &'a [Arc<Job>]);

impl Job {
    pub fn new(
        reach: Reach,
        commands: Vec<Command>,
        how: Consistency,
        is_slow: bool,
        deadline: Deadline,
    ) -> Self {
        Self {
            reach,
            commands,
            how,
            is_slow,
            deadline,
            ..Self::default()
        }
    }

    /// Whether its client is connected to another node.
    pub fn is_forwarded(&self) -> bool {
        matches!(self.deadline, Deadline::OfCall(_))
    }

    /// Without a result, the task that took the job was dropped on the way.
    pub fn take_result(&self) -> Result<Progress, Outcome> {
        self.ended.lock().take().unwrap_or(Err(Outcome::Unknown))
    }

    /// Ends it, unless it has ended already.
    pub fn fail(&self, abort: &Abort) {
        self.ended.lock().get_or_insert_with(|| match abort {
            Abort::Reply(reply) => Ok(Progress::repeat(reply.clone(), self.commands.len())),
            Abort::Outcome(outcome) => Err(outcome.clone()),
        });
    }

    /// Its result, for the node that has forwarded it.
    pub fn encode_result(&self, node: NodeId, progress: &Progress) -> Bytes {
        let answered = self.commands.iter().take(progress.replies.len());
        let scripts = answered.flat_map(Command::scripts);
        encode(&Returned::Ran {
            replies: &progress.replies,
            node,
            outputs: scripts.map(|script| script.output()).collect(),
            is_slow: progress.is_slow,
        })
    }

    pub fn has_ended(&self) -> bool {
        self.ended.lock().is_some()
    }
}

impl Progress {
    /// The same reply to so many commands.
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

    /// Its command, if that is slow and has no script: a large transaction, or one that scans.
    pub fn large_command(self) -> Option<&'a Command> {
        let first = self.commands().next();
        first.filter(|command| self.first().is_slow && command.first_script().is_none())
    }

    /// The highest of the jobs' consistencies.
    pub fn consistency(self) -> Consistency {
        let all = || self.0.iter().map(|job| job.how);
        Consistency {
            w: all().map(|how| how.w).max().unwrap_or(0),
            r: all().map(|how| how.r).max().unwrap_or(0),
            weak: all().all(|how| how.weak),
            ..Consistency::default()
        }
    }
}
