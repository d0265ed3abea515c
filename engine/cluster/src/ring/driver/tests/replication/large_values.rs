//! Values that take longer than an election timeout to replicate.

use super::catch_up::{await_keys, fill};
use crate::ring::driver::tests::*;

#[test]
fn a_large_entry_is_not_resent_while_it_may_be_in_flight() {
    const BYTES: usize = 12 << 20;
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    let sent_bytes = || cluster.network.sent_bytes(cluster.node(follower).id());
    let before = sent_bytes();
    cluster.machines[follower].process.pause();
    let set = format!("SET large {}", "x".repeat(BYTES));
    assert_eq!(cluster.query(leader, &set), Reply::OK);
    cluster.sleep_ms(1_000);
    cluster.machines[follower].process.resume();
    cluster.sleep_ms(1_000);
    assert_eq!((sent_bytes() - before) / BYTES, 1);
}

/// Starts a cluster whose leader has just sent a large snapshot part to its only live follower, which is paused to simulate
/// a slow link. Returns the cluster, the leader and the follower.
fn with_large_snapshot_part_in_flight() -> (Cluster, usize, usize) {
    const BYTES: usize = 16 << 20;
    let mut cluster = Cluster::standalone(3);
    cluster.wal_retention = 0;
    (0..3).for_each(|node| cluster.restart(node));
    cluster.sleep_ms(5_000);
    let (leader, follower) = cluster.leader_and_follower();
    let id = cluster.node(follower).id();
    cluster.kill(follower);
    cluster.sleep_ms(1_000);
    let push = format!("RPUSH large {}", "x".repeat(BYTES));
    assert_eq!(cluster.query(leader, &push), Reply::Int(1));
    fill(&cluster, leader, 0..500);
    let before = cluster.network.sent_bytes(id);
    cluster.restart(follower);
    while cluster.network.sent_bytes(id) < before + BYTES {
        cluster.sleep_ms(1);
    }
    cluster.machines[follower].process.pause();
    cluster.kill(3 - leader - follower);
    assert_eq!(cluster.node(leader).stats().snapshots, 1);
    (cluster, leader, follower)
}

#[test]
fn a_leader_keeps_leading_while_a_large_snapshot_part_is_in_flight() {
    let (cluster, leader, follower) = with_large_snapshot_part_in_flight();
    cluster.sleep_ms(1_200);
    assert!(cluster.node(leader).leads(0));
    cluster.machines[follower].process.resume();
    await_keys(&cluster, follower, 501);
    assert_eq!(cluster.node(leader).stats().snapshots, 1);
    assert_eq!(cluster.query(leader, "SET small 1"), Reply::OK);
}

#[test]
fn a_leader_steps_down_if_a_large_part_of_a_snapshot_never_arrives() {
    let (cluster, leader, _) = with_large_snapshot_part_in_flight();
    cluster.sleep_ms(2_500);
    assert!(!cluster.node(leader).leads(0));
}

/// Starts a cluster and replicates a large write. Returns the cluster, the leader and a follower.
fn cluster_after_large_write() -> (Cluster, usize, usize) {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    let set = format!("SET large {}", "x".repeat(16 << 20));
    assert_eq!(cluster.query(follower, &set), Reply::OK);
    (cluster, leader, follower)
}

fn term(cluster: &Cluster, node: usize) -> u64 {
    cluster.range(node, 0).unwrap().term
}

#[test]
fn followers_wait_longer_for_a_leader_that_is_busy_with_a_large_write() {
    let (cluster, leader, follower) = cluster_after_large_write();
    let before = term(&cluster, follower);
    cluster.machines[leader].process.pause();
    cluster.sleep_ms(1_500);
    assert_eq!(term(&cluster, follower), before);
    cluster.sleep_ms(2_000);
    assert!(term(&cluster, follower) > before);
}

#[test]
fn a_leader_that_hangs_after_a_large_write_gets_no_timeout_extension() {
    let (cluster, leader, follower) = cluster_after_large_write();
    let before = term(&cluster, follower);
    cluster.sleep_ms(800);
    cluster.machines[leader].process.pause();
    cluster.sleep_ms(1_200);
    assert!(term(&cluster, follower) > before);
}

#[test]
fn a_leader_that_hangs_before_a_large_write_gets_no_timeout_extension() {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    cluster.machines[leader].process.pause();
    cluster.sleep_ms(250);
    let start = cluster.runtime.monotonic();
    let set = format!("SET large {}", "x".repeat(16 << 20));
    assert_eq!(cluster.query(follower, &set), Reply::OK);
    assert!((cluster.runtime.monotonic() - start).as_millis() < 1_200);
}

#[test]
fn a_large_write_does_not_delay_the_failover_from_a_dead_process() {
    let (mut cluster, leader, follower) = cluster_after_large_write();
    let before = term(&cluster, follower);
    cluster.kill(leader);
    cluster.sleep_ms(1_200);
    assert!(term(&cluster, follower) > before);
}

#[test]
fn a_leader_waits_longer_for_its_only_follower_until_the_timeout_extension_expires() {
    let (mut cluster, leader, follower) = cluster_after_large_write();
    cluster.kill(3 - leader - follower);
    for keeps_leading in [true, false] {
        cluster.machines[follower].process.pause();
        cluster.sleep_ms(1_200);
        assert_eq!(cluster.node(leader).leads(0), keeps_leading);
        cluster.machines[follower].process.resume();
        cluster.sleep_ms(3_500);
    }
}
