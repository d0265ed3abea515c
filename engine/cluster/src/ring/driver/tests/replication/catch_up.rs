//! Catch-up of lagging replicas when the data exceeds memory.

use crate::ring::driver::tests::*;
use trilith_store::storage::faulty::Plan;

/// Writes about 4 kB of incompressible data to each key in `keys`.
pub(super) fn fill(cluster: &Cluster, node: usize, keys: std::ops::Range<u64>) {
    for first in keys.step_by(10) {
        let set = |key: u64| {
            let mut rng = trilith_store::random::Random::new(key);
            let value: String = (0..240).map(|_| format!("{:016x}", rng.next())).collect();
            command(&format!("SET key{key} {value}"))
        };
        let replies = cluster.execute_batch(node, (first..first + 10).map(set).collect());
        assert_eq!(replies, [Reply::OK; 10]);
    }
}

pub(super) fn await_keys(cluster: &Cluster, node: usize, keys: u64) {
    cluster.wait_until("the replica has all keys", |cluster| {
        cluster.node(node).store().dbsize() == keys
    });
}

fn snapshot_count(cluster: &Cluster) -> u64 {
    cluster.nodes().map(|node| node.stats().snapshots).sum()
}

#[test]
fn a_restarted_follower_catches_up_from_the_log_on_disk() {
    let mut cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    cluster.sleep_ms(500);
    fill(&cluster, leader, 0..500);
    cluster.sleep_ms(500);
    cluster.kill(follower);
    let before = snapshot_count(&cluster);
    fill(&cluster, leader, 500..2500);
    assert!(cluster.node(leader).stats().retained_wal_bytes > 6 << 20);
    cluster.restart(follower);
    for _ in 0..200 {
        cluster.sleep_ms(1);
        let status = cluster.range(follower, 0);
        let unapplied = status.map(|range| range.last - range.applied);
        assert!(
            unapplied < Some(400),
            "{unapplied:?} entries wait in memory"
        );
    }
    await_keys(&cluster, follower, 2500);
    assert_eq!(snapshot_count(&cluster), before);
}

/// Regression: with R=1, the follower forwarded a blocked client's read to a leader that had not applied the push, and the
/// client was never woken again.
#[test]
fn a_follower_that_catches_up_wakes_its_client_before_the_leader_has_applied_the_push() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, (3, 1, 1));
    let (leader, follower) = cluster.leader_and_follower();
    fill(&cluster, leader, 0..2500);
    await_keys(&cluster, follower, 2500);
    let client = cluster.start_blocked_client(follower, "BLPOP k 0");

    let (id, queues) = (cluster.node(follower).id(), &cluster.network.queues);
    queues.lock().remove(&id);
    // The leader logs and commits, but applies nothing while it waits for a key on disk.
    cluster.stall_reads(leader);
    let writes = vec![command("APPEND key500 x"), command("RPUSH k job")];
    cluster.spawn_client(leader, vec![writes]);
    for _ in 0..40 {
        cluster.sleep_ms(1);
        let set = command(&format!("SET filler {}", "x".repeat(50_000)));
        cluster.spawn_client(leader, vec![vec![set]]);
    }
    queues.lock().insert(id, Vec::new());
    cluster.sleep_ms(300);
    assert_eq!(cluster.node(leader).store().dbsize(), 2500);

    let disk = &cluster.machines[leader].storage;
    disk.set_plan(Plan::new());
    disk.release_all();
    cluster.sleep_ms(500);
    assert_eq!(client.status(), "[$k $job]");
}

#[test]
fn a_new_node_resumes_its_snapshot_transfer_after_a_crash() {
    let mut cluster = Cluster::standalone(1);
    fill(&cluster, 0, 0..5000);
    cluster.join();
    let sent_bytes = |cluster: &Cluster| cluster.node(0).view().progress.sent_bytes;
    while sent_bytes(&cluster) < 10 << 20 {
        cluster.sleep_ms(10);
    }
    assert_eq!(cluster.node(1).store().dbsize(), 0);
    cluster.kill(1);
    // Write more than fits in memory.
    fill(&cluster, 0, 5000..7000);
    cluster.restart(1);
    await_keys(&cluster, 1, 7000);
    cluster.sleep_ms(500);
    assert_eq!(snapshot_count(&cluster), 1);
    assert!(sent_bytes(&cluster) < 26 << 20, "{}", sent_bytes(&cluster));
}

#[test]
fn a_node_awaiting_a_snapshot_forwards_reads_and_gets_no_second_snapshot_while_down() {
    let mut cluster = Cluster::standalone(1);
    fill(&cluster, 0, 0..5000);
    cluster.join();
    while cluster.node(0).view().progress.sent_bytes == 0 {
        cluster.sleep_ms(10);
    }
    assert_eq!(cluster.query(1, "STRLEN key4999"), Reply::Int(3840));
    assert_eq!(cluster.node(1).store().dbsize(), 0);
    cluster.kill(1);
    cluster.sleep_ms(130_000);
    assert_eq!(snapshot_count(&cluster), 1);
    cluster.restart(1);
    await_keys(&cluster, 1, 5000);
}

#[test]
fn a_follower_that_receives_a_snapshot_forwards_reads_even_if_they_may_be_stale() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 3, (3, 1, 1));
    cluster.wal_retention = 0;
    (0..3).for_each(|node| cluster.restart(node));
    cluster.sleep_ms(5_000);
    let (leader, follower) = cluster.leader_and_follower();
    cluster.kill(follower);
    fill(&cluster, leader, 0..5000);
    let sent_bytes = |cluster: &Cluster| cluster.node(leader).view().progress.sent_bytes;
    let before = sent_bytes(&cluster);
    cluster.restart(follower);
    while sent_bytes(&cluster) < before + (4 << 20) {
        cluster.sleep_ms(10);
    }
    assert_eq!(cluster.query(follower, "STRLEN key4999"), Reply::Int(3840));
    assert_eq!(cluster.node(follower).store().dbsize(), 0);
}

#[test]
fn a_new_node_does_not_vote_without_its_snapshot_however_short_the_log() {
    let mut cluster = Cluster::standalone(1);
    for key in 0..20 {
        let set = format!("SET key{key} {}", "x".repeat(1 << 20));
        assert_eq!(cluster.query(0, &set), Reply::OK);
    }
    (0..2).for_each(|_| cluster.join());
    while cluster.range(0, 0).unwrap().voters.len() < 3 {
        cluster.sleep_ms(10);
    }
    let keys = Vec::from_iter(cluster.nodes().map(|node| node.store().dbsize()));
    assert_eq!(keys, [20; 3]);
}
