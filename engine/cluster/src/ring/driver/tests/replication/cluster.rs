//! Multi-node clusters: joining, forwarding, failover and leadership transfer.

use crate::ring::driver::tests::*;
use crate::ring::effect::Input;

fn preferred_leaders(map: &ClusterMap) -> Vec<NodeId> {
    map.table.rows().map(|row| row[0]).collect()
}

fn three_nodes() -> Cluster {
    Cluster::new(3, MAJORITY)
}

#[test]
fn each_of_three_nodes_replicates_all_ranges_and_serves_any_key() {
    let cluster = three_nodes();
    for index in 0..3 {
        let ranges = cluster.node(index).ranges();
        assert_eq!(ranges.len(), 257);
        for range in &ranges {
            assert_eq!(range.voters.len(), 3);
            assert_eq!((range.n, range.w, range.r), (3, 2, 2));
        }
    }
    for n in 0..30 {
        assert_eq!(cluster.query(n % 3, &format!("SET key{n} {n}")), Reply::OK);
        for index in 0..3 {
            let reply = cluster.query(index, &format!("GET key{n}"));
            assert_eq!(reply, bulk(&n.to_string()), "key{n} at {index}");
        }
        let key = n + 100;
        cluster.query(n % 3, &format!("SET key{key} {key}"));
        // `EXPLAIN` executes the read.
        for index in 0..3 {
            let explained = cluster.query(index, &format!("EXPLAIN GET key{key}"));
            let explained = format!("{explained:?}");
            assert!(explained.contains("\"found, 3 bytes"), "{explained}");
        }
    }
    // Each node counts the keys of the ranges that it leads, and every range has a leader.
    let keys: i64 = (0..3)
        .map(|index| match cluster.query(index, "DBSIZE") {
            Reply::Int(keys) => keys,
            reply => panic!("{reply:?}"),
        })
        .sum();
    assert_eq!(keys, 60);
    for index in 0..3 {
        assert_eq!(cluster.query(index, "FLUSHALL"), Reply::OK);
    }
    assert_eq!(cluster.query(1, "GET key7"), Reply::Null);
    // Leadership moves to the preferred nodes, and every node updates its routes.
    cluster.wait_until("all routes point to the preferred leaders", |cluster| {
        cluster.nodes().all(|node| {
            let view = node.view();
            let preferred: Vec<NodeId> = view.map.iter().flat_map(preferred_leaders).collect();
            view.routes == preferred
        })
    });
    let view = cluster.node(0).view();
    for node in cluster.nodes() {
        let routes = view.routes.iter();
        let route_count = routes.filter(|&&route| route == node.id()).count();
        assert!((85..=86).contains(&route_count), "{route_count}");
    }
}

#[test]
fn writes_continue_after_a_leader_crash_and_the_old_leader_catches_up() {
    let mut cluster = three_nodes();
    assert_eq!(cluster.query(0, "SET k 1"), Reply::OK);
    let victim = cluster.leader_of(range_of_key("k"));
    let victim_id = cluster.node(victim).id();
    let others: Vec<usize> = (0..3).filter(|&index| index != victim).collect();
    cluster.kill(victim);
    assert_eq!(cluster.query_with_retry(others[0], "SET k 2"), Reply::OK);
    for &index in &others {
        assert_eq!(cluster.query(index, "GET k"), bulk("2"));
    }
    cluster.wait_until("no route points to the dead node", |cluster| {
        let view = cluster.node(others[0]).view();
        view.unreachable.contains(&victim_id) && !view.routes.contains(&victim_id)
    });
    cluster.rejoin(victim, others[0]);
    cluster.await_convergence(3);
    assert_eq!(cluster.query(victim, "GET k"), bulk("2"));
    cluster.wait_until("all nodes are reachable", |cluster| {
        cluster
            .nodes()
            .all(|node| node.view().unreachable.is_empty())
    });
}

#[test]
fn a_node_without_a_replica_forwards_requests() {
    let cluster = Cluster::new(5, MAJORITY);
    cluster.wait_until("surplus replicas are removed", |cluster| {
        let replicas: usize = cluster.nodes().map(|node| node.ranges().len()).sum();
        replicas == 256 * 3 + 5
    });
    let mut without_replica = 0;
    for n in 0..40 {
        let key = format!("key{n}");
        for index in 0..5 {
            without_replica += usize::from(cluster.range(index, range_of_key(&key)).is_none());
            let (set, get) = (format!("SET {key} {index}"), format!("GET {key}"));
            assert_eq!(cluster.query(index, &set), Reply::OK);
            let read = cluster.query((index + 2) % 5, &get);
            assert_eq!(read, bulk(&index.to_string()), "{key} at {index}");
        }
    }
    assert_eq!(without_replica, 80);
    let forwards: u64 = cluster.nodes().map(|node| node.stats().forwards).sum();
    assert!(forwards > 80, "{forwards}");
    // Replies keep the order of the batch, whichever nodes hold the keys.
    let increments: Vec<String> = (0..40).map(|n| format!("INCR n{n}")).collect();
    assert_eq!(cluster.run(3, &increments), vec![Reply::Int(1); 40]);
    cluster.sleep_ms(200);
    let replies = cluster.run_with(4, &["GET key1"], weak_reads());
    assert_eq!(replies, [bulk("4")]);
}

#[test]
fn a_graceful_shutdown_transfers_leadership_first() {
    let mut cluster = three_nodes();
    // The bootstrap node still leads all or almost all ranges.
    cluster.query(0, "SET k 1");
    let old_leader = cluster.leader_of(range_of_key("k"));
    let other = (old_leader + 1) % 3;
    let before = cluster.runtime.monotonic();
    cluster.block_on(cluster.node(old_leader).step_down());
    let elapsed = cluster.runtime.monotonic() - before;
    assert!(elapsed < Duration::from_millis(900), "{elapsed:?}");
    let ranges = cluster.node(old_leader).ranges();
    assert!(ranges.iter().all(|range| range.role != "master"));
    cluster.block_on(cluster.node(old_leader).close()).unwrap();
    cluster.error_of(old_leader, "GET k");
    let before = cluster.runtime.monotonic();
    assert_eq!(cluster.query(other, "SET k 2"), Reply::OK);
    let elapsed = cluster.runtime.monotonic() - before;
    assert!(elapsed < Duration::from_millis(200), "{elapsed:?}");
    cluster.kill(old_leader);
    assert_eq!(cluster.query(other, "GET k"), bulk("2"));
}

#[test]
fn a_briefly_paused_leader_keeps_its_leadership() {
    let cluster = three_nodes();
    let led_ranges = || {
        let ranges = cluster.node(0).ranges().into_iter();
        let led = ranges.filter(|range| range.role == "master");
        Vec::from_iter(led.map(|range| (range.range, range.term)))
    };
    let before = led_ranges();
    let process = &cluster.machines[0].process;
    process.pause();
    cluster.sleep_ms(400);
    process.resume();
    cluster.sleep_ms(2_000);
    let after = led_ranges();
    let kept = before.iter().filter(|range| after.contains(range)).count();
    // By the end of the pause, the election timeouts of some followers have just expired.
    assert!(kept > before.len() / 2, "{kept} of {}", before.len());
}

#[test]
fn draining_a_node_removes_all_its_replicas() {
    let mut cluster = Cluster::new(4, MAJORITY);
    for n in 0..20 {
        cluster.query(0, &format!("SET key{n} {n}"));
    }
    let drained = cluster.node(3).id();
    cluster.propose(Proposal::Drain(drained));
    cluster.wait_until("the drained node has no replicas", |cluster| {
        cluster.node(3).ranges().is_empty()
    });
    assert_eq!(cluster.query(3, "GET key7"), bulk("7"));
    cluster.propose(Proposal::Remove(drained));
    cluster.kill(3);
    cluster.wait_until("the node is removed from every cluster map", |cluster| {
        (0..3).all(|index| cluster.map(index).members.len() == 3)
    });
    for n in 0..20 {
        let reply = cluster.query(n % 3, &format!("GET key{n}"));
        assert_eq!(reply, bulk(&n.to_string()));
    }
}

#[test]
fn a_leader_change_propagates_to_all_nodes_immediately() {
    let cluster = three_nodes();
    let leader = cluster.leader_of(9);
    let other = cluster.node((leader + 1) % 3).id();
    cluster.node(leader).hand_over(9, Some(other));
    for _ in 0..200 {
        if cluster.node((leader + 1) % 3).leads(9) {
            break;
        }
        cluster.sleep_ms(1);
    }
    // Shorter than the regular polling interval.
    cluster.sleep_ms(60);
    for node in cluster.nodes() {
        assert_eq!(node.view().routes[9], other);
        assert!(node.view().has_leader[9]);
    }
}

#[test]
fn the_view_reports_no_leader_until_a_new_one_is_elected() {
    let mut cluster = three_nodes();
    assert_eq!(cluster.query(0, "SET k 1"), Reply::OK);
    let victim = cluster.leader_of(range_of_key("k"));
    cluster.kill(victim);
    let other = (victim + 1) % 3;
    let range = range_of_key("k") as usize;
    cluster.wait_until("the range is reported as leaderless", |cluster| {
        !cluster.node(other).view().has_leader[range]
    });
    cluster.wait_until("the range has a new leader", |cluster| {
        cluster.node(other).view().has_leader[range]
    });
}

#[test]
fn writes_continue_during_a_scrub() {
    let cluster = Cluster::new(3, MAJORITY);
    let range = range_of_key("k");
    let leader = cluster.leader_of(range);
    assert_eq!(cluster.query(leader, "SET k 1"), Reply::OK);
    (0..3).for_each(|index| cluster.flush(index));
    (0..3).for_each(|index| cluster.stall_reads(index));
    cluster.node(leader).inner.shards.input(range, Input::Scrub);
    cluster.sleep_ms(200);
    let is_reading = || !cluster.machines[leader].storage.held().is_empty();
    assert!(is_reading(), "the scrub should be waiting for a read");
    assert_eq!(cluster.query(leader, "SET k 2"), Reply::OK);
    assert!(is_reading(), "the scrub should still be waiting");
}

#[test]
fn a_flush_on_every_node_during_an_election_misses_no_range() {
    let mut cluster = three_nodes();
    assert_eq!(cluster.query(0, "SET k 1"), Reply::OK);
    let victim = cluster.leader_of(range_of_key("k"));
    let others = [(victim + 1) % 3, (victim + 2) % 3];
    cluster.kill(victim);
    // Once the dead node is marked unreachable, clients are no longer redirected to it.
    while cluster.node(others[0]).view().unreachable.is_empty() {
        cluster.sleep_ms(1);
    }
    let range = range_of_key("k");
    assert!(!cluster.nodes().any(|node| node.leads(range)));
    for index in others {
        assert_eq!(cluster.query(index, "FLUSHALL"), Reply::OK);
    }
    assert_eq!(cluster.query_with_retry(others[0], "GET k"), Reply::Null);
}
