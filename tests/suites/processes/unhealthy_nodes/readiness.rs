//! `/readyz`, Sentinel's replies and eligibility for leadership all reflect a node's health.

use std::time::{Duration, Instant};

use trilith_tests::{ClusterOptions, Reply, ServerOptions};

use super::disks::{Disks, Syscall};
use super::fixture::Nodes;
use super::*;
use crate::cluster_faults::proxies::Proxies;
use crate::support::TextExt;

/// The flags that the Sentinel of `node` reports for the Sentinel of `other`.
fn flags(nodes: &Nodes, node: usize, other: usize) -> Option<String> {
    let Reply::Array(sentinels) = nodes.sentinel(node, "SENTINELS") else {
        return None;
    };
    sentinels.into_iter().find_map(|sentinel| {
        let Reply::Array(fields) = sentinel else {
            return None;
        };
        let fields = Vec::from_iter(fields.into_iter().map(text));
        let field = |name| Some(&fields.chunks(2).find(|pair| pair[0] == name)?[1]);
        let is_other = field("runid")?.ends_with(nodes.id(other));
        field("flags").filter(|_| is_other).cloned()
    })
}

#[track_caller]
fn await_flags(nodes: &Nodes, node: usize, other: usize, expected: &str) {
    wait_for(expected, || {
        flags(nodes, node, other).is_some_and(|actual| actual == expected)
    });
}

#[track_caller]
fn await_quorum(nodes: &Nodes, node: usize, prefix: &str) {
    wait_for(prefix, || {
        text(nodes.sentinel(node, "CKQUORUM")).starts_with(prefix)
    });
}

#[test]
fn a_follower_cut_off_from_only_the_leader_becomes_unready() {
    let proxies = Proxies::new(3).unwrap();
    let nodes = Nodes::start_proxied(&proxies, Mode::Standalone, ServerOptions::default());
    proxies.cut_link(0, 1);
    let body = nodes.await_readiness(1, "cut off");
    body.assert_contains(&[nodes.id(0)]);
    nodes.await_log(1, "node is not ready: cut off");
    assert_eq!(nodes.metric(1, "cut_off"), 1);
    await_flags(&nodes, 2, 1, "s_down,sentinel");
    for node in [0, 2] {
        nodes.await_readiness(node, "ready");
        nodes.await_writable(node);
    }
    proxies.heal();
    nodes.await_health();
    nodes.await_writable(1);
    await_flags(&nodes, 2, 1, "sentinel");
}

/// In cluster mode, each end of the link leads ranges that the other end replicates.
#[test]
fn the_node_that_reaches_both_ends_of_a_broken_link_stays_ready() {
    let proxies = Proxies::new(3).unwrap();
    let nodes = Nodes::start_proxied(&proxies, Mode::Cluster, ServerOptions::default());
    proxies.cut_link(0, 1);
    for node in [0, 1] {
        nodes.await_readiness(node, "cut off");
    }
    nodes.await_readiness(2, "ready");
    nodes.await_writable(2);
    proxies.heal();
    nodes.await_health();
}

/// Scales six nodes down to three, which are not a majority of the members.
#[test]
fn drained_and_removed_nodes_are_unready_and_the_others_stay_ready() {
    in_standalone_or_both(|mode| {
        let mut nodes = Nodes::start(mode, 6);
        for node in 3..6 {
            nodes.retry(0, &format!("RING DRAIN {}", nodes.id(node)));
        }
        for node in 3..6 {
            nodes.await_readiness(node, "drained");
            assert_eq!(nodes.metric(node, "drained"), 1);
        }
        nodes.await_converged(TIMEOUT).unwrap();
        for node in 3..6 {
            nodes.stop(node).unwrap();
            let is_silent = || nodes.member(0, nodes.id(node)).unwrap()["silent"] == true;
            wait_for("the node to be reported as silent", is_silent);
        }
        for node in 0..3 {
            nodes.await_readiness(node, "ready");
        }

        nodes.restart(3);
        nodes.await_readiness(3, "drained");
        nodes.retry(0, &format!("RING REMOVE {}", nodes.id(3)));
        nodes.await_readiness(3, "removed");
        for node in 0..3 {
            nodes.await_readiness(node, "ready");
        }
    });
}

#[test]
fn a_crash_looping_node_regains_leadership_only_after_a_delay() {
    in_both_modes(|mode| {
        let mut nodes = Nodes::start(mode, 3);
        let (led_count, mut restarted) = (nodes.led_by(0).len(), Instant::now());
        assert!(led_count > 0);
        for _ in 0..2 {
            nodes.await_health();
            nodes.kill(0).unwrap();
            nodes.await_writable(1);
            restarted = Instant::now();
            nodes.restart(0);
        }
        nodes.await_log(1, "member has failed repeatedly");
        wait_for("its leaderships", || nodes.led_by(0).len() >= led_count);
        assert!(restarted.elapsed() >= Duration::from_secs(5));
        nodes.await_health();
    });
}

#[test]
fn ckquorum_promises_a_failover_only_while_one_is_possible() {
    const FAILOVER: &str =
        "OK 3 usable Sentinels. Quorum and failover authorization can be reached";
    const NO_FAILOVER: &str = "OK 2 usable Sentinels. Quorum can be reached, but no other voter";
    let Some(disks) = Disks::new() else { return };
    let server = disks.server_options().arguments(["--stall-timeout", "1"]);
    let mut nodes = Nodes::start_with(Mode::Standalone, 3, server, ClusterOptions::default());
    await_quorum(&nodes, 0, FAILOVER);

    disks.hang(nodes.pid(1), Syscall::Sync);
    nodes.retry(0, "SET key value");
    await_quorum(&nodes, 0, NO_FAILOVER);
    await_flags(&nodes, 0, 1, "s_down,sentinel");
    nodes.kill(2).unwrap();
    await_quorum(&nodes, 0, "NOQUORUM 1 usable");
    await_flags(&nodes, 0, 2, "s_down,sentinel,disconnected");

    disks.clear_delay(nodes.pid(1), Syscall::Sync);
    await_quorum(&nodes, 0, NO_FAILOVER);
    nodes.restart(2);
    await_quorum(&nodes, 0, FAILOVER);
    for other in [1, 2] {
        await_flags(&nodes, 0, other, "sentinel");
    }
}
