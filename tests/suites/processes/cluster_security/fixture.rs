//! The cluster fixture of the security tests.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;
use trilith_tests::cluster::poll_for;
use trilith_tests::ports::BUS_OFFSET;
use trilith_tests::{Cluster, ClusterOptions, Server, ServerOptions};

use super::load::Load;

/// The timeout for waits whose duration is not under test.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Three nodes under load.
pub struct Fixture {
    // Field order is drop order.
    load: Load,
    pub cluster: Cluster,
    directory: TempDir,
}

impl Fixture {
    /// Starts the nodes with the arguments that `credentials` returns. It may write files to the fixture's directory.
    pub fn start(credentials: impl FnOnce(&Path) -> Vec<String>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let args = credentials(directory.path());
        let server = options().arguments(args);
        let options = ClusterOptions::default()
            .concurrent_moves(64)
            .server(server);
        let cluster = options.start(directory.path()).unwrap();
        let load = Load::start(cluster.address(1));
        load.await_progress();
        Self {
            load,
            cluster,
            directory,
        }
    }

    /// Returns the path of a file in the fixture's directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns a node's cluster bus address.
    pub fn bus_address(&self, node: usize) -> SocketAddr {
        let mut address = self.cluster.address(node);
        address.set_port(address.port() + BUS_OFFSET);
        address
    }

    /// Waits until one line of a node's log contains all of `parts`.
    pub fn await_log(&self, node: usize, parts: &[&str]) {
        let found = poll_for("a line in the log", TIMEOUT, || {
            let output = self.cluster.output(node);
            let mut lines = output.lines();
            lines
                .any(|line| parts.iter().all(|part| line.contains(part)))
                .then_some(())
        });
        if let Err(error) = found {
            panic!("{parts:?}: {error}:\n{}", self.cluster.output(node));
        }
    }

    /// Asserts that all nodes respond, the load makes progress, and the members are exactly the running nodes.
    pub fn assert_healthy(&self) {
        self.load.await_progress();
        for node in self.cluster.running() {
            let status = self.cluster.status(node).unwrap();
            let members = status["members"].as_array().unwrap();
            let ids: Vec<&str> = members
                .iter()
                .filter_map(|member| member["id"].as_str())
                .collect();
            let mut expected: Vec<&str> = self
                .cluster
                .running()
                .iter()
                .map(|&node| self.cluster.id(node))
                .collect();
            expected.sort_unstable();
            assert_eq!(ids, expected, "node {node}");
        }
    }

    /// Adds a node with the cluster's credentials, and waits until it has its share of replicas.
    pub fn add_node(&mut self) {
        self.cluster.add().unwrap();
        self.cluster.await_converged(TIMEOUT).unwrap();
    }

    /// Asserts that a node with `args` fails to join, and returns the error message.
    pub fn join_error(&self, name: &str, args: &[String]) -> String {
        let contact = self.cluster.address(0);
        join_error(contact, &self.file(name), args)
    }
}

/// Returns the base options of all nodes in these tests.
pub fn options() -> ServerOptions {
    ServerOptions::default().arguments(["--memory", "64mb"])
}

/// Asserts that a node fails to join through `contact`, and returns the error message.
pub fn join_error(contact: SocketAddr, data: &Path, args: &[String]) -> String {
    let contact = contact.to_string();
    let options = options().in_cluster().arguments(["--join", &contact]);
    let started: io::Result<Server> = options.arguments(args.to_vec()).start(data);
    match started {
        Ok(_) => panic!("the node joined"),
        Err(error) => error.to_string(),
    }
}

pub fn assert_contains_all(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing:\n{text}");
    }
}
