//! Nodes without a configured address, and nodes that restart at a new one. Each runs in its own network namespace, with
//! the settings of the images in packaging/.
#![cfg(target_os = "linux")]

mod client;
mod nodes;
mod packaging;

use serde_json::Value;
use trilith_tests::cluster::poll_for;

use crate::support::{TextExt, in_namespaces, wait_until};
use nodes::{Nodes, TIMEOUT};
use packaging::{NodeConfig, compose, stateful_set};

#[test]
fn nodes_bound_to_all_interfaces_form_a_cluster_and_reconnect_at_new_addresses() {
    in_namespaces(|| {
        let mut nodes = Nodes::new(["", "node-1:6379", "node-1:6379"].map(NodeConfig::joining));
        nodes.start([0; 3]);
        nodes.await_converged();
        nodes.assert_announced_addresses();
        nodes.write_keys();
        nodes.assert_all_keys();
        for numbers in [[11, 12, 13], [12, 13, 11]] {
            nodes.kill_all();
            nodes.renumber(numbers);
            nodes.start([0; 3]);
            nodes.await_converged();
            nodes.assert_announced_addresses();
            nodes.assert_all_keys();
        }
    });
}

#[test]
fn unreachable_members_are_reported_without_advice_to_remove_them() {
    in_namespaces(|| {
        let mut nodes = Nodes::new(["", "node-1:6379", "node-1:6379"].map(NodeConfig::joining));
        nodes.start([0; 3]);
        nodes.await_converged();
        nodes.write_keys();
        nodes.kill_all();
        nodes.renumber([11, 12, 13]);
        // Restart without any `--join` addresses.
        for node in 0..3 {
            nodes.configure(node, NodeConfig::default());
        }
        nodes.start([0; 3]);
        wait_until("a warning in the log", TIMEOUT, || {
            let warning = "2 of 3 members are unreachable at their last known addresses";
            let output = nodes.output(1);
            output.contains(warning) && output.contains("--join HOST:PORT")
        });
        let status = nodes.status(1);
        status.assert_contains(&["their addresses may have changed"]);
        status.assert_lacks(&["cluster remove"]);
        // It is enough to give a node the address of one other member.
        nodes.stop(2);
        nodes.configure(2, NodeConfig::joining("node-2:6379"));
        nodes.start_one(2);
        nodes.stop(0);
        nodes.configure(0, NodeConfig::joining("node-3:6379"));
        nodes.start_one(0);
        nodes.await_converged();
        nodes.assert_all_keys();
    });
}

#[test]
fn a_stateful_set_scaled_to_zero_restarts_in_any_order() {
    in_namespaces(|| {
        let mut nodes = Nodes::new(stateful_set());
        nodes.start([0; 3]);
        nodes.await_converged();
        nodes.write_keys();
        for (numbers, delays_ms) in [([21, 22, 23], [0, 0, 0]), ([31, 32, 33], [0, 1500, 3000])] {
            nodes.stop_all();
            nodes.renumber(numbers);
            nodes.start(delays_ms);
            nodes.await_converged();
            nodes.assert_all_keys();
        }
    });
}

#[test]
fn a_bootstrap_node_that_lost_its_store_rejoins_as_a_replacement() {
    in_namespaces(|| {
        let mut nodes = Nodes::new(stateful_set());
        // The other nodes are also empty, and start before the bootstrap node.
        nodes.start([1000, 0, 500]);
        nodes.await_converged();
        nodes.write_keys();
        let before = nodes.members(1).unwrap();
        nodes.stop_all();
        nodes.delete_store(0);
        // The empty node starts first. It must not bootstrap a second cluster while the others are unreachable.
        nodes.start([0, 2000, 3000]);
        poll_for("the replacement member", TIMEOUT, || {
            let members = nodes.members(0)?;
            let is_new = |member: &&Value| before.iter().all(|old| old["id"] != member["id"]);
            (members.iter().filter(is_new).count() == 1).then_some(())
        })
        .unwrap();
        nodes.await_converged();
        nodes.assert_all_keys();
    });
}

#[test]
fn cluster_clients_on_the_host_reach_every_node_of_the_compose_file() {
    in_namespaces(|| {
        let mut nodes = Nodes::new(compose());
        nodes.start([0; 3]);
        nodes.await_converged();
        let published = nodes.publish();
        client::check_redirects(published);
        client::check_redis_cli_redirects(published);
        // After `docker compose down` and `up`, the host names resolve to new addresses.
        nodes.stop_all();
        nodes.renumber([11, 12, 13]);
        nodes.start([0; 3]);
        nodes.await_converged();
    });
}
