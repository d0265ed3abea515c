//! A machine of a simulated cluster: a disk in memory and, while it runs, the same node as in a server.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

use super::TestRuntime;
use super::disk::paced;
use super::wire::{Gathered, Node, Said, Wire};
use trilith_cluster::ring::driver::{Driver, DriverOptions, Opened, Start};
use trilith_cluster::ring::meta::{Map, Proposal};
use trilith_cluster::ring::node::Packet;
use trilith_cluster::ring::placement::Table;
use trilith_cluster::ring::{NodeId, Quorum};
use trilith_store::random::Random;
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{FaultyStorage, Result, Runtime, Work};

/// Polls of a future that pends only to yield.
const POLLS_MOST: usize = 1_000;

/// See the module.
pub(super) struct Machine {
    /// From 1 on.
    pub(super) number: u32,
    /// Its node, running or not; none until a fresh disk has been opened.
    pub(super) id: Option<NodeId>,
    pub(super) disk: FaultyStorage,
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
    pub(super) start: Start,
}

/// The initial state of a cluster.
pub(super) struct Founding {
    pub(super) nodes: u32,
    pub(super) quorum: Quorum,
    /// Ranges that the ring is cut into.
    pub(super) arcs: u16,
}

/// An empty disk.
fn blank_disk() -> FaultyStorage {
    let disk = FaultyStorage::new();
    disk.keep_no_log();
    disk
}

fn address_of(number: u32) -> String {
    format!("node-{number}:6379")
}

fn nobody() -> Start {
    Start::Join {
        contacts: Vec::new(),
    }
}

impl Machine {
    /// A machine that has not been started.
    pub(super) fn new(number: u32, runtime: &TestRuntime, start: Start) -> Self {
        Self {
            number,
            id: None,
            disk: blank_disk(),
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
        }
    }

    /// Machines whose nodes have founded a cluster, and its map. `options` are those of every node, except for what
    /// differs from one to the next.
    pub(super) fn found(
        founding: &Founding,
        options: &DriverOptions,
        runtime: &TestRuntime,
        gathered: &Arc<Gathered>,
        random: &mut Random,
    ) -> Result<(Vec<Self>, Map)> {
        let mut machines = Vec::new();
        let mut opened = Vec::new();
        for number in 1..=founding.nodes {
            let mut machine = Self::new(number, runtime, nobody());
            let disk = machine.paced_disk(random.next());
            let opening = Opened::open(disk, machine.process.clone(), options.store.clone());
            let one = runtime.block_on(opening)?;
            machine.id = Some(one.id());
            opened.push(one);
            machines.push(machine);
        }
        let map = first_map(founding, &machines)?;
        for (place, one) in opened.into_iter().enumerate() {
            let machine = &mut machines[place];
            machine.start = Start::FoundTogether { map: map.clone() };
            let wire = Wire::new(gathered, place, machine.life);
            let options = machine.options(options, &wire);
            let node = runtime.block_on(Driver::start(one, Arc::new(wire), options))?;
            gathered.set_up(node.id(), true);
            machine.node = Some(node);
        }
        Ok((machines, map))
    }

    fn options(&self, common: &DriverOptions, wire: &Wire) -> DriverOptions {
        DriverOptions {
            address: address_of(self.number),
            start: self.start.clone(),
            observer: Some(Arc::new(wire.clone())),
            ..common.clone()
        }
    }

    fn paced_disk(&self, seed: u64) -> FaultyStorage {
        paced(&self.disk, &self.process, &self.slowness, seed)
    }

    /// Starts a process on the disk as it is. The outcome is reported on the wire.
    pub(super) fn boot(
        &mut self,
        options: &DriverOptions,
        runtime: &TestRuntime,
        gathered: &Arc<Gathered>,
        seed: u64,
    ) {
        self.life += 1;
        self.is_starting = true;
        self.process = runtime.process();
        self.process.skew_wall(self.skew_ms);
        let wire = Wire::new(gathered, self.number as usize - 1, self.life);
        let options = self.options(options, &wire);
        let disk = self.paced_disk(seed);
        let process = self.process.clone();
        self.process.spawn(Work::Ring, async move {
            let started = async {
                let opened = Opened::open(disk, process, options.store.clone()).await?;
                Driver::start(opened, Arc::new(wire.clone()), options).await
            };
            let started = started.await;
            wire.say(Said::Started(started));
        });
    }

    /// Passes packets to its node, in order; a paused one gets them when it resumes.
    pub(super) fn receive(&mut self, packets: Vec<Packet>) {
        if self.is_paused {
            return self.backlog.extend(packets);
        }
        if let Some(node) = self.node.clone() {
            self.process
                .spawn(Work::Ring, async move { node.receive(packets).await });
        }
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
        self.start = Start::Join { contacts };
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

/// A machine's state. The numbers never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum State {
    Dead = 0,
    Running = 1,
    Paused = 2,
    Starting = 3,
    Draining = 4,
    Gone = 5,
}

impl State {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Dead => "dead",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Starting => "starting",
            Self::Draining => "draining",
            Self::Gone => "gone",
        }
    }
}

fn first_map(founding: &Founding, machines: &[Machine]) -> Result<Map> {
    let zone = String::new;
    let mut nodes = machines
        .iter()
        .filter_map(|machine| Some((machine.id?, address_of(machine.number))));
    let (first, address) = nodes.next().unwrap_or_default();
    let mut map = Map::alone(first, address, zone(), founding.quorum);
    map.table = Table::with_ranges(first, founding.arcs)?;
    for (node, address) in nodes {
        // A node that joins for the first time is never refused.
        let _ = map.apply(&Proposal::join(node, address, zone()));
    }
    Ok(map)
}

/// Nodes that can be connected to, except for one machine's.
pub(super) fn contacts(machines: &[Machine], but: usize) -> Vec<NodeId> {
    let others = machines.iter().enumerate();
    let running = others.filter(|(place, machine)| *place != but && machine.node.is_some());
    running.filter_map(|(_, machine)| machine.id).collect()
}

/// The newest map that a running node knows.
pub(super) fn newest_map(machines: &[Machine]) -> Option<Map> {
    let running = machines.iter().filter_map(|machine| machine.node.as_ref());
    let views = running.map(|node| node.view());
    let newest = views.max_by_key(|view| view.map.as_ref().map_or(0, |map| map.version))?;
    newest.map.clone()
}

/// The output of a future that waits for no other task, polled without the cluster's scheduler so that observing
/// changes nothing.
pub(super) fn poll_now<F: Future>(work: F) -> Option<F::Output> {
    let mut work = pin!(work);
    let mut context = Context::from_waker(Waker::noop());
    (0..POLLS_MOST).find_map(|_| match work.as_mut().poll(&mut context) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    })
}
