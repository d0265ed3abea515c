//! Replicas that are far behind, with more data than memory.

use super::*;

/// Writes about 4 kB that do not compress to each of these keys.
fn fill(cluster: &Cluster, node: usize, keys: std::ops::Range<u64>) {
    for first in keys.step_by(10) {
        let set = |key: u64| {
            let mut random = trilith_store::random::Random::new(key);
            let value: String = (0..240)
                .map(|_| format!("{:016x}", random.next()))
                .collect();
            command(&format!("SET key{key} {value}"))
        };
        let batch = (first..first + 10).map(set).collect();
        let replies =
            (cluster.runtime).block_on(cluster.node(node).execute(batch, Consistency::default()));
        assert!(
            replies.iter().all(|reply| *reply == Reply::OK),
            "{replies:?}"
        );
    }
}

fn await_keys(cluster: &Cluster, node: usize, keys: u64) {
    cluster.await_that("the replica has all keys", |cluster| {
        cluster.node(node).store().dbsize() == keys
    });
}

fn snapshots(cluster: &Cluster) -> u64 {
    cluster.nodes().map(|node| node.stats().snapshots).sum()
}

#[test]
fn a_follower_that_was_away_catches_up_from_the_log_on_disk() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, follower) = cluster.leader_and_follower();
    cluster.pass(500);
    fill(&cluster, leader, 0..500);
    cluster.pass(500);
    cluster.kill(follower);
    let before = snapshots(&cluster);
    fill(&cluster, leader, 500..2500);
    assert!(cluster.node(leader).stats().retained_wal_bytes > 6 << 20);
    cluster.restart(follower);
    for _ in 0..200 {
        cluster.pass(1);
        let unapplied = cluster
            .range(follower, 0)
            .map(|range| range.last - range.applied);
        assert!(
            unapplied < Some(400),
            "{unapplied:?} entries wait in memory"
        );
    }
    await_keys(&cluster, follower, 2500);
    assert_eq!(snapshots(&cluster), before);
}

#[test]
fn a_new_node_that_is_killed_continues_its_snapshot() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 1, BALANCED);
    fill(&cluster, 0, 0..5000);
    let contacts = vec![cluster.node(0).id()];
    cluster.add(Start::Join { contacts });
    let sent = |cluster: &Cluster| cluster.node(0).view().progress.sent_bytes;
    while sent(&cluster) < 10 << 20 {
        cluster.pass(10);
    }
    assert_eq!(cluster.node(1).store().dbsize(), 0);
    cluster.kill(1);
    // More than memory holds.
    fill(&cluster, 0, 5000..7000);
    cluster.restart(1);
    await_keys(&cluster, 1, 7000);
    cluster.pass(500);
    assert_eq!(snapshots(&cluster), 1);
    assert!(sent(&cluster) < 26 << 20, "{}", sent(&cluster));
}

#[test]
fn a_node_without_its_snapshot_serves_reads_from_others_and_gets_no_second_one_while_it_is_down() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 1, BALANCED);
    fill(&cluster, 0, 0..5000);
    let contacts = vec![cluster.node(0).id()];
    cluster.add(Start::Join { contacts });
    while cluster.node(0).view().progress.sent_bytes == 0 {
        cluster.pass(10);
    }
    assert_eq!(cluster.ask(1, "STRLEN key4999"), Reply::Int(3840));
    assert_eq!(cluster.node(1).store().dbsize(), 0);
    cluster.kill(1);
    cluster.pass(130_000);
    assert_eq!(snapshots(&cluster), 1);
    cluster.restart(1);
    await_keys(&cluster, 1, 5000);
}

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
    let set = format!("SET large {}", "x".repeat(BYTES));
    assert_eq!(cluster.ask(leader, &set), Reply::OK);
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
