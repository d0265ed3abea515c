//! A cluster that tests observe as an operator would: through `/readyz`, the log, metrics and Sentinel's commands.

use std::ops::{Deref, DerefMut};
use std::sync::LazyLock;

use serde_json::Value;
use tempfile::TempDir;
use trilith_tests::cluster::poll_for;
use trilith_tests::ports::cluster_port;
use trilith_tests::{Client, Cluster, ClusterOptions, Reply, ServerOptions};

use super::{Mode, TIMEOUT, wait_for};
use crate::cluster_faults::proxies::Proxies;
use crate::support::{ClientExt, all_ok, scrape, split_args};

/// Writes to enough keys that every node leads many of them in cluster mode.
static PROBES: LazyLock<Vec<Vec<String>>> = LazyLock::new(|| {
    let set = |number| vec!["SET".into(), format!("probe-{number}"), "value".into()];
    (0..200).map(set).collect()
});

/// A running cluster. In standalone mode, node 0 is the initial leader, and every node has a Sentinel port.
pub struct Nodes {
    cluster: Cluster,
    pub mode: Mode,
    /// The options that all nodes share.
    pub options: ServerOptions,
    sentinel_ports: Vec<u16>,
    pub directory: TempDir,
}

impl Deref for Nodes {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for Nodes {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

impl Nodes {
    /// Starts nodes with the server's default `appendfsync`.
    pub fn start(mode: Mode, count: usize) -> Self {
        let server = ServerOptions::default().appendfsync("everysec");
        Self::start_with(mode, count, server, ClusterOptions::default())
    }

    /// Starts three nodes behind proxies that can cut the links between them.
    pub fn start_proxied(proxies: &Proxies, mode: Mode, server: ServerOptions) -> Self {
        let cluster = ClusterOptions::default().machines(proxies.machines());
        Self::start_with(mode, 3, server.appendfsync("everysec"), cluster)
    }

    /// Starts nodes, and waits until the cluster has converged and all nodes are ready.
    pub fn start_with(
        mode: Mode,
        count: usize,
        server: ServerOptions,
        cluster: ClusterOptions,
    ) -> Self {
        let name = format!("{mode:?}").to_lowercase();
        let options = server.arguments(["--mode", &name]);
        let directory = tempfile::tempdir().unwrap();
        let sentinel_ports = Vec::from_iter((0..count).map(|_| cluster_port().unwrap()));
        let first = with_sentinel(&options, mode, sentinel_ports[0]);
        let cluster = cluster.nodes(1).server(first).concurrent_moves(256);
        let mut this = Self {
            cluster: cluster.start(directory.path()).unwrap(),
            mode,
            options,
            sentinel_ports,
            directory,
        };
        for node in 1..count {
            this.configure(node).add().unwrap();
        }
        this.await_health();
        this
    }

    /// Selects the server options for the next start of this node.
    pub fn configure(&mut self, node: usize) -> &mut Cluster {
        let options = with_sentinel(&self.options, self.mode, self.sentinel_ports[node]);
        self.cluster.set_server(options);
        &mut self.cluster
    }

    pub fn restart(&mut self, node: usize) {
        self.configure(node).restart(node).unwrap();
    }

    pub fn pid(&self, node: usize) -> u32 {
        self.cluster.pid(node).unwrap()
    }

    #[track_caller]
    pub fn call(&self, node: usize, line: &str) -> Reply {
        self.connect(node).unwrap().execute(line)
    }

    /// Repeats an idempotent command until it succeeds.
    #[track_caller]
    pub fn retry(&self, node: usize, line: &str) -> Reply {
        let attempt = || self.connect(node).ok()?.call(&split_args(line)).ok();
        let success = || attempt().filter(|reply| !matches!(reply, Reply::Error(_)));
        poll_for(line, TIMEOUT, success).unwrap()
    }

    pub fn sentinel(&self, node: usize, subcommand: &str) -> Reply {
        let address = ([127, 0, 0, 1], self.sentinel_ports[node]).into();
        let line = format!("SENTINEL {subcommand} mymaster");
        Client::connect(address).unwrap().execute(&line)
    }

    /// The value of a metric, whose name is given without the prefix.
    #[track_caller]
    pub fn metric(&self, node: usize, name: &str) -> u64 {
        let page = scrape(self.server(node).unwrap().http_address());
        let prefix = format!("trilith_{name} ");
        let value = page.lines().find_map(|line| line.strip_prefix(&prefix));
        value.expect(name).parse().unwrap()
    }

    pub fn is_ready(&self, node: usize) -> bool {
        self.readiness(node).unwrap() == "ready"
    }

    /// Waits until the body of `/readyz` starts with `prefix`, and returns the body.
    #[track_caller]
    pub fn await_readiness(&self, node: usize, prefix: &str) -> String {
        let body = || (self.readiness(node).ok()).filter(|body| body.starts_with(prefix));
        poll_for(&format!("{prefix:?} at node {node}"), TIMEOUT, body).unwrap()
    }

    #[track_caller]
    pub fn await_log(&self, node: usize, needle: &str) {
        let description = format!("{needle:?} in the log of node {node}");
        wait_for(&description, || self.output(node).contains(needle));
    }

    /// Waits until the placement of ranges has converged, and every running node is ready.
    #[track_caller]
    pub fn await_health(&self) {
        self.await_converged(TIMEOUT).unwrap();
        for node in self.running() {
            self.await_readiness(node, "ready");
        }
    }

    /// Waits until a node accepts writes to the ranges of all nodes.
    #[track_caller]
    pub fn await_writable(&self, node: usize) {
        wait_for(&format!("writes at node {node}"), || {
            let replies = (self.connect(node)).and_then(|mut client| client.pipeline(&PROBES));
            replies.is_ok_and(|replies| all_ok(&replies))
        });
    }

    /// The members in a node's `RING STATUS`.
    pub fn members(&self, node: usize) -> Vec<Value> {
        let status = self.status(node).unwrap();
        status["members"].as_array().unwrap().clone()
    }

    /// The row for the member with this ID in the `RING STATUS` of `node`.
    pub fn member(&self, node: usize, id: &str) -> Option<Value> {
        self.members(node).into_iter().find(|row| row["id"] == id)
    }

    /// A node's replicas of data ranges.
    pub fn replicas(&self, node: usize) -> Vec<Value> {
        let ranges = self.ranges(node).unwrap();
        let is_data = |row: &&Value| row["range"].as_u64().unwrap() < 256;
        let rows = ranges.as_array().unwrap().iter();
        rows.filter(is_data).cloned().collect()
    }

    /// The replicas of data ranges that a node leads.
    pub fn led_by(&self, node: usize) -> Vec<Value> {
        let mut replicas = self.replicas(node);
        replicas.retain(|row| row["master"] == self.id(node));
        replicas
    }
}

fn with_sentinel(options: &ServerOptions, mode: Mode, port: u16) -> ServerOptions {
    match mode {
        Mode::Standalone => (options.clone()).arguments(["--sentinel-port", &port.to_string()]),
        Mode::Cluster => options.clone(),
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for node in self.running() {
                let (mode, output) = (self.mode, self.output(node));
                println!("{mode:?} node {node}, {}:\n{output}", self.id(node));
            }
        }
    }
}
