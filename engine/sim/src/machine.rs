//! A machine of a simulated cluster: a disk in memory and, while it runs, the same node as in a server.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

use super::TestRuntime;
use super::directory::Directory;
use super::disk::paced;
use super::named_enum::named_enum;
use super::wire::Node;
use trilith_cluster::ring::driver::StartMode;
use trilith_cluster::ring::health::Condition;
use trilith_cluster::ring::mux::Packet;
use trilith_cluster::ring::{NodeId, RangeId};
use trilith_redis::command::{Command, Reply};
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{FaultyStorage, MaybeSend, Runtime, Work};

/// Polls of a future that pends only to yield.
const MAX_POLLS: usize = 1_000;

/// See the module.
pub(super) struct Machine {
    /// From 1 on.
    pub(super) number: u32,
    /// Its node, running or not; none until a fresh disk has been opened.
    pub(super) id: Option<NodeId>,
    pub(super) disk: FaultyStorage,
    pub(super) directory: Directory,
    /// A factor on the delays of its disk.
    pub(super) slowness: Arc<AtomicU64>,
    pub(super) process: TestRuntime,
    /// Counts its processes.
    pub(super) life: u64,
    pub(super) node: Option<Node>,
    /// A process is being started.
    pub(super) is_starting: bool,
    pub(super) is_paused: bool,
    pub(super) is_draining: bool,
    /// It has left for good.
    pub(super) is_gone: bool,
    pub(super) skew_ms: i64,
    /// Packets for a paused process.
    pub(super) backlog: Vec<Packet>,
    /// How its node starts on a disk that belongs to no cluster.
    pub(super) start: StartMode,
    /// Whether such a node replaces the member that had its address.
    pub(super) replaces: bool,
}

/// An empty disk.
fn blank_disk() -> FaultyStorage {
    let disk = FaultyStorage::new();
    disk.keep_no_log();
    disk
}

impl Machine {
    /// A machine that has not been started.
    pub(super) fn new(number: u32, runtime: &TestRuntime, start: StartMode) -> Self {
        Self {
            number,
            id: None,
            disk: blank_disk(),
            directory: Directory::default(),
            slowness: Arc::new(AtomicU64::new(1)),
            process: runtime.process(),
            life: 0,
            node: None,
            is_starting: false,
            is_paused: false,
            is_draining: false,
            is_gone: false,
            skew_ms: 0,
            backlog: Vec::new(),
            start,
            replaces: false,
        }
    }

    pub(super) fn address(&self) -> String {
        format!("node-{}:6379", self.number)
    }

    /// Returns the disk with latencies drawn from `seed`, on the clock of the current process.
    pub(super) fn paced_disk(&self, seed: u64) -> FaultyStorage {
        paced(&self.disk, &self.process, &self.slowness, seed)
    }

    /// Runs a task in the machine's process. Does nothing if no node is running.
    pub(super) fn spawn<F>(&self, task: impl FnOnce(Node) -> F)
    where
        F: Future<Output = ()> + MaybeSend + 'static,
    {
        if let Some(node) = self.node.clone() {
            self.process.spawn(Work::Ring, task(node));
        }
    }

    /// Whether the node is running and accepts new client connections.
    pub(super) fn accepts_clients(&self) -> bool {
        self.node.is_some() && !self.is_draining
    }

    /// The condition that the node last reported, if it is running.
    pub(super) fn condition(&self) -> Option<Condition> {
        let view = self.node.as_ref()?.view();
        view.conditions.get(&view.me).copied()
    }

    /// Whether a readiness probe would succeed.
    pub(super) fn is_ready(&self) -> bool {
        !self.is_paused && self.condition() == Some(Condition::Ready)
    }

    /// Whether the node is running and has a replica of the range.
    pub(super) fn has_replica(&self, range: RangeId) -> bool {
        let node = self.node.as_ref();
        node.is_some_and(|node| node.inspect(range, |_| ()).is_some())
    }

    /// Reads the applied state directly, without replication and without affecting the run.
    pub(super) fn read(&self, command: &Command) -> Option<Reply> {
        poll_now(self.node.as_ref()?.store().read(command, 0))?.ok()
    }

    /// Passes packets to its node, in order; a paused one gets them when it resumes.
    pub(super) fn receive(&mut self, packets: Vec<Packet>) {
        if self.is_paused {
            return self.backlog.extend(packets);
        }
        self.spawn(|node| async move { node.receive(packets).await });
    }

    /// Stops running the process's tasks.
    pub(super) fn pause(&mut self) {
        self.is_paused = true;
        self.process.pause();
    }

    /// Runs them again.
    pub(super) fn resume(&mut self) {
        self.is_paused = false;
        self.process.resume();
        let backlog = std::mem::take(&mut self.backlog);
        self.receive(backlog);
    }

    /// Runs its background work again.
    pub(super) fn unstarve(&self) {
        self.process.unstarve(Work::Flush);
        self.process.unstarve(Work::Compaction);
    }

    /// Moves the wall clock.
    pub(super) fn skew(&mut self, by_ms: i64) {
        self.skew_ms += by_ms;
        self.process.skew_wall(by_ms);
    }

    /// Ends the process, and leaves on the disk what survives such an end.
    pub(super) fn crash(&mut self, mode: CrashMode) {
        self.life += 1;
        self.disk.crash();
        self.process.resume();
        self.end_tasks();
        self.disk = self.disk.restart(mode);
        self.disk.keep_no_log();
        self.is_paused = false;
        self.is_starting = false;
        self.backlog.clear();
    }

    /// Drops the node's tasks and the node, which hold each other.
    pub(super) fn end_tasks(&mut self) {
        self.process.kill();
        self.node = None;
        // Dropping them may have spawned new tasks.
        self.process.kill();
    }

    /// Replaces its disk by an empty one, on which a new node joins the cluster of `contacts`. Returns the old node's
    /// id.
    pub(super) fn wipe(&mut self, contacts: Vec<NodeId>) -> Option<NodeId> {
        self.disk = blank_disk();
        self.slowness.store(1, Relaxed);
        self.start = StartMode::Join { contacts };
        self.is_draining = false;
        self.id.take()
    }

    /// Its present state.
    pub(super) fn state(&self) -> State {
        match self {
            Self { is_gone: true, .. } => State::Gone,
            Self {
                is_starting: true, ..
            } => State::Starting,
            Self { node: None, .. } => State::Dead,
            Self {
                is_paused: true, ..
            } => State::Paused,
            Self {
                is_draining: true, ..
            } => State::Draining,
            _ => State::Running,
        }
    }
}

named_enum! {
    /// A machine's state. The numbers never change.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    #[repr(u8)]
    pub(super) enum State {
        Dead = 0 => "dead",
        Running = 1 => "running",
        Paused = 2 => "paused",
        Starting = 3 => "starting",
        Draining = 4 => "draining",
        Gone = 5 => "gone",
    }
}

/// The output of a future that waits for no other task, polled without the cluster's scheduler so that observing
/// changes nothing.
pub(super) fn poll_now<F: Future>(work: F) -> Option<F::Output> {
    let mut work = pin!(work);
    let mut context = Context::from_waker(Waker::noop());
    (0..MAX_POLLS).find_map(|_| match work.as_mut().poll(&mut context) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    })
}
