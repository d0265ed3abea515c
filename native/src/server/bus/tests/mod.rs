//! Tests of cluster buses on loopback ports, with each other and with hostile clients.

mod discovery;
mod hostile;
mod links;
mod mutual_tls;
mod rotation;
mod versions;

use std::time::Instant;

use bytes::Bytes;
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::meta::Proposal;
use trilith_cluster::ring::mux::{ForwardedRequest, PeerMessage};

use super::*;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Builds a packet with one message for each payload size in `sizes`.
pub(super) fn packet(from: u64, to: u64, sizes: &[usize]) -> Packet {
    let message = |(number, &size): (usize, &usize)| {
        PeerMessage::Request(ForwardedRequest {
            request: number as u64,
            range: 0,
            payload: Bytes::from(vec![number as u8; size]),
            min_replicas: 1,
        })
    };
    Packet {
        from: NodeId(from),
        to: NodeId(to),
        map_version: 0,
        messages: sizes.iter().enumerate().map(message).collect(),
    }
}

/// A small packet, distinguished by its number.
pub(super) fn numbered_packet(from: u64, to: u64, number: u64) -> Packet {
    Packet {
        map_version: number,
        ..packet(from, to, &[10])
    }
}

fn secret() -> Secret {
    Secret::new(b"what only the nodes know").unwrap()
}

/// Returns the default limits, with a short reconnect backoff.
fn limits() -> Limits {
    Limits {
        min_backoff: Duration::from_millis(10),
        max_backoff: Duration::from_millis(50),
        ..Limits::default()
    }
}

fn config(node: u64, secret: Option<Secret>) -> BusConfig {
    BusConfig {
        secret,
        limits: limits(),
        ..BusConfig::new(NodeId(node), SocketAddr::from(([127, 0, 0, 1], 0)))
    }
}

fn tls_config(node: u64, secret: Option<Secret>, tls: Option<Tls>) -> BusConfig {
    BusConfig {
        tls,
        ..config(node, secret)
    }
}

/// A cluster bus, and the packets that it has received.
struct TestNode {
    id: u64,
    bus: Bus,
    received: Arc<Mutex<Vec<Packet>>>,
}

impl TestNode {
    fn start(config: BusConfig) -> Self {
        let id = config.node.0;
        let bus = Bus::bind(config).unwrap();
        let received = Arc::new(Mutex::new(Vec::new()));
        let sink = Arc::clone(&received);
        bus.start(move |packets| {
            sink.lock().extend(packets);
            std::future::ready(())
        });
        Self { id, bus, received }
    }

    fn new(id: u64, secret: Option<Secret>) -> Self {
        Self::start(config(id, secret))
    }

    fn with_secret(id: u64) -> Self {
        Self::new(id, Some(secret()))
    }

    /// Returns the node's client address.
    fn address(&self) -> String {
        client_address(self.bus.local_address()).unwrap()
    }

    fn set_members(&self, members: &[(u64, &str)]) {
        self.bus.on_map_change(&cluster_map(members));
    }

    fn send(&self, to: u64, number: u64) {
        self.bus.send(numbered_packet(self.id, to, number));
    }

    /// Waits until the node has received exactly this packet.
    async fn wait_for_packet(&self, from: u64, number: u64) {
        let expected = [numbered_packet(from, self.id, number)];
        wait_for("a packet", || self.received() == expected).await;
    }

    async fn wait_for_rejection(&self, reason: Rejection) {
        wait_for("a rejection", || self.rejections(reason) > 0).await;
    }

    fn received(&self) -> Vec<Packet> {
        self.received.lock().clone()
    }

    fn link(&self, node: u64) -> Option<Link> {
        let links = self.bus.links();
        links.into_iter().find(|link| link.node == NodeId(node))
    }

    fn is_connected(&self, node: u64) -> bool {
        let link = self.link(node);
        link.is_some_and(|link| link.state == LinkState::Connected)
    }

    fn rejections(&self, reason: Rejection) -> u64 {
        let counts = self.bus.rejections();
        let found = counts.iter().find(|(rejection, _)| *rejection == reason);
        found.map_or(0, |(_, count)| *count)
    }

    /// Asserts that the node still receives packets from a well-behaved peer.
    async fn assert_still_serving(&self) {
        let Identity { secret, tls, .. } = self.bus.0.shared.identity.clone();
        let other = TestNode::start(tls_config(77, secret, tls));
        let start = Instant::now();
        while let Err(error) = other.bus.meet(&self.address()).await {
            assert!(start.elapsed() < TIMEOUT, "{error}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        other.send(self.id, 1);
        let has_arrived = || self.received().contains(&numbered_packet(77, self.id, 1));
        wait_for("a packet of another node", has_arrived).await;
        other.bus.close().await;
    }
}

/// Builds a cluster map from the IDs and client addresses of its members.
fn cluster_map(members: &[(u64, &str)]) -> ClusterMap {
    let (id, address) = members[0];
    let mut map =
        ClusterMap::single_node(NodeId(id), address.into(), "zone".into(), Quorum::SINGLE);
    for (id, address) in &members[1..] {
        let join = Proposal::join(NodeId(*id), (*address).into(), "zone".into());
        map.apply(&join).unwrap();
    }
    map
}

/// Starts nodes 1 and 2. The first has the second in its cluster map, and sends it the packet `number`.
fn start_pair(one: BusConfig, two: BusConfig, number: u64) -> [TestNode; 2] {
    let [one, two] = [one, two].map(TestNode::start);
    one.set_members(&[(1, &one.address()), (2, &two.address())]);
    one.send(2, number);
    [one, two]
}

/// Asserts that the second node of a pair rejects the first for `reason`, and keeps serving other peers.
async fn assert_second_rejects([one, two]: [TestNode; 2], reason: Rejection) {
    two.wait_for_rejection(reason).await;
    assert!(two.received().is_empty() && !one.is_connected(2));
    two.assert_still_serving().await;
}

async fn wait_for(event: &str, condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TIMEOUT, "timed out waiting for {event}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn a_non_loopback_bus_requires_a_secret() {
    let exposed = BusConfig {
        listen: SocketAddr::from(([0, 0, 0, 0], 0)),
        ..config(1, None)
    };
    let failure = Bus::bind(exposed.clone()).unwrap_err();
    assert!(failure.remedy.contains("--secret-file"), "{failure}");
    let secret = Some(secret());
    assert!(Bus::bind(BusConfig { secret, ..exposed }).is_ok());
}

#[tokio::test]
async fn a_port_in_use_error_names_the_cluster_bus() {
    let first = TestNode::new(1, None);
    let mut config = config(2, None);
    config.listen = first.bus.local_address();
    let failure = Bus::bind(config).unwrap_err();
    assert!(failure.message.contains("cluster bus port"), "{failure}");
}

#[tokio::test]
async fn debug_output_hides_the_secret() {
    let node = TestNode::with_secret(1);
    assert!(!format!("{:?}", node.bus).contains("only the nodes"));
}
