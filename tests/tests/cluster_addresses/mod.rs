//! Nodes that were not told their address, and nodes that come back at another one: on machines of their own, with the
//! settings of the images in packaging/.
#![cfg(target_os = "linux")]

mod client;
mod nodes;
mod packaging;

use serde_json::Value;
use trilith_tests::cluster::await_some;
use trilith_tests::namespaces::{Place, enter};
use trilith_tests::skip;

use nodes::{Nodes, PATIENCE};
use packaging::{Setting, compose, stateful_set};

/// Runs a test in namespaces, or says that there are none.
fn in_namespaces(test: impl FnOnce()) {
    match enter().unwrap() {
        Place::Inside => test(),
        Place::Done => {}
        Place::Outside(why) => skip(why),
    }
}

#[test]
fn nodes_that_listen_everywhere_become_a_cluster_and_find_each_other_at_new_addresses() {
    in_namespaces(|| {
        let mut nodes = Nodes::new(["", "node-1:6379", "node-1:6379"].map(Setting::joining));
        nodes.start([0; 3]);
        nodes.await_complete();
        nodes.are_told_as_they_are_reached();
        nodes.write();
        nodes.compare();
        for numbers in [[11, 12, 13], [12, 13, 11]] {
            nodes.kill();
            nodes.move_to(numbers);
            nodes.start([0; 3]);
            nodes.await_complete();
            nodes.are_told_as_they_are_reached();
            nodes.compare();
        }
    });
}

#[test]
fn members_that_are_not_found_are_named_and_none_is_to_be_removed() {
    in_namespaces(|| {
        let mut nodes = Nodes::new(["", "node-1:6379", "node-1:6379"].map(Setting::joining));
        nodes.start([0; 3]);
        nodes.await_complete();
        nodes.write();
        nodes.kill();
        nodes.move_to([11, 12, 13]);
        // As if the operator had given them no contacts.
        for node in 0..3 {
            nodes.set(node, Setting::default());
        }
        nodes.start([0; 3]);
        await_some("a word on it in the log", PATIENCE, || {
            let told = "2 of 3 members are unreachable at their last known addresses";
            let output = nodes.output(1);
            (output.contains(told) && output.contains("--join HOST:PORT")).then_some(())
        })
        .unwrap();
        let status = nodes.status(1);
        assert!(
            status.contains("their addresses may have changed"),
            "{status}"
        );
        assert!(!status.contains("cluster remove"), "{status}");
        // One that is told where another is suffices.
        nodes.stop(2);
        nodes.set(2, Setting::joining("node-2:6379"));
        nodes.start_one(2);
        nodes.stop(0);
        nodes.set(0, Setting::joining("node-3:6379"));
        nodes.start_one(0);
        nodes.await_complete();
        nodes.compare();
    });
}

#[test]
fn a_stateful_set_that_was_scaled_to_nothing_comes_back_in_any_order() {
    in_namespaces(|| {
        let mut nodes = Nodes::new(stateful_set());
        nodes.start([0; 3]);
        nodes.await_complete();
        nodes.write();
        for (numbers, delays_ms) in [([21, 22, 23], [0, 0, 0]), ([31, 32, 33], [0, 1500, 3000])] {
            nodes.stop_all();
            nodes.move_to(numbers);
            nodes.start(delays_ms);
            nodes.await_complete();
            nodes.compare();
        }
    });
}

#[test]
fn a_founder_that_has_lost_its_store_replaces_its_former_self() {
    in_namespaces(|| {
        let mut nodes = Nodes::new(stateful_set());
        // The others are new as well, and there before it.
        nodes.start([1000, 0, 500]);
        nodes.await_complete();
        nodes.write();
        let before = nodes.members(1).unwrap();
        nodes.stop_all();
        nodes.lose_store(0);
        // It is there first, and must not take the silence of the others for a reason to found another cluster.
        nodes.start([0, 2000, 3000]);
        await_some("its place in the cluster", PATIENCE, || {
            let members = nodes.members(0)?;
            let is_new = |member: &&Value| before.iter().all(|old| old["id"] != member["id"]);
            (members.iter().filter(is_new).count() == 1).then_some(())
        })
        .unwrap();
        nodes.await_complete();
        nodes.compare();
    });
}

#[test]
fn cluster_clients_on_the_host_reach_every_node_of_the_compose_file() {
    in_namespaces(|| {
        let mut nodes = Nodes::new(compose());
        nodes.start([0; 3]);
        nodes.await_complete();
        let published = nodes.publish();
        client::follows_every_redirect(published);
        client::redis_cli_follows(published);
        // `docker compose down` and `up`: the names stand for other addresses.
        nodes.stop_all();
        nodes.move_to([11, 12, 13]);
        nodes.start([0; 3]);
        nodes.await_complete();
    });
}
