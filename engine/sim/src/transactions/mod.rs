//! Clients that run multi-key transactions through real sessions, on any node: with MULTI, with WATCH, and as scripts.
//!
//! The keys form independent groups, each with [`lists`] and a [`bank`]. Connections arrive at random, whether or not
//! earlier ones have ended, so an unresponsive node does not delay the other connections.

mod bank;
mod client;
mod lists;
mod request;
mod session;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use super::checkers::serializable::{Anomaly, AnomalyKind};
use super::cluster::Cluster;
use super::keys::Keys;
use super::report::TransactionCounts;
use super::requests::range_of;
use super::scripts::ScriptHost;
use super::setup::{Scenario, Setup};
use super::simulation::{Event, Simulation};
use super::verify::read_replicas;
use super::workload::parse_line;
use trilith_cluster::ring::RangeId;
use trilith_redis::Mode;
use trilith_redis::command::Reply;
use trilith_session::Hub;
use trilith_store::random::Random;
use trilith_store::sorted::SortedMap;

use bank::Bank;
use client::{Client, ClientStats};
use lists::Lists;
use session::Connection;

/// The time of the first connections.
const START_US: u64 = 200_000;
/// The longest pause between two bursts of connections to a group.
const MAX_PAUSE_US: u64 = 200_000;
/// The maximum number of connections in a burst. They all run the same workload, so that they conflict.
const MAX_BURST: u64 = 4;
/// The maximum number of open connections per group.
const MAX_CONNECTIONS: usize = 48;

/// Runs a command on the final state, if its range has a leader.
type ReadFinal<'a> = &'a mut dyn FnMut(&str) -> Option<Reply>;

struct KeyNames {
    group: usize,
    /// The hash tags, which are assigned to keys round-robin.
    tags: Vec<String>,
}

impl KeyNames {
    fn new(group: usize, tags: Vec<String>) -> Self {
        Self { group, tags }
    }

    fn key(&self, kind: &str, number: usize) -> String {
        let tag = &self.tags[number % self.tags.len()];
        format!("{{{tag}}}group-{}:{kind}{number}", self.group)
    }
}

/// An independent set of keys with its own workloads. Each open connection holds a reference to its group.
struct Group {
    range: RangeId,
    lists: Mutex<Lists>,
    bank: Mutex<Bank>,
}

pub(super) struct Transactions {
    groups: Vec<Arc<Group>>,
    /// The hub of each machine's latest process.
    hubs: SortedMap<usize, Arc<Hub>>,
    /// The clock of the hubs.
    now_us: Arc<AtomicU64>,
    stats: Arc<Mutex<ClientStats>>,
    random: Random,
    has_guarantees: bool,
    has_all_ranges: bool,
    is_stopped: bool,
}

impl Transactions {
    pub(super) fn new(setup: &Setup, keys: &Keys, cluster: &mut Cluster<Simulation>) -> Self {
        let has_all_ranges = setup.ranges() == setup.mode.range_count().into();
        let is_single_node = setup.nodes == 1 && setup.scenario == Scenario::Storm;
        let spans_slots = setup.mode == Mode::Standalone || (is_single_node && has_all_ranges);
        let group = |number: usize| {
            let slot = &keys.slots[number % keys.slots.len()];
            let tags = match spans_slots {
                true => ["a", "b", "c"].map(String::from).into(),
                false => vec![slot.tag.clone()],
            };
            let names = KeyNames::new(number, tags);
            cluster.schedule_after(START_US, Event::Transactions(number));
            Arc::new(Group {
                range: slot.range,
                bank: Mutex::new(Bank::new(&names)),
                lists: Mutex::new(Lists::new(names)),
            })
        };
        let mut transactions = Self {
            groups: (0..usize::from(setup.transactions)).map(group).collect(),
            hubs: SortedMap::new(),
            now_us: Arc::default(),
            stats: Arc::default(),
            random: Random::new(setup.seed ^ 0x7a5c),
            has_guarantees: setup.has_guarantees(),
            has_all_ranges,
            is_stopped: false,
        };
        (0..cluster.machines.len()).for_each(|index| transactions.attach(index, cluster));
        transactions
    }

    /// Creates the hub of a node that has just started, and enables it to run scripts forwarded by other nodes.
    pub(super) fn attach(&mut self, index: usize, cluster: &Cluster<Simulation>) {
        if let Some(node) = &cluster.machines[index].node {
            let process = cluster.machines[index].process.clone();
            node.set_service(Arc::new(ScriptHost(process)));
            let hub = session::attach(node, Arc::clone(&self.now_us), self.random.fork());
            self.hubs.insert(index, hub);
        }
    }

    /// Returns the number of requests that got an error reply.
    pub(super) fn failed(&self) -> u64 {
        self.stats.lock().failed
    }

    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Opens a burst of connections for a group, and schedules the next.
    pub(super) fn open_burst(&mut self, number: usize, cluster: &mut Cluster<Simulation>) {
        if self.is_stopped {
            return;
        }
        self.now_us.store(cluster.now_us, Relaxed);
        let uses_bank = self.random.below(3) == 0;
        let leader = cluster.leader_of(self.groups[number].range);
        for _ in 0..=self.random.below(MAX_BURST) {
            // Some clients connect to the leader, as cluster-aware clients do.
            let index = match &leader {
                Some(leader) if self.random.below(3) == 0 => leader.machine,
                _ => self.random.index(cluster.machines.len()),
            };
            self.connect(number, index, uses_bank, cluster);
        }
        let pause_us = self.random.below(MAX_PAUSE_US);
        cluster.schedule_after(pause_us, Event::Transactions(number));
    }

    fn connect(
        &mut self,
        number: usize,
        index: usize,
        uses_bank: bool,
        cluster: &Cluster<Simulation>,
    ) {
        let (group, machine) = (&self.groups[number], &cluster.machines[index]);
        let has_capacity = Arc::strong_count(group) <= MAX_CONNECTIONS;
        let hub = self.hubs.get(&index);
        let Some(hub) = hub.filter(|_| has_capacity && machine.accepts_clients()) else {
            return;
        };
        machine.spawn(|node| {
            let group = Arc::clone(group);
            // A single node runs scripts only if the simulation has created all ranges (256 in cluster mode).
            let members = node.view().map.as_ref().map(|map| map.members.len());
            let mut client = Client {
                sends_scripts: self.has_all_ranges || members != Some(1),
                connection: Connection::new(node, machine.process.clone(), Arc::clone(hub)),
                process: machine.process.clone(),
                random: self.random.fork(),
                stats: Arc::clone(&self.stats),
                machine: machine.number,
                has_strong_reads: self.has_guarantees,
                is_watching: false,
            };
            async move {
                match uses_bank {
                    true => bank::run(&group.bank, &mut client).await,
                    false => lists::run(&group.lists, &mut client).await,
                }
            }
        });
    }

    /// Checks that all connections have ended.
    pub(super) fn check_idle(&self) -> Result<(), String> {
        let mut groups = self.groups.iter();
        match groups.position(|group| Arc::strong_count(group) > 1) {
            Some(number) => Err(format!(
                "a transaction of group {number} has received no reply"
            )),
            None => Ok(()),
        }
    }

    fn is_violation(&self, kind: AnomalyKind) -> bool {
        self.has_guarantees || kind.breaks_atomicity()
    }

    /// Runs the checks, and compares the keys on all replicas.
    pub(super) fn final_checks(
        &self,
        cluster: &mut Cluster<Simulation>,
        deadlines_since_us: u64,
    ) -> TransactionCounts {
        let tally = std::mem::take(&mut *self.stats.lock());
        let (mut counts, mut violations) = (tally.counts, tally.violations);
        let now_us = cluster.now_us;
        let mut read = |line: &str| {
            let command = parse_line(line);
            let range = range_of(&command, cluster.mode())?;
            read_replicas(cluster, range, &command)
        };
        for (number, group) in self.groups.iter().enumerate() {
            let (mut lists, mut bank) = (group.lists.lock(), group.bank.lock());
            let mut anomalies = lists.final_checks(&mut read, now_us);
            counts.anomalies += anomalies.len() as u64;
            anomalies.retain(|anomaly| self.is_violation(anomaly.kind));
            let describe = |anomaly: &Anomaly| anomaly.describe(&lists.history);
            let found = anomalies.iter().map(describe);
            let found = found.chain(lists.late_writes(deadlines_since_us));
            let found = found.chain(bank.final_checks(&mut read, self.has_guarantees));
            violations.extend(found.map(|text| format!("transaction group {number}: {text}")));
            counts.audits += bank.audits;
        }
        cluster.invariants.add_violations(violations);
        counts
    }
}
