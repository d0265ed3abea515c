//! Nodes that are killed with SIGKILL.

use trilith_tests::{ClusterOptions, ServerOptions};

use crate::cluster_faults::fixture::Fixture;

/// Kills and restarts a node that leads some of the workload's keys.
fn kill_one(mut fixture: Fixture) {
    let led_keys = fixture.keys_led_by(1);
    fixture.cluster.kill(1).unwrap();
    fixture.log("killed");
    fixture.load.await_writes("a new leader", &led_keys, 1);
    fixture.await_progress();
    fixture.cluster.restart(1).unwrap();
    fixture.log("restarted");
    fixture.finish();
}

#[test]
fn a_leader_that_is_killed_is_replaced_and_rejoins() {
    kill_one(Fixture::start(ClusterOptions::default()));
}

#[test]
fn killing_a_leader_under_everysec_loses_no_write() {
    let server = ServerOptions::default().appendfsync("everysec");
    kill_one(Fixture::start(ClusterOptions::default().server(server)));
}

#[test]
fn killing_all_nodes_at_once_loses_no_write() {
    let mut fixture = Fixture::start(ClusterOptions::default());
    let nodes = fixture.cluster.running();
    fixture.cluster.kill_all().unwrap();
    fixture.log("killed");
    for node in nodes {
        fixture.cluster.restart(node).unwrap();
    }
    fixture.log("restarted");
    fixture.finish();
}

/// With W = N, writes are rejected with NOREPLICAS while any node is down, but reads continue.
#[test]
fn with_w_equal_to_n_killing_a_node_stops_writes_but_not_reads() {
    let mut fixture = Fixture::start(ClusterOptions::default().quorum(3, 3, 1));
    fixture.cluster.kill(1).unwrap();
    fixture.log("killed");
    fixture.await_rejection("NOREPLICAS");
    fixture.read_every_key();
    fixture.cluster.restart(1).unwrap();
    fixture.log("restarted");
    fixture.finish();
}
