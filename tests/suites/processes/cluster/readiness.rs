//! `/readyz` while a cluster forms, loses its majority, and regains it.

use trilith_tests::ServerOptions;

use super::*;
use crate::support::ClientExt;

fn await_readiness(cluster: &Cluster, node: usize, wanted: &str) {
    let is_wanted = || (cluster.readiness(node).unwrap() == wanted).then_some(());
    if let Err(error) = poll_for(wanted, TIMEOUT, is_wanted) {
        panic!("node {node}: {error}: {:?}", cluster.readiness(node));
    }
}

#[test]
fn a_node_is_ready_only_with_a_majority_and_after_it_has_caught_up() {
    let server = ServerOptions::default().arguments(["--memory", "64mb"]);
    let options = ClusterOptions::default().server(server.appendfsync("no"));
    let mut cluster = TempCluster::start(options.nodes(1).concurrent_moves(256));
    // Each node becomes ready before the next one exists.
    await_readiness(&cluster, 0, "ready");
    for _ in 1..3 {
        let node = cluster.add().unwrap();
        await_readiness(&cluster, node, "ready");
    }
    cluster.await_converged(TIMEOUT).unwrap();

    cluster.kill(2).unwrap();
    await_fill(&cluster);
    await_readiness(&cluster, 0, "ready");
    cluster.restart(2).unwrap();
    await_readiness(&cluster, 2, "ready");

    // With the other nodes down, a weak read shows the data that this node had when it reported ready.
    cluster.kill(0).unwrap();
    cluster.kill(1).unwrap();
    await_readiness(&cluster, 2, "no majority: 1 of 3 members are reachable");
    let mut client = cluster.connect(2).unwrap();
    client.assert_ok("CONSISTENCY WEAK");
    for set in (0..KEYS).map(set_command) {
        let value = client.call(&["GET", &set[1]]).unwrap();
        assert_eq!(value, Reply::bulk(&set[2]));
    }
    cluster.restart(0).unwrap();
    await_readiness(&cluster, 0, "ready");
    await_readiness(&cluster, 2, "ready");
}
