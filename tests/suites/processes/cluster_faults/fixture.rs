//! The setup and final checks that all fault tests share: a cluster under load.

use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;
use trilith_sim::checkers::Key;
use trilith_tests::cluster::poll_for;
use trilith_tests::{Cluster, ClusterOptions};

use crate::cluster_faults::client::parse_slots;
use crate::cluster_faults::keys::{self, KEYS};
use crate::cluster_faults::load::Load;
use crate::cluster_faults::permit::Permit;
use crate::cluster_faults::verify::{read_all, verify};
use crate::support::{ClientExt, wait_until};

/// The time allowed for the cluster to recover.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// The time allowed for a fault to be detected.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(20);

/// Speeds up the growth from one node to three, which is not under test.
const CONCURRENT_MOVES: usize = 32;

/// The number of writes per key before the fault, and again after it.
const WRITES_PER_KEY: u64 = 5;

pub struct Fixture {
    // Field order is drop order: clients, nodes, files.
    pub load: Load,
    pub cluster: Cluster,
    _directory: TempDir,
    _permit: Permit,
    start: Instant,
}

impl Fixture {
    /// Starts a cluster and its clients, and waits until every key has been written.
    pub fn start(options: ClusterOptions) -> Self {
        let permit = Permit::acquire();
        Self::start_in(options, tempfile::tempdir().unwrap(), permit)
    }

    /// Like [`Fixture::start`], but places the data directories in `directory`.
    pub fn start_in(options: ClusterOptions, directory: TempDir, permit: Permit) -> Self {
        let start = Instant::now();
        let options = options.concurrent_moves(CONCURRENT_MOVES);
        let cluster = options.start(directory.path()).unwrap();
        let load = Load::start(&cluster.addresses());
        let fixture = Self {
            load,
            cluster,
            _directory: directory,
            _permit: permit,
            start,
        };
        fixture.log("converged");
        let load = &fixture.load;
        load.await_writes("writes before", &all_keys(), WRITES_PER_KEY);
        fixture.log("loaded");
        fixture
    }

    /// Prints a progress message with the elapsed time.
    pub fn log(&self, message: &str) {
        println!("{:6.2} s {message}", self.start.elapsed().as_secs_f64());
    }

    /// Returns the keys that `node` leads, and asserts that it leads some but not all.
    pub fn keys_led_by(&self, node: usize) -> Vec<Key> {
        let mut client = self.cluster.connect(node).unwrap();
        let rows = parse_slots(&client.execute("CLUSTER SLOTS")).unwrap();
        let is_led = |&key: &Key| {
            let slot = i64::from(keys::slot(key));
            let mut rows = rows.iter();
            rows.any(|(first, last, leader)| {
                (*first..=*last).contains(&slot) && *leader == self.cluster.address(node)
            })
        };
        let keys: Vec<Key> = (0..KEYS).filter(is_led).collect();
        assert!(!keys.is_empty() && keys.len() < KEYS as usize, "{keys:?}");
        keys
    }

    /// Waits until every key has been written and read again while the fault is active.
    pub fn await_progress(&self) {
        self.load.await_writes("writes meanwhile", &all_keys(), 3);
        self.load.await_reads("reads meanwhile", &all_keys(), 1);
        self.log("written and read meanwhile");
    }

    /// Reads every key through each running node. Use it where the background clients, which mostly write, would take too
    /// long to read every key.
    pub fn read_every_key(&self) {
        let running = self.cluster.running().into_iter();
        let nodes = Vec::from_iter(running.map(|node| self.cluster.address(node)));
        read_all(&self.load.recorder, &nodes);
        self.log("read every key");
    }

    /// Waits until a client has been rejected with the error `code`.
    pub fn await_rejection(&self, code: &str) {
        let is_rejected = || self.load.recorder.errors().contains_key(code);
        wait_until(code, DETECTION_TIMEOUT, is_rejected);
        self.log(&format!("rejected with {code}"));
    }

    /// Waits until `node` reports that `peer` has been unreachable for longer than an election takes.
    pub fn await_unreachable(&self, node: usize, peer: usize) {
        let silent = poll_for("failure detection", DETECTION_TIMEOUT, || {
            let status = self.cluster.status(node).ok()?;
            let mut members = status["members"].as_array()?.iter();
            let row = members.find(|member| member["id"] == *self.cluster.id(peer))?;
            (row["silent"] == true).then_some(())
        });
        silent.unwrap();
        self.log(&format!("node {node} cannot reach node {peer}"));
    }

    /// Waits until all members are reachable and all ranges are in place.
    fn await_health(&self) {
        let healthy = poll_for("health", RECOVERY_TIMEOUT, || {
            let output = self.cluster.run_cli(0, &["status", "--json"]).ok()?;
            let status: Value = serde_json::from_slice(&output.stdout).ok()?;
            (status["complete"] == true).then_some(())
        });
        healthy.unwrap();
        self.log("healthy");
    }

    /// Waits for recovery and for further writes to every key, and asserts that the history has no violations.
    pub fn finish(self) {
        let violations = self.into_violations();
        assert!(violations.is_empty(), "{}", violations.join("\n"));
    }

    /// Like [`Fixture::finish`], but returns the violations instead of asserting that there are none.
    pub fn into_violations(mut self) -> Vec<String> {
        self.await_health();
        let keys = all_keys();
        self.load
            .await_writes("writes after", &keys, WRITES_PER_KEY);
        self.log("written after");
        self.load.stop();
        let violations = verify(&self.load.recorder, &self.cluster.addresses());
        self.log("verified");
        violations
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for node in self.cluster.running() {
                println!("node {node}, {}:", self.cluster.address(node));
                println!("{}", self.cluster.output(node));
            }
        }
    }
}

pub fn all_keys() -> Vec<Key> {
    (0..KEYS).collect()
}
