//! Nodes that are far behind catch up under steady writes, with more data than memory.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use trilith_tests::cluster::await_some;
use trilith_tests::process::most_resident_bytes;

use super::*;

const VALUE_BYTES: u64 = 1000;
const BATCH: u64 = 50;
/// What docs/configuration.md allows a process besides its budget: code, stacks, and the buffers of the bus and archive.
const OVERHEAD_MIB: u64 = 64;

struct Scale {
    data_mib: u64,
    memory_mib: u64,
    away: Duration,
    limit: Duration,
}

/// Sets the next keys to values that do not compress.
fn write(client: &mut Client, next: &AtomicU64) {
    let first = next.load(Relaxed);
    let set = |key: u64| {
        let mut random = trilith::random::Random::new(key);
        let value = (0..VALUE_BYTES / 8)
            .flat_map(|_| random.next().to_le_bytes())
            .collect();
        vec![
            b"SET".to_vec(),
            format!("key:{key:010}").into_bytes(),
            value,
        ]
    };
    let replies = client
        .pipeline(&Vec::from_iter((first..first + BATCH).map(set)))
        .unwrap();
    assert!(
        replies.iter().all(|reply| *reply == Reply::ok()),
        "{replies:?}"
    );
    next.store(first + BATCH, Relaxed);
}

fn field(cluster: &Cluster, node: usize, name: &str) -> u64 {
    let info = text(ask(&mut cluster.connect(node).unwrap(), "INFO everything"));
    let value = info
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value
        .unwrap_or_else(|| panic!("INFO has no {name}"))
        .parse()
        .unwrap()
}

fn sum(cluster: &Cluster, name: &str) -> u64 {
    cluster
        .running()
        .into_iter()
        .map(|node| field(cluster, node, name))
        .sum()
}

/// Waits until a node's own replica has a key that is written after this call.
fn await_current(cluster: &Cluster, node: usize, next: &AtomicU64, limit: Duration) {
    let (began, mut client) = (Instant::now(), cluster.connect(node).unwrap());
    let is_current = || {
        let wanted = next.load(Relaxed);
        std::thread::sleep(Duration::from_millis(200));
        let info = text(ask(&mut client, "INFO keyspace"));
        let keys = info
            .split_once("db0:keys=")
            .and_then(|(_, rest)| rest.split(',').next()?.parse().ok());
        keys.filter(|&keys: &u64| keys >= wanted)
    };
    await_some("the node catches up", limit, is_current).unwrap();
    println!("node {node} caught up in {:.1?}", began.elapsed());
}

fn check_memory(cluster: &Cluster, scale: &Scale) {
    for node in cluster.running() {
        let peak_mib = most_resident_bytes(cluster.pid(node).unwrap()).unwrap() >> 20;
        let used_mib = field(cluster, node, "used_memory").div_ceil(1 << 20);
        println!("node {node} uses {used_mib} MiB, and its process peaked at {peak_mib} MiB");
        assert!(used_mib <= scale.memory_mib, "node {node}: {used_mib} MiB");
        assert!(
            peak_mib <= scale.memory_mib + OVERHEAD_MIB,
            "node {node}: {peak_mib} MiB"
        );
    }
}

fn disturb(cluster: &mut Cluster, follower: usize, next: &AtomicU64, scale: &Scale) {
    cluster.kill(follower).unwrap();
    let snapshots = sum(cluster, "snapshots_sent");
    std::thread::sleep(scale.away);
    cluster.restart(follower).unwrap();
    await_current(cluster, follower, next, scale.limit);
    assert_eq!(sum(cluster, "snapshots_sent"), snapshots);

    let sent = |cluster: &Cluster| sum(cluster, "snapshot_sent_bytes");
    let (before, bytes) = (sent(cluster), next.load(Relaxed) * VALUE_BYTES);
    let elections = sum(cluster, "elections");
    let new = cluster.add().unwrap();
    let is_half_way = || (sent(cluster) - before > bytes / 2).then_some(());
    await_some("half of the snapshot is sent", scale.limit, is_half_way).unwrap();
    check_memory(cluster, scale);
    cluster.kill(new).unwrap();
    cluster.restart(new).unwrap();
    await_current(cluster, new, next, scale.limit);
    let again = (sent(cluster) - before).saturating_sub(bytes);
    assert!(
        again < bytes / 3,
        "{again} of {bytes} bytes were sent twice, with {} elections",
        sum(cluster, "elections") - elections
    );
    check_memory(cluster, scale);
}

fn catch_up(scale: &Scale) {
    let directory = tempfile::tempdir().unwrap();
    let memory = format!("{}mb", scale.memory_mib);
    // A new node must not find the whole log.
    let retention = format!("{}mb", scale.data_mib / 2);
    let server = standalone().arguments(["--memory", &memory, "--wal-retention", &retention]);
    let mut cluster = ClusterOptions::default()
        .server(server)
        .start(directory.path())
        .unwrap();
    let follows = |&node: &usize| cluster.ranges(node).unwrap()[0]["role"] != "master";
    let follower = (0..3).find(follows).unwrap();
    let mut client = cluster.connect((follower + 1) % 3).unwrap();
    let (next, is_done) = (AtomicU64::new(0), AtomicBool::new(false));
    while next.load(Relaxed) * VALUE_BYTES < scale.data_mib << 20 {
        write(&mut client, &next);
    }
    await_current(&cluster, follower, &next, scale.limit);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                write(&mut client, &next);
                std::thread::sleep(Duration::from_millis(10));
            }
        });
        let disturbed =
            std::panic::AssertUnwindSafe(|| disturb(&mut cluster, follower, &next, scale));
        let disturbed = std::panic::catch_unwind(disturbed);
        is_done.store(true, Relaxed);
        disturbed.unwrap();
    });
}

#[test]
fn a_follower_needs_no_snapshot_and_a_new_node_resumes_its_own() {
    catch_up(&Scale {
        data_mib: 120,
        memory_mib: 32,
        away: Duration::from_secs(3),
        limit: Duration::from_secs(120),
    });
}

#[test]
#[ignore = "takes minutes, and 20 GB of disk"]
fn with_two_gigabytes() {
    catch_up(&Scale {
        data_mib: 2048,
        memory_mib: 128,
        away: Duration::from_secs(60),
        limit: Duration::from_secs(900),
    });
}
