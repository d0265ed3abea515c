//! Repeated restarts of single nodes and of the whole cluster, while unauthenticated clients probe it.

use trilith_tests::Reply;

use super::fixture::{Fixture, PASSWORD, TIMEOUT, log_in};
use super::unauthenticated::Probers;
use crate::support::{ClientExt, is_long};

const NODES: usize = 4;

/// The number of rounds, each with a rolling restart and a full restart: 50 with `TRILITH_LONG=1`.
fn rounds() -> usize {
    if is_long() { 50 } else { 2 }
}

#[test]
fn no_client_is_admitted_without_a_password_across_restarts() {
    let mut fixture = Fixture::with_password(NODES);
    let mut client = log_in(fixture.cluster.address(0), PASSWORD);
    client.assert_ok("SET k v");
    let probers = Probers::start(fixture.cluster.addresses());
    for round in 0..rounds() {
        // Alternate between `kill -9` and SIGTERM.
        for node in 0..NODES {
            match (round + node) % 2 {
                0 => fixture.cluster.kill(node).unwrap(),
                _ => fixture.cluster.stop(node).unwrap(),
            }
            fixture.cluster.restart(node).unwrap();
        }
        match round % 2 {
            0 => fixture.cluster.kill_all().unwrap(),
            _ => fixture.cluster.stop_all().unwrap(),
        }
        match round % 4 {
            // Start one node at a time, so that the first ones have no quorum.
            0 | 1 => (0..NODES).for_each(|node| fixture.cluster.restart(node).unwrap()),
            _ => fixture.cluster.restart_all().unwrap(),
        }
    }
    let rejections = probers.assert_all_rejected();
    println!("{} restarts of each node: {rejections:?}", 2 * rounds());
    for node in 0..NODES {
        fixture.await_password(node, PASSWORD);
        let mut client = log_in(fixture.cluster.address(node), PASSWORD);
        client.set_timeout(TIMEOUT).unwrap();
        let read = trilith_tests::cluster::poll_for("the key", TIMEOUT, || {
            let reply = client.call(&["GET", "k"]).ok()?;
            (reply == Reply::bulk("v")).then_some(())
        });
        read.unwrap();
    }
}
