//! Adds the combined workload to a [`Simulation`], whose own clients, faults and checks continue beside it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::client::Client;
use super::feed::Consumer;
use super::findings::SharedFindings;
use super::records::Records;
use super::templates::Keys;
use crate::cluster::Controller;
use crate::machine::poll_now;
use crate::simulation::driver_options;
use crate::{Setup, Simulation};
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::driver::{DataLimit, DriverOptions, EvictionPolicy};
use trilith_redis::Mode;
use trilith_redis::archive::ArchiveOptions;
use trilith_redis::collection::Limits;
use trilith_redis::command::MemoryKeyspace;
use trilith_store::random::Random;

/// With these limits, a collection of a hundred elements is written in several log entries, and a string of 8 kB is chunked.
const TINY_LIMITS: Limits = Limits {
    packed_bytes: 40,
    chunk_bytes: 64,
};
/// The start time of the workload, by which the initial nodes have their cluster map.
const START_MS: u64 = 300;
const TICK_MS: u64 = 5;

/// The state that a run keeps for a machine's latest process.
#[derive(Default)]
pub(super) struct Process {
    incarnation: u64,
    /// The data of the process's replication feed consumer.
    pub(super) replica_data: Arc<Mutex<MemoryKeyspace>>,
    /// The store's sequence number, and its record count, memtable size and flush count, as of the last tick.
    last_stats: (u64, [u64; 3]),
}

pub(super) struct Run {
    pub(super) simulation: Simulation,
    pub(super) findings: SharedFindings,
    pub(super) processes: BTreeMap<usize, Process>,
    /// Counts the open connections: each holds a reference.
    pub(super) connections: Arc<()>,
    random: Random,
}

/// Returns the nodes' options: the simulation's defaults, plus an archive and capacity for larger values.
pub(super) fn options_of(setup: &Setup) -> DriverOptions {
    let (mut options, mut random) = (driver_options(setup), Random::new(!setup.seed));
    options.store.memory_bytes = 4 << 20;
    options.store.memtable_bytes = Some(48 << 10);
    options.snapshot_part_bytes = 4 << 10;
    options.store.archive = ArchiveOptions {
        aof: true,
        // Disable AOF rewrites in some runs, because a rewrite discards the appended commands before they are checked.
        rewrite_percent: [0, 100][random.index(2)],
        rewrite_least_bytes: 1 << 20,
        save_every: Some(Duration::from_secs(3)),
        ..ArchiveOptions::default()
    };
    options
}

impl Run {
    pub(super) fn new(options: DriverOptions, setup: Setup) -> Self {
        let random = Random::new(!setup.seed).fork();
        Self {
            simulation: Simulation::with_options(setup, options),
            findings: Arc::default(),
            processes: BTreeMap::new(),
            connections: Arc::default(),
            random,
        }
    }

    /// Runs clients and faults, until the time is up or a check fails.
    pub(super) fn run_workload(&mut self) {
        self.simulation.run_to(START_MS);
        while (self.now_ms() < self.simulation.setup.duration_ms || self.simulation.is_growing())
            && !self.has_failed()
        {
            for _ in 0..100 / TICK_MS {
                self.attach_to_new_processes();
                if self.random.below(16) == 0 {
                    self.connect();
                }
                self.simulation.run_until((self.now_ms() + TICK_MS) * 1000);
                self.count_overwrites();
            }
            self.simulation.run_to(self.now_ms());
            self.inspect_records();
            self.vary_settings();
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.simulation.cluster.now_ms()
    }

    pub(super) fn has_failed(&self) -> bool {
        self.simulation.progress().violations > 0 || !self.findings.lock().violations.is_empty()
    }

    pub(super) fn ranges(&self) -> std::ops::Range<RangeId> {
        0..self.simulation.setup.ranges()
    }

    /// Whether each node orders all writes, which PSYNC and commands across slots require.
    pub(super) fn has_total_order(&self) -> bool {
        let setup = &self.simulation.setup;
        setup.mode == Mode::Standalone || setup.nodes == 1
    }

    /// Whether any key may be flushed or evicted, which is so if the run has no clients whose keys are checked.
    fn may_lose_any_key(&self) -> bool {
        self.simulation.setup.clients == 0
    }

    pub(super) fn attach_to_new_processes(&mut self) {
        for (index, machine) in self.simulation.cluster.machines.iter().enumerate() {
            let incarnation = machine.incarnation;
            let known = self.processes.get(&index);
            let is_new = known.is_none_or(|known| known.incarnation != incarnation);
            let Some(node) = machine.node.as_ref().filter(|_| is_new) else {
                continue;
            };
            node.store().set_limits(TINY_LIMITS);
            let state = Process {
                incarnation,
                ..Process::default()
            };
            if self.has_total_order() {
                let (process, findings) = (machine.process.clone(), Arc::clone(&self.findings));
                let data = Arc::clone(&state.replica_data);
                machine.spawn(|node| {
                    Consumer {
                        node,
                        process,
                        findings,
                        data,
                    }
                    .run()
                });
            }
            self.processes.insert(index, state);
        }
    }

    fn connect(&mut self) {
        let keys = self.choose_keys();
        let database = [0, 0, 0, 0, 1, 2][self.random.index(6)] * u8::from(!keys.is_private);
        let mut flushes = match database {
            _ if !self.has_total_order() => vec![],
            _ if self.may_lose_any_key() => vec!["FLUSHDB", "FLUSHALL", "SWAPDB 0 1"],
            0 => vec![],
            _ => vec!["FLUSHDB", "SWAPDB 1 2"],
        };
        if self.simulation.setup.mode != Mode::Standalone {
            flushes.retain(|line| !line.starts_with("SWAPDB"));
        }
        let machines = &self.simulation.cluster.machines;
        let machine = &machines[self.random.index(machines.len())];
        if !machine.accepts_clients()
            || Arc::strong_count(&self.connections) > self.max_connections()
        {
            return;
        }
        let (process, findings) = (machine.process.clone(), Arc::clone(&self.findings));
        let (random, connection) = (self.random.fork(), Arc::clone(&self.connections));
        let crosses_slots = self.simulation.setup.mode == Mode::Cluster && self.has_total_order();
        machine.spawn(move |node| async move {
            // Fetch the cluster map first, as a server does at startup. Without it, a node cannot tell that it has all slots.
            if crosses_slots && node.view().map.is_none() {
                node.catch_up().await;
            }
            let client = Client {
                node,
                process,
                random,
                findings,
                keys,
                database,
                flushes,
            };
            client.run().await;
            drop(connection);
        });
    }

    /// The load varies with the seed. It is lightest for the first seeds, which every test run uses.
    fn max_connections(&self) -> usize {
        3 + self.simulation.setup.seed as usize / super::CLUSTERS.len() % 6
    }

    fn choose_keys(&mut self) -> Keys {
        let slots = &self.simulation.keys().slots;
        let tags = match self.has_total_order() {
            true => ["a", "a", "b"],
            false => [&slots[self.random.index(2)].tag[..]; 3],
        };
        let is_private = !self.may_lose_any_key() && self.random.below(4) == 0;
        let (owner, first) = match is_private {
            true => (format!("private{}", self.now_ms()), 1),
            false => ("shared".into(), 0),
        };
        let prefixes = (first..3).map(|number| format!("{{{}}}{owner}:{number}", tags[number]));
        Keys {
            prefixes: prefixes.collect(),
            is_private,
        }
    }

    /// Randomises eviction and cold reads. The data limit is lowered only occasionally, or keys would be evicted before
    /// they could expire.
    fn vary_settings(&mut self) {
        let mut policies = EvictionPolicy::ALL[1..].to_vec();
        policies.retain(|policy| self.may_lose_any_key() || policy.name().starts_with("volatile"));
        let policy = policies[self.random.index(policies.len())];
        let evicts = self.random.below(10) == 0;
        for machine in &self.simulation.cluster.machines {
            // With cold reads, a command aborts on a page cache miss and is rerun.
            machine.disk.set_cold_reads(self.random.coin_flip());
            if let Some(node) = &machine.node {
                let bytes = match evicts {
                    true => 1 + node.data_bytes() / 10 * 9,
                    false => self.simulation.setup.max_data,
                };
                node.set_data_limit(DataLimit { bytes, policy });
            }
        }
    }

    /// Counts in-place overwrites, which show as writes that add nothing to the memtable.
    fn count_overwrites(&mut self) {
        for (&index, process) in &mut self.processes {
            if let Some(node) = &self.simulation.cluster.machines[index].node {
                let stats = node.store().db().stats();
                let bytes = stats.memtable_bytes as u64;
                let sizes = [stats.records_estimate, bytes, stats.flushes];
                let before = std::mem::replace(&mut process.last_stats, (stats.seq, sizes));
                let is_in_place = stats.seq > before.0 && sizes == before.1 && bytes > 0;
                let mut findings = self.findings.lock();
                findings.count("write in place", is_in_place.into());
            }
        }
    }

    /// Checks the records of the shared keys' ranges on one node.
    fn inspect_records(&mut self) {
        let machines = &self.simulation.cluster.machines;
        let machine = &machines[self.random.index(machines.len())];
        let mode = self.simulation.setup.mode;
        let mut ranges = match self.has_total_order() {
            true => [b"a", b"b"]
                .map(|tag| mode.namespace_of(0, tag).range.into())
                .to_vec(),
            false => vec![0, 1],
        };
        ranges.dedup();
        for range in ranges {
            if let Some(node) = &machine.node
                && let Some(Ok(records)) = poll_now(Records::read(node, range))
            {
                let subject = format!("records of {} at {} ms", node.id(), self.now_ms());
                records.count_features(&mut self.findings.lock());
                self.findings.lock().check(&subject, records.check());
            }
        }
    }
}
