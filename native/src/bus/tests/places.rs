//! Nodes that are not where they were.

use super::news::News;
use super::*;

/// A bus that was not told its host.
fn anywhere(node: u64) -> BusConfig {
    BusConfig {
        announce: Some(":7000".into()),
        ..config(node, Some(secret()))
    }
}

/// Starts again the nodes of a map, none of which is where the map has it.
fn scattered(ids: &[u64]) -> Vec<TestNode> {
    let gone = |id: &u64| TestNode::new(*id, Some(secret())).address();
    let gone: Vec<String> = ids.iter().map(gone).collect();
    let members: Vec<(u64, &str)> = ids
        .iter()
        .copied()
        .zip(gone.iter().map(String::as_str))
        .collect();
    let map = map_of(&members);
    let nodes = ids.iter().map(|id| TestNode::new(*id, Some(secret())));
    let nodes: Vec<TestNode> = nodes.collect();
    for node in &nodes {
        node.bus.on_map_change(&map);
    }
    nodes
}

#[tokio::test]
async fn members_that_all_have_moved_find_each_other_through_one_that_two_can_reach() {
    let nodes = scattered(&[1, 2, 3, 4]);
    let contact = vec![nodes[1].address()];
    for place in [0, 2, 3] {
        nodes[place].bus.seek(contact.clone());
    }
    until("all connections", || {
        let mut pairs = nodes
            .iter()
            .flat_map(|one| nodes.iter().map(move |two| (one, two)));
        pairs.all(|(one, two)| one.id == two.id || one.is_connected(two.id))
    })
    .await;
}

#[tokio::test]
async fn a_member_that_moves_again_is_known_by_its_newest_address() {
    let nodes = scattered(&[1, 2, 3]);
    let contact = vec![nodes[0].address()];
    nodes[1].bus.seek(contact.clone());
    nodes[2].bus.seek(contact.clone());
    until("the connection", || nodes[1].is_connected(3)).await;
    nodes[2].bus.close().await;
    // It comes back somewhere else, and speaks to one of the two only.
    let again = TestNode::new(3, Some(secret()));
    again.bus.meet(&nodes[0].address()).await.unwrap();
    again.bus.send(packet_of(3, 1, 1));
    until("the connections", || {
        nodes[0].is_connected(3) && nodes[1].is_connected(3)
    })
    .await;
}

#[tokio::test]
async fn a_node_tells_others_the_address_that_they_reach_it_at() {
    let (one, two) = (TestNode::start(anywhere(1)), TestNode::start(anywhere(2)));
    assert_eq!(one.bus.own_address(), None);
    two.bus.meet(&one.address()).await.unwrap();
    for node in [one, two] {
        assert_eq!(node.bus.own_address().unwrap(), "127.0.0.1:7000");
    }
}

#[tokio::test]
async fn a_node_says_whether_it_belongs_to_a_cluster() {
    let (one, two) = (
        TestNode::new(1, Some(secret())),
        TestNode::new(2, Some(secret())),
    );
    let address = one.address();
    let look = || two.bus.look_at(&address);
    assert_eq!(look().await.unwrap(), Found::New(NodeId(1)));
    one.bus.on_map_change(&map_of(&[(1, &address)]));
    assert_eq!(
        look().await.unwrap(),
        Found::Member(NodeId(1), trilith::ring::Mode::Cluster)
    );
    assert_eq!(one.bus.look_at(&address).await.unwrap(), Found::Itself);
    assert_eq!(one.refused(Refusal::Itself), 0);
}

#[tokio::test]
async fn a_node_knows_how_far_its_clock_is_off_most_others() {
    let nodes: Vec<TestNode> = (1..=3)
        .map(|id| TestNode::new(id, Some(secret())))
        .collect();
    let addresses: Vec<String> = nodes.iter().map(TestNode::address).collect();
    let members: Vec<(u64, &str)> = (1..).zip(addresses.iter().map(String::as_str)).collect();
    let map = map_of(&members);
    nodes.iter().for_each(|node| node.bus.on_map_change(&map));
    let are_heard = || {
        let peers = nodes.iter().flat_map(|node| node.bus.0.shared.peers());
        peers.filter(|peer| peer.clock_ahead_ms().is_some()).count() == 6
    };
    until("the clocks of all", are_heard).await;
    assert!(
        nodes
            .iter()
            .all(|node| node.bus.clock_ahead_ms().abs() < 400)
    );

    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let later = News {
        clock_ms: Some(now.unwrap().as_millis() as u64 + 60_000),
        ..News::default()
    };
    let shared = &nodes[0].bus.0.shared;
    shared.hear_news(NodeId(2), &later.encode());
    assert!(
        nodes[0].bus.clock_ahead_ms().abs() < 400,
        "it is the other's that is off"
    );
    shared.hear_news(NodeId(3), &later.encode());
    let ahead_ms = nodes[0].bus.clock_ahead_ms();
    assert!((-60_400..=-59_600).contains(&ahead_ms), "{ahead_ms}");
}
