//! The options of a cluster, and its bootstrap.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use super::{Cluster, poll_for};
use crate::ServerOptions;

/// Options for starting a test cluster.
#[derive(Clone, Debug)]
#[must_use]
pub struct ClusterOptions {
    nodes: usize,
    pub(super) quorum: (u8, u8, u8),
    pub(super) zones: Vec<String>,
    pub(super) machines: Vec<Machine>,
    concurrent_moves: Option<usize>,
    pub(super) server: ServerOptions,
}

/// The network location of a node that does not simply run on loopback.
#[derive(Clone, Debug)]
pub struct Machine {
    /// The address that the node listens on.
    pub host: IpAddr,
    /// The port for clients.
    pub port: u16,
    /// The address at which others reach the node, if it differs from `host` and `port`.
    pub announce: Option<SocketAddr>,
    /// The command prefix that runs a program on this machine, such as `nsenter`.
    pub launcher: Vec<String>,
}

impl Default for ClusterOptions {
    /// Three nodes, N 3, W 2 and R 2, each write synced.
    fn default() -> Self {
        Self {
            nodes: 3,
            quorum: (3, 2, 2),
            zones: Vec::new(),
            machines: Vec::new(),
            concurrent_moves: None,
            server: ServerOptions::default(),
        }
    }
}

impl ClusterOptions {
    /// Sets the initial number of nodes.
    pub fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Sets N, W and R.
    pub fn quorum(mut self, n: u8, w: u8, r: u8) -> Self {
        self.quorum = (n, w, r);
        self
    }

    /// Sets the zones, which are assigned to nodes round-robin.
    pub fn zones<Z: Into<String>>(mut self, zones: impl IntoIterator<Item = Z>) -> Self {
        self.zones = zones.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the machines that the nodes run on, one per node.
    pub fn machines(mut self, machines: impl IntoIterator<Item = Machine>) -> Self {
        self.machines = machines.into_iter().collect();
        self
    }

    /// Sets how many ranges a node moves concurrently. A value above the default makes the cluster converge sooner.
    pub fn concurrent_moves(mut self, ranges: usize) -> Self {
        self.concurrent_moves = Some(ranges);
        self
    }

    /// Sets the options with which each server starts.
    pub fn server(mut self, server: ServerOptions) -> Self {
        self.server = server;
        self
    }

    /// Starts the nodes in subdirectories of `directory`, and waits until the cluster has converged.
    pub fn start(self, directory: &Path) -> io::Result<Cluster> {
        let mut cluster = Cluster {
            directory: directory.to_owned(),
            nodes: Vec::new(),
            options: self,
        };
        for number in 0..cluster.options.nodes {
            cluster.add()?;
            if let (0, Some(ranges)) = (number, cluster.options.concurrent_moves) {
                set_concurrent_moves(&cluster, ranges)?;
            }
        }
        cluster.await_converged(Duration::from_secs(60))?;
        Ok(cluster)
    }
}

fn set_concurrent_moves(cluster: &Cluster, ranges: usize) -> io::Result<()> {
    let ranges = ranges.to_string();
    let rate = ["rate", "--bytes-per-second", "1gb", "--at-once", &ranges];
    poll_for("the rate", Duration::from_secs(30), || {
        cluster
            .run_cli(0, &rate)
            .ok()?
            .status
            .success()
            .then_some(())
    })
}
