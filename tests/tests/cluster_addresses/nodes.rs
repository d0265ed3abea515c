//! Three nodes with the settings of the images, on machines whose addresses change.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use trilith_tests::cluster::{await_some, trilith};
use trilith_tests::network::Network;
use trilith_tests::{Client, Reply, Server, ServerOptions};

use crate::cluster_addresses::packaging::{SECRET, Setting};

/// How long anything may take that is not measured.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// The images' port.
const PORT: u16 = 6379;

const KEYS: usize = 2_000;

pub struct Nodes {
    directory: TempDir,
    network: Network,
    settings: [Setting; 3],
    servers: [Option<Server>; 3],
}

/// As services and pods are called.
fn names(machine: usize) -> String {
    format!("node-{} trilith-{machine}.trilith", machine + 1)
}

impl Nodes {
    /// Nodes with these settings besides those of the images. None is started.
    pub fn new(settings: [Setting; 3]) -> Self {
        fs::create_dir_all(Path::new(SECRET).parent().unwrap()).unwrap();
        fs::write(SECRET, "a secret that only these three nodes know\n").unwrap();
        fs::set_permissions(SECRET, fs::Permissions::from_mode(0o600)).unwrap();
        let network = Network::new(3).unwrap();
        network.name(names).unwrap();
        Self {
            directory: tempfile::tempdir().unwrap(),
            network,
            settings,
            servers: [None, None, None],
        }
    }

    fn options(&self, node: usize) -> ServerOptions {
        let machine = self.network.machines().swap_remove(node);
        let setting = &self.settings[node];
        let mut options = ServerOptions::default()
            .host(machine.host)
            .port(self.port(node))
            .within([machine.within, setting.within.clone()].concat())
            .bind(Ipv4Addr::UNSPECIFIED.into())
            .variable("TRILITH_HTTP_BIND", "0.0.0.0")
            .variable("TRILITH_SECRET_FILE", SECRET)
            .start_limit(PATIENCE);
        for (name, value) in &setting.variables {
            options = options.variable(name, value);
        }
        options
    }

    fn port(&self, node: usize) -> u16 {
        let port = self.settings[node].variable("TRILITH_PORT");
        port.map_or(PORT, |port| port.parse().unwrap())
    }

    /// Publishes each node's port on this machine, as Docker does for 127.0.0.1. Where clients connect then.
    pub fn publish(&self) -> [SocketAddr; 3] {
        [0, 1, 2].map(|node| {
            let to = self.address(node);
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, to.port())).unwrap();
            let at = listener.local_addr().unwrap();
            thread::spawn(move || {
                for client in listener.incoming() {
                    forward(client.unwrap(), TcpStream::connect(to).unwrap()).unwrap();
                }
            });
            at
        })
    }

    /// Starts all, each so many milliseconds later, whether the others answer or not, and waits until all do.
    pub fn start(&mut self, delays_ms: [u64; 3]) {
        let started = thread::scope(|scope| {
            let starts = [0, 1, 2].map(|node| {
                let options = self.options(node);
                let data = self.directory.path().join(format!("node-{node}"));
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
        let data = self.directory.path().join(format!("node-{node}"));
        self.servers[node] = Some(self.options(node).start(&data).unwrap());
    }

    pub fn kill(&mut self) {
        for server in self.servers.iter_mut().filter_map(Option::take) {
            server.kill().unwrap();
        }
    }

    pub fn stop(&mut self, node: usize) {
        let server = self.servers[node].take().unwrap();
        assert!(server.terminate(PATIENCE).unwrap().success());
    }

    /// Stops all at once, as scaling a set to zero does.
    pub fn stop_all(&mut self) {
        thread::scope(|scope| {
            for server in self.servers.iter_mut().filter_map(Option::take) {
                scope.spawn(|| assert!(server.terminate(PATIENCE).unwrap().success()));
            }
        });
    }

    pub fn move_to(&mut self, numbers: [u8; 3]) {
        self.network.move_to(&numbers).unwrap();
        self.network.name(names).unwrap();
    }

    pub fn set(&mut self, node: usize, setting: Setting) {
        self.settings[node] = setting;
    }

    pub fn lose_store(&self, node: usize) {
        fs::remove_dir_all(self.directory.path().join(format!("node-{node}"))).unwrap();
    }

    pub fn output(&self, node: usize) -> String {
        self.servers[node].as_ref().unwrap().output()
    }

    fn address(&self, node: usize) -> SocketAddr {
        self.servers[node].as_ref().unwrap().address()
    }

    fn ask(&self, node: usize, commands: &[Vec<String>]) -> Vec<Reply> {
        let mut client = Client::connect(self.address(node)).unwrap();
        client.pipeline(commands).unwrap()
    }

    /// What `trilith cluster status` says, for people.
    pub fn status(&self, node: usize) -> String {
        let output = trilith(&["status"], &self.address(node).to_string()).unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    fn status_json(&self, node: usize) -> Option<Value> {
        let at = self.address(node).to_string();
        let output = trilith(&["status", "--json"], &at).ok()?;
        serde_json::from_slice(&output.stdout).ok()
    }

    /// The members, as a node knows them.
    pub fn members(&self, node: usize) -> Option<Vec<Value>> {
        self.status_json(node)?["members"].as_array().cloned()
    }

    /// Waits until all three are members, answer where the map has them, and hold what they should.
    pub fn await_complete(&self) {
        let complete = await_some("a complete cluster", PATIENCE, || {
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

    /// Whatever node a client asks, it hears of the same addresses, and these are where the nodes are.
    pub fn are_told_as_they_are_reached(&self) {
        let slots = ["CLUSTER", "SLOTS"].map(String::from).to_vec();
        let told = await_some("one answer of all nodes", PATIENCE, || {
            let [one, two, three] =
                [0, 1, 2].map(|node| self.ask(node, std::slice::from_ref(&slots)));
            (one == two && two == three).then_some(one)
        });
        let told = format!("{:?}", told.unwrap());
        for machine in self.network.machines() {
            let host = format!("{:?}", Reply::bulk(machine.host.to_string()));
            assert!(told.contains(&host), "{} in {told}", machine.host);
        }
        let members = self.members(0).unwrap();
        for member in members {
            let address: SocketAddr = member["address"].as_str().unwrap().parse().unwrap();
            assert!(!address.ip().is_unspecified() && address.port() == PORT);
        }
    }

    /// Writes every key by way of the last node.
    pub fn write(&self) {
        let sets: Vec<_> = (0..KEYS).map(set).collect();
        await_some("a write of every key", PATIENCE, || {
            let replies = self.ask(2, &sets);
            let all = replies.iter().all(|reply| *reply == Reply::ok());
            all.then_some(())
        })
        .unwrap();
    }

    /// Reads every key by way of each node.
    pub fn compare(&self) {
        let gets: Vec<_> = (0..KEYS)
            .map(|key| vec!["GET".to_owned(), set(key).swap_remove(1)])
            .collect();
        let is_answered = |replies: &Vec<Reply>| {
            let is_error = |reply: &Reply| matches!(reply, Reply::Error(_));
            !replies.iter().any(is_error)
        };
        for node in 0..3 {
            // A range may be without a leader for a moment after a start. What it answers then has to be right at once.
            let replies = await_some("an answer for every key", PATIENCE, || {
                Some(self.ask(node, &gets)).filter(is_answered)
            });
            for (key, reply) in replies.unwrap().into_iter().enumerate() {
                assert_eq!(reply, Reply::bulk(&set(key)[2]), "key {key} by node {node}");
            }
        }
    }
}

/// Carries what both say to each other.
fn forward(client: TcpStream, node: TcpStream) -> io::Result<()> {
    for (mut from, mut to) in [(client.try_clone()?, node.try_clone()?), (node, client)] {
        thread::spawn(move || {
            let _carried = io::copy(&mut from, &mut to);
            to.shutdown(std::net::Shutdown::Write)
        });
    }
    Ok(())
}

fn set(key: usize) -> Vec<String> {
    vec![
        "SET".into(),
        format!("key:{key}"),
        format!("value of {key}"),
    ]
}
