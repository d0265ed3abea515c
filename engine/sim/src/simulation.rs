//! A cluster under faults, from bootstrap until it has recovered.

use std::time::Duration;

use super::apps::Apps;
use super::clients::{ClientEvent, Clients};
use super::clock_steps::ClockSteps;
use super::cluster::{Cluster, Controller};
use super::faults::Fault;
use super::growth::Growth;
use super::health::{DIAL_INTERVAL_US, Health};
use super::inflict::Undo;
use super::invariants::Invariants;
use super::network::Arrival;
use super::report::Report;
use super::setup::{Scenario, Setup};
use super::steward::Steward;
use super::transactions::Transactions;
use super::wire::Output;
use trilith_cluster::ring::driver::{DriverOptions, HealthOptions, StartMode};
use trilith_cluster::ring::mux::Packet;
use trilith_cluster::ring::{META, NodeId, replica};
use trilith_redis::command::{Command, Reply};
use trilith_store::db;
use trilith_store::sorted::SortedMap;

/// How often stores record which keys are in use: often, as a run is short.
const WARM_RESTART_INTERVAL: Duration = Duration::from_millis(300);

/// The progress of a run.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Virtual milliseconds.
    pub now_ms: u64,
    /// The length of the run, healing excluded.
    pub millis: u64,
    /// Requests of clients so far.
    pub operations: u64,
    /// Violations so far.
    pub violations: usize,
}

/// A scheduled event.
pub(super) enum Event {
    /// A packet arrives at a machine.
    Packet(usize, Packet),
    /// Processes that are not connected try to connect.
    Dial,
    /// A process starts, unless the machine has crashed again since this was scheduled.
    Boot { index: usize, life: u64 },
    /// An event for a client, valid only while the client has this serial number.
    Client(usize, u64, ClientEvent),
    /// The clients of applications take their next steps.
    Apps,
    /// Connections for transactions arrive for a group of keys.
    Transactions(usize),
    /// A fault begins.
    FaultStart(usize),
    /// A fault ends.
    FaultEnd(usize),
    /// The operator checks the cluster.
    Steward,
}

/// See the module.
pub struct Simulation {
    pub(super) setup: Setup,
    pub(super) cluster: Cluster<Self>,
    /// The fault schedule of this run.
    pub(super) faults: Vec<Fault>,
    /// The number of replicas created on nodes that joined a range, and the snapshot bytes read for them.
    pub(super) begun: u64,
    pub(super) moved_bytes: u64,
    pub(super) clients: Clients,
    pub(super) apps: Apps,
    pub(super) transactions: Transactions,
    pub(super) steward: Steward,
    pub(super) health: Health,
    /// What to undo when a fault is over.
    pub(super) undo: SortedMap<usize, Undo>,
    pub(super) inflicted: SortedMap<&'static str, u64>,
    /// By how many milliseconds a second a machine's clock drifts.
    pub(super) drifts_ms: SortedMap<usize, i64>,
    last_drift_ms: u64,
    pub(super) clock_steps: ClockSteps,
    /// The growth scenario, if the run has one.
    pub(super) growth: Option<Growth>,
}

/// The options of every node's driver.
pub(super) fn driver_options(setup: &Setup) -> DriverOptions {
    let contacts = Vec::new();
    DriverOptions {
        store: db::Options {
            sync: setup.sync,
            // Small, so that a run of seconds flushes, compacts and drops segments.
            memory_bytes: 1 << 20,
            memtable_bytes: Some(12 << 10),
            segment_bytes: 32 << 10,
            warm_restart_every: setup.warm.then_some(WARM_RESTART_INTERVAL),
            ..db::Options::default()
        },
        data_limit: super::eviction::limit_of(setup),
        ring: replica::Options {
            // Small, so that replicas that lag need the log on disk, or snapshots.
            keep_bytes: 1 << 10,
            unapplied_bytes: 8 << 10,
            scrub_bytes: 64 << 10,
            message_bytes: 4 << 10,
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
        // Small, so that there are several.
        snapshot_part_bytes: 512,
        mode: setup.mode,
        ..DriverOptions::new("", StartMode::Join { contacts })
    }
}

impl Simulation {
    /// A cluster that is about to start.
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
            Scenario::Storm => usize::from(setup.quorum.replicas()),
            Scenario::Grow => 1,
        };
        setup.nodes = setup.nodes.clamp(min_nodes, 32);
        let invariants = Invariants::new(setup.promises());
        let mut cluster = Cluster::new(setup.seed, options, invariants);
        // Removing this fork would change the run of every seed.
        cluster.random = cluster.random.fork();
        let ranges = setup.ranges();
        cluster
            .bootstrap(
                setup.nodes as u32,
                setup.quorum,
                ranges.next_power_of_two() as u16,
            )
            .expect("disks have no faults yet, and the ranges divide the ring");
        let clients = Clients::new(&setup, &mut cluster);
        let apps = Apps::new(&setup, clients.workload.keys(), &mut cluster);
        let transactions = Transactions::new(&setup, clients.workload.keys(), &mut cluster);
        let faults = setup.faults_to_come();
        for (position, fault) in faults.iter().enumerate() {
            cluster.schedule_at(fault.at_ms * 1000, Event::FaultStart(position));
        }
        cluster.schedule_at(1_000_000, Event::Steward);
        cluster.schedule_after(DIAL_INTERVAL_US, Event::Dial);
        let grows = setup.scenario == Scenario::Grow;
        let mut simulation = Self {
            growth: grows.then(|| Growth::new(setup.quorum, setup.nodes, !faults.is_empty())),
            setup,
            cluster,
            faults,
            begun: 0,
            moved_bytes: 0,
            clients,
            apps,
            transactions,
            steward: Steward::default(),
            health: Health::default(),
            undo: SortedMap::new(),
            inflicted: SortedMap::new(),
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
        self.drift();
    }

    fn send(&mut self, from: usize, packet: Packet) {
        let to = self.cluster.index_of(packet.to);
        let Some(to) = to.filter(|&to| self.are_connected(from, to)) else {
            return;
        };
        let cluster = &mut self.cluster;
        cluster.digest.add_packet(cluster.now_us, &packet);
        cluster.invariants.sent(&packet);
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
        cluster.invariants.rot.is_replayed(id, has_key);
        self.dial();
    }

    /// Moves the clocks that run fast or slow.
    fn drift(&mut self) {
        let now_ms = self.cluster.now_ms();
        let passed_ms = (now_ms - self.last_drift_ms) as i64;
        self.last_drift_ms = now_ms;
        for (&index, drift_ms) in &self.drifts_ms {
            self.cluster.machines[index].skew(drift_ms * passed_ms / 1000);
        }
    }

    /// The progress so far.
    pub fn progress(&self) -> Progress {
        Progress {
            now_ms: self.cluster.now_ms(),
            millis: self.setup.millis,
            operations: self.clients.operations,
            violations: self.cluster.invariants.violations().len(),
        }
    }

    /// Runs to the end: clients and faults for the given time, then healing, then the verdict.
    pub fn run(mut self, mut progress: impl FnMut(&Progress)) -> Report {
        let millis = self.setup.millis;
        while self.cluster.now_ms() < millis || self.is_growing() {
            let end_ms = if self.is_growing() { u64::MAX } else { millis };
            let next_ms = (self.cluster.now_ms() + 100).min(end_ms);
            self.run_to(next_ms);
            progress(&self.progress());
            if !self.cluster.invariants.violations().is_empty() {
                break;
            }
        }
        self.conclude()
    }

    /// Heals the cluster, and judges the run.
    pub(super) fn conclude(mut self) -> Report {
        let healed_ms = self.quiesce();
        self.judge(healed_ms)
    }

    /// Stops the clients and the faults. Returns how long the replicas then took to converge.
    pub(super) fn quiesce(&mut self) -> u64 {
        self.clients.end();
        self.apps.end();
        self.transactions.end();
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
                // The sender's disk may be lost by now.
                let from = cluster.index_of(packet.from);
                if from.is_none_or(|from| self.listens_to(index, from)) {
                    self.cluster.machines[index].receive(vec![packet]);
                }
            }
            Event::Dial => {
                cluster.schedule_after(DIAL_INTERVAL_US, Event::Dial);
                self.dial();
            }
            Event::Boot { index, life } if cluster.machines[index].life == life => {
                cluster.boot(index)
            }
            Event::Boot { .. } => {}
            Event::Client(client, serial, event) => {
                self.clients.handle(client, serial, event, cluster)
            }
            Event::Apps => self.apps.step(cluster),
            Event::Transactions(group) => self.transactions.step(group, cluster),
            Event::FaultStart(fault) => self.start_fault(fault),
            Event::FaultEnd(fault) => self.end_fault(fault),
            Event::Steward => self.check_cluster(),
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
                invariants.saw(node, range, &event, term_at);
                self.health.copies.saw(&event);
            }
            Output::Restored(recovered) => invariants.restored(&recovered),
            Output::Begun(range) => {
                invariants.forget(node, range);
                self.begun += u64::from(range != META);
            }
            Output::Logs(range, append, records) => {
                invariants.appended(node, range, append, &records);
            }
            Output::Settled(range, append) => invariants.settled(node, range, append),
            Output::Applies(range, entries) => invariants.applies(node, range, entries),
            Output::Applied(range, upto, replies) => {
                invariants.applied(node, range, upto, &replies);
            }
            Output::Copied(bytes) => self.moved_bytes += bytes as u64,
            Output::Started(Ok(_)) => self.record_start(index, node),
            Output::Started(Err(error)) => self.handle_failure(index, "starting", &error),
            Output::Answered(id, reply) => self.clients.receive(id, reply, cluster),
            Output::Proposed(id, result) => {
                cluster.proposals.complete(id, result);
            }
        }
    }
}
