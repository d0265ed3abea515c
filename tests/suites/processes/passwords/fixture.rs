//! A cluster whose user `default` has a password.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use trilith_tests::cluster::poll_for;
use trilith_tests::{Client, ClusterOptions, Reply, ServerOptions};

use crate::support::TempCluster;

pub const PASSWORD: &str = "swordfish";

/// A generous timeout for operations whose duration is not under test.
pub const TIMEOUT: Duration = Duration::from_secs(60);

pub struct Fixture {
    pub cluster: TempCluster,
}

impl Fixture {
    /// Starts a cluster that requires no password.
    pub fn without_password(nodes: usize) -> Self {
        let options = ClusterOptions::default().nodes(nodes).concurrent_moves(64);
        let cluster = TempCluster::start(options.server(node_options()));
        Self { cluster }
    }

    /// Starts a cluster, and waits until every node requires `PASSWORD`.
    pub fn with_password(nodes: usize) -> Self {
        let fixture = Self::without_password(nodes);
        fixture.set_password(0, PASSWORD);
        for node in 0..nodes {
            fixture.await_password(node, PASSWORD);
        }
        fixture
    }

    pub fn data_dir(&self, node: usize) -> PathBuf {
        self.cluster.data_dir(node)
    }

    /// Sets the cluster's password through a node that does not require one yet.
    pub fn set_password(&self, node: usize, password: &str) {
        let mut client = self.cluster.connect(node).unwrap();
        let set = client.call(&["CONFIG", "SET", "requirepass", password]);
        assert_eq!(set.unwrap(), Reply::ok());
    }

    /// Waits until a node accepts the password and rejects unauthenticated clients.
    pub fn await_password(&self, node: usize, password: &str) {
        let address = self.cluster.address(node);
        let found = poll_for("the password", TIMEOUT, || {
            let is_required = matches!(call_once(address, &["PING"])?, Reply::Error(_));
            (is_required && accepts_password(address, password)).then_some(())
        });
        if let Err(error) = found {
            panic!("node {node}: {error}:\n{}", self.cluster.output(node));
        }
    }
}

/// The server options for every node of this suite.
pub fn node_options() -> ServerOptions {
    ServerOptions::default().arguments(["--memory", "64mb"])
}

/// Sends a command on a new connection. Returns `None` if there is no reply.
pub fn call_once(address: SocketAddr, command: &[&str]) -> Option<Reply> {
    Client::connect(address).ok()?.call(command).ok()
}

pub fn accepts_password(address: SocketAddr, password: &str) -> bool {
    call_once(address, &["AUTH", password]) == Some(Reply::ok())
}

/// Opens an authenticated connection.
pub fn log_in(address: SocketAddr, password: &str) -> Client {
    let mut client = Client::connect(address).unwrap();
    assert_eq!(client.call(&["AUTH", password]).unwrap(), Reply::ok());
    client
}
