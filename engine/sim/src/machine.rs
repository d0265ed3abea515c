//! A machine of a simulated cluster: an in-memory disk and, while it runs, the same node as in a server.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

use super::TestRuntime;
use super::directory::NodeFiles;
use super::disk::with_latency;
use super::named_enum::named_enum;
use super::output::Node;
use trilith_cluster::ring::driver::StartMode;
use trilith_cluster::ring::health::Condition;
use trilith_cluster::ring::mux::Packet;
use trilith_cluster::ring::{NodeId, RangeId};
use trilith_redis::command::{Command, Reply};
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{FaultyStorage, MaybeSend, Runtime, Work};

/// The poll limit of [`poll_now`], whose future is pending only when it yields.
const MAX_POLLS: usize = 1_000;

/// A simulated host, whose disk and clock offset outlive its processes.
pub(super) struct Machine {
    /// Starts at 1.
    pub(super) number: u32,
    /// The id of the node, whether or not it is running. `None` until a new disk has been opened.
    pub(super) id: Option<NodeId>,
    pub(super) disk: FaultyStorage,
    pub(super) directory: NodeFiles,
    /// A multiplier for the disk's latencies.
    pub(super) latency_factor: Arc<AtomicU64>,
    pub(super) process: TestRuntime,
    /// Incremented at each start and crash, to distinguish the machine's processes.
    pub(super) incarnation: u64,
    pub(super) node: Option<Node>,
    pub(super) is_starting: bool,
    pub(super) is_paused: bool,
    pub(super) is_draining: bool,
    /// Whether the machine has left the cluster permanently.
    pub(super) is_removed: bool,
    pub(super) skew_ms: i64,
    /// Packets queued while the process is paused.
    pub(super) backlog: Vec<Packet>,
    /// The start mode for a disk that belongs to no cluster.
    pub(super) start_mode: StartMode,
    /// Whether a node on an empty disk replaces the member that had its address.
    pub(super) replaces_predecessor: bool,
}

fn blank_disk() -> FaultyStorage {
    let disk = FaultyStorage::new();
    disk.disable_log();
    disk
}

impl Machine {
    pub(super) fn new(number: u32, runtime: &TestRuntime, start_mode: StartMode) -> Self {
        Self {
            number,
            id: None,
            disk: blank_disk(),
            directory: NodeFiles::default(),
            latency_factor: Arc::new(AtomicU64::new(1)),
            process: runtime.new_process(),
            incarnation: 0,
            node: None,
            is_starting: false,
            is_paused: false,
            is_draining: false,
            is_removed: false,
            skew_ms: 0,
            backlog: Vec::new(),
            start_mode,
            replaces_predecessor: false,
        }
    }

    pub(super) fn address(&self) -> String {
        format!("node-{}:6379", self.number)
    }

    /// Returns the disk with latencies drawn from `seed`, on the clock of the current process.
    pub(super) fn disk_with_latency(&self, seed: u64) -> FaultyStorage {
        with_latency(&self.disk, &self.process, &self.latency_factor, seed)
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

    /// Delivers packets to the node, in order. A paused node receives them when it resumes.
    pub(super) fn receive(&mut self, packets: Vec<Packet>) {
        if self.is_paused {
            return self.backlog.extend(packets);
        }
        self.spawn(|node| async move { node.receive(packets).await });
    }

    pub(super) fn pause(&mut self) {
        self.is_paused = true;
        self.process.pause();
    }

    pub(super) fn resume(&mut self) {
        self.is_paused = false;
        self.process.resume();
        let backlog = std::mem::take(&mut self.backlog);
        self.receive(backlog);
    }

    /// Resumes flushes and compactions after they were starved.
    pub(super) fn unstarve(&self) {
        self.process.unstarve(Work::Flush);
        self.process.unstarve(Work::Compaction);
    }

    pub(super) fn skew(&mut self, by_ms: i64) {
        self.skew_ms += by_ms;
        self.process.step_wall_clock(by_ms);
    }

    /// Kills the process. The disk keeps only the data that survives a crash of the given mode.
    pub(super) fn crash(&mut self, mode: CrashMode) {
        self.incarnation += 1;
        self.disk.crash();
        self.process.resume();
        self.end_tasks();
        self.disk = self.disk.restart(mode);
        self.disk.disable_log();
        self.is_paused = false;
        self.is_starting = false;
        self.backlog.clear();
    }

    /// Drops the node and its tasks, which reference each other.
    pub(super) fn end_tasks(&mut self) {
        self.process.kill();
        self.node = None;
        // Dropping them may have spawned new tasks.
        self.process.kill();
    }

    /// Replaces the disk with an empty one, on which a new node will join through `contacts`. Returns the old node's id.
    pub(super) fn wipe(&mut self, contacts: Vec<NodeId>) -> Option<NodeId> {
        self.disk = blank_disk();
        self.latency_factor.store(1, Relaxed);
        self.start_mode = StartMode::Join { contacts };
        self.is_draining = false;
        self.id.take()
    }

    pub(super) fn state(&self) -> State {
        match self.node {
            _ if self.is_removed => State::Removed,
            _ if self.is_starting => State::Starting,
            None => State::Dead,
            Some(_) if self.is_paused => State::Paused,
            Some(_) if self.is_draining => State::Draining,
            Some(_) => State::Running,
        }
    }
}

named_enum! {
    /// A machine's state. The numeric codes are stable.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    #[repr(u8)]
    pub(super) enum State {
        Dead = 0 => "dead",
        Running = 1 => "running",
        Paused = 2 => "paused",
        Starting = 3 => "starting",
        Draining = 4 => "draining",
        Removed = 5 => "gone",
    }
}

/// Runs a future that depends on no other task, bypassing the cluster's scheduler so that the run is unaffected.
pub(super) fn poll_now<F: Future>(future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    (0..MAX_POLLS).find_map(|_| match future.as_mut().poll(&mut context) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    })
}
