//! The servers that are compared, each as one process or as three nodes. They listen on loopback only.

mod process;
mod program;

use std::io;
use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use trilith_tests::cluster::poll_for;
use trilith_tests::process::{is_busy, processor_time};
use trilith_tests::{Client, Cluster, ClusterOptions, Reply, ServerOptions};

use crate::cluster_status;
pub use process::Process;
pub use program::{Program, ProgramKind, Role, Selection, Setup, Topology};

/// A process is idle if it uses less than `MAX_IDLE_CPU_TIME` in this time. Redis checks for AOF rewrites every 100 ms.
const IDLE_WINDOW: Duration = Duration::from_millis(200);
const MAX_IDLE_CPU_TIME: Duration = Duration::from_millis(20);

const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const REPLICA_TIMEOUT: Duration = Duration::from_secs(60);

/// A running server under test: one or more plain processes, or a Trilith cluster.
pub enum Deployment {
    /// One process, or a primary and its replicas.
    Processes(Vec<Process>),
    Cluster {
        cluster: Box<Cluster>,
        /// The addresses that clients connect to.
        addresses: Vec<SocketAddr>,
        /// Declared last, so that it is dropped after the cluster.
        _directory: TempDir,
    },
}

impl Deployment {
    pub fn start(program: &Program, setup: Setup) -> io::Result<Self> {
        if setup.is_replicated()
            && matches!(program.kind, ProgramKind::Trilith | ProgramKind::Baseline)
        {
            return Self::start_cluster(program, setup);
        }
        let mut processes = vec![Process::start(program, setup, None)?];
        if setup.is_replicated() {
            let primary = processes[0].address;
            for _ in 0..2 {
                let replica = Process::start(program, setup, Some(primary))?;
                await_replica_sync(replica.address)?;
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
            .concurrent_moves(64)
            .server(server)
            .start(directory.path())?;
        cluster_status::run_cli(&cluster, &["status", "--watch"])?;
        let addresses = match setup.topology {
            Topology::Standalone(role) => vec![find_node(&cluster, role)?],
            // With one address, the result for a single key would depend on whether that node happens to lead the key's
            // range.
            _ => cluster.addresses(),
        };
        Ok(Self::Cluster {
            addresses,
            cluster: Box::new(cluster),
            _directory: directory,
        })
    }

    /// Returns the addresses that clients connect to.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        match self {
            Self::Processes(processes) => vec![processes[0].address],
            Self::Cluster { addresses, .. } => addresses.clone(),
        }
    }

    /// Shuts all processes down cleanly. Dropping the deployment kills them instead.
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

/// Returns the address of a node with this role in a standalone cluster.
fn find_node(cluster: &Cluster, role: Role) -> io::Result<SocketAddr> {
    for node in cluster.running() {
        let is_leader = cluster.ranges(node)?[0]["role"] == "master";
        if is_leader == (role == Role::Leader) {
            return Ok(cluster.address(node));
        }
    }
    Err(io::Error::other("the cluster has no leader"))
}

/// Waits until a Redis replica has synchronized with its primary.
fn await_replica_sync(replica: SocketAddr) -> io::Result<()> {
    poll_for("a synchronized replica", REPLICA_TIMEOUT, || {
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
        let cpu_time = total_processor_time(pids)?.saturating_sub(before);
        let mut is_idle = cpu_time < MAX_IDLE_CPU_TIME * pids.len() as u32;
        for &pid in pids {
            is_idle &= !is_busy(pid)?;
        }
        if is_idle {
            return Ok(());
        }
    }
    eprintln!(
        "benchmarks: a server is still busy after {IDLE_TIMEOUT:?}, and may slow down the next one"
    );
    Ok(())
}

/// The order of `servers` in a round. Each round starts with the next server.
pub fn turn_order(servers: usize, round: u16) -> impl Iterator<Item = usize> {
    (0..servers).map(move |turn| (usize::from(round) + turn) % servers)
}

/// A group of servers, the best of which Trilith is compared with.
pub struct Comparison {
    pub name: String,
    /// The servers, as indexes into the list of programs.
    pub others: Vec<usize>,
}

impl Comparison {
    /// Returns one comparison for all peers and one for the baseline, omitting an empty group.
    pub fn all(programs: &[Program]) -> Vec<Self> {
        let is_peer = |index: &usize| matches!(programs[*index].kind, ProgramKind::Peer(_));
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
