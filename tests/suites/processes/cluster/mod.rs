//! Multi-process clusters: client-visible behaviour while nodes join, leave and fail, and the administration commands.

#[cfg(unix)]
mod collections;
#[cfg(unix)]
mod local;
#[cfg(unix)]
mod members;
mod readiness;
mod redirects;
mod scripts;

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use trilith_tests::cluster::{poll_for, run_cluster_cli};
use trilith_tests::ports::cluster_port;
use trilith_tests::{Cluster, ClusterOptions, Reply, Server};

use crate::support::{TempCluster, TextExt, all_ok, output_text, wait_until};

const KEYS: usize = 2_000;

/// The timeout for waits whose duration is not under test.
const TIMEOUT: Duration = Duration::from_secs(120);

fn set_command(i: usize) -> Vec<String> {
    vec!["SET".into(), format!("key:{i:06}"), format!("value of {i}")]
}

/// Starts three nodes and waits until every range accepts writes. Followers must first persist the term, so the delay
/// depends on their disks.
fn start() -> TempCluster {
    let cluster = TempCluster::start(ClusterOptions::default());
    await_fill(&cluster);
    cluster
}

/// Writes every key through node 0, until all writes succeed.
fn await_fill(cluster: &Cluster) {
    let sets: Vec<_> = (0..KEYS).map(set_command).collect();
    wait_until("a write in every range", TIMEOUT, || {
        let replies = (cluster.connect(0)).and_then(|mut client| client.pipeline(&sets));
        replies.is_ok_and(|replies| all_ok(&replies))
    });
}

/// Writes every key through one node.
fn fill(cluster: &Cluster, node: usize) {
    let sets: Vec<_> = (0..KEYS).map(set_command).collect();
    let replies = cluster.connect(node).unwrap().pipeline(&sets).unwrap();
    for (i, reply) in replies.into_iter().enumerate() {
        assert_eq!(reply, Reply::ok(), "key {i}");
    }
}

/// Reads and checks every key through one node.
fn assert_all_keys(cluster: &Cluster, node: usize) {
    let gets: Vec<_> = (0..KEYS)
        .map(|i| vec!["GET".into(), set_command(i)[1].clone()])
        .collect();
    let replies = cluster.connect(node).unwrap().pipeline(&gets).unwrap();
    for (i, reply) in replies.into_iter().enumerate() {
        let expected = Reply::bulk(&set_command(i)[2]);
        assert_eq!(reply, expected, "key {i} by node {node}");
    }
}

/// Returns a member's row in the cluster status.
fn member_row(status: &Value, id: &str) -> Value {
    let members = status["members"].as_array().unwrap();
    let row = members.iter().find(|member| member["id"] == *id);
    row.cloned().unwrap_or(Value::Null)
}

/// Returns the number of a member's replicas, as node 0 reports it.
fn replica_count(cluster: &Cluster, id: &str) -> Value {
    member_row(&cluster.status(0).unwrap(), id)["copies"].take()
}

/// Runs a `trilith cluster` command, asserts that it succeeds, and returns its stdout.
fn run(cluster: &Cluster, node: usize, args: &[&str]) -> String {
    let output = cluster.run_cli(node, args).unwrap();
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn temp_dir() -> tempfile::TempDir {
    tempfile::tempdir().unwrap()
}

#[test]
fn failed_commands_report_the_error_and_set_the_exit_code() {
    let closed_address = format!("127.0.0.1:{}", cluster_port().unwrap());
    let unreachable = run_cluster_cli(&["status"], &closed_address).unwrap();
    assert_eq!(unreachable.status.code(), Some(1));
    let error = format!("cannot query the node at {closed_address}: connection refused");
    output_text(&unreachable).assert_contains(&[&error]);
    for args in [&["drain"][..], &["set"], &["dance"]] {
        let output = run_cluster_cli(args, &closed_address).unwrap();
        assert_eq!(output.status.code(), Some(2), "{args:?}");
    }
}

#[test]
fn a_single_node_is_a_cluster_of_one() {
    let directory = temp_dir();
    let server = Server::start(&directory.path().join("store")).unwrap();
    let output = run_cluster_cli(&["status"], &server.address().to_string()).unwrap();
    let status = output_text(&output);
    assert!(output.status.success(), "{status}");
    status.assert_contains(&["1 member", "N=1, W=1, R=1 in effect"]);
    status.assert_contains(&["all 257 ranges are online, with no redundancy"]);
}

#[test]
fn three_nodes_form_a_cluster_and_each_serves_every_key() {
    let cluster = start();
    fill(&cluster, 1);
    for node in cluster.running() {
        assert_all_keys(&cluster, node);
        assert_eq!(replica_count(&cluster, cluster.id(node)), 256);
    }
    let sizes = cluster.running().into_iter().map(|node| {
        match cluster.connect(node).unwrap().call(&["DBSIZE"]).unwrap() {
            Reply::Integer(size) => size,
            other => panic!("{other:?}"),
        }
    });
    assert_eq!(sizes.sum::<i64>(), KEYS as i64);
}

#[test]
fn a_cluster_survives_the_failure_and_restart_of_any_node() {
    let mut cluster = start();
    fill(&cluster, 0);
    for node in cluster.running() {
        cluster.kill(node).unwrap();
        for other in cluster.running() {
            assert_all_keys(&cluster, other);
        }
        fill(&cluster, cluster.running()[0]);
        cluster.restart(node).unwrap();
        cluster.await_converged(TIMEOUT).unwrap();
        assert_all_keys(&cluster, node);
    }
}

#[cfg(unix)]
#[test]
fn a_rolling_restart_fails_no_request() {
    let mut cluster = start();
    fill(&cluster, 0);
    for node in cluster.running() {
        cluster.stop(node).unwrap();
        fill(&cluster, cluster.running()[0]);
        cluster.restart(node).unwrap();
        cluster.await_converged(TIMEOUT).unwrap();
    }
    assert_all_keys(&cluster, 0);
}

#[cfg(unix)]
#[test]
fn a_stopping_node_redirects_its_clients_before_it_disconnects_them() {
    let mut cluster = start();
    let mut client = cluster.connect(1).unwrap();
    // Cluster-aware clients are redirected. For other clients, the node forwards the request.
    client.call(&["CLUSTER", "SLOTS"]).unwrap();
    let local_write = (0..KEYS)
        .map(set_command)
        .find(|set| client.call(set).unwrap() == Reply::ok())
        .unwrap();
    let writer = std::thread::spawn(move || {
        loop {
            match client.call(&local_write) {
                Ok(reply) if reply == Reply::ok() => {}
                last => return last,
            }
        }
    });
    cluster.stop(1).unwrap();
    match writer.join().unwrap() {
        Ok(Reply::Error(error)) => assert!(error.starts_with("MOVED "), "{error}"),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_cluster_recovers_after_all_nodes_are_killed() {
    let mut cluster = start();
    fill(&cluster, 0);
    let nodes = cluster.running();
    for &node in &nodes {
        cluster.kill(node).unwrap();
    }
    for &node in &nodes {
        cluster.restart(node).unwrap();
    }
    cluster.await_converged(TIMEOUT).unwrap();
    assert_all_keys(&cluster, 2);
}

#[test]
fn a_fourth_node_gets_its_share_of_replicas_and_is_drained() {
    let mut cluster = start();
    fill(&cluster, 0);
    let fourth = cluster.add().unwrap();
    cluster.await_converged(TIMEOUT).unwrap();
    let status = cluster.status(0).unwrap();
    for node in cluster.running() {
        let row = member_row(&status, cluster.id(node));
        assert_eq!(row["copies"], 192, "{status}");
    }
    assert_all_keys(&cluster, fourth);

    let id = cluster.id(fourth).to_owned();
    run(&cluster, 0, &["drain", &id[..8]]);
    assert_eq!(replica_count(&cluster, &id), 0);
    cluster.kill(fourth).unwrap();
    run(&cluster, 0, &["remove", &id, "--yes"]);
    assert_eq!(member_row(&cluster.status(0).unwrap(), &id), Value::Null);
    assert_all_keys(&cluster, 1);
}

#[test]
fn a_dead_node_is_replaced_by_a_new_one() {
    let mut cluster = start();
    fill(&cluster, 0);
    let dead = cluster.id(1).to_owned();
    cluster.kill(1).unwrap();
    let new = cluster.add().unwrap();
    // Wait until the failure is detected: a live node cannot be removed unless it is drained.
    poll_for("failure detection", TIMEOUT, || {
        let status = cluster.status(0).ok()?;
        (member_row(&status, &dead)["silent"] == true).then_some(())
    })
    .unwrap();
    let unconfirmed = cluster.run_cli(0, &["remove", &dead]).unwrap();
    assert_eq!(unconfirmed.status.code(), Some(2), "{unconfirmed:?}");
    run(&cluster, 0, &["remove", &dead, "--yes"]);
    cluster.await_converged(TIMEOUT).unwrap();
    assert_eq!(replica_count(&cluster, cluster.id(new)), 256);
    assert_all_keys(&cluster, new);
}

#[test]
fn a_cluster_that_lost_its_majority_is_recovered_from_one_node() {
    let mut cluster = start();
    fill(&cluster, 0);
    let dead = [1, 2].map(|node| cluster.id(node).to_owned());
    cluster.kill(1).unwrap();
    cluster.kill(2).unwrap();
    let preview = poll_for("the loss", TIMEOUT, || {
        let output = cluster.run_cli(0, &["recover", "all"]).ok()?;
        let text = output_text(&output);
        (output.status.code() == Some(2) && text.contains("DATA LOSS")).then_some(text)
    });
    preview.unwrap().assert_contains(&["nothing was changed"]);
    // Ranges lose their leaders one by one.
    poll_for("a recovery", TIMEOUT, || {
        let recover = ["recover", "all", "--yes", "--json"];
        let output = cluster.run_cli(0, &recover).ok()?;
        let report: Value = serde_json::from_slice(&output.stdout).ok()?;
        (report["recovered"] == Value::Array(Vec::new())).then_some(())
    })
    .unwrap();
    for id in dead {
        run(&cluster, 0, &["remove", &id, "--yes", "--no-wait"]);
    }
    assert_all_keys(&cluster, 0);
    fill(&cluster, 0);
}

#[test]
fn settings_are_changed_and_leadership_is_transferred() {
    let cluster = start();
    run(&cluster, 1, &["set", "--w", "3", "--r", "1"]);
    assert_eq!(cluster.status(2).unwrap()["quorum"]["w"], 3);
    run(&cluster, 1, &["pause"]);
    let rate = ["rate", "--bytes-per-second", "32mb", "--at-once", "2"];
    run(&cluster, 1, &rate);
    let wanted = serde_json::json!({"paused": true, "bytes_per_second": 32 << 20, "at_once": 2});
    // The change propagates from the meta range's leader.
    poll_for("the settings", TIMEOUT, || {
        (cluster.status(1).ok()?["moving"] == wanted).then_some(())
    })
    .unwrap();
    let output = run(&cluster, 2, &["rebalance"]);
    assert_eq!(output, "all 257 ranges are in place\n");

    let ranges: Value =
        serde_json::from_str(&run(&cluster, 0, &["ranges", "17", "--json"])).unwrap();
    let leader = ranges[0]["master"].as_str().unwrap().to_owned();
    let mut ids = cluster.running().into_iter().map(|node| cluster.id(node));
    let other = ids.find(|&id| id != leader).unwrap();
    assert!(run(&cluster, 0, &["transfer", "17", other]).contains(other));
}

#[test]
fn the_status_is_printed_as_text_and_as_json() {
    let cluster = TempCluster::start(ClusterOptions::default().zones(["a", "b", "c"]));
    let text = run(&cluster, 1, &["status", "--watch"]);
    text.assert_contains(&["3 members, cluster map ", "replication: N=3, W=2, R=2\n"]);
    text.assert_contains(&["\nall 257 ranges are in place\n"]);
    assert!(!text.contains('\x1b'), "{text}");
    let json: Value = serde_json::from_str(&run(&cluster, 1, &["status", "--json"])).unwrap();
    assert_eq!(json["settled"], true);
    assert_eq!(json["members"][1]["answers"], true);
    let members = json["members"].as_array().unwrap().iter();
    let zones = members.filter_map(|member| member["zone"].as_str());
    assert_eq!(zones.count(), 3);
    let ranges: Vec<Value> =
        serde_json::from_str(&run(&cluster, 1, &["ranges", "--json"])).unwrap();
    assert_eq!(ranges.len(), 257);
    assert!(ranges.iter().all(|range| range["trouble"].is_null()));
}
