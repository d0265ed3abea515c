//! The cluster fixture of the security tests.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;
use trilith_tests::cluster::poll_for;
use trilith_tests::ports::BUS_OFFSET;
use trilith_tests::{Cluster, ClusterOptions, ServerOptions};

use super::load::Load;
use crate::support::start_error;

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
        let server = options().arguments(credentials(directory.path()));
        let options = ClusterOptions::default().server(server);
        let cluster = options
            .concurrent_moves(64)
            .start(directory.path())
            .unwrap();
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

    pub fn bus_address(&self, node: usize) -> SocketAddr {
        let mut address = self.cluster.address(node);
        address.set_port(address.port() + BUS_OFFSET);
        address
    }

    /// Waits until one line of a node's log contains all of `parts`.
    pub fn await_log(&self, node: usize, parts: &[&str]) {
        let has_parts = |line: &str| parts.iter().all(|part| line.contains(part));
        let is_logged = || self.cluster.output(node).lines().any(has_parts);
        let found = poll_for("a line in the log", TIMEOUT, || is_logged().then_some(()));
        if let Err(error) = found {
            panic!("{parts:?}: {error}:\n{}", self.cluster.output(node));
        }
    }

    /// Waits until a node has logged the rejection of a peer on loopback, for a reason that contains all of `parts`.
    pub fn await_rejection(&self, node: usize, parts: &[&str]) {
        self.await_log(node, &[&["rejected", "peer=127.0.0.1:"], parts].concat());
    }

    /// Asserts that all nodes respond, the load makes progress, and the members are exactly the running nodes.
    pub fn assert_healthy(&self) {
        self.load.await_progress();
        let running = self.cluster.running();
        let mut expected = Vec::from_iter(running.iter().map(|&node| self.cluster.id(node)));
        expected.sort_unstable();
        for node in running {
            let status = self.cluster.status(node).unwrap();
            let members = status["members"].as_array().unwrap().iter();
            let ids = Vec::from_iter(members.filter_map(|member| member["id"].as_str()));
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
        join_error(self.cluster.address(0), &self.file(name), args)
    }
}

/// Returns the base options of all nodes in these tests.
pub fn options() -> ServerOptions {
    ServerOptions::default().arguments(["--memory", "64mb"])
}

/// Asserts that a node fails to join through `contact`, and returns the error message.
pub fn join_error(contact: SocketAddr, data: &Path, args: &[String]) -> String {
    let contact = contact.to_string();
    let options = options().arguments(["--join", &contact]);
    start_error(&options.arguments(args), data)
}
