//! Recovery from the permanent loss of a majority of nodes, with the commands in docs/troubleshooting.md.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;
use trilith_redis::slot::{RANGE_COUNT, range_of_slot, slot_of};
use trilith_tests::cluster::poll_for;
use trilith_tests::{Cluster, ClusterOptions, Reply, ServerOptions};

use crate::support::{ClientExt, TempCluster, TextExt, all_ok, output_text};

const KEYS: usize = 2_000;

/// A generous timeout for operations whose duration is not under test.
const TIMEOUT: Duration = Duration::from_secs(120);

fn key(i: usize) -> String {
    format!("key:{i:06}")
}

fn fill(cluster: &Cluster, node: usize) {
    let sets: Vec<_> = (0..KEYS)
        .map(|i| vec!["SET".to_owned(), key(i), i.to_string()])
        .collect();
    poll_for("a write in every range", TIMEOUT, || {
        let replies = cluster.connect(node).ok()?.pipeline(&sets).ok()?;
        all_ok(&replies).then_some(())
    })
    .unwrap();
}

fn replicas(cluster: &Cluster, nodes: &[usize]) -> Vec<Value> {
    let rows = nodes.iter().map(|&node| cluster.ranges(node).unwrap());
    rows.flat_map(|rows| rows.as_array().cloned().unwrap())
        .collect()
}

/// The ranges that have a replica on any of these nodes.
fn ranges_on(cluster: &Cluster, nodes: &[usize]) -> BTreeSet<u64> {
    let replicas = replicas(cluster, nodes).into_iter();
    replicas.map(|row| row["range"].as_u64().unwrap()).collect()
}

/// Waits until each range has exactly its configured replicas, and all have caught up with the leader.
fn await_convergence(cluster: &Cluster) {
    let len = |list: &Value| list.as_array().map_or(0, Vec::len);
    poll_for("the replicas to converge", TIMEOUT, || {
        let replicas = replicas(cluster, &cluster.running());
        let leaders = replicas.iter().filter(|row| row["role"] == "master");
        let leaders: BTreeMap<u64, &Value> = leaders
            .filter_map(|row| Some((row["range"].as_u64()?, row)))
            .collect();
        let size = |row: &&Value| len(&row["voters"]) + len(&row["learners"]);
        let expected: usize = leaders.values().map(size).sum();
        let is_caught_up = |row: &Value| {
            let leader = row["range"].as_u64().and_then(|range| leaders.get(&range));
            leader.is_some_and(|leader| leader["last"] == row["last"])
        };
        let is_complete =
            leaders.len() == usize::from(RANGE_COUNT) + 1 && replicas.len() == expected;
        (is_complete && replicas.iter().all(is_caught_up)).then_some(())
    })
    .unwrap();
}

/// Starts a cluster. With two nodes, the one with the lower id stores the cluster map; `map_on_first` selects whether that
/// is node 0.
fn start(nodes: usize, map_on_first: bool) -> TempCluster {
    let server = ServerOptions::default().appendfsync("everysec");
    let options = ClusterOptions::default().nodes(nodes).server(server);
    loop {
        let cluster = TempCluster::start(options.clone().concurrent_moves(64));
        if nodes > 2 || (cluster.id(0) < cluster.id(1)) == map_on_first {
            return cluster;
        }
    }
}

/// Permanently kills the `lost` nodes, and follows the documented recovery procedure. Returns the output of `recover all`
/// without `--yes`.
fn lose_and_recover(cluster: &mut Cluster, lost: &[usize]) -> String {
    let nodes = cluster.running();
    fill(cluster, 0);
    await_convergence(cluster);
    let mut survivors = nodes.clone();
    survivors.retain(|node| !lost.contains(node));
    let surviving_ranges = ranges_on(cluster, &survivors);
    let ids = Vec::from_iter(lost.iter().map(|&node| cluster.id(node).to_owned()));
    for &node in lost {
        cluster.kill(node).unwrap();
    }
    let survivor = survivors[0];
    poll_for("the lost nodes to be reported as silent", TIMEOUT, || {
        let status = cluster.status(survivor).ok()?;
        let members = status["members"].as_array()?;
        let silent = members.iter().filter(|member| member["silent"] == true);
        (silent.count() == lost.len()).then_some(())
    })
    .unwrap();

    let run = |args: &[&str]| cluster.run_cli(survivor, args).unwrap();
    let preview = run(&["recover", "all"]);
    assert_eq!(preview.status.code(), Some(2), "{preview:?}");
    let recovered = run(&["recover", "all", "--yes"]);
    assert!(recovered.status.success(), "{recovered:?}");
    for id in &ids {
        let remove = ["remove", id, "--yes", "--no-wait"];
        output_text(&recovered).assert_contains(&[&remove.join(" ")]);
        let removed = run(&remove);
        assert!(removed.status.success(), "{removed:?}");
    }
    for _ in lost {
        cluster.add().unwrap();
    }
    cluster.await_converged(TIMEOUT).unwrap();
    let status: Value = cluster.status(survivor).unwrap();
    let members = status["members"].as_array().unwrap();
    assert_eq!(members.len(), nodes.len(), "{status}");

    let gets: Vec<_> = (0..KEYS).map(|i| vec!["GET".to_owned(), key(i)]).collect();
    let replies = cluster.connect(survivor).unwrap().pipeline(&gets).unwrap();
    for (i, reply) in replies.into_iter().enumerate() {
        let range = u64::from(range_of_slot(slot_of(key(i).as_bytes())));
        let expected = match surviving_ranges.contains(&range) {
            true => Reply::bulk(i.to_string()),
            false => Reply::Nil,
        };
        assert_eq!(reply, expected, "key {i} in range {range}");
    }
    fill(cluster, *cluster.running().last().unwrap());
    output_text(&preview)
}

#[test]
fn a_two_node_cluster_recovers_from_losing_the_cluster_map() {
    let output = lose_and_recover(&mut start(2, true), &[0]);
    output.assert_contains(&["No replica of the meta range is available"]);
}

#[test]
fn a_two_node_cluster_recovers_from_losing_the_leader_of_all_ranges() {
    lose_and_recover(&mut start(2, false), &[0]);
}

#[test]
fn removing_a_node_before_recovery_suggests_the_recover_command() {
    let mut cluster = start(2, true);
    let lost = cluster.id(0).to_owned();
    cluster.kill(0).unwrap();
    let output = poll_for("a rejection", TIMEOUT, || {
        let removed = cluster.run_cli(1, &["remove", &lost, "--yes"]).ok()?;
        Some(output_text(&removed)).filter(|text| text.contains("which stores the cluster map"))
    })
    .unwrap();
    output.assert_contains(&["trilith cluster recover all"]);
    let status = output_text(&cluster.run_cli(1, &["status"]).unwrap());
    status.assert_contains(&["trilith cluster recover all"]);
}

#[test]
fn an_unrelated_server_at_a_lost_nodes_address_is_not_mistaken_for_it() {
    let mut cluster = start(2, false);
    // The second node is a learner, and cluster startup does not wait for learners to receive their replicas.
    await_convergence(&cluster);
    cluster.kill(0).unwrap();
    let options = ServerOptions::default().port(cluster.address(0).port());
    let unrelated = options.start(&cluster.path().join("stranger")).unwrap();
    unrelated.connect().unwrap().assert_ok("SET k v");
    let output = cluster.run_cli(1, &["recover", "all"]).unwrap();
    assert_eq!(output.status.code(), Some(2), "{}", output_text(&output));
}

#[test]
fn a_three_node_cluster_recovers_from_one_survivor() {
    lose_and_recover(&mut start(3, true), &[0, 1]);
}

#[test]
fn a_five_node_cluster_recovers_from_two_survivors_and_reports_lost_ranges() {
    let output = lose_and_recover(&mut start(5, true), &[0, 1, 2]);
    output.assert_contains(&["DATA LOSS: no replica is available for "]);
}
