//! Dead members are replaced: by an operator, by a new node at the same address, or after a delay by the other members.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use trilith_tests::Reply;
use trilith_tests::cluster::run_cluster_cli;

use super::fixture::Nodes;
use super::load::Load;
use super::stale_copies::await_failure;
use super::*;
use crate::support::TextExt;

/// Kills a node and moves its data directory away. Returns its ID and the directory's new path.
fn lose_node(nodes: &mut Nodes, node: usize) -> (String, PathBuf) {
    let id = nodes.id(node).to_owned();
    let path = nodes.directory.path().join(&id);
    nodes.kill(node).unwrap();
    fs::rename(nodes.data_dir(node), &path).unwrap();
    (id, path)
}

/// Whether every data range has a leader and three voters, none of which is `dead`.
fn is_redundant(nodes: &Nodes, dead: &str) -> bool {
    let running = nodes.running().into_iter();
    let led = Vec::from_iter(running.flat_map(|node| nodes.led_by(node)));
    let ranges = if nodes.mode == Mode::Cluster { 256 } else { 1 };
    led.len() >= ranges
        && led.iter().all(|row| {
            let voters = row["voters"].as_array().unwrap();
            voters.len() == 3 && voters.iter().all(|voter| voter != dead)
        })
}

#[test]
fn a_new_node_at_a_dead_members_address_suggests_the_remove_command() {
    in_standalone_or_both(|mode| {
        let mut nodes = Nodes::start(mode, 3);
        let (dead, _) = lose_node(&mut nodes, 1);
        nodes.configure(1).replace(1).unwrap();
        let body = nodes.await_readiness(1, "replacing");
        let command = format!("`trilith cluster remove {dead} --yes`");
        body.assert_contains(&[&command]);
        nodes.await_log(1, &command);
        assert_eq!(nodes.metric(1, "replacing"), 1);
        let period = Duration::from_secs(if is_long() { 15 } else { 2 });
        assert_throughout("it is not ready", period, || !nodes.is_ready(1));

        wait_for("the removal", || {
            let output = nodes.run_cli(0, &["remove", &dead, "--yes"]).unwrap();
            output.status.success()
        });
        nodes.await_readiness(1, "ready");
        nodes.kill(2).unwrap();
        nodes.await_writable(1);
    });
}

#[test]
fn all_nodes_are_replaced_in_turn_by_empty_ones_under_load() {
    in_both_modes(|mode| {
        let mut nodes = Nodes::start(mode, 3);
        nodes.options = nodes.options.clone().arguments(["--replace", "yes"]);
        nodes.retry(0, "SET first value");
        let load = Load::start(&nodes);
        let mut lost = Vec::new();
        for node in 0..3 {
            lost.push(lose_node(&mut nodes, node));
            nodes.configure(node).replace(node).unwrap();
            // If the previous node had reported ready too early, the other two would not form a quorum.
            nodes.await_writable((node + 1) % 3);
            load.await_progress(&[(node + 1) % 3, (node + 2) % 3]);
            nodes.await_readiness(node, "ready");
        }
        nodes.await_health();
        assert_eq!(nodes.members(0).len(), 3);
        assert_eq!(nodes.metric(0, "members_replaced"), 3);
        load.verify(&nodes, 0);

        let (id, path) = &lost[2];
        let output = await_failure(nodes.options.clone().start(path));
        let cause = format!("belongs to node {id}, which was replaced");
        output.assert_contains(&[&cause]);
        assert_eq!(recover_first_key(&mut nodes, path), Reply::bulk("value"));
    });
}

/// Recovers a cluster from one data directory, and reads the key `first`.
fn recover_first_key(nodes: &mut Nodes, path: &Path) -> Reply {
    nodes.kill_all().unwrap();
    let server = nodes.options.clone().start(path).unwrap();
    let read = poll_for("a recovery", TIMEOUT, || {
        run_cluster_cli(&["recover", "all", "--yes"], &server.address().to_string()).unwrap();
        let reply = server.connect().ok()?.call(&["GET", "first"]).ok()?;
        (!matches!(reply, Reply::Error(_))).then_some(reply)
    });
    read.unwrap()
}

#[test]
fn four_nodes_heal_after_a_kill_and_survive_another() {
    in_both_modes(|mode| {
        let mut nodes = Nodes::start(mode, 4);
        let load = Load::start(&nodes);
        assert_eq!(nodes.retry(0, "RING REPLACE-AFTER 3"), Reply::ok());
        let (dead, _) = lose_node(&mut nodes, 0);
        wait_for("the repair", || is_redundant(&nodes, &dead));
        nodes.await_health();
        assert_eq!(nodes.members(1).len(), 3);
        assert_eq!(nodes.metric(1, "members_replaced"), 1);

        nodes.kill(1).unwrap();
        nodes.await_writable(2);
        load.verify(&nodes, 3);
        // The second dead member is not replaced, because that would leave fewer than N members.
        let has_three = || nodes.members(2).len() == 3;
        assert_throughout("three are members", Duration::from_secs(6), has_three);
    });
}

#[test]
fn no_member_is_replaced_while_a_second_is_missing() {
    in_standalone_or_both(|mode| {
        let mut nodes = Nodes::start(mode, 5);
        // In standalone mode, the first node killed is not a voter of the data range, so the range keeps its majority.
        let voters = nodes.replicas(0)[0]["voters"].as_array().unwrap().clone();
        let is_voter = |node: &usize| voters.iter().any(|voter| voter == nodes.id(*node));
        let first = (1..5).find(|node| !is_voter(node)).unwrap();
        let second = (1..5).find(is_voter).unwrap();
        nodes.kill(first).unwrap();
        nodes.kill(second).unwrap();
        assert_eq!(nodes.retry(0, "RING REPLACE-AFTER 3"), Reply::ok());
        let has_five = || nodes.members(0).len() == 5;
        assert_throughout("five are members", Duration::from_secs(7), has_five);

        nodes.restart(first);
        wait_for("the repair", || is_redundant(&nodes, nodes.id(second)));
        assert!(nodes.member(0, nodes.id(first)).is_some());
    });
}
