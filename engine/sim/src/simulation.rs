//! A cluster under faults, from its founding until it has healed.

use std::time::Duration;

use super::apps::Apps;
use super::clients::Clients;
use super::clock_steps::ClockSteps;
use super::growth::Growth;
use super::inflict::Undo;
use super::machine::{Founding, Machine, contacts, poll_now};
use super::proposals::Proposals;
use super::report::Report;
use super::setup::{Scenario, Setup};
use super::steward::{Steward, leader_of};
use super::wire::{Node, Said};
use super::world::{Event, World};
use trilith_cluster::ring::driver::{DriverOptions, Start};
use trilith_cluster::ring::{META, NodeId, RangeId, replica};
use trilith_redis::command::{Command, Reply};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, db};

/// Time after the last fault until every range must have a leader.
const LED_MS: u64 = 5_000;
/// How long a range may be without one after that: a leader that hands over steps down before its successor is elected.
const HANDOVER_MS: u64 = 150;
/// Time until ranges must be in place, with equal replicas: the scrubber has to find differences first.
const HEAL_MS: u64 = 15_000;
/// Time after which the run is given up.
const HEAL_MOST_MS: u64 = 40_000;
/// How often stores record which keys are in use: often, as a run is short.
const NOTE_EVERY: Duration = Duration::from_millis(300);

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

/// See the module.
pub struct Simulation {
    pub(super) world: World,
    pub(super) machines: Vec<Machine>,
    pub(super) clients: Clients,
    pub(super) apps: Apps,
    pub(super) steward: Steward,
    pub(super) proposals: Proposals,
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
fn driver_options(setup: &Setup) -> DriverOptions {
    let contacts = Vec::new();
    DriverOptions {
        store: db::Options {
            sync: setup.sync,
            // Small, so that a run of seconds flushes, compacts and drops segments.
            memory_bytes: 1 << 20,
            memtable_bytes: Some(12 << 10),
            segment_bytes: 32 << 10,
            warm_restart_every: setup.warm.then_some(NOTE_EVERY),
            ..db::Options::default()
        },
        ring: replica::Options {
            // Small, so that replicas that lag need snapshots.
            keep_bytes: 1 << 10,
            message_bytes: 4 << 10,
            inflight: 8,
            trace: true,
            mutation: setup.mutation,
            ..replica::Options::default()
        },
        scrub_every: Duration::from_millis(500),
        // Small, so that there are several.
        part_bytes: 512,
        ..DriverOptions::new("", Start::Join { contacts })
    }
}

impl Simulation {
    /// A cluster that is about to start.
    pub fn new(mut setup: Setup) -> Self {
        let least = match setup.scenario {
            Scenario::Storm => usize::from(setup.quorum.replicas()),
            Scenario::Grow => 1,
        };
        setup.nodes = setup.nodes.clamp(least, 32);
        let mut world = World::new(setup);
        let setup = &world.setup;
        let ranges = setup
            .arcs
            .clamp(1, u32::from(RANGE_COUNT))
            .next_power_of_two();
        let founding = Founding {
            nodes: setup.nodes as u32,
            quorum: setup.quorum,
            arcs: ranges as u16,
        };
        let (machines, _) = Machine::found(
            &founding,
            &driver_options(setup),
            &world.runtime,
            &world.gathered,
            &mut world.random,
        )
        .expect("disks are sound yet, and the ranges divide the ring");
        world.now_us = world.runtime.monotonic().as_micros() as u64 + 1;
        for (place, machine) in machines.iter().enumerate() {
            world.places.extend(machine.id.map(|node| (node, place)));
        }
        let clients = Clients::new(&mut world);
        let mut simulation = Self {
            apps: Apps::new(clients.workload.keys(), &mut world),
            steward: Steward::default(),
            proposals: Proposals::default(),
            growth: (world.setup.scenario == Scenario::Grow)
                .then(|| Growth::new(world.setup.quorum, machines.len())),
            world,
            machines,
            clients,
            undo: SortedMap::new(),
            inflicted: SortedMap::new(),
            drifts_ms: SortedMap::new(),
            last_drift_ms: 0,
            clock_steps: ClockSteps::default(),
        };
        for fault in 0..simulation.world.faults.len() {
            let at_ms = simulation.world.faults[fault].at_ms;
            simulation.world.at(at_ms * 1000, Event::Strike(fault));
        }
        simulation.world.at(1_000_000, Event::Steward);
        simulation
    }

    /// Starts a process on a machine that has none.
    pub(super) fn boot(&mut self, place: usize) {
        let contacts = contacts(&self.machines, place);
        let (machine, world) = (&mut self.machines[place], &mut self.world);
        // The contacts of the first start may be gone by now.
        if matches!(machine.start, Start::Join { .. }) && !contacts.is_empty() {
            machine.start = Start::Join { contacts };
        }
        let options = driver_options(&world.setup);
        let seed = world.random.next();
        machine.boot(&options, &world.runtime, &world.gathered, seed);
    }

    /// Runs all events up to a time.
    pub fn run_to(&mut self, until_ms: u64) {
        let until_us = until_ms * 1000;
        self.settle();
        while let Some(at_us) = self.world.next_at().filter(|&at_us| at_us <= until_us) {
            self.world.pass_to(at_us);
            while let Some(event) = self.world.due() {
                self.happen(event);
            }
            self.settle();
        }
        self.world.pass_to(until_us);
        self.drift();
    }

    /// Carries out everything that is due at this moment.
    fn settle(&mut self) {
        loop {
            self.world.runtime.run_until_idle();
            let said = self.world.gathered.take();
            if said.is_empty() {
                return;
            }
            for (place, life, said) in said {
                if self.machines[place].life == life {
                    self.hear(place, said);
                }
            }
        }
    }

    fn hear(&mut self, place: usize, said: Said) {
        let invariants = &mut self.world.invariants;
        let node = self.machines[place].id.unwrap_or_default();
        match said {
            Said::Packet(packet) => self.world.send(place, packet),
            Said::Event(range, event) => {
                let running = self.machines[place].node.as_ref();
                let term_at = |index| {
                    running?
                        .inspect(range, |replica| replica.term_at(index))
                        .flatten()
                };
                invariants.saw(node, range, &event, term_at);
            }
            Said::Restored(recovered) => invariants.restored(&recovered),
            Said::Begun(range) => {
                invariants.forget(node, range);
                self.world.begun += u64::from(range != META);
            }
            Said::Logs(range, append, records) => {
                invariants.appended(node, range, append, &records);
            }
            Said::Settled(range, append) => invariants.settled(node, range, append),
            Said::Applies(range, entries) => invariants.applies(node, range, entries),
            Said::Applied(range, upto, replies) => {
                invariants.applied(node, range, upto, &replies);
            }
            Said::Copied(bytes) => self.world.moved_bytes += bytes as u64,
            Said::Started(started) => self.has_started(place, started),
            Said::Answered(request, reply) => self.clients.hear(request, reply, &mut self.world),
            Said::Proposed(serial, outcome) => {
                self.proposals.answered(serial, outcome);
            }
        }
    }

    fn has_started(&mut self, place: usize, started: Result<Node>) {
        let (machine, world) = (&mut self.machines[place], &mut self.world);
        machine.is_starting = false;
        let node = match started {
            Ok(node) => node,
            Err(error) => return self.take_trouble(place, "starting", &error),
        };
        let id = node.id();
        world.digest.add_all([world.now_us, place as u64, id.0]);
        world.gathered.set_up(id, true);
        world.places.insert(id, place);
        let holds = |key| {
            let found = poll_now(node.store().read(&Command::Get(key), 0));
            !matches!(found, Some(Ok(Reply::Null)))
        };
        world.invariants.rot.is_replayed(id, holds);
        (machine.id, machine.node) = (Some(id), Some(node));
    }

    fn happen(&mut self, event: Event) {
        let (machines, world) = (&mut self.machines, &mut self.world);
        match event {
            Event::Packet { place, packet } => machines[place].receive(vec![packet]),
            Event::Boot { place, life } => {
                if machines[place].life == life {
                    self.boot(place);
                }
            }
            Event::Client { client, serial } => self.clients.act(client, serial, machines, world),
            Event::TimeOut { client, serial } => self.clients.time_out(client, serial, world),
            Event::Answer {
                client,
                serial,
                answer,
            } => self.clients.take(client, serial, *answer, world),
            Event::Apps => self.apps.step(machines, world),
            Event::Strike(fault) => self.strike(fault),
            Event::Relent(fault) => self.relent(fault),
            Event::Steward => self.look_around(),
        }
    }

    /// Moves the clocks that run fast or slow.
    fn drift(&mut self) {
        let now_ms = self.world.now_ms();
        let passed_ms = (now_ms - self.last_drift_ms) as i64;
        self.last_drift_ms = now_ms;
        for (&place, drift_ms) in &self.drifts_ms {
            self.machines[place].skew(drift_ms * passed_ms / 1000);
        }
    }

    /// The progress so far.
    pub fn progress(&self) -> Progress {
        Progress {
            now_ms: self.world.now_ms(),
            millis: self.world.setup.millis,
            operations: self.clients.operations,
            violations: self.world.invariants.violations().len(),
        }
    }

    /// Runs to the end: clients and faults for the given time, then healing, then the verdict.
    pub fn run(mut self, mut progress: impl FnMut(&Progress)) -> Report {
        let millis = self.world.setup.millis;
        while self.world.now_ms() < millis || self.is_growing() {
            let end_ms = if self.is_growing() { u64::MAX } else { millis };
            let next_ms = (self.world.now_ms() + 100).min(end_ms);
            self.run_to(next_ms);
            progress(&self.progress());
            if !self.world.invariants.violations().is_empty() {
                break;
            }
        }
        self.conclude()
    }

    /// Heals the cluster, and judges the run.
    pub(super) fn conclude(mut self) -> Report {
        self.clients.end();
        self.apps.end();
        self.heal();
        let healed_ms = self.await_peace();
        self.judge(healed_ms)
    }

    /// Waits until every range is in place with equal replicas. Returns how long that took.
    fn await_peace(&mut self) -> u64 {
        let since_ms = self.world.now_ms();
        let mut led_ms = 0;
        loop {
            self.run_to(self.world.now_ms() + 50);
            let took_ms = self.world.now_ms() - since_ms;
            if self.are_led() {
                led_ms = took_ms;
            }
            let peace = self.is_at_peace();
            match peace {
                Ok(()) if self.clients.are_idle() => return took_ms,
                Err(why) if self.world.invariants.violations().is_empty() => {
                    let is_led = took_ms < LED_MS || took_ms < led_ms + HANDOVER_MS;
                    if !is_led || took_ms >= HEAL_MS {
                        let what = format!("{took_ms} ms after the last fault: {why}");
                        self.world.invariants.violate(what);
                    }
                }
                _ => {}
            }
            if took_ms >= HEAL_MOST_MS {
                return took_ms;
            }
        }
    }

    fn are_led(&self) -> bool {
        let mut ranges = self.ranges().into_iter();
        ranges.all(|range| leader_of(&self.machines, range).is_some())
    }

    fn is_at_peace(&self) -> Result<(), String> {
        let is_down = |machine: &&Machine| machine.node.is_none() && !machine.is_gone;
        if let Some(machine) = self.machines.iter().find(is_down) {
            return Err(format!("machine {} is not running", machine.number));
        }
        if let Some((node, range)) = self.differing() {
            return Err(format!(
                "range {range}: {node} differs, and has not been found"
            ));
        }
        if !self.steward.dead.is_empty() {
            return Err(format!("{:?} still count", self.steward.dead));
        }
        let mut ranges = self.ranges().into_iter();
        ranges.try_for_each(|range| self.has_settled(range))?;
        self.apps.are_idle()
    }

    /// A replica with a wrong state that has not been found. One that equals all others, because a leader sent them its
    /// wrong state, does not count.
    pub(super) fn differing(&self) -> Option<(NodeId, RangeId)> {
        let rot = &self.world.invariants.rot;
        let is_sound = |machine: &Machine, range| {
            let holds = machine
                .node
                .as_ref()
                .and_then(|node| node.inspect(range, |_| ()));
            let is_wrong = machine.id.is_some_and(|node| rot.is_unnoticed(node, range));
            holds.is_some() && !is_wrong
        };
        let mut wrong = rot.unnoticed();
        wrong.find(|&(_, range)| self.machines.iter().any(|machine| is_sound(machine, range)))
    }
}

/// Drops the processes' tasks and the nodes, which hold each other.
impl Drop for Simulation {
    fn drop(&mut self) {
        self.world.runtime.kill_all();
        self.machines.iter_mut().for_each(Machine::end_tasks);
    }
}
