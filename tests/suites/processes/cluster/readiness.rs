//! `/readyz` while a cluster forms, loses its majority, and regains it.

use trilith_tests::ServerOptions;

use super::*;

fn await_readiness(cluster: &Cluster, node: usize, wanted: &str) {
    let is_wanted = || (cluster.readiness(node).unwrap() == wanted).then_some(());
    if let Err(error) = poll_for(wanted, TIMEOUT, is_wanted) {
        panic!("node {node}: {error}: {:?}", cluster.readiness(node));
    }
}

#[test]
fn a_node_is_ready_only_with_a_majority_and_after_it_has_caught_up() {
    let directory = temp_dir();
    let server = ServerOptions::default()
        .appendfsync("no")
        .arguments(["--memory", "64mb"]);
    let options = ClusterOptions::default()
        .server(server)
        .concurrent_moves(256);
    let mut cluster = options.nodes(1).start(directory.path()).unwrap();
    // Each node becomes ready before the next one exists.
    await_readiness(&cluster, 0, "ready");
    for _ in 1..3 {
        let node = cluster.add().unwrap();
        await_readiness(&cluster, node, "ready");
    }
    cluster.await_converged(TIMEOUT).unwrap();

    cluster.kill(2).unwrap();
    let sets: Vec<_> = (0..KEYS).map(set_command).collect();
    let all_are_written = || {
        let replies = cluster.connect(0).ok()?.pipeline(&sets).ok()?;
        replies
            .iter()
            .all(|reply| *reply == Reply::ok())
            .then_some(())
    };
    poll_for("the writes", TIMEOUT, all_are_written).unwrap();
    await_readiness(&cluster, 0, "ready");
    cluster.restart(2).unwrap();
    await_readiness(&cluster, 2, "ready");

    // With the other nodes down, a weak read shows the data that this node had when it reported ready.
    cluster.kill(0).unwrap();
    cluster.kill(1).unwrap();
    await_readiness(&cluster, 2, "no majority: 1 of 3 members are reachable");
    let mut client = cluster.connect(2).unwrap();
    assert_eq!(client.call(&["CONSISTENCY", "WEAK"]).unwrap(), Reply::ok());
    for set in &sets {
        assert_eq!(
            client.call(&["GET", &set[1]]).unwrap(),
            Reply::bulk(&set[2])
        );
    }
    cluster.restart(0).unwrap();
    await_readiness(&cluster, 0, "ready");
    await_readiness(&cluster, 2, "ready");
}
