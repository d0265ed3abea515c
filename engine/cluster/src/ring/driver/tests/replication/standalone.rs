//! Standalone mode: every node serves every command, whatever its keys.

use crate::ring::driver::tests::*;
use trilith_redis::command::{Event, KeyspaceListener};

const NODES: usize = 4;

#[test]
fn every_member_has_a_replica_and_those_beyond_n_are_learners() {
    let cluster = Cluster::standalone(NODES);
    let range = cluster.range(cluster.leader_of(0), 0).unwrap();
    assert_eq!((range.voters.len(), range.learners.len()), (3, 1));
    for node in 0..NODES {
        assert!(cluster.range(node, 0).is_some() && cluster.range(node, 1).is_none());
    }
}

#[test]
fn every_node_accepts_cross_slot_commands() {
    let cluster = Cluster::standalone(NODES);
    for node in 0..NODES {
        let run = |line| cluster.query(node, line);
        assert_eq!(run("MSETNX weight:a 2 weight:b 1"), Reply::Int(1));
        assert_eq!(run("RPUSH list a b"), Reply::Int(2));
        assert_eq!(run("RENAME list renamed"), Reply::OK);
        let sorted = Reply::Array(vec![bulk("b"), bulk("a")]);
        assert_eq!(run("SORT renamed BY weight:*"), sorted);
        assert_eq!(run("SORT renamed BY weight:* STORE sorted"), Reply::Int(2));
        let other = (node + 1) % NODES;
        assert_eq!(cluster.query(other, "LRANGE sorted 0 -1"), sorted);
        assert_eq!(cluster.query(other, "DBSIZE"), Reply::Int(4));
        let keys = cluster.query(other, "KEYS s*");
        assert_eq!(keys, Reply::Array(vec![bulk("sorted")]));
        assert_eq!(run("FLUSHDB"), Reply::OK);
        assert_eq!(cluster.query(other, "RANDOMKEY"), Reply::Null);
    }
}

#[test]
fn a_store_keeps_its_mode_regardless_of_the_options() {
    let mut cluster = Cluster::standalone(1);
    assert_eq!(cluster.query(0, "SET foo 1"), Reply::OK);
    cluster.block_on(cluster.node(0).close()).unwrap();
    cluster.kill(0);
    cluster.mode = Mode::Cluster;
    let quorum = Quorum::SINGLE;
    cluster.reboot(0, CrashMode::ProcessKilled, StartMode::Bootstrap { quorum });
    assert_eq!(cluster.node(0).mode(), Mode::Standalone);
    assert_eq!(cluster.query(0, "GET foo"), bulk("1"));
}

#[test]
fn a_node_does_not_join_a_cluster_of_the_other_mode() {
    let mut cluster = Cluster::standalone(1);
    cluster.mode = Mode::Cluster;
    cluster.join();
    cluster.sleep_ms(10_000);
    assert!(cluster.node(1).view().map.is_none());
    assert!(cluster.node(1).ranges().is_empty());
}

/// Runs a complete scan, requesting the pages from `nodes` round-robin. Returns the keys.
fn scan_round_robin(cluster: &Cluster, nodes: &[usize], mut cursor: String) -> Vec<Reply> {
    let mut found = Vec::new();
    for &node in nodes.iter().cycle().take(100) {
        let (next, page) = cluster.scan_page(node, &format!("SCAN {cursor}"));
        found.extend(page);
        cursor = next;
        if cursor == "0" {
            return found;
        }
    }
    panic!("the scan does not end");
}

fn fill(cluster: &Cluster, keys: &[String]) -> Vec<Reply> {
    for keys in keys.chunks(500) {
        let sets: Vec<String> = keys.iter().map(|key| format!("SET {key} x")).collect();
        let replies = cluster.run(0, &sets);
        assert!(replies.iter().all(|reply| *reply == Reply::OK));
    }
    keys.iter().map(|key| bulk(key)).collect()
}

fn numbered_keys(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("key:{n:04}")).collect()
}

#[test]
fn a_scan_that_alternates_between_nodes_returns_each_key_once() {
    let cluster = Cluster::standalone(NODES);
    let keys = fill(&cluster, &numbered_keys(95));
    assert_eq!(scan_round_robin(&cluster, &[1, 2, 3, 0], "0".into()), keys);
}

#[test]
fn in_cluster_mode_a_scan_returns_only_the_keys_of_the_node_that_started_it() {
    let cluster = Cluster::new(3, MAJORITY);
    fill(&cluster, &numbered_keys(200));
    let direct = scan_round_robin(&cluster, &[1], "0".into());
    assert_eq!(scan_round_robin(&cluster, &[1, 2, 0], "0".into()), direct);
}

#[test]
fn a_scan_restarts_when_the_issuer_of_its_cursor_has_died() {
    let mut cluster = Cluster::standalone(NODES);
    let keys = fill(&cluster, &numbered_keys(95));
    let (cursor, _) = cluster.scan_page(1, "SCAN 0");
    cluster.kill(1);
    assert_eq!(scan_round_robin(&cluster, &[2, 3], cursor), keys);
}

#[test]
fn a_drained_node_serves_all_keys() {
    let cluster = Cluster::standalone(NODES);
    let keys = fill(&cluster, &numbered_keys(25));
    cluster.propose(Proposal::Drain(cluster.node(1).id()));
    cluster.wait_until("the drained node has no replica", |cluster| {
        cluster.range(1, 0).is_none()
    });
    assert_eq!(cluster.query(1, "DBSIZE"), Reply::Int(25));
    assert_eq!(scan_round_robin(&cluster, &[1], "0".into()), keys);
    assert_eq!(cluster.query(1, "KEYS *"), Reply::Array(keys));
}

#[test]
fn randomkey_reaches_all_parts_of_a_large_range() {
    let cluster = Cluster::standalone(1);
    let mut names = numbered_keys(3_000);
    names.extend(["key:".to_owned(), "zebra".to_owned()]);
    let keys = fill(&cluster, &names);
    let mut sampled = vec![false; keys.len()];
    for reply in cluster.run(0, &["RANDOMKEY"; 1_000]) {
        sampled[keys.iter().position(|key| *key == reply).unwrap()] = true;
    }
    for part in sampled[..3_000].chunks(100) {
        assert!(part.contains(&true));
    }
    assert_eq!(sampled[3_000..], [true, true]);
}

#[test]
fn blocked_clients_on_all_nodes_are_served_fairly() {
    let cluster = Cluster::standalone(NODES);
    let leader = cluster.leader_of(0);
    let block = |node| cluster.start_blocked_client(node, "BLPOP jobs 0");
    let mut workers: Vec<_> = (0..NODES).map(block).collect();
    let mut served = [0; NODES];
    for _ in 0..10 * NODES {
        assert_eq!(cluster.query(leader, "RPUSH jobs job"), Reply::Int(1));
        cluster.sleep_ms(40);
        let node = workers.iter().position(|worker| worker.status() != "waits");
        let node = node.expect("an element was left in the list");
        served[node] += 1;
        workers[node] = block(node);
    }
    assert!(served.iter().all(|&jobs| jobs >= 9), "{served:?}");
}

#[test]
fn a_learner_keeps_up_whatever_the_rebalancing_rate() {
    let cluster = Cluster::standalone(NODES);
    cluster.propose(Proposal::MoveSettings(MoveSettings {
        bytes_per_second: 1_000,
        ..MoveSettings::default()
    }));
    fill(&cluster, &numbered_keys(1_000));
    cluster.sleep_ms(200);
    for node in 0..NODES {
        assert_eq!(cluster.node(node).store().dbsize(), 1_000);
    }
}

/// Counts the keyspace events that a server would publish.
struct EventCounter(Node, Mutex<usize>);

impl KeyspaceListener for EventCounter {
    fn is_enabled(&self) -> bool {
        true
    }

    fn on_change(&self, _range: u32, _event: Event<'_>) {
        *self.1.lock() += usize::from(!self.0.store().is_replaying());
    }

    fn on_range_reset(&self, _range: u32) {}
}

impl std::fmt::Debug for EventCounter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.1.fmt(f)
    }
}

#[test]
fn a_restarted_follower_publishes_no_events_during_replay_or_catch_up() {
    let mut cluster = Cluster::standalone(3);
    let follower = (1..3).find(|&node| node != cluster.leader_of(0)).unwrap();
    fill(&cluster, &numbered_keys(10));
    cluster.sleep_ms(2_000);
    cluster.kill(follower);
    fill(&cluster, &numbered_keys(20));
    cluster.restart(follower);
    let counter = Arc::new(EventCounter(cluster.node(follower).clone(), Mutex::new(0)));
    cluster.node(follower).add_listener(counter.clone());
    cluster.wait_until("the follower has caught up", |cluster| {
        cluster.node(follower).store().dbsize() == 20
    });
    assert_eq!(cluster.query(0, "SET new 1"), Reply::OK);
    cluster.sleep_ms(200);
    assert_eq!(*counter.1.lock(), 1);
}

#[test]
fn an_empty_cluster_of_three_forms_within_two_seconds_in_either_mode() {
    for mode in Mode::ALL {
        let mut cluster = Cluster::single_node_in(mode, MAJORITY, 2);
        (0..2).for_each(|_| cluster.join());
        cluster.sleep_ms(2_000);
        assert!(cluster.has_converged(3), "{mode}");
    }
}
