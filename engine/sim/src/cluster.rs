//! The simulated cluster that both [`Simulation`](super::Simulation) and [`Ring`](super::live::Ring) run: machines,
//! network, virtual time and the event loop.
//!
//! This module never decides which faults occur or what clients send. That is left to its [`Controller`].

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::TestRuntime;
use super::digest::Digest;
use super::invariants::Invariants;
use super::machine::Machine;
use super::network::Network;
use super::output::{Node, Output, Outputs, SimTransport};
use super::proposals::Proposals;
use trilith_cluster::ring::driver::{
    Driver, DriverOptions, HealthOptions, OpenedStore, StartMode, Transport,
};
use trilith_cluster::ring::lineage::Lineage;
use trilith_cluster::ring::meta::{ClusterMap, Proposal};
use trilith_cluster::ring::placement::Table;
#[cfg(not(target_os = "unknown"))]
use trilith_cluster::ring::replica::{InvariantChecks, Violations};
use trilith_cluster::ring::{NodeId, Quorum};
use trilith_redis::Mode;
use trilith_store::random::Random;
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{FaultyStorage, MaybeSend, Result, Runtime, Work};

/// Owns a [`Cluster`], and handles its scheduled events and the output of its nodes.
pub(super) trait Controller: Sized {
    type Event;

    /// Event times are rounded up to a multiple of this.
    const TICK_US: u64;
    /// Whether nodes also report what each replica logs and applies.
    const OBSERVES_REPLICAS: bool;
    /// Whether machines keep [`NodeFiles`](super::directory::NodeFiles).
    const KEEPS_DIRECTORIES: bool;

    fn cluster(&mut self) -> &mut Cluster<Self>;

    fn handle_event(&mut self, event: Self::Event);

    fn handle_output(&mut self, index: usize, output: Output);

    /// Runs all events up to the given time. Splitting a call into several does not change the run.
    fn run_until(&mut self, until_us: u64) {
        self.run_until_idle();
        while let Some(at_us) = self.cluster().next_event_us().filter(|&at| at <= until_us) {
            self.cluster().advance_to(at_us);
            while let Some(event) = self.cluster().pop_due_event() {
                self.handle_event(event);
            }
            self.run_until_idle();
        }
        if until_us > self.cluster().now_us {
            self.cluster().advance_to(until_us);
        }
    }

    /// Runs the nodes and handles their output until nothing is left to do at the current time.
    fn run_until_idle(&mut self) {
        loop {
            self.cluster().runtime.run_until_idle();
            #[cfg(not(target_os = "unknown"))]
            for violation in self.cluster().broken_invariants.take() {
                self.cluster().invariants.add_violation(violation);
            }
            let outputs = self.cluster().outputs.take();
            if outputs.is_empty() {
                return;
            }
            for (index, incarnation, output) in outputs {
                // Ignore the output of a process that has been killed since.
                if self.cluster().machines[index].incarnation != incarnation {
                    continue;
                }
                if let Output::Started(result) = &output {
                    self.cluster().finish_boot(index, result);
                }
                self.handle_output(index, output);
            }
        }
    }
}

/// Simulated machines and their network, with virtual time and the event queue.
pub(super) struct Cluster<C: Controller> {
    pub(super) machines: Vec<Machine>,
    pub(super) network: Network,
    pub(super) now_us: u64,
    pub(super) random: Random,
    pub(super) digest: Digest,
    pub(super) invariants: Invariants,
    pub(super) proposals: Proposals,
    /// Violations found by the replicas' internal checks, which are disabled in browsers.
    #[cfg(not(target_os = "unknown"))]
    broken_invariants: Violations,
    runtime: TestRuntime,
    /// The options that all nodes have in common.
    options: DriverOptions,
    outputs: Arc<Outputs>,
    /// Sorted by time. Events with the same time stay in the order in which they were scheduled.
    queue: VecDeque<(u64, C::Event)>,
}

impl<C: Controller> Cluster<C> {
    /// Creates a cluster without machines; see [`bootstrap`](Self::bootstrap).
    pub(super) fn new(seed: u64, options: DriverOptions, invariants: Invariants) -> Self {
        let mut random = Random::new(seed);
        Self {
            runtime: TestRuntime::new(random.next()),
            network: Network::new(random.fork()),
            random,
            options,
            invariants,
            machines: Vec::new(),
            now_us: 0,
            digest: Digest::default(),
            proposals: Proposals::default(),
            #[cfg(not(target_os = "unknown"))]
            broken_invariants: Violations::default(),
            outputs: Arc::new(Outputs::new(C::OBSERVES_REPLICAS)),
            queue: VecDeque::new(),
        }
    }

    /// Starts the initial nodes with a common cluster map, and returns that map.
    pub(super) fn bootstrap(
        &mut self,
        nodes: u32,
        quorum: Quorum,
        ranges: u16,
    ) -> Result<ClusterMap> {
        let mut stores = Vec::new();
        for number in 1..=nodes {
            let mut machine = Machine::new(number, &self.runtime, self.options.start.clone());
            let disk = machine.disk_with_latency(self.random.next());
            let open = OpenedStore::open(disk, machine.process.clone(), self.options.store.clone());
            let store = self.runtime.block_on(open)?;
            machine.id = Some(store.id());
            stores.push(store);
            self.machines.push(machine);
        }
        let map = initial_map(&self.machines, quorum, ranges)?.with_mode(self.mode());
        for (index, store) in stores.into_iter().enumerate() {
            self.machines[index].start_mode = StartMode::BootstrapWithPeers { map: map.clone() };
            let (wire, options) = (Arc::new(self.transport(index)), self.node_options(index));
            let start = start_opened(store, wire, options, self.lineage(index));
            let result = self.runtime.block_on(start);
            self.finish_boot(index, &result);
            result?;
        }
        self.now_us = self.runtime.monotonic().as_micros() as u64 + 1;
        Ok(map)
    }

    pub(super) fn mode(&self) -> Mode {
        self.options.mode
    }

    fn transport(&self, index: usize) -> SimTransport {
        SimTransport::new(&self.outputs, index, self.machines[index].incarnation)
    }

    /// Creates a process that belongs to no machine.
    pub(super) fn new_process(&self) -> TestRuntime {
        self.runtime.new_process()
    }

    fn lineage(&self, index: usize) -> Option<Arc<Mutex<Lineage>>> {
        C::KEEPS_DIRECTORIES.then(|| Arc::clone(&self.machines[index].directory.lineage))
    }

    pub(super) fn node_options(&self, index: usize) -> DriverOptions {
        DriverOptions {
            health: HealthOptions {
                replaces_predecessor: self.machines[index].replaces_predecessor,
                last_seen_runs: self.machines[index].directory.last_seen.clone(),
                ..self.options.health.clone()
            },
            address: self.machines[index].address(),
            start: self.machines[index].start_mode.clone(),
            observer: Some(Arc::new(self.transport(index))),
            #[cfg(not(target_os = "unknown"))]
            ring: trilith_cluster::ring::replica::Options {
                checks: InvariantChecks::Report(self.broken_invariants.clone()),
                ..self.options.ring.clone()
            },
            ..self.options.clone()
        }
    }

    /// Adds a machine whose node joins the cluster. Returns its index.
    pub(super) fn add_machine(&mut self) -> usize {
        let index = self.machines.len();
        let start = self.options.start.clone();
        let machine = Machine::new(index as u32 + 1, &self.runtime, start);
        self.machines.push(machine);
        self.boot(index);
        index
    }

    /// Starts a process on a machine that has none. The result is reported as [`Output::Started`].
    pub(super) fn boot(&mut self, index: usize) {
        let contacts = self.contacts(index);
        let machine = &mut self.machines[index];
        // Refresh the seed nodes to join through, because those from the first start may no longer exist.
        if matches!(machine.start_mode, StartMode::Join { .. }) && !contacts.is_empty() {
            machine.start_mode = StartMode::Join { contacts };
        }
        machine.incarnation += 1;
        machine.is_starting = true;
        machine.process = self.runtime.new_process();
        machine.process.step_wall_clock(machine.skew_ms);
        let disk = machine.disk_with_latency(self.random.next());
        let process = machine.process.clone();
        let (wire, options) = (self.transport(index), self.node_options(index));
        let lineage = self.lineage(index);
        self.machines[index].process.spawn(Work::Ring, async move {
            let start = start(disk, process, Arc::new(wire.clone()), options, lineage);
            wire.emit(Output::Started(start.await));
        });
    }

    fn finish_boot(&mut self, index: usize, result: &Result<Node>) {
        let machine = &mut self.machines[index];
        machine.is_starting = false;
        if let Ok(node) = result {
            self.outputs.set_listening(node.id(), true);
            // Vary the apply batch size between replicas. Their state must still be identical, which scrubs verify.
            let entries = [1, 2, 5, 256][(index + machine.incarnation as usize) % 4];
            node.store().ranges().set_max_apply_batch_entries(entries);
            if let Some(map) = (machine.directory.map.as_ref()).filter(|_| C::KEEPS_DIRECTORIES) {
                node.restore_map(map);
            }
            (machine.id, machine.node) = (Some(node.id()), Some(node.clone()));
        }
    }

    /// Kills a machine's process. From now on, its node refuses connections.
    pub(super) fn crash(&mut self, index: usize, mode: CrashMode) {
        let machine = &mut self.machines[index];
        if let Some(node) = machine.id {
            self.outputs.set_listening(node, false);
        }
        if C::KEEPS_DIRECTORIES {
            // A server persists each cluster map before using it.
            if let Some(node) = &machine.node
                && let Some(map) = node.view().map.clone()
            {
                machine.directory.map = Some(map);
            }
            if mode.loses_power() {
                machine.directory.lose_power();
            }
        }
        machine.crash(mode);
    }

    /// Sets whether a machine's transport reports a connection to another machine.
    pub(super) fn set_connected(&self, index: usize, peer: usize, is_connected: bool) {
        if let Some(node) = self.machines[peer].id {
            self.outputs.set_connected(index, node, is_connected);
        }
    }

    /// Runs a task on a machine's node, and passes its result to [`Controller::handle_output`].
    pub(super) fn call<F>(&self, index: usize, task: impl FnOnce(Node) -> F)
    where
        F: Future<Output = Output> + MaybeSend + 'static,
    {
        let wire = self.transport(index);
        self.machines[index].spawn(|node| {
            let task = task(node);
            async move { wire.emit(task.await) }
        });
    }

    /// Returns the running nodes.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.machines.iter().flat_map(|machine| &machine.node)
    }

    /// Returns the ids of the nodes whose disks exist, running or not.
    pub(super) fn node_ids(&self) -> impl Iterator<Item = NodeId> {
        self.machines.iter().filter_map(|machine| machine.id)
    }

    /// Returns the index of a node's machine, or `None` if the node's disk is lost.
    pub(super) fn index_of(&self, node: NodeId) -> Option<usize> {
        let has_node = |machine: &Machine| machine.id == Some(node);
        self.machines.iter().position(has_node)
    }

    /// Returns the indexes of the machines that satisfy a condition.
    pub(super) fn indexes(&self, condition: fn(&Machine) -> bool) -> Vec<usize> {
        let matches = |&index: &usize| condition(&self.machines[index]);
        (0..self.machines.len()).filter(matches).collect()
    }

    /// Returns the nodes through which a new node on the given machine can join.
    pub(super) fn contacts(&self, index: usize) -> Vec<NodeId> {
        let own_id = self.machines.get(index).and_then(|machine| machine.id);
        let running = self.nodes().map(Node::id);
        running.filter(|&node| Some(node) != own_id).collect()
    }

    /// Returns the newest cluster map of any running node.
    pub(super) fn newest_map(&self) -> Option<ClusterMap> {
        let views = self.nodes().map(Node::view);
        let newest = views.max_by_key(|view| view.map.as_ref().map_or(0, |map| map.version))?;
        newest.map.clone()
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.now_us / 1000
    }

    pub(super) fn schedule_after(&mut self, delay_us: u64, event: C::Event) {
        self.schedule_at(self.now_us + delay_us, event);
    }

    pub(super) fn schedule_at(&mut self, at_us: u64, event: C::Event) {
        let at_us = at_us.max(self.now_us + 1).next_multiple_of(C::TICK_US);
        let position = self.queue.partition_point(|queued| queued.0 <= at_us);
        self.queue.insert(position, (at_us, event));
    }

    /// Returns the time of the next scheduled event or node timer.
    pub(super) fn next_event_us(&self) -> Option<u64> {
        let round_up =
            |due: Duration| (due.as_nanos().div_ceil(1_000) as u64).next_multiple_of(C::TICK_US);
        let timer_us = self.runtime.next_timer().map(round_up);
        let queued_us = self.queue.front().map(|queued| queued.0);
        queued_us.into_iter().chain(timer_us).min()
    }

    fn pop_due_event(&mut self) -> Option<C::Event> {
        let due = self.queue.pop_front_if(|queued| queued.0 <= self.now_us);
        due.map(|(_, event)| event)
    }

    /// Advances virtual time, running the nodes' timers on the way.
    fn advance_to(&mut self, at_us: u64) {
        let delta = Duration::from_micros(at_us).saturating_sub(self.runtime.monotonic());
        self.runtime.advance(delta);
        self.now_us = self.now_us.max(at_us);
        self.invariants.set_now(self.now_ms());
    }
}

/// Breaks the reference cycles between the nodes and their tasks.
impl<C: Controller> Drop for Cluster<C> {
    fn drop(&mut self) {
        self.runtime.kill_all();
        self.machines.iter_mut().for_each(Machine::end_tasks);
    }
}

/// Starts a node on a disk, and records the start in the directory's lineage (its history of starts), if there is one.
pub(super) async fn start(
    disk: FaultyStorage,
    process: TestRuntime,
    transport: Arc<dyn Transport>,
    options: DriverOptions,
    lineage: Option<Arc<Mutex<Lineage>>>,
) -> Result<Node> {
    let store = OpenedStore::open(disk, process, options.store.clone()).await?;
    start_opened(store, transport, options, lineage).await
}

fn start_opened(
    store: OpenedStore<FaultyStorage, TestRuntime>,
    transport: Arc<dyn Transport>,
    mut options: DriverOptions,
    lineage: Option<Arc<Mutex<Lineage>>>,
) -> impl Future<Output = Result<Node>> {
    if let Some(lineage) = lineage {
        let mut lineage = lineage.lock();
        store.record_start(&mut lineage);
        options.health.lineage = lineage.clone();
    }
    Driver::start(store, transport, options)
}

fn initial_map(machines: &[Machine], quorum: Quorum, ranges: u16) -> Result<ClusterMap> {
    let member = |machine: &Machine| Some((machine.id?, machine.address()));
    let mut nodes = machines.iter().filter_map(member);
    let (first, address) = nodes.next().unwrap_or_default();
    let mut map = ClusterMap::single_node(first, address, String::new(), quorum);
    map.table = Table::with_ranges(first, ranges)?;
    for (node, address) in nodes {
        // A node that joins for the first time is never rejected.
        let _ = map.apply(&Proposal::join(node, address, String::new()));
    }
    Ok(map)
}

/// Whether a quorum guarantees that no acknowledged write is lost and no read is stale.
pub(super) fn is_strong(quorum: Quorum) -> bool {
    quorum.reads_are_strong() && quorum.writes_survive_failover()
}
