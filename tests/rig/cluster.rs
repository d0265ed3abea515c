//! A cluster of real server processes on loopback ports.
//!
//! Every process belongs to a [`Server`], and so never outlives the test.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::ports::cluster_port;
use crate::server::{Server, ServerOptions, binary};
use crate::{Client, Reply};

/// The time allowed for a node's graceful shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Options for starting a test cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    nodes: usize,
    quorum: (u8, u8, u8),
    zones: Vec<String>,
    machines: Vec<Machine>,
    concurrent_moves: Option<usize>,
    server: ServerOptions,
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
    #[must_use]
    pub fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Sets N, W and R.
    #[must_use]
    pub fn quorum(mut self, n: u8, w: u8, r: u8) -> Self {
        self.quorum = (n, w, r);
        self
    }

    /// Sets the zones, which are assigned to nodes round-robin.
    #[must_use]
    pub fn zones<Z: Into<String>>(mut self, zones: impl IntoIterator<Item = Z>) -> Self {
        self.zones = zones.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the machines that the nodes run on, one per node.
    #[must_use]
    pub fn machines(mut self, machines: impl IntoIterator<Item = Machine>) -> Self {
        self.machines = machines.into_iter().collect();
        self
    }

    /// Sets how many ranges a node moves concurrently. A value above the default makes the cluster converge sooner.
    #[must_use]
    pub fn concurrent_moves(mut self, ranges: usize) -> Self {
        self.concurrent_moves = Some(ranges);
        self
    }

    /// Sets the options with which each server starts.
    #[must_use]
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
            if number == 0 {
                cluster.apply_concurrent_moves()?;
            }
        }
        cluster.await_converged(Duration::from_secs(60))?;
        Ok(cluster)
    }
}

/// A running cluster. Nodes are numbered from 0 in the order in which they were added, and keep their numbers.
pub struct Cluster {
    directory: PathBuf,
    nodes: Vec<Node>,
    options: ClusterOptions,
}

struct Node {
    /// The port that the node listens on.
    port: u16,
    /// The address at which others reach the node.
    address: SocketAddr,
    id: String,
    server: Option<Server>,
}

impl Cluster {
    /// Starts three nodes with the default options.
    pub fn start(directory: &Path) -> io::Result<Self> {
        ClusterOptions::default().start(directory)
    }

    /// Starts another node, which joins any existing ones, and returns its number.
    pub fn add(&mut self) -> io::Result<usize> {
        let number = self.nodes.len();
        let options = self.node_options(number);
        let server = options.in_cluster().start(&self.data_dir(number))?;
        let machine = self.options.machines.get(number);
        let announce = machine.and_then(|machine| machine.announce);
        self.nodes.push(Node {
            port: server.address().port(),
            address: announce.unwrap_or(server.address()),
            id: String::new(),
            server: Some(server),
        });
        self.nodes[number].id = self.await_node_id(number)?;
        Ok(number)
    }

    fn apply_concurrent_moves(&self) -> io::Result<()> {
        let Some(ranges) = self.options.concurrent_moves else {
            return Ok(());
        };
        let rate = ["rate", "--bytes-per-second", "1gb", "--at-once"];
        poll_for("the rate", Duration::from_secs(30), || {
            let output = self.trilith(0, &[&rate[..], &[&ranges.to_string()]].concat());
            output.ok()?.status.success().then_some(())
        })
    }

    /// Returns a node's options. Node 0 bootstraps the cluster unless its store already belongs to one; the others join
    /// through a running node.
    fn node_options(&self, number: usize) -> ServerOptions {
        let mut options = self.options.server.clone();
        if number == 0 {
            let (n, w, r) = self.options.quorum;
            let [n, w, r] = [n, w, r].map(|number| number.to_string());
            options = options.arguments(["--n", &n, "--w", &w, "--r", &r]);
        } else {
            options = self.with_join(options);
        }
        if let Some(machine) = self.options.machines.get(number) {
            let launcher = machine.launcher.iter().map(String::as_str);
            options = options
                .host(machine.host)
                .port(machine.port)
                .launcher(launcher);
            if let Some(announce) = machine.announce {
                options = options.arguments(["--announce", &announce.to_string()]);
            }
        }
        let zones = &self.options.zones;
        if zones.is_empty() {
            return options;
        }
        options.arguments(["--zone", &zones[number % zones.len()]])
    }

    fn with_join(&self, options: ServerOptions) -> ServerOptions {
        let contact = self.running().first().copied().unwrap_or(0);
        options.arguments(["--join", &self.address(contact).to_string()])
    }

    /// Sets the options for servers that start from now on.
    pub fn set_server(&mut self, server: ServerOptions) {
        self.options.server = server;
    }

    /// The directory of a node's store.
    pub fn data_dir(&self, number: usize) -> PathBuf {
        self.directory.join(format!("node-{number}"))
    }

    fn await_node_id(&self, number: usize) -> io::Result<String> {
        poll_for("an id", Duration::from_secs(30), || {
            let status = self.status(number).ok()?;
            status["me"].as_str().map(str::to_owned)
        })
    }

    /// Returns the numbers of the running nodes.
    pub fn running(&self) -> Vec<usize> {
        let is_running = |number: &usize| self.nodes[*number].server.is_some();
        (0..self.nodes.len()).filter(is_running).collect()
    }

    /// A node's id.
    pub fn id(&self, number: usize) -> &str {
        &self.nodes[number].id
    }

    /// Returns a node's client address, even if the node is stopped.
    pub fn address(&self, number: usize) -> SocketAddr {
        self.nodes[number].address
    }

    /// Returns the client addresses of all nodes, including stopped ones.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.address).collect()
    }

    /// Opens a connection to a node.
    pub fn connect(&self, number: usize) -> io::Result<Client> {
        Client::connect(self.address(number))
    }

    /// Returns a node's server, or `None` if it is stopped.
    pub fn server(&self, number: usize) -> Option<&Server> {
        self.nodes[number].server.as_ref()
    }

    /// Returns a node's process id, or `None` if it is stopped.
    pub fn pid(&self, number: usize) -> Option<u32> {
        self.nodes[number].server.as_ref().map(Server::pid)
    }

    /// Returns a running node's log output.
    pub fn output(&self, number: usize) -> String {
        let server = self.nodes[number].server.as_ref();
        server.map(Server::output).unwrap_or_default()
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, number: usize) -> io::Result<()> {
        match self.nodes[number].server.take() {
            Some(server) => server.kill(),
            None => Ok(()),
        }
    }

    /// Kills all nodes with SIGKILL, in parallel.
    pub fn kill_all(&mut self) -> io::Result<()> {
        let servers = self.nodes.iter_mut().filter_map(|node| node.server.take());
        run_parallel(servers, Server::kill).map(drop)
    }

    /// Suspends a node with SIGSTOP until [`resume`](Self::resume) is called. The node still counts as running.
    #[cfg(unix)]
    pub fn pause(&self, number: usize) -> io::Result<()> {
        self.signal(number, "STOP")
    }

    /// Resumes a suspended node with SIGCONT.
    #[cfg(unix)]
    pub fn resume(&self, number: usize) -> io::Result<()> {
        self.signal(number, "CONT")
    }

    #[cfg(unix)]
    fn signal(&self, number: usize, name: &str) -> io::Result<()> {
        let server = self.nodes[number].server.as_ref();
        let server = server.ok_or_else(|| io::Error::other("the node does not run"))?;
        server.signal(name)
    }

    /// Stops a node with SIGTERM, and waits until it has exited successfully.
    #[cfg(unix)]
    pub fn stop(&mut self, number: usize) -> io::Result<()> {
        let Some(server) = self.nodes[number].server.take() else {
            return Ok(());
        };
        let status = server.terminate(STOP_TIMEOUT)?;
        if status.success() {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "node {number} ended with {status}"
        )))
    }

    /// Stops all nodes with SIGTERM, in parallel.
    #[cfg(unix)]
    pub fn stop_all(&mut self) -> io::Result<()> {
        let servers = self.nodes.iter_mut().filter_map(|node| node.server.take());
        let stop = |server: Server| match server.terminate(STOP_TIMEOUT)? {
            status if status.success() => Ok(()),
            status => Err(io::Error::other(format!("a node ended with {status}"))),
        };
        run_parallel(servers, stop).map(drop)
    }

    /// Restarts a node with its previous store and port.
    pub fn restart(&mut self, number: usize) -> io::Result<()> {
        let options = self.restart_options(number);
        self.nodes[number].server = Some(options.start(&self.data_dir(number))?);
        Ok(())
    }

    /// Restarts a node with its previous store, on a new port.
    pub fn restart_on_new_port(&mut self, number: usize) -> io::Result<()> {
        let node = &mut self.nodes[number];
        node.port = cluster_port()?;
        node.address.set_port(node.port);
        self.restart(number)
    }

    /// Starts a replacement for a node whose store was deleted. It has the same number and address, and a new id.
    pub fn replace(&mut self, number: usize) -> io::Result<()> {
        let mut options = self.restart_options(number);
        if number == 0 {
            options = self.with_join(options);
        }
        self.nodes[number].server = Some(options.start(&self.data_dir(number))?);
        self.nodes[number].id = self.await_node_id(number)?;
        Ok(())
    }

    /// Restarts all stopped nodes in parallel.
    pub fn restart_all(&mut self) -> io::Result<()> {
        let is_stopped = |number: &usize| self.nodes[*number].server.is_none();
        let numbers: Vec<usize> = (0..self.nodes.len()).filter(is_stopped).collect();
        let servers = run_parallel(numbers.iter().copied(), |number| {
            self.restart_options(number).start(&self.data_dir(number))
        })?;
        for (number, server) in numbers.into_iter().zip(servers) {
            self.nodes[number].server = Some(server);
        }
        Ok(())
    }

    fn restart_options(&self, number: usize) -> ServerOptions {
        let options = self.node_options(number);
        options.in_cluster().port(self.nodes[number].port)
    }

    /// Returns the body of a running node's response to `/readyz`.
    pub fn readiness(&self, number: usize) -> io::Result<String> {
        let server = self.nodes[number].server.as_ref();
        server.ok_or(io::ErrorKind::NotConnected)?.readiness()
    }

    /// Returns a node's reply to `RING STATUS`.
    pub fn status(&self, number: usize) -> io::Result<Value> {
        self.query_json(number, &["RING", "STATUS"])
    }

    /// Returns a node's reply to `RING RANGES`, which describes its replicas.
    pub fn ranges(&self, number: usize) -> io::Result<Value> {
        self.query_json(number, &["RING", "RANGES"])
    }

    fn query_json(&self, number: usize, command: &[&str]) -> io::Result<Value> {
        match self.connect(number)?.call(command)? {
            Reply::Bulk(text) => Ok(serde_json::from_slice(&text)?),
            other => Err(io::Error::other(format!("{command:?}: {other:?}"))),
        }
    }

    /// Waits until all running nodes have the same cluster map, and every range is placed as the map specifies.
    pub fn await_converged(&self, timeout: Duration) -> io::Result<()> {
        let result = poll_for("a settled cluster", timeout, || {
            self.is_converged().ok()?.then_some(())
        });
        result.inspect_err(|_| {
            let nodes = self.running().into_iter().map(|node| self.describe(node));
            eprintln!("{}", String::from_iter(nodes));
        })
    }

    /// Returns a node's progress and the tail of its log, to distinguish a slow cluster from a stuck one.
    fn describe(&self, number: usize) -> String {
        let progress = (self.status(number))
            .map(|status| format!("map {}, {}", status["version"], status["progress"]));
        let output = self.output(number);
        let lines = Vec::from_iter(output.lines());
        let last_lines = lines[lines.len().saturating_sub(12)..].join("\n");
        format!("node {number}: {progress:?}\n{last_lines}\n")
    }

    fn is_converged(&self) -> io::Result<bool> {
        let running = self.running();
        let statuses = running.iter().map(|&number| self.status(number));
        let statuses: Vec<Value> = statuses.collect::<io::Result<_>>()?;
        let sum = |metric: &str| -> u64 {
            let values = statuses.iter().map(|status| &status["progress"][metric]);
            values.filter_map(Value::as_u64).sum()
        };
        let Some(first) = statuses.first() else {
            return Ok(false);
        };
        let members = first["members"].as_array().map_or(&[][..], Vec::as_slice);
        let ranges: u64 = members
            .iter()
            .filter_map(|member| member["masters"].as_u64())
            .sum();
        let versions_match = statuses
            .iter()
            .all(|status| status["version"] == first["version"]);
        let is_member = |number: &usize| {
            members
                .iter()
                .any(|member| member["id"] == *self.id(*number))
        };
        let all_joined = running.iter().all(is_member);
        // The meta range adds one.
        Ok(versions_match
            && all_joined
            && sum("mastered") == ranges + 1
            && sum("in_place") == ranges + 1)
    }

    /// Runs `trilith cluster ARGUMENTS --at ADDRESS` with a node's address.
    pub fn trilith(&self, number: usize, arguments: &[&str]) -> io::Result<Output> {
        let address = self.address(number).to_string();
        trilith(arguments, &address)
    }
}

/// Runs `action` on each item in its own thread, and returns the results in order.
fn run_parallel<I: Send, O: Send>(
    items: impl Iterator<Item = I>,
    action: impl Fn(I) -> io::Result<O> + Sync,
) -> io::Result<Vec<O>> {
    let action = &action;
    std::thread::scope(|scope| {
        let threads: Vec<_> = items
            .map(|item| scope.spawn(move || action(item)))
            .collect();
        let join = |thread: std::thread::ScopedJoinHandle<'_, io::Result<O>>| {
            let panicked = |_| Err(io::Error::other("a thread panicked"));
            thread.join().unwrap_or_else(panicked)
        };
        threads.into_iter().map(join).collect()
    })
}

/// Runs `trilith cluster ARGUMENTS --at ADDRESS`, and waits for it to exit, without a timeout.
pub fn trilith(arguments: &[&str], address: &str) -> io::Result<Output> {
    Command::new(binary()?)
        .arg("cluster")
        .args(arguments)
        .args(["--at", address])
        .stdin(Stdio::null())
        .output()
}

/// Calls `poll` every 50 ms until it returns a value. The timeout error includes `description`.
pub fn poll_for<T>(
    description: &str,
    timeout: Duration,
    mut poll: impl FnMut() -> Option<T>,
) -> io::Result<T> {
    let start = Instant::now();
    loop {
        if let Some(found) = poll() {
            return Ok(found);
        }
        if start.elapsed() > timeout {
            let text = format!("no sign of {description} within {timeout:?}");
            return Err(io::Error::new(io::ErrorKind::TimedOut, text));
        }
        sleep(Duration::from_millis(50));
    }
}
