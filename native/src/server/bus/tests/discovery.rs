//! Tests of the gossip between nodes: changed addresses, membership and clock skew.

use super::gossip::Gossip;
use super::*;
use crate::server::process::unix_time_ms;

/// Returns a configuration whose advertised address has no host.
fn config_without_host(node: u64) -> BusConfig {
    BusConfig {
        announce: Some(":7000".into()),
        ..config(node, Some(secret()))
    }
}

/// Starts nodes with a cluster map in which all addresses are stale.
fn start_with_stale_map(ids: &[u64]) -> Vec<TestNode> {
    let stale_address = |id: &u64| TestNode::with_secret(*id).address();
    let stale: Vec<String> = ids.iter().map(stale_address).collect();
    let members = ids
        .iter()
        .zip(&stale)
        .map(|(&id, address)| (id, &**address));
    let map = cluster_map(&Vec::from_iter(members));
    let nodes = Vec::from_iter(ids.iter().copied().map(TestNode::with_secret));
    for node in &nodes {
        node.bus.on_map_change(&map);
    }
    nodes
}

#[tokio::test]
async fn moved_members_discover_each_other_through_a_common_contact() {
    let nodes = start_with_stale_map(&[1, 2, 3, 4]);
    let contact = vec![nodes[1].address()];
    for index in [0, 2, 3] {
        nodes[index].bus.start_discovery(contact.clone());
    }
    let reaches_all = |one: &TestNode| {
        let mut others = nodes.iter().filter(|other| other.id != one.id);
        others.all(|other| one.is_connected(other.id))
    };
    wait_for("all connections", || nodes.iter().all(reaches_all)).await;
}

#[tokio::test]
async fn the_newest_address_of_a_member_wins() {
    let nodes = start_with_stale_map(&[1, 2, 3]);
    let contact = vec![nodes[0].address()];
    nodes[1].bus.start_discovery(contact.clone());
    nodes[2].bus.start_discovery(contact.clone());
    wait_for("the connection", || nodes[1].is_connected(3)).await;
    nodes[2].bus.close().await;
    // Node 3 restarts at a new address, and contacts only node 1.
    let restarted = TestNode::with_secret(3);
    restarted.bus.meet(&nodes[0].address()).await.unwrap();
    restarted.send(1, 1);
    let both_reach_it = || nodes[0].is_connected(3) && nodes[1].is_connected(3);
    wait_for("the connections", both_reach_it).await;
}

#[tokio::test]
async fn a_node_detects_its_address_from_its_connections() {
    let [one, two] = [1, 2].map(config_without_host).map(TestNode::start);
    assert_eq!(one.bus.own_address(), None);
    two.bus.meet(&one.address()).await.unwrap();
    for node in [one, two] {
        assert_eq!(node.bus.own_address().unwrap(), "127.0.0.1:7000");
    }
}

#[tokio::test]
async fn a_probe_reports_cluster_membership() {
    let [one, two] = [1, 2].map(TestNode::with_secret);
    let address = one.address();
    let probe = || two.bus.probe(&address);
    assert_eq!(probe().await.unwrap(), ProbeResult::New(NodeId(1)));
    one.set_members(&[(1, &address)]);
    let member = ProbeResult::Member(NodeId(1), Mode::Cluster);
    assert_eq!(probe().await.unwrap(), member);
    let self_probe = one.bus.probe(&address).await;
    assert_eq!(self_probe.unwrap(), ProbeResult::ThisNode);
    assert_eq!(one.rejections(Rejection::SameNodeId), 0);
}

#[tokio::test]
async fn clock_skew_is_measured_against_the_majority() {
    let nodes = [1, 2, 3].map(TestNode::with_secret);
    let addresses: Vec<String> = nodes.iter().map(TestNode::address).collect();
    let members: Vec<(u64, &str)> = (1..).zip(addresses.iter().map(String::as_str)).collect();
    let map = cluster_map(&members);
    nodes.iter().for_each(|node| node.bus.on_map_change(&map));
    let are_clocks_known = || {
        let peers = nodes.iter().flat_map(|node| node.bus.0.shared.peers());
        peers.filter(|peer| peer.clock_ahead_ms().is_some()).count() == 6
    };
    wait_for("all clock samples", are_clocks_known).await;
    let is_in_sync = |node: &TestNode| node.bus.clock_ahead_ms().abs() < 400;
    assert!(nodes.iter().all(is_in_sync));

    let skewed = Gossip {
        clock_ms: Some(unix_time_ms() + 60_000),
        ..Gossip::default()
    };
    let shared = &nodes[0].bus.0.shared;
    shared.receive_gossip(NodeId(2), &skewed.encode());
    assert!(is_in_sync(&nodes[0]), "only the peer's clock is skewed");
    shared.receive_gossip(NodeId(3), &skewed.encode());
    let ahead_ms = nodes[0].bus.clock_ahead_ms();
    assert!((-60_400..=-59_600).contains(&ahead_ms), "{ahead_ms}");
}
