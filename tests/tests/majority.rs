//! Clusters that have lost too many nodes for good, and the commands that docs/troubleshooting.md gives for that.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Output;
use std::time::Duration;

use serde_json::Value;
use trilith::slot::{RANGE_COUNT, range_of_slot, slot_of};
use trilith_tests::cluster::await_some;
use trilith_tests::{Cluster, ClusterOptions, Reply, ServerOptions};

const KEYS: usize = 2_000;

/// How long anything may take that is not measured.
const PATIENCE: Duration = Duration::from_secs(120);

fn key(i: usize) -> String {
    format!("key:{i:06}")
}

fn fill(cluster: &Cluster, node: usize) {
    let sets: Vec<_> = (0..KEYS)
        .map(|i| vec!["SET".to_owned(), key(i), i.to_string()])
        .collect();
    await_some("a write in every range", PATIENCE, || {
        let replies = cluster.connect(node).ok()?.pipeline(&sets).ok()?;
        let is_done = replies.iter().all(|reply| *reply == Reply::ok());
        is_done.then_some(())
    })
    .unwrap();
}

fn copies(cluster: &Cluster, nodes: &[usize]) -> Vec<Value> {
    let rows = nodes.iter().map(|&node| cluster.ranges(node).unwrap());
    rows.flat_map(|rows| rows.as_array().cloned().unwrap())
        .collect()
}

/// The ranges that nodes have copies of.
fn held(cluster: &Cluster, nodes: &[usize]) -> BTreeSet<u64> {
    let copies = copies(cluster, nodes).into_iter();
    copies.map(|row| row["range"].as_u64().unwrap()).collect()
}

/// Waits until every copy that a range wants is there, with all that its leader has, and none besides.
fn await_rest(cluster: &Cluster) {
    let len = |list: &Value| list.as_array().map_or(0, Vec::len);
    await_some("copies at rest", PATIENCE, || {
        let copies = copies(cluster, &cluster.running());
        let leaders = copies.iter().filter(|row| row["role"] == "master");
        let leaders: BTreeMap<u64, &Value> = leaders
            .filter_map(|row| Some((row["range"].as_u64()?, row)))
            .collect();
        let wanted = leaders.values();
        let wanted: usize = wanted
            .map(|row| len(&row["voters"]) + len(&row["learners"]))
            .sum();
        let has_all = |row: &Value| {
            let leader = row["range"].as_u64().and_then(|range| leaders.get(&range));
            leader.is_some_and(|leader| leader["last"] == row["last"])
        };
        let is_all = leaders.len() == usize::from(RANGE_COUNT) + 1 && copies.len() == wanted;
        (is_all && copies.iter().all(has_all)).then_some(())
    })
    .unwrap();
}

fn text(output: &Output) -> String {
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    format!("{out}{err}")
}

/// A cluster of so many nodes. The list of members of two is on the one with the lower id: on the first, if `by_first`.
fn start(directory: &Path, nodes: usize, by_first: bool) -> Cluster {
    for attempt in 0.. {
        let directory = directory.join(attempt.to_string());
        std::fs::create_dir(&directory).unwrap();
        let cluster = ClusterOptions::default()
            .nodes(nodes)
            .moves_at_once(64)
            .server(ServerOptions::default().appendfsync("everysec"))
            .start(&directory)
            .unwrap();
        if nodes > 2 || (cluster.id(0) < cluster.id(1)) == by_first {
            return cluster;
        }
    }
    unreachable!("ids are random")
}

/// Loses nodes of a cluster for good, and does what the page says. What the program said of the loss.
fn recovers(cluster: &mut Cluster, lost: &[usize]) -> String {
    let nodes = cluster.running();
    fill(cluster, 0);
    await_rest(cluster);
    let left: Vec<usize> = nodes
        .iter()
        .copied()
        .filter(|node| !lost.contains(node))
        .collect();
    let survives = held(cluster, &left);
    let ids: Vec<String> = lost
        .iter()
        .map(|&node| cluster.id(node).to_owned())
        .collect();
    for &node in lost {
        cluster.kill(node).unwrap();
    }
    let at = left[0];
    await_some("silence", PATIENCE, || {
        let status = cluster.status(at).ok()?;
        let members = status["members"].as_array()?;
        let silent = members.iter().filter(|member| member["silent"] == true);
        (silent.count() == lost.len()).then_some(())
    })
    .unwrap();

    let told = cluster.trilith(at, &["recover", "all"]).unwrap();
    assert_eq!(told.status.code(), Some(2), "{}", text(&told));
    let recovered = cluster.trilith(at, &["recover", "all", "--yes"]).unwrap();
    assert!(recovered.status.success(), "{}", text(&recovered));
    for id in &ids {
        let remove = ["remove", id, "--yes", "--no-wait"];
        assert!(
            text(&recovered).contains(&remove.join(" ")),
            "{}",
            text(&recovered)
        );
        let removed = cluster.trilith(at, &remove).unwrap();
        assert!(removed.status.success(), "{}", text(&removed));
    }
    for _ in lost {
        cluster.add().unwrap();
    }
    cluster.await_settled(PATIENCE).unwrap();
    let status: Value = cluster.status(at).unwrap();
    let members = status["members"].as_array().unwrap();
    assert_eq!(members.len(), nodes.len(), "{status}");

    let gets: Vec<_> = (0..KEYS).map(|i| vec!["GET".to_owned(), key(i)]).collect();
    let replies = cluster.connect(at).unwrap().pipeline(&gets).unwrap();
    for (i, reply) in replies.into_iter().enumerate() {
        let range = u64::from(range_of_slot(slot_of(key(i).as_bytes())));
        let expected = match survives.contains(&range) {
            true => Reply::bulk(i.to_string()),
            false => Reply::Nil,
        };
        assert_eq!(reply, expected, "key {i} in range {range}");
    }
    fill(cluster, *cluster.running().last().unwrap());
    text(&told)
}

#[test]
fn a_cluster_of_two_goes_on_without_the_node_that_had_the_list_of_members() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = start(directory.path(), 2, true);
    let told = recovers(&mut cluster, &[0]);
    assert!(
        told.contains("No replica of the meta range is available"),
        "{told}"
    );
}

#[test]
fn a_cluster_of_two_goes_on_without_the_node_that_led_all_keys() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = start(directory.path(), 2, false);
    recovers(&mut cluster, &[0]);
}

#[test]
fn an_operator_that_removes_a_node_too_early_is_told_what_comes_first() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = start(directory.path(), 2, true);
    let lost = cluster.id(0).to_owned();
    cluster.kill(0).unwrap();
    let told = await_some("a refusal", PATIENCE, || {
        let removed = cluster.trilith(1, &["remove", &lost, "--yes"]).ok()?;
        let told = text(&removed);
        told.contains("which stores the cluster map")
            .then_some(told)
    })
    .unwrap();
    assert!(told.contains("trilith cluster recover all"), "{told}");
    let status = text(&cluster.trilith(1, &["status"]).unwrap());
    assert!(status.contains("trilith cluster recover all"), "{status}");
}

#[test]
fn a_stranger_at_the_address_of_a_lost_node_is_not_taken_for_it() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = start(directory.path(), 2, false);
    // The second node is a learner, and a cluster settles before its learners have their replicas.
    await_rest(&cluster);
    cluster.kill(0).unwrap();
    let options = ServerOptions::default().port(cluster.address(0).port());
    let stranger = options.start(&directory.path().join("stranger")).unwrap();
    assert_eq!(
        stranger
            .connect()
            .unwrap()
            .call(&["SET", "k", "v"])
            .unwrap(),
        Reply::ok()
    );
    let told = cluster.trilith(1, &["recover", "all"]).unwrap();
    assert_eq!(told.status.code(), Some(2), "{}", text(&told));
}

#[test]
fn a_cluster_of_three_goes_on_with_one_node() {
    let directory = tempfile::tempdir().unwrap();
    recovers(&mut start(directory.path(), 3, true), &[0, 1]);
}

#[test]
fn a_cluster_of_five_goes_on_with_two_nodes_and_says_which_ranges_are_lost() {
    let directory = tempfile::tempdir().unwrap();
    let told = recovers(&mut start(directory.path(), 5, true), &[0, 1, 2]);
    assert!(
        told.contains("DATA LOSS: no replica is available for "),
        "{told}"
    );
}
