//! Nodes that are far behind catch up under steady writes, with more data than memory.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use trilith_tests::cluster::poll_for;
use trilith_tests::process::peak_resident_bytes;

use super::*;
use crate::support::all_ok;

const VALUE_BYTES: u64 = 1000;
const KEYS_PER_PIPELINE: u64 = 50;
/// The memory that docs/configuration.md allows beyond the budget: code, stacks, and the buffers of the cluster bus and
/// archive.
const OVERHEAD_MIB: u64 = 64;

struct Scale {
    data_mib: u64,
    memory_mib: u64,
    downtime: Duration,
    timeout: Duration,
}

/// Writes incompressible values to the next keys.
fn write(client: &mut Client, next: &AtomicU64) {
    let first = next.load(Relaxed);
    let set = |key: u64| {
        let mut rng = trilith_store::random::Random::new(key);
        let value = (0..VALUE_BYTES / 8).flat_map(|_| rng.next().to_le_bytes());
        let key = format!("key:{key:010}");
        vec![b"SET".to_vec(), key.into(), value.collect()]
    };
    let sets = Vec::from_iter((first..first + KEYS_PER_PIPELINE).map(set));
    let replies = client.pipeline(&sets).unwrap();
    assert!(all_ok(&replies), "{replies:?}");
    next.store(first + KEYS_PER_PIPELINE, Relaxed);
}

fn metric(cluster: &Cluster, node: usize, name: &str) -> u64 {
    let mut client = cluster.connect(node).unwrap();
    client.field("INFO everything", name).unwrap()
}

fn info_sum(cluster: &Cluster, name: &str) -> u64 {
    let nodes = cluster.running().into_iter();
    nodes.map(|node| metric(cluster, node, name)).sum()
}

/// Waits until a node's own replica has a key that is written after this call.
fn await_caught_up(cluster: &Cluster, node: usize, next: &AtomicU64, timeout: Duration) {
    let (started, mut client) = (Instant::now(), cluster.connect(node).unwrap());
    let has_caught_up = || {
        let target = next.load(Relaxed);
        std::thread::sleep(Duration::from_millis(200));
        let info = text(client.execute("INFO keyspace"));
        let keys = info
            .split_once("db0:keys=")
            .and_then(|(_, rest)| rest.split(',').next()?.parse().ok());
        keys.filter(|&keys: &u64| keys >= target)
    };
    poll_for("the node catches up", timeout, has_caught_up).unwrap();
    println!("node {node} caught up in {:.1?}", started.elapsed());
}

fn check_memory(cluster: &Cluster, scale: &Scale) {
    for node in cluster.running() {
        let peak_mib = peak_resident_bytes(cluster.pid(node).unwrap()).unwrap() >> 20;
        let used_mib = metric(cluster, node, "used_memory").div_ceil(1 << 20);
        println!("node {node} uses {used_mib} MiB, and its process peaked at {peak_mib} MiB");
        assert!(used_mib <= scale.memory_mib, "node {node}: {used_mib} MiB");
        let limit_mib = scale.memory_mib + OVERHEAD_MIB;
        assert!(peak_mib <= limit_mib, "node {node}: {peak_mib} MiB");
    }
}

fn restart_and_join(cluster: &mut Cluster, follower: usize, next: &AtomicU64, scale: &Scale) {
    cluster.kill(follower).unwrap();
    let snapshots = info_sum(cluster, "snapshots_sent");
    std::thread::sleep(scale.downtime);
    cluster.restart(follower).unwrap();
    await_caught_up(cluster, follower, next, scale.timeout);
    assert_eq!(info_sum(cluster, "snapshots_sent"), snapshots);

    let sent = |cluster: &Cluster| info_sum(cluster, "snapshot_sent_bytes");
    let (before, bytes) = (sent(cluster), next.load(Relaxed) * VALUE_BYTES);
    let elections = info_sum(cluster, "elections");
    let new = cluster.add().unwrap();
    let is_half_way = || (sent(cluster) - before > bytes / 2).then_some(());
    poll_for("half of the snapshot is sent", scale.timeout, is_half_way).unwrap();
    check_memory(cluster, scale);
    cluster.kill(new).unwrap();
    cluster.restart(new).unwrap();
    await_caught_up(cluster, new, next, scale.timeout);
    let resent = (sent(cluster) - before).saturating_sub(bytes);
    assert!(
        resent < bytes / 3,
        "{resent} of {bytes} bytes were sent twice, with {} elections",
        info_sum(cluster, "elections") - elections
    );
    check_memory(cluster, scale);
}

fn catch_up(scale: &Scale) {
    let memory = format!("{}mb", scale.memory_mib);
    // Retain only part of the log, so that a new node needs a snapshot.
    let retention = format!("{}mb", scale.data_mib / 2);
    let server = standalone().arguments(["--memory", &memory, "--wal-retention", &retention]);
    let mut cluster = TempCluster::start(ClusterOptions::default().server(server));
    let follows = |&node: &usize| cluster.ranges(node).unwrap()[0]["role"] != "master";
    let follower = (0..3).find(follows).unwrap();
    let mut client = cluster.connect((follower + 1) % 3).unwrap();
    let (next, is_done) = (AtomicU64::new(0), AtomicBool::new(false));
    while next.load(Relaxed) * VALUE_BYTES < scale.data_mib << 20 {
        write(&mut client, &next);
    }
    await_caught_up(&cluster, follower, &next, scale.timeout);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                write(&mut client, &next);
                std::thread::sleep(Duration::from_millis(10));
            }
        });
        let scenario =
            std::panic::AssertUnwindSafe(|| restart_and_join(&mut cluster, follower, &next, scale));
        let result = std::panic::catch_unwind(scenario);
        is_done.store(true, Relaxed);
        result.unwrap();
    });
}

#[test]
fn a_follower_catches_up_from_the_log_and_a_new_node_resumes_its_snapshot() {
    catch_up(&Scale {
        data_mib: 120,
        memory_mib: 32,
        downtime: Duration::from_secs(3),
        timeout: Duration::from_secs(120),
    });
}

#[test]
#[ignore = "takes minutes, and 20 GB of disk"]
fn nodes_catch_up_with_two_gigabytes() {
    catch_up(&Scale {
        data_mib: 2048,
        memory_mib: 128,
        downtime: Duration::from_secs(60),
        timeout: Duration::from_secs(900),
    });
}
