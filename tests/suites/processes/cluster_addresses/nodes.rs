//! Three nodes with the settings of the images, on machines whose addresses change.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use trilith_tests::cluster::{poll_for, run_cluster_cli};
use trilith_tests::network::Network;
use trilith_tests::{Client, Reply, Server, ServerOptions};

use crate::cluster_addresses::packaging::{NodeConfig, SECRET_PATH};
use crate::support::{all_ok, is_error, wait_until};

/// The timeout for waits whose duration is not under test.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// The client port of the container images.
const PORT: u16 = 6379;

const KEYS: usize = 2_000;

pub struct Nodes {
    directory: TempDir,
    network: Network,
    configs: [NodeConfig; 3],
    servers: [Option<Server>; 3],
}

/// Returns a machine's host names, as a Compose service and as a Kubernetes pod.
fn host_names(machine: usize) -> String {
    format!("node-{} trilith-{machine}.trilith", machine + 1)
}

impl Nodes {
    /// Prepares nodes with these settings on top of the images' own, without starting them.
    pub fn new(configs: [NodeConfig; 3]) -> Self {
        fs::create_dir_all(Path::new(SECRET_PATH).parent().unwrap()).unwrap();
        fs::write(SECRET_PATH, "a secret that only these three nodes know\n").unwrap();
        fs::set_permissions(SECRET_PATH, fs::Permissions::from_mode(0o600)).unwrap();
        let network = Network::new(3).unwrap();
        network.set_host_names(host_names).unwrap();
        Self {
            directory: tempfile::tempdir().unwrap(),
            network,
            configs,
            servers: [None, None, None],
        }
    }

    fn options(&self, node: usize) -> ServerOptions {
        let machine = self.network.machines().swap_remove(node);
        let config = &self.configs[node];
        let mut options = ServerOptions::default()
            .host(machine.host)
            .port(self.port(node))
            .launcher([machine.launcher, config.wrapper.clone()].concat())
            .bind(Ipv4Addr::UNSPECIFIED.into())
            .env("TRILITH_HTTP_BIND", "0.0.0.0")
            .env("TRILITH_SECRET_FILE", SECRET_PATH)
            .start_timeout(TIMEOUT);
        for (name, value) in &config.variables {
            options = options.env(name, value);
        }
        options
    }

    fn data_dir(&self, node: usize) -> PathBuf {
        self.directory.path().join(format!("node-{node}"))
    }

    fn port(&self, node: usize) -> u16 {
        let port = self.configs[node].variable("TRILITH_PORT");
        port.map_or(PORT, |port| port.parse().unwrap())
    }

    /// Publishes each node's port on 127.0.0.1, as Docker does. Returns the published addresses.
    pub fn publish(&self) -> [SocketAddr; 3] {
        [0, 1, 2].map(|node| {
            let to = self.address(node);
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, to.port())).unwrap();
            let published = listener.local_addr().unwrap();
            thread::spawn(move || {
                for client in listener.incoming() {
                    forward(client.unwrap(), TcpStream::connect(to).unwrap()).unwrap();
                }
            });
            published
        })
    }

    /// Starts all nodes concurrently, each after its delay, and waits until all accept requests.
    pub fn start(&mut self, delays_ms: [u64; 3]) {
        let started = thread::scope(|scope| {
            let starts = [0, 1, 2].map(|node| {
                let options = self.options(node);
                let data = self.data_dir(node);
                scope.spawn(move || {
                    thread::sleep(Duration::from_millis(delays_ms[node]));
                    options.start(&data).unwrap()
                })
            });
            starts.map(|start| start.join().unwrap())
        });
        self.servers = started.map(Some);
    }

    pub fn start_one(&mut self, node: usize) {
        self.servers[node] = Some(self.options(node).start(&self.data_dir(node)).unwrap());
    }

    pub fn kill_all(&mut self) {
        for server in self.servers.iter_mut().filter_map(Option::take) {
            server.kill().unwrap();
        }
    }

    pub fn stop(&mut self, node: usize) {
        let server = self.servers[node].take().unwrap();
        assert!(server.terminate(TIMEOUT).unwrap().success());
    }

    /// Stops all nodes concurrently, as scaling a StatefulSet to zero does.
    pub fn stop_all(&mut self) {
        thread::scope(|scope| {
            for server in self.servers.iter_mut().filter_map(Option::take) {
                scope.spawn(|| assert!(server.terminate(TIMEOUT).unwrap().success()));
            }
        });
    }

    pub fn renumber(&mut self, numbers: [u8; 3]) {
        self.network.renumber(&numbers).unwrap();
        self.network.set_host_names(host_names).unwrap();
    }

    pub fn configure(&mut self, node: usize, config: NodeConfig) {
        self.configs[node] = config;
    }

    pub fn delete_store(&self, node: usize) {
        fs::remove_dir_all(self.data_dir(node)).unwrap();
    }

    pub fn output(&self, node: usize) -> String {
        self.servers[node].as_ref().unwrap().output()
    }

    fn address(&self, node: usize) -> SocketAddr {
        self.servers[node].as_ref().unwrap().address()
    }

    fn pipeline(&self, node: usize, commands: &[Vec<String>]) -> Vec<Reply> {
        let mut client = Client::connect(self.address(node)).unwrap();
        client.pipeline(commands).unwrap()
    }

    /// Returns the text output of `trilith cluster status`.
    pub fn status(&self, node: usize) -> String {
        let output = run_cluster_cli(&["status"], &self.address(node).to_string()).unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    fn status_json(&self, node: usize) -> Option<Value> {
        let address = self.address(node).to_string();
        let output = run_cluster_cli(&["status", "--json"], &address).ok()?;
        serde_json::from_slice(&output.stdout).ok()
    }

    /// Returns the member list that `node` reports.
    pub fn members(&self, node: usize) -> Option<Vec<Value>> {
        self.status_json(node)?["members"].as_array().cloned()
    }

    /// Waits until all three nodes are members, are reachable at their addresses in the cluster map, and have their
    /// replicas.
    pub fn await_converged(&self) {
        let complete = poll_for("a complete cluster", TIMEOUT, || {
            let status = self.status_json(0)?;
            let members = status["members"].as_array()?.len();
            (members == 3 && status["complete"] == true).then_some(())
        });
        if let Err(error) = complete {
            for node in 0..3 {
                println!("node {node}:\n{}", self.output(node));
            }
            panic!("{error}:\n{}", self.status(0));
        }
    }

    /// Asserts that all nodes report the same addresses in CLUSTER SLOTS, and that these are the machines' real addresses.
    pub fn assert_announced_addresses(&self) {
        let slots = ["CLUSTER", "SLOTS"].map(String::from).to_vec();
        let slot_map = poll_for("the same reply from all nodes", TIMEOUT, || {
            let [one, two, three] =
                [0, 1, 2].map(|node| self.pipeline(node, std::slice::from_ref(&slots)));
            (one == two && two == three).then_some(one)
        });
        let slot_map = format!("{:?}", slot_map.unwrap());
        for machine in self.network.machines() {
            let host = format!("{:?}", Reply::bulk(machine.host.to_string()));
            assert!(slot_map.contains(&host), "{} in {slot_map}", machine.host);
        }
        let members = self.members(0).unwrap();
        for member in members {
            let address: SocketAddr = member["address"].as_str().unwrap().parse().unwrap();
            assert!(!address.ip().is_unspecified() && address.port() == PORT);
        }
    }

    /// Writes every key through the last node.
    pub fn write_keys(&self) {
        let sets: Vec<_> = (0..KEYS).map(set_command).collect();
        let is_written = || all_ok(&self.pipeline(2, &sets));
        wait_until("a write of every key", TIMEOUT, is_written);
    }

    /// Reads and checks every key through each node.
    pub fn assert_all_keys(&self) {
        let gets: Vec<_> = (0..KEYS)
            .map(|key| vec!["GET".to_owned(), set_command(key).swap_remove(1)])
            .collect();
        for node in 0..3 {
            // A range may briefly lack a leader after a start, so errors are retried. The first successful reply must be
            // correct.
            let replies = poll_for("a reply for every key", TIMEOUT, || {
                Some(self.pipeline(node, &gets)).filter(|replies| !replies.iter().any(is_error))
            });
            for (key, reply) in replies.unwrap().into_iter().enumerate() {
                let expected = Reply::bulk(&set_command(key)[2]);
                assert_eq!(reply, expected, "key {key} by node {node}");
            }
        }
    }
}

/// Relays bytes between two connections, in both directions.
fn forward(client: TcpStream, node: TcpStream) -> io::Result<()> {
    for (mut from, mut to) in [(client.try_clone()?, node.try_clone()?), (node, client)] {
        thread::spawn(move || {
            let _copied = io::copy(&mut from, &mut to);
            to.shutdown(std::net::Shutdown::Write)
        });
    }
    Ok(())
}

fn set_command(key: usize) -> Vec<String> {
    let value = format!("value of {key}");
    vec!["SET".into(), format!("key:{key}"), value]
}
