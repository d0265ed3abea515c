//! Values that take longer than an election timeout to replicate.

use super::catch_up::{await_keys, fill};
use super::*;

#[test]
fn a_large_entry_is_not_sent_again_while_it_may_be_on_its_way() {
    const BYTES: usize = 12 << 20;
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, follower) = cluster.leader_and_follower();
    let sent = || cluster.wire.sent_bytes(cluster.node(follower).id());
    let before = sent();
    cluster.machines[follower].process.pause();
    assert_eq!(
        cluster.ask(leader, &format!("SET large {}", "x".repeat(BYTES))),
        Reply::OK
    );
    cluster.pass(1_000);
    cluster.machines[follower].process.resume();
    cluster.pass(1_000);
    assert_eq!((sent() - before) / BYTES, 1);
}

/// A cluster whose leader has just sent a large part of a snapshot to its only follower, which is paused as a slow link
/// would delay it. Returns these two nodes.
fn sending_a_large_part() -> (Cluster, usize, usize) {
    const BYTES: usize = 16 << 20;
    let mut cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    cluster.wal_retention = 0;
    (0..3).for_each(|node| cluster.restart(node));
    cluster.pass(5_000);
    let (leader, follower) = cluster.leader_and_follower();
    let id = cluster.node(follower).id();
    cluster.kill(follower);
    cluster.pass(1_000);
    let push = format!("RPUSH large {}", "x".repeat(BYTES));
    assert_eq!(cluster.ask(leader, &push), Reply::Int(1));
    fill(&cluster, leader, 0..500);
    let before = cluster.wire.sent_bytes(id);
    cluster.restart(follower);
    while cluster.wire.sent_bytes(id) < before + BYTES {
        cluster.pass(1);
    }
    cluster.machines[follower].process.pause();
    cluster.kill(3 - leader - follower);
    assert_eq!(cluster.node(leader).stats().snapshots, 1);
    (cluster, leader, follower)
}

#[test]
fn a_leader_stays_while_a_large_part_of_a_snapshot_is_on_its_way() {
    let (cluster, leader, follower) = sending_a_large_part();
    cluster.pass(1_200);
    assert!(cluster.node(leader).leads(0));
    cluster.machines[follower].process.resume();
    await_keys(&cluster, follower, 501);
    assert_eq!(cluster.node(leader).stats().snapshots, 1);
    assert_eq!(cluster.ask(leader, "SET small 1"), Reply::OK);
}

#[test]
fn a_leader_steps_down_if_a_large_part_of_a_snapshot_never_arrives() {
    let (cluster, leader, _) = sending_a_large_part();
    cluster.pass(2_500);
    assert!(!cluster.node(leader).leads(0));
}

/// A cluster that has just replicated a large write, its leader and a follower.
fn after_a_large_write() -> (Cluster, usize, usize) {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, follower) = cluster.leader_and_follower();
    let set = format!("SET large {}", "x".repeat(16 << 20));
    assert_eq!(cluster.ask(follower, &set), Reply::OK);
    (cluster, leader, follower)
}

fn term(cluster: &Cluster, node: usize) -> u64 {
    cluster.range(node, 0).unwrap().term
}

#[test]
fn followers_wait_longer_for_a_leader_that_is_busy_with_a_large_write() {
    let (cluster, leader, follower) = after_a_large_write();
    let before = term(&cluster, follower);
    cluster.machines[leader].process.pause();
    cluster.pass(1_500);
    assert_eq!(term(&cluster, follower), before);
    cluster.pass(2_000);
    assert!(term(&cluster, follower) > before);
}

#[test]
fn a_leader_that_hangs_after_a_large_write_gets_no_slack() {
    let (cluster, leader, follower) = after_a_large_write();
    let before = term(&cluster, follower);
    cluster.pass(800);
    cluster.machines[leader].process.pause();
    cluster.pass(1_200);
    assert!(term(&cluster, follower) > before);
}

#[test]
fn a_leader_that_hangs_before_a_large_write_gets_no_slack() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, follower) = cluster.leader_and_follower();
    cluster.machines[leader].process.pause();
    cluster.pass(250);
    let began = cluster.runtime.monotonic();
    let set = format!("SET large {}", "x".repeat(16 << 20));
    assert_eq!(cluster.ask(follower, &set), Reply::OK);
    assert!((cluster.runtime.monotonic() - began).as_millis() < 1_200);
}

#[test]
fn a_large_write_does_not_delay_the_failover_from_a_dead_process() {
    let (mut cluster, leader, follower) = after_a_large_write();
    let before = term(&cluster, follower);
    cluster.kill(leader);
    cluster.pass(1_200);
    assert!(term(&cluster, follower) > before);
}

#[test]
fn a_leader_waits_longer_for_its_only_follower_until_the_slack_expires() {
    let (mut cluster, leader, follower) = after_a_large_write();
    cluster.kill(3 - leader - follower);
    for stays in [true, false] {
        cluster.machines[follower].process.pause();
        cluster.pass(1_200);
        assert_eq!(cluster.node(leader).leads(0), stays);
        cluster.machines[follower].process.resume();
        cluster.pass(3_500);
    }
}
