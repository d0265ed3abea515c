//! A cluster of real server processes on loopback ports.
//!
//! Every process belongs to a [`Server`], and so never outlives the test.

mod options;
mod status;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

pub use options::{ClusterOptions, Machine};

use crate::Client;
use crate::ports::cluster_port;
use crate::server::{Server, ServerOptions, binary};

const STOP_TIMEOUT: Duration = Duration::from_secs(30);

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
        let server = self.node_options(number).start(&self.data_dir(number))?;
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
            options = options.host(machine.host).port(machine.port);
            options = options.launcher(&machine.launcher);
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

    fn running_server(&self, number: usize) -> io::Result<&Server> {
        Ok(self.server(number).ok_or(io::ErrorKind::NotConnected)?)
    }

    /// Returns a node's process id, or `None` if it is stopped.
    pub fn pid(&self, number: usize) -> Option<u32> {
        self.server(number).map(Server::pid)
    }

    /// Returns a running node's log output.
    pub fn output(&self, number: usize) -> String {
        self.server(number).map(Server::output).unwrap_or_default()
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, number: usize) -> io::Result<()> {
        let server = self.nodes[number].server.take();
        server.map_or(Ok(()), Server::kill)
    }

    /// Kills all nodes with SIGKILL, in parallel.
    pub fn kill_all(&mut self) -> io::Result<()> {
        let servers = self.nodes.iter_mut().filter_map(|node| node.server.take());
        run_parallel(servers, Server::kill).map(drop)
    }

    /// Suspends a node with SIGSTOP until [`resume`](Self::resume) is called. The node still counts as running.
    #[cfg(unix)]
    pub fn pause(&self, number: usize) -> io::Result<()> {
        self.running_server(number)?.signal("STOP")
    }

    /// Resumes a suspended node with SIGCONT.
    #[cfg(unix)]
    pub fn resume(&self, number: usize) -> io::Result<()> {
        self.running_server(number)?.signal("CONT")
    }

    /// Stops a node with SIGTERM, and waits until it has exited successfully.
    #[cfg(unix)]
    pub fn stop(&mut self, number: usize) -> io::Result<()> {
        let server = self.nodes[number].server.take();
        server.map_or(Ok(()), stop)
    }

    /// Stops all nodes with SIGTERM, in parallel.
    #[cfg(unix)]
    pub fn stop_all(&mut self) -> io::Result<()> {
        let servers = self.nodes.iter_mut().filter_map(|node| node.server.take());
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
        self.node_options(number).port(self.nodes[number].port)
    }

    /// Returns the body of a running node's response to `/readyz`.
    pub fn readiness(&self, number: usize) -> io::Result<String> {
        self.running_server(number)?.readiness()
    }

    /// Runs `trilith cluster ARGUMENTS --at ADDRESS` with a node's address.
    pub fn run_cli(&self, number: usize, arguments: &[&str]) -> io::Result<Output> {
        run_cluster_cli(arguments, &self.address(number).to_string())
    }
}

#[cfg(unix)]
fn stop(server: Server) -> io::Result<()> {
    let node = server.address();
    match server.terminate(STOP_TIMEOUT)? {
        status if status.success() => Ok(()),
        status => Err(io::Error::other(format!("{node} ended with {status}"))),
    }
}

/// Runs `action` on each item in its own thread, and returns the results in order.
fn run_parallel<I: Send, O: Send>(
    items: impl Iterator<Item = I>,
    action: impl Fn(I) -> io::Result<O> + Sync,
) -> io::Result<Vec<O>> {
    let action = &action;
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(items.map(|item| scope.spawn(move || action(item))));
        let panicked = |_| io::Error::other("a thread panicked");
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|result| result.map_err(panicked)?).collect()
    })
}

/// Runs `trilith cluster ARGUMENTS --at ADDRESS`, and waits for it to exit, without a timeout.
pub fn run_cluster_cli(arguments: &[&str], address: &str) -> io::Result<Output> {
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
