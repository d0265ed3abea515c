//! The cluster under test. Each node has its own disk, its own wall clock, and a Redis server that replicates from it.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::{fs, io};

use trilith_tests::cluster::{Machine, poll_for};
use trilith_tests::namespaces::run;
use trilith_tests::redis::Oracle;
use trilith_tests::{Client, Cluster, ClusterOptions, RedisServer, ServerOptions};

use super::TIMEOUT;
use crate::archive::types::create_dir;
use crate::archive::types::replicas::replicate;
use crate::support::ClientExt;

/// The node that is never killed or drained, so that a leak accumulates over the whole run.
pub const STABLE_NODE: usize = 0;

pub const MAX_DATA: &str = "12mb";

/// Every round adds a node. The ports are free, because the network is the test's own.
const MAX_NODES: u16 = 1000;
const FIRST_PORT: u16 = 7000;
const FIRST_SENTINEL_PORT: u16 = FIRST_PORT + MAX_NODES;

const LOG_TAIL_LINES: usize = 30;

pub struct Nodes {
    pub cluster: Cluster,
    /// The Redis replicas, by the number of the node that each replicates from.
    pub redis: BTreeMap<usize, RedisServer>,
    root: PathBuf,
    next_number: usize,
    /// The offset of the majority's wall clocks from the real time.
    clock_offset_s: i64,
}

pub fn faketime_library() -> Option<PathBuf> {
    let directories = fs::read_dir("/usr/lib").ok()?.flatten();
    directories
        .map(|directory| directory.path().join("faketime/libfaketimeMT.so.1"))
        .find(|library| library.exists())
}

fn clock_file(root: &Path, node: usize) -> PathBuf {
    root.join(format!("clock-{node}"))
}

fn set_clock(root: &Path, node: usize, offset_s: i64) -> io::Result<()> {
    let temporary = root.join("clock");
    fs::write(&temporary, format!("{offset_s:+}\n"))?;
    fs::rename(temporary, clock_file(root, node))
}

fn machine(root: &Path, faketime: &Path, node: u16) -> Machine {
    let clock = clock_file(root, node.into());
    Machine {
        host: Ipv4Addr::LOCALHOST.into(),
        port: FIRST_PORT + node,
        announce: None,
        launcher: vec![
            "env".into(),
            format!("TRILITH_SENTINEL_PORT={}", FIRST_SENTINEL_PORT + node),
            // Some leaders serve a lagging follower from their WAL, and the others send a snapshot.
            format!("TRILITH_WAL_RETENTION={}mb", node % 2 * 64),
            format!("LD_PRELOAD={}", faketime.display()),
            format!("FAKETIME_TIMESTAMP_FILE={}", clock.display()),
            "FAKETIME_CACHE_DURATION=1".into(),
            // A step by NTP leaves the monotonic clock alone.
            "FAKETIME_DONT_FAKE_MONOTONIC=1".into(),
            "FAKETIME_FORCE_MONOTONIC_FIX=0".into(),
        ],
    }
}

fn prepare_machine(root: &Path, node: usize, clock_offset_s: i64) -> io::Result<()> {
    let disk = create_dir(root, &format!("node-{node}"))?;
    let disk = disk.display();
    run(&format!("mount -t tmpfs -o size=512m tmpfs {disk}"))?;
    set_clock(root, node, clock_offset_s)
}

/// Small limits, so that flushes, compactions, evictions, snapshots and AOF rewrites all overlap the faults.
fn server_options() -> ServerOptions {
    ServerOptions::default()
        .appendfsync("everysec")
        .start_timeout(TIMEOUT)
        .arguments(["--mode", "standalone", "--memory", "32mb"])
        .arguments(["--max-data", MAX_DATA, "--maxmemory-policy", "volatile-lru"])
        .arguments(["--save", "5", "--archive-retain", "0"])
        .arguments(["--auto-aof-rewrite-min-size", "32mb"])
}

impl Nodes {
    pub fn start(root: &Path, faketime: &Path) -> io::Result<Self> {
        (0..3).try_for_each(|node| prepare_machine(root, node, 0))?;
        let cluster = ClusterOptions::default()
            .machines((0..MAX_NODES).map(|node| machine(root, faketime, node)))
            .server(server_options())
            .start(root)?;
        let mut nodes = Self {
            cluster,
            redis: BTreeMap::new(),
            root: root.to_owned(),
            next_number: 3,
            clock_offset_s: 0,
        };
        (0..3).try_for_each(|node| nodes.attach_redis(node))?;
        Ok(nodes)
    }

    fn attach_redis(&mut self, node: usize) -> io::Result<()> {
        let directory = create_dir(&self.root, &format!("redis-{node}"))?;
        let redis = Oracle::Redis.start(&directory, &["--repl-diskless-load", "swapdb"])?;
        replicate(&redis, self.cluster.address(node))?;
        self.redis.insert(node, redis);
        Ok(())
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        let running = self.cluster.running().into_iter();
        running.map(|node| self.cluster.address(node)).collect()
    }

    pub fn leader(&self) -> io::Result<usize> {
        let leads = |node: &usize| {
            let ranges = self.cluster.ranges(*node);
            ranges.is_ok_and(|ranges| ranges[0]["role"] == "master")
        };
        poll_for("a leader", TIMEOUT, || {
            self.cluster.running().into_iter().find(leads)
        })
    }

    pub fn await_ready(&self) -> io::Result<()> {
        for node in self.cluster.running() {
            poll_for(&format!("node {node} being ready"), TIMEOUT, || {
                (self.cluster.readiness(node).ok()? == "ready").then_some(())
            })?;
        }
        Ok(())
    }

    /// Triggers a failover, waits until another node leads, and returns that node.
    pub fn fail_over(&self) -> io::Result<usize> {
        let old = self.leader()?;
        let mut sentinel = Client::connect((Ipv4Addr::LOCALHOST, FIRST_SENTINEL_PORT).into())?;
        poll_for("a failover", TIMEOUT, || {
            // The command is rejected while another failover is in progress, or if no follower has caught up.
            sentinel.call(&["SENTINEL", "FAILOVER", "mymaster"]).ok()?;
            self.leader().ok().filter(|new| *new != old)
        })
    }

    pub fn join(&mut self) -> io::Result<()> {
        prepare_machine(&self.root, self.next_number, self.clock_offset_s)?;
        let node = self.cluster.add()?;
        self.next_number += 1;
        self.attach_redis(node)
    }

    pub fn drain_and_remove(&mut self, node: usize) -> io::Result<()> {
        let id = self.cluster.id(node).to_owned();
        self.run_cluster_tool(&["drain", &id])?;
        self.check_log(node);
        self.redis.remove(&node);
        self.cluster.stop(node)?;
        self.run_cluster_tool(&["remove", &id, "--yes"])?;
        run(&format!("umount {}", self.cluster.data_dir(node).display()))
    }

    fn run_cluster_tool(&self, arguments: &[&str]) -> io::Result<()> {
        let timeout = TIMEOUT.as_secs().to_string();
        let arguments = [arguments, &["--timeout", &timeout]].concat();
        let output = self.cluster.run_cli(STABLE_NODE, &arguments)?;
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        Ok(())
    }

    pub fn kill(&mut self, node: usize) -> io::Result<()> {
        self.check_log(node);
        self.cluster.kill(node)
    }

    /// Asserts that a node's log shows no divergence, panic or corruption, which a scrub or a restart would otherwise hide.
    pub fn check_log(&self, node: usize) {
        let log = self.cluster.output(node);
        for symptom in ["replica differs", "replicas differ", "panicked", "corrupt"] {
            let line = log.lines().find(|line| line.contains(symptom));
            assert_eq!(line, None, "node {node}");
        }
    }

    /// Sets all clocks to this offset from the real time. Each node applies it within two seconds, independently.
    pub fn set_clocks(&mut self, offset_s: i64) -> io::Result<()> {
        self.clock_offset_s = offset_s;
        let mut running = self.cluster.running().into_iter();
        running.try_for_each(|node| self.skew_clock(node, 0))
    }

    /// Sets one clock to this offset from the others.
    pub fn skew_clock(&self, node: usize, skew_s: i64) -> io::Result<()> {
        set_clock(&self.root, node, self.clock_offset_s + skew_s)
    }

    /// Rewrites the node's AOF if it has a gap. By itself, the node would wait up to a minute.
    pub fn close_aof_gap(&self, node: usize) -> io::Result<()> {
        let mut client = self.cluster.connect(node)?;
        poll_for("a complete AOF", TIMEOUT, || {
            if client.info("aof_gap_since").ok()? == "0" {
                return Some(());
            }
            client.call(&["BGREWRITEAOF"]).ok().and(None)
        })
    }

    /// The number of a node's SSTables and value files.
    pub fn table_files(&self, node: usize) -> io::Result<usize> {
        let files = fs::read_dir(self.cluster.data_dir(node))?.flatten();
        let is_table = |file: &fs::DirEntry| file.path().extension() == Some("table".as_ref());
        Ok(files.filter(is_table).count())
    }

    pub fn send_to_all(&self, line: &str) -> io::Result<()> {
        let mut running = self.cluster.running().into_iter();
        running.try_for_each(|node| self.cluster.connect(node)?.run_all(line))
    }
}

/// Prints the ends of the logs on a panic, because they disappear with the namespace.
impl Drop for Nodes {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for node in self.cluster.running() {
            let log = self.cluster.output(node);
            let lines = Vec::from_iter(log.lines());
            let tail = &lines[lines.len().saturating_sub(LOG_TAIL_LINES)..];
            eprintln!("node {node}:\n{}", tail.join("\n"));
        }
    }
}
