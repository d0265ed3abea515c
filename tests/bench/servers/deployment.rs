//! Runs a server that is compared, as one process or as three nodes, with settings equivalent to the others'.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::thread::{available_parallelism, sleep};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use trilith_tests::cluster::poll_for;
use trilith_tests::process::{is_busy, processor_time};
use trilith_tests::{Client, Cluster, ClusterOptions, Reply, Server};

use crate::cluster_status;
use crate::options::Appendfsync;
use crate::programs::{Competitor, Program, ProgramKind, Role, Setup, Topology};

/// The number of processes in a replicated deployment.
const NODES: usize = 3;

/// A process is idle if it uses less than `MAX_IDLE_CPU_TIME` in this time. Redis checks for AOF rewrites every 100 ms.
const IDLE_WINDOW: Duration = Duration::from_millis(200);
const MAX_IDLE_CPU_TIME: Duration = Duration::from_millis(20);

const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const REPLICA_TIMEOUT: Duration = Duration::from_secs(60);
const START_TIMEOUT: Duration = Duration::from_secs(300);
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// A running server under test, on loopback. Dropping it kills its processes.
pub struct Deployment {
    /// The addresses that clients connect to.
    pub addresses: Vec<SocketAddr>,
    /// One server, or a primary and its replicas. Empty if there is a `cluster`.
    servers: Vec<Server>,
    cluster: Option<Cluster>,
    /// Declared last, so that it is dropped after the processes.
    pub directory: TempDir,
}

impl Deployment {
    /// Starts empty servers, and waits until they serve reads.
    pub fn start(program: &Program, setup: Setup) -> io::Result<Self> {
        let directory = tempfile::tempdir()?;
        let path = directory.path();
        let (mut servers, cluster) = match (program.kind, setup.topology) {
            (ProgramKind::Competitor(peer), _) => {
                (start_competitor(peer, program, setup, path)?, None)
            }
            (_, Topology::Single) => (vec![start_node(program, setup, path)?], None),
            _ => (Vec::new(), Some(start_cluster(program, setup, path)?)),
        };
        for server in &mut servers {
            server.await_reply(&["GET", "probe"], START_TIMEOUT)?;
        }
        let addresses = match (&cluster, setup.topology) {
            (None, _) => vec![servers[0].address()],
            (Some(cluster), Topology::Standalone(role)) => vec![find_node(cluster, role)?],
            // Use all nodes, or a single-key result would depend on whether the chosen node leads that key's range.
            (Some(cluster), _) => cluster.addresses(),
        };
        Ok(Self {
            addresses,
            servers,
            cluster,
            directory,
        })
    }

    /// Kills and restarts a single server. Returns the time from the restart until `probe` reads a value.
    pub fn time_restart(&mut self, probe: &[&str]) -> io::Result<Duration> {
        self.servers[0].time_restart(probe, START_TIMEOUT)
    }

    /// Shuts all processes down cleanly.
    pub fn shut_down(mut self) -> io::Result<()> {
        for server in self.servers.drain(..) {
            let status = server.shutdown(STOP_TIMEOUT)?;
            if !status.success() {
                return Err(io::Error::other(format!("the server exited with {status}")));
            }
        }
        self.cluster.as_mut().map_or(Ok(()), Cluster::stop_all)
    }

    fn pids(&self) -> Vec<u32> {
        match &self.cluster {
            Some(cluster) => (0..NODES).filter_map(|node| cluster.pid(node)).collect(),
            None => self.servers.iter().map(Server::pid).collect(),
        }
    }

    /// The processor time of all processes, and of their children that have exited.
    pub fn processor_time(&self) -> io::Result<Duration> {
        self.pids().into_iter().map(processor_time).sum()
    }

    /// The time that the first node has spent applying writes, or 0 if it does not report that.
    pub fn apply_seconds(&self) -> io::Result<f64> {
        let Reply::Bulk(info) =
            Client::connect(self.addresses[0])?.call(&["INFO", "everything"])?
        else {
            return Ok(0.0);
        };
        let info = String::from_utf8_lossy(&info);
        let field = info
            .lines()
            .find_map(|line| line.strip_prefix("apply_microseconds:"));
        Ok(field
            .and_then(|us| us.parse().ok())
            .map_or(0.0, |us: f64| us / 1e6))
    }

    /// Waits for flushes, compactions and AOF rewrites to finish.
    pub fn await_idle(&self) -> io::Result<()> {
        let pids = self.pids();
        let start = Instant::now();
        while start.elapsed() < IDLE_TIMEOUT {
            let before = self.processor_time()?;
            sleep(IDLE_WINDOW);
            let cpu_time = self.processor_time()?.saturating_sub(before);
            let mut is_idle = cpu_time < MAX_IDLE_CPU_TIME * pids.len() as u32;
            for &pid in &pids {
                is_idle &= !is_busy(pid)?;
            }
            if is_idle {
                return Ok(());
            }
        }
        let warning = format!("a server is still busy after {IDLE_TIMEOUT:?}");
        eprintln!("benchmarks: {warning}, and may slow down the next one");
        Ok(())
    }
}

fn start_node(program: &Program, setup: Setup, directory: &Path) -> io::Result<Server> {
    let mut options = setup.appendfsync.server().program(&program.path);
    if let Some(mib) = setup.memory_mib {
        options = options.arguments(["--memory", &format!("{mib}mb")]);
    }
    options.without_http().start(&directory.join("store"))
}

fn start_cluster(program: &Program, setup: Setup, directory: &Path) -> io::Result<Cluster> {
    let mut server = setup.appendfsync.server().program(&program.path);
    if let Topology::Standalone(_) = setup.topology {
        server = server.arguments(["--mode", "standalone"]);
    }
    let options = ClusterOptions::default().nodes(NODES).quorum(3, 2, 2);
    let options = options.concurrent_moves(64).server(server);
    let cluster = options.start(directory)?;
    cluster_status::run_cli(&cluster, &["status", "--watch"])?;
    Ok(cluster)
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

/// Starts a server other than Trilith, followed by its replicas if the setup has any.
fn start_competitor(
    peer: Competitor,
    program: &Program,
    setup: Setup,
    directory: &Path,
) -> io::Result<Vec<Server>> {
    let start = |number: usize, arguments: &str| {
        let directory = directory.join(number.to_string());
        std::fs::create_dir(&directory)?;
        let mut arguments = Vec::from_iter(arguments.split(' '));
        if peer != Competitor::Kvrocks {
            arguments.extend(["--save", ""]);
        }
        Server::start_competitor(&program.path, &directory, &arguments)
    };
    let mut arguments = competitor_args(peer, setup)?;
    let mut servers = vec![start(0, &arguments)?];
    arguments += &format!(" --replicaof 127.0.0.1 {}", servers[0].address().port());
    while setup.is_replicated() && servers.len() < NODES {
        let replica = start(servers.len(), &arguments)?;
        await_replica_sync(&replica)?;
        servers.push(replica);
    }
    Ok(servers)
}

fn competitor_args(peer: Competitor, setup: Setup) -> io::Result<String> {
    if peer != Competitor::Kvrocks {
        let options = "--appendonly yes --repl-diskless-sync-delay 0 --appendfsync";
        return Ok(format!("{options} {}", setup.appendfsync.name()));
    }
    let workers = available_parallelism()?;
    let sync = match setup.appendfsync {
        Appendfsync::Always => "yes",
        Appendfsync::Everysec | Appendfsync::No => "no",
    };
    let mut line = format!("--workers {workers} --rocksdb.write_options.sync {sync}");
    if let Some(mib) = setup.memory_mib {
        // The budget covers two write buffers and the block cache. Kvrocks may use up to four per column family.
        let buffer_mib = (mib / 8).clamp(1, 64);
        let cache_mib = mib.saturating_sub(2 * buffer_mib);
        line += &format!(" --rocksdb.write_buffer_size {buffer_mib}");
        line += &format!(" --rocksdb.block_cache_size {cache_mib}");
    }
    Ok(line)
}

/// Waits until a Redis replica has synchronized with its primary.
fn await_replica_sync(replica: &Server) -> io::Result<()> {
    poll_for("a synchronized replica", REPLICA_TIMEOUT, || {
        let Ok(Reply::Bulk(text)) = replica.connect().ok()?.call(&["INFO", "replication"]) else {
            return None;
        };
        let text = String::from_utf8_lossy(&text);
        text.contains("master_link_status:up").then_some(())
    })
}
