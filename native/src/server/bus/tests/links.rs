//! Tests of the links between well-behaved nodes.

use super::*;

/// Starts two nodes that share a cluster map.
fn pair(secret: Option<Secret>) -> [TestNode; 2] {
    let nodes = [1, 2].map(|id| TestNode::new(id, secret.clone()));
    let map = cluster_map(&[(1, &nodes[0].address()), (2, &nodes[1].address())]);
    for node in &nodes {
        node.bus.on_map_change(&map);
    }
    nodes
}

#[tokio::test]
async fn packets_go_both_ways() {
    for secret in [None, Some(secret())] {
        let [one, two] = pair(secret);
        one.send(2, 7);
        two.send(1, 8);
        two.wait_for_packet(1, 7).await;
        one.wait_for_packet(2, 8).await;
        wait_for("the connection", || one.is_connected(2)).await;
        let link = one.link(2).unwrap();
        assert_eq!(link.address, two.address());
        assert!(link.sent_bytes > 0 && link.received_bytes > 0, "{link:?}");
    }
}

#[tokio::test]
async fn packets_arrive_in_order() {
    let [one, two] = pair(Some(secret()));
    let sent = Vec::from_iter((0..5_000).map(|number| numbered_packet(1, 2, number)));
    for packet in &sent {
        one.bus.send(packet.clone());
    }
    wait_for("all packets", || two.received.lock().len() == sent.len()).await;
    assert_eq!(two.received(), sent);
    assert_eq!(one.link(2).unwrap().dropped, 0);
}

#[tokio::test]
async fn a_large_packet_arrives_intact() {
    let [one, two] = pair(Some(secret()));
    let large = packet(1, 2, &[9 << 20]);
    one.send(2, 1);
    one.bus.send(large.clone());
    one.send(2, 2);
    wait_for("three packets", || two.received.lock().len() == 3).await;
    let expected = [numbered_packet(1, 2, 1), large, numbered_packet(1, 2, 2)];
    assert_eq!(two.received(), expected);
}

#[tokio::test]
async fn a_joining_node_exchanges_packets_before_it_is_in_the_map() {
    let [old, new] = [1, 2].map(TestNode::with_secret);
    old.set_members(&[(1, &old.address())]);
    let peer_id = new.bus.meet(&old.address()).await.unwrap();
    assert_eq!(peer_id, NodeId(1));
    new.send(1, 5);
    old.wait_for_packet(2, 5).await;
    old.send(2, 6);
    new.wait_for_packet(1, 6).await;
}

#[tokio::test]
async fn a_restarted_node_is_reconnected() {
    let [one, two] = pair(Some(secret()));
    let are_connected = |two: &TestNode| one.is_connected(2) && two.is_connected(1);
    wait_for("both connections", || are_connected(&two)).await;
    let listen = two.bus.local_address();
    let map = cluster_map(&[(1, &one.address()), (2, &two.address())]);
    two.bus.close().await;
    wait_for("the disconnect", || !one.is_connected(2)).await;
    let restarted = TestNode::start(BusConfig {
        listen,
        ..config(2, Some(secret()))
    });
    restarted.bus.on_map_change(&map);
    wait_for("the connection", || are_connected(&restarted)).await;
    one.send(2, 1);
    restarted.send(1, 2);
    restarted.wait_for_packet(1, 1).await;
    one.wait_for_packet(2, 2).await;
}

#[tokio::test]
async fn a_node_restarted_elsewhere_is_reached_at_its_advertised_address() {
    let [one, two] = pair(Some(secret()));
    wait_for("the connection", || one.is_connected(2)).await;
    two.bus.close().await;
    let restarted = TestNode::with_secret(2);
    restarted.set_members(&[(1, &one.address()), (2, &restarted.address())]);
    wait_for("two to connect", || restarted.is_connected(1)).await;
    wait_for("the connection", || one.is_connected(2)).await;
    one.send(2, 1);
    restarted.wait_for_packet(1, 1).await;
}

#[tokio::test]
async fn a_full_queue_drops_and_counts_packets_without_blocking() {
    // A listener that never responds to connections.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = client_address(silent.local_addr().unwrap()).unwrap();
    let mut config = config(1, None);
    config.limits.queue_bytes = 1000;
    let one = TestNode::start(config);
    one.set_members(&[(1, &one.address()), (2, &address)]);
    for number in 0..1000 {
        one.send(2, number);
    }
    let link = one.link(2).unwrap();
    assert!(link.queued_bytes <= 1000, "{link:?}");
    assert!(link.dropped > 900, "{link:?}");
    let state = || one.link(2).map(|link| link.state);
    wait_for("an attempt", || state() == Some(LinkState::Connecting)).await;
    one.assert_still_serving().await;
}

#[tokio::test]
async fn a_node_that_has_left_the_map_is_dropped() {
    let [one, two] = pair(None);
    wait_for("the connection", || one.is_connected(2)).await;
    two.bus.close().await;
    one.set_members(&[(1, &one.address())]);
    wait_for("the link's removal", || {
        one.set_members(&[(1, &one.address())]);
        one.bus.links().is_empty()
    })
    .await;
    one.send(2, 1);
    assert_eq!(one.bus.unroutable_packets(), 1);
}

#[tokio::test]
async fn heartbeats_keep_an_idle_connection_open() {
    let mut configs = [1, 2].map(|id| config(id, Some(secret())));
    for config in &mut configs {
        config.limits.heartbeat_interval = Duration::from_millis(30);
        config.limits.read_timeout = Duration::from_millis(300);
    }
    let [one, two] = configs.map(TestNode::start);
    one.set_members(&[(1, &one.address()), (2, &two.address())]);
    let is_stable = || one.link(2).is_some_and(|link| link.connected_for_ms > 700);
    wait_for("a stable connection", is_stable).await;
    assert_eq!(two.rejections(Rejection::Timeout), 0);
}

#[tokio::test]
async fn an_idle_connection_to_a_non_member_is_closed() {
    let mut config = config(1, None);
    config.limits.heartbeat_interval = Duration::from_millis(20);
    config.limits.idle_timeout = Duration::from_millis(60);
    let one = TestNode::start(config);
    let two = TestNode::new(2, None);
    one.bus.meet(&two.address()).await.unwrap();
    one.send(2, 1);
    wait_for("the packet", || two.received().len() == 1).await;
    let state = || one.link(2).map(|link| link.state);
    wait_for("the idle timeout", || state() == Some(LinkState::Idle)).await;
    one.send(2, 2);
    wait_for("another packet", || two.received().len() == 2).await;
}

#[tokio::test]
async fn closing_the_bus_flushes_queued_packets() {
    let [one, two] = pair(Some(secret()));
    wait_for("the connection", || one.is_connected(2)).await;
    for number in 0..100 {
        one.send(2, number);
    }
    one.bus.close().await;
    wait_for("all packets", || two.received().len() == 100).await;
    one.send(2, 100);
    assert!(one.bus.links().is_empty());
}
