//! A per-test server.

use std::path::Path;
use std::time::{Duration, Instant};

use trilith_tests::redis::Oracle;
use trilith_tests::{Client, ClusterOptions, RedisServer, Server, ServerOptions};

use crate::support::{RawClient, TempCluster};

/// A server in its own temporary directory.
pub struct Fixture {
    pub server: Server,
    pub directory: tempfile::TempDir,
}

impl Fixture {
    pub fn new(arguments: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let server = start(directory.path(), arguments);
        Self { server, directory }
    }

    pub fn connect(&self) -> Client {
        self.server.connect().unwrap()
    }

    pub fn raw(&self) -> RawClient {
        RawClient::connect(self.server.address())
    }

    pub fn raw_resp3(&self) -> RawClient {
        RawClient::resp3(self.server.address())
    }

    /// Starts Redis 8.8 to compare with.
    pub fn start_oracle(&self) -> RedisServer {
        let args = ["--appendonly", "no"];
        Oracle::Redis.start(self.directory.path(), &args).unwrap()
    }
}

pub fn start(directory: &Path, arguments: &[&str]) -> Server {
    let options = ServerOptions::default()
        .appendfsync("no")
        .arguments(["--memory", "64mb"])
        .arguments(arguments.iter().copied());
    options.start(&directory.join("store")).unwrap()
}

/// Starts three nodes with a small memory budget.
pub fn start_cluster(options: ClusterOptions, arguments: &[&str]) -> TempCluster {
    let server = ServerOptions::default().arguments(["--memory", "64mb"]);
    TempCluster::start(options.server(server.arguments(arguments.iter().copied())))
}

/// Polls at short intervals until the condition holds.
#[track_caller]
pub fn wait_for(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out: {description}");
        std::thread::sleep(Duration::from_millis(10));
    }
}
