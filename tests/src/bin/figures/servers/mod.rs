//! The servers that are compared, each as one process or as three nodes. They listen on loopback only.

mod process;
mod program;

use std::io;
use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use trilith_tests::cluster::await_some;
use trilith_tests::process::{is_busy, processor_time};
use trilith_tests::{Client, Cluster, ClusterOptions, Reply, ServerOptions};

use crate::survey;
pub use process::Process;
pub use program::{Kind, Program, Role, Selection, Setup, Topology};

/// A process is idle if it uses less than `MAX_IDLE_WORK` in this time. Redis checks for AOF rewrites every 100 ms.
const IDLE_WINDOW: Duration = Duration::from_millis(200);
const MAX_IDLE_WORK: Duration = Duration::from_millis(20);

const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const REPLICA_TIMEOUT: Duration = Duration::from_secs(60);

/// A running server.
pub enum Server {
    /// One process, or a primary and its replicas.
    Processes(Vec<Process>),
    Cluster {
        cluster: Box<Cluster>,
        /// Where clients connect.
        addresses: Vec<SocketAddr>,
        /// Dropped after the cluster.
        _directory: TempDir,
    },
}

impl Server {
    pub fn start(program: &Program, setup: Setup) -> io::Result<Self> {
        if setup.is_replicated() && matches!(program.kind, Kind::Trilith | Kind::Baseline) {
            return Self::start_cluster(program, setup);
        }
        let mut processes = vec![Process::start(program, setup, None)?];
        if setup.is_replicated() {
            let primary = processes[0].address;
            for _ in 0..2 {
                let replica = Process::start(program, setup, Some(primary))?;
                await_link(replica.address)?;
                processes.push(replica);
            }
        }
        Ok(Self::Processes(processes))
    }

    fn start_cluster(program: &Program, setup: Setup) -> io::Result<Self> {
        let directory = tempfile::tempdir()?;
        let mut server = ServerOptions::default()
            .program(&program.path)
            .appendfsync(setup.appendfsync.name());
        if let Topology::Standalone(_) = setup.topology {
            server = server.arguments(["--mode", "standalone"]);
        }
        let cluster = ClusterOptions::default()
            .nodes(3)
            .quorum(3, 2, 2)
            .moves_at_once(64)
            .server(server)
            .start(directory.path())?;
        survey::run(&cluster, &["status", "--watch"])?;
        let addresses = match setup.topology {
            Topology::Standalone(role) => vec![find_node(&cluster, role)?],
            // With one node, the result for a single key would depend on whether that node happens to lead it.
            _ => cluster.addresses(),
        };
        Ok(Self::Cluster {
            addresses,
            cluster: Box::new(cluster),
            _directory: directory,
        })
    }

    /// Where clients connect.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        match self {
            Self::Processes(processes) => vec![processes[0].address],
            Self::Cluster { addresses, .. } => addresses.clone(),
        }
    }

    /// Stops its processes cleanly. Dropping it kills them.
    pub fn shut_down(self) -> io::Result<()> {
        match self {
            Self::Processes(processes) => processes.into_iter().try_for_each(Process::shut_down),
            Self::Cluster { mut cluster, .. } => cluster.stop_all(),
        }
    }

    pub fn pids(&self) -> Vec<u32> {
        match self {
            Self::Processes(processes) => processes.iter().map(Process::pid).collect(),
            Self::Cluster { cluster, .. } => {
                let nodes = cluster.running().into_iter();
                nodes.filter_map(|node| cluster.pid(node)).collect()
            }
        }
    }
}

/// A node with this role in a standalone cluster.
fn find_node(cluster: &Cluster, role: Role) -> io::Result<SocketAddr> {
    for node in cluster.running() {
        let leads = cluster.ranges(node)?[0]["role"] == "master";
        if leads == (role == Role::Leader) {
            return Ok(cluster.address(node));
        }
    }
    Err(io::Error::other("the cluster has no leader"))
}

/// Waits until a Redis replica has synchronized with its primary.
fn await_link(replica: SocketAddr) -> io::Result<()> {
    await_some("a synchronized replica", REPLICA_TIMEOUT, || {
        let reply = Client::connect(replica)
            .ok()?
            .call(&["INFO", "replication"]);
        let Ok(Reply::Bulk(text)) = reply else {
            return None;
        };
        let text = String::from_utf8_lossy(&text);
        text.contains("master_link_status:up").then_some(())
    })
}

/// The processor time of these processes, and of their children that have exited.
pub fn total_processor_time(pids: &[u32]) -> io::Result<Duration> {
    pids.iter().map(|&pid| processor_time(pid)).sum()
}

/// Waits for flushes, compactions and AOF rewrites to finish.
pub fn await_idle(pids: &[u32]) -> io::Result<()> {
    let start = Instant::now();
    while start.elapsed() < IDLE_TIMEOUT {
        let before = total_processor_time(pids)?;
        sleep(IDLE_WINDOW);
        let worked = total_processor_time(pids)?.saturating_sub(before);
        let mut is_idle = worked < MAX_IDLE_WORK * pids.len() as u32;
        for &pid in pids {
            is_idle &= !is_busy(pid)?;
        }
        if is_idle {
            return Ok(());
        }
    }
    eprintln!(
        "figures: a server is still busy after {IDLE_TIMEOUT:?}, and may slow down the next one"
    );
    Ok(())
}

/// The order of `servers` in a round. Each round starts with the next server.
pub fn turn_order(servers: usize, round: u16) -> impl Iterator<Item = usize> {
    (0..servers).map(move |turn| (usize::from(round) + turn) % servers)
}

/// Servers that Trilith is compared with, the best of which counts.
pub struct Comparison {
    pub name: String,
    /// Indexes of the programs.
    pub others: Vec<usize>,
}

impl Comparison {
    /// One comparison with all peers, and one with the baseline, if there are any.
    pub fn all(programs: &[Program]) -> Vec<Self> {
        let is_peer = |index: &usize| matches!(programs[*index].kind, Kind::Peer(_));
        let (peers, baseline): (Vec<_>, Vec<_>) = (1..programs.len()).partition(is_peer);
        let groups = [peers, baseline].into_iter();
        let comparison = |others: Vec<usize>| {
            let names: Vec<&str> = others.iter().map(|&i| programs[i].name.as_str()).collect();
            let name = match names[..] {
                [] => return None,
                [only] => only.to_owned(),
                _ => format!("the better of {}", names.join(" and ")),
            };
            Some(Self { name, others })
        };
        groups.filter_map(comparison).collect()
    }
}
