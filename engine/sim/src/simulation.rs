//! A cluster under faults, from bootstrap until it has recovered.

use std::time::Duration;

use super::apps::Apps;
use super::clients::{ClientEvent, Clients};
use super::clock_steps::ClockSteps;
use super::cluster::{Cluster, Controller};
use super::faults::Fault;
use super::growth::Growth;
use super::health::{DIAL_INTERVAL_US, Health};
use super::inject::Undo;
use super::invariants::Invariants;
use super::network::Arrival;
use super::operator::Operator;
use super::output::Output;
use super::report::Report;
use super::setup::{Scenario, Setup};
use super::transactions::Transactions;
use trilith_cluster::ring::driver::{DriverOptions, HealthOptions, StartMode};
use trilith_cluster::ring::meta::{Proposal, ReadMode};
use trilith_cluster::ring::mux::Packet;
use trilith_cluster::ring::{META, NodeId, replica};
use trilith_redis::command::{Command, Reply};
use trilith_store::db;
use trilith_store::sorted::SortedMap;

/// The interval at which stores record their hot keys. It is short because runs are short.
const WARM_RESTART_INTERVAL: Duration = Duration::from_millis(300);

/// The progress of a run.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The current virtual time.
    pub now_ms: u64,
    /// The length of the run, excluding the final recovery.
    pub duration_ms: u64,
    /// Client requests so far.
    pub operations: u64,
    /// Violations so far.
    pub violations: usize,
}

pub(super) enum Event {
    /// A packet arrives at a machine.
    Packet(usize, Packet),
    /// Disconnected processes try to reconnect.
    Dial,
    /// A process starts, unless the machine has crashed again since this was scheduled.
    Boot { index: usize, incarnation: u64 },
    /// An event for a client, valid only while the client has this generation.
    Client(usize, u64, ClientEvent),
    /// The queue and lock clients perform their next actions.
    Apps,
    /// A burst of transaction clients connects, for the given group of keys.
    Transactions(usize),
    /// The fault at this position in the schedule begins.
    FaultStart(usize),
    /// The fault at this position in the schedule ends.
    FaultEnd(usize),
    /// The operator checks the cluster.
    OperatorCheck,
}

/// A cluster with clients and a fault schedule, which one seed determines.
pub struct Simulation {
    pub(super) setup: Setup,
    pub(super) cluster: Cluster<Self>,
    /// The fault schedule of this run.
    pub(super) faults: Vec<Fault>,
    /// The number of replicas created on nodes that joined a range, and the snapshot bytes read for them.
    pub(super) created_replicas: u64,
    pub(super) snapshot_bytes: u64,
    pub(super) clients: Clients,
    pub(super) apps: Apps,
    pub(super) transactions: Transactions,
    pub(super) operator: Operator,
    pub(super) health: Health,
    /// The action that reverts each active fault.
    pub(super) undo: SortedMap<usize, Undo>,
    pub(super) fault_counts: SortedMap<&'static str, u64>,
    /// The clock drift of each machine, in milliseconds per second.
    pub(super) drifts_ms: SortedMap<usize, i64>,
    last_drift_ms: u64,
    pub(super) clock_steps: ClockSteps,
    pub(super) growth: Option<Growth>,
}

/// Returns the options of every node's driver.
pub(super) fn driver_options(setup: &Setup) -> DriverOptions {
    let contacts = Vec::new();
    DriverOptions {
        store: db::Options {
            sync: setup.sync,
            // Small, so that a run of seconds flushes, compacts and drops segments.
            memory_bytes: 1 << 20,
            memtable_bytes: Some(12 << 10),
            segment_bytes: 32 << 10,
            warm_restart_every: setup.warm_restarts.then_some(WARM_RESTART_INTERVAL),
            ..db::Options::default()
        },
        data_limit: super::eviction::data_limit(setup),
        ring: replica::Options {
            // Small, so that lagging replicas need the on-disk log or snapshots.
            retained_bytes: 1 << 10,
            max_unapplied_bytes: 8 << 10,
            scrub_bytes: 64 << 10,
            max_message_bytes: 4 << 10,
            max_inflight: 8,
            trace: true,
            #[cfg(feature = "mutations")]
            mutation: setup.mutation,
            ..replica::Options::default()
        },
        health: HealthOptions {
            stall_timeout: Duration::from_secs(1),
            ..HealthOptions::default()
        },
        scrub_interval: Duration::from_millis(500),
        wal_retention: [1 << 30, 0, 0, 64 << 10][(setup.seed % 4) as usize],
        // Small, so that a snapshot has several parts.
        snapshot_part_bytes: 512,
        mode: setup.mode,
        ..DriverOptions::new("", StartMode::Join { contacts })
    }
}

/// Switches to lease reads, and lets the monotonic clocks drift apart by up to the 1% that the manual allows.
fn enable_leases(cluster: &mut Cluster<Simulation>) {
    for machine in &cluster.machines {
        let drift_ppm = [-4_950, 0, 4_950][cluster.random.index(3)];
        machine.process.start_monotonic_drift(drift_ppm);
    }
    cluster.propose(Proposal::Reads(ReadMode::Lease));
}

impl Simulation {
    /// Creates a simulation at its starting point.
    ///
    /// # Panics
    /// If the setup fails its [check](Setup::check).
    pub fn new(setup: Setup) -> Self {
        if let Err(message) = setup.check() {
            panic!("{message}");
        }
        let options = driver_options(&setup);
        Self::with_options(setup, options)
    }

    pub(super) fn with_options(mut setup: Setup, options: DriverOptions) -> Self {
        let min_nodes = match setup.scenario {
            Scenario::Storm => usize::from(setup.quorum.replica_count()),
            Scenario::Grow => 1,
        };
        setup.nodes = setup.nodes.clamp(min_nodes, 32);
        let invariants = Invariants::new(setup.has_guarantees());
        let mut cluster = Cluster::new(setup.seed, options, invariants);
        // This extra fork of the generator is kept so that existing seeds still produce the same runs.
        cluster.random = cluster.random.fork();
        let ranges = setup.ranges().next_power_of_two() as u16;
        cluster
            .bootstrap(setup.nodes as u32, setup.quorum, ranges)
            .expect("disks have no faults yet, and the ranges divide the ring");
        if setup.reads == ReadMode::Lease {
            enable_leases(&mut cluster);
        }
        let clients = Clients::new(&setup, &mut cluster);
        let apps = Apps::new(&setup, clients.workload.keys(), &mut cluster);
        let transactions = Transactions::new(&setup, clients.workload.keys(), &mut cluster);
        let faults = setup.fault_schedule();
        for (position, fault) in faults.iter().enumerate() {
            cluster.schedule_at(fault.at_ms * 1000, Event::FaultStart(position));
        }
        cluster.schedule_at(1_000_000, Event::OperatorCheck);
        cluster.schedule_after(DIAL_INTERVAL_US, Event::Dial);
        let grows = setup.scenario == Scenario::Grow;
        let mut simulation = Self {
            growth: grows.then(|| Growth::new(setup.quorum, setup.nodes, !faults.is_empty())),
            setup,
            cluster,
            faults,
            created_replicas: 0,
            snapshot_bytes: 0,
            clients,
            apps,
            transactions,
            operator: Operator::default(),
            health: Health::default(),
            undo: SortedMap::new(),
            fault_counts: SortedMap::new(),
            drifts_ms: SortedMap::new(),
            last_drift_ms: 0,
            clock_steps: ClockSteps::default(),
        };
        simulation.dial();
        simulation
    }

    /// Runs all events up to a time.
    pub fn run_to(&mut self, until_ms: u64) {
        self.run_until(until_ms * 1000);
        self.apply_drift();
    }

    pub(super) fn run_for(&mut self, ms: u64) {
        self.run_to(self.cluster.now_ms() + ms);
    }

    fn send(&mut self, from: usize, packet: Packet) {
        let to = self.cluster.index_of(packet.to);
        let Some(to) = to.filter(|&to| self.are_connected(from, to)) else {
            return;
        };
        let cluster = &mut self.cluster;
        cluster.digest.add_packet(cluster.now_us, &packet);
        cluster.invariants.on_packet(&packet);
        let arrivals = cluster.network.send(cluster.now_us, from, to, packet);
        self.deliver(arrivals);
    }

    pub(super) fn deliver(&mut self, arrivals: Vec<Arrival>) {
        for Arrival { at_us, to, packet } in arrivals {
            self.cluster.schedule_at(at_us, Event::Packet(to, packet));
        }
    }

    fn record_start(&mut self, index: usize, id: NodeId) {
        let cluster = &mut self.cluster;
        self.transactions.attach(index, cluster);
        cluster.digest.add_all([cluster.now_us, index as u64, id.0]);
        let machine = &cluster.machines[index];
        let has_key = |key| machine.read(&Command::Get(key)) != Some(Reply::Null);
        cluster.invariants.corruption.on_replay(id, has_key);
        self.dial();
    }

    /// Applies the clock drift since the last call.
    fn apply_drift(&mut self) {
        let now_ms = self.cluster.now_ms();
        let elapsed_ms = (now_ms - self.last_drift_ms) as i64;
        self.last_drift_ms = now_ms;
        for (&index, drift_ms) in &self.drifts_ms {
            self.cluster.machines[index].skew(drift_ms * elapsed_ms / 1000);
        }
    }

    /// Returns the progress so far.
    pub fn progress(&self) -> Progress {
        Progress {
            now_ms: self.cluster.now_ms(),
            duration_ms: self.setup.duration_ms,
            operations: self.clients.operation_count,
            violations: self.cluster.invariants.violations().len(),
        }
    }

    /// Runs clients and faults for the configured duration, heals the cluster, and performs the final checks.
    pub fn run(mut self, mut progress: impl FnMut(&Progress)) -> Report {
        let duration_ms = self.setup.duration_ms;
        while self.cluster.now_ms() < duration_ms || self.is_growing() {
            let mut next_ms = self.cluster.now_ms() + 100;
            if !self.is_growing() {
                next_ms = next_ms.min(duration_ms);
            }
            self.run_to(next_ms);
            progress(&self.progress());
            if !self.cluster.invariants.violations().is_empty() {
                break;
            }
        }
        self.finish()
    }

    /// Heals the cluster, and performs the final checks.
    pub(super) fn finish(mut self) -> Report {
        let healed_ms = self.quiesce();
        self.final_checks(healed_ms)
    }

    /// Stops the clients and the faults. Returns how long the replicas then took to converge.
    pub(super) fn quiesce(&mut self) -> u64 {
        self.clients.stop();
        self.apps.stop();
        self.transactions.stop();
        self.heal();
        self.await_convergence()
    }
}

impl Controller for Simulation {
    type Event = Event;

    /// Events that are close in time are handled together, as on a busy host.
    const TICK_US: u64 = 250;
    const OBSERVES_REPLICAS: bool = true;
    const KEEPS_DIRECTORIES: bool = true;

    fn cluster(&mut self) -> &mut Cluster<Self> {
        &mut self.cluster
    }

    fn handle_event(&mut self, event: Event) {
        let cluster = &mut self.cluster;
        match event {
            Event::Packet(index, packet) => {
                // `None` if the sender's disk has been wiped since it sent the packet.
                let from = cluster.index_of(packet.from);
                if from.is_none_or(|from| self.accepts_packets_from(index, from)) {
                    self.cluster.machines[index].receive(vec![packet]);
                }
            }
            Event::Dial => {
                cluster.schedule_after(DIAL_INTERVAL_US, Event::Dial);
                self.dial();
            }
            Event::Boot { index, incarnation } => {
                if cluster.machines[index].incarnation == incarnation {
                    cluster.boot(index);
                }
            }
            Event::Client(client, generation, event) => {
                self.clients.handle(client, generation, event, cluster)
            }
            Event::Apps => self.apps.tick(cluster),
            Event::Transactions(group) => self.transactions.open_burst(group, cluster),
            Event::FaultStart(fault) => self.start_fault(fault),
            Event::FaultEnd(fault) => self.end_fault(fault),
            Event::OperatorCheck => self.check_cluster(),
        }
    }

    fn handle_output(&mut self, index: usize, output: Output) {
        let cluster = &mut self.cluster;
        let (machine, invariants) = (&cluster.machines[index], &mut cluster.invariants);
        let node = machine.id.unwrap_or_default();
        match output {
            Output::Packet(packet) => self.send(index, packet),
            Output::Event(range, event) => {
                let running = machine.node.as_ref();
                let term_at = |at| running?.inspect(range, |replica| replica.term_at(at))?;
                invariants.on_event(node, range, &event, term_at);
                self.health.copies.on_event(&event);
            }
            Output::Restored(recovered) => invariants.on_recovery(&recovered),
            Output::Created(range) => {
                invariants.reset_replica(node, range);
                self.created_replicas += u64::from(range != META);
            }
            Output::Append(range, append, records) => {
                invariants.on_append(node, range, append, &records);
            }
            Output::Persisted(range, append) => invariants.on_durable(node, range, append),
            Output::Apply(range, entries) => invariants.on_apply(node, range, entries),
            Output::Applied(range, upto, replies) => {
                invariants.on_applied(node, range, upto, &replies);
            }
            Output::SnapshotRead(bytes) => self.snapshot_bytes += bytes as u64,
            Output::Started(Ok(_)) => self.record_start(index, node),
            Output::Started(Err(error)) => self.handle_failure(index, "starting", &error),
            Output::Replied(id, reply) => self.clients.receive(id, reply, cluster),
            Output::Proposed(id, result) => {
                cluster.proposals.complete(id, result);
            }
        }
    }
}
