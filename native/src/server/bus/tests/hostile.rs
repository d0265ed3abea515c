//! Tests with clients that are not nodes of the cluster, or that impersonate one.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::server::bus::frame::{FrameEncoder, FrameKind};
use crate::server::bus::handshake::{DialRequest, MAGIC, Session, dial};

pub(super) fn identity(node: u64, secret: Option<Secret>) -> Identity {
    Identity {
        has_lineage: false,
        node: NodeId(node),
        announce: "127.0.0.1:1".into(),
        secret,
        tls: None,
        protocol: PROTOCOL,
        oldest_protocol: version::OLDEST_PROTOCOL,
    }
}

pub(super) const LINK_REQUEST: DialRequest = DialRequest {
    node: None,
    is_probe: false,
};

pub(super) async fn connect(node: &TestNode) -> TcpStream {
    TcpStream::connect(node.bus.local_address()).await.unwrap()
}

/// Opens a connection and completes the handshake.
async fn connect_authenticated(node: &TestNode) -> (TcpStream, Session) {
    let mut stream = connect(node).await;
    let secret = node.bus.0.shared.identity.secret.clone();
    let session = dial(&mut stream, &identity(9, secret), LINK_REQUEST).await;
    (stream, session.unwrap())
}

/// Reads all bytes that arrive before the connection is closed.
async fn read_until_closed(stream: &mut TcpStream) -> Vec<u8> {
    let mut response = Vec::new();
    let read = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut response));
    // A connection may be reset as well as closed.
    let _result = read.await.expect("the connection is closed in time");
    response
}

pub(super) async fn assert_rejected(
    node: &TestNode,
    stream: &mut TcpStream,
    rejection: Rejection,
) -> Vec<u8> {
    let response = read_until_closed(stream).await;
    wait_for(rejection.name(), || node.rejections(rejection) == 1).await;
    assert_eq!(node.received(), []);
    node.assert_still_serving().await;
    response
}

pub(super) fn header(version: u16, status: u8) -> Vec<u8> {
    [&MAGIC[..], &version.to_le_bytes(), &[status]].concat()
}

/// Encodes the first frame of `session`: a packet from node `from` to node 1.
pub(super) fn packet_frame(session: Session, from: u64) -> Vec<u8> {
    let packet = postcard::to_allocvec(&numbered_packet(from, 1, 1)).unwrap();
    let mut frame = Vec::new();
    FrameEncoder::new(session.send_integrity).encode(&mut frame, FrameKind::Packet, &packet);
    frame
}

#[tokio::test]
async fn a_peer_with_a_different_secret_is_rejected() {
    let other = Secret::new(b"what the nodes of another know").unwrap();
    let pair = start_pair(config(1, Some(other)), config(2, Some(secret())), 1);
    assert_second_rejects(pair, Rejection::WrongSecret).await;
}

#[tokio::test]
async fn a_node_with_a_secret_rejects_a_peer_without_one() {
    let pair = start_pair(config(1, None), config(2, Some(secret())), 1);
    assert_second_rejects(pair, Rejection::MissingSecret).await;
}

#[tokio::test]
async fn a_node_without_a_secret_rejects_a_peer_with_one() {
    let pair = start_pair(config(1, Some(secret())), config(2, None), 1);
    assert_second_rejects(pair, Rejection::MissingSecret).await;
}

#[tokio::test]
async fn a_newer_protocol_version_is_rejected_with_the_supported_version() {
    let node = TestNode::with_secret(1);
    let mut stream = connect(&node).await;
    let newer_hello = [header(PROTOCOL + 1, 0), vec![7; 100]].concat();
    stream.write_all(&newer_hello).await.unwrap();
    let response = assert_rejected(&node, &mut stream, Rejection::Version).await;
    assert_eq!(response, header(PROTOCOL, Rejection::Version as u8));
}

#[tokio::test]
async fn a_version_mismatch_error_names_the_peers_version() {
    let old = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = client_address(old.local_addr().unwrap()).unwrap();
    let server = tokio::spawn(async move {
        let (mut stream, _) = old.accept().await.unwrap();
        let response = header(0, Rejection::Version as u8);
        stream.write_all(&response).await.unwrap();
        read_until_closed(&mut stream).await;
    });
    let node = TestNode::with_secret(1);
    let error = node.bus.meet(&address).await.unwrap_err();
    assert!(error.to_string().contains("version 0"), "{error}");
    assert_eq!(node.rejections(Rejection::Version), 1);
    server.await.unwrap();
}

#[tokio::test]
async fn garbage_is_rejected() {
    let node = TestNode::new(1, None);
    let mut stream = connect(&node).await;
    stream.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let response = assert_rejected(&node, &mut stream, Rejection::Malformed).await;
    assert_eq!(response, b"");
}

#[tokio::test]
async fn unknown_handshake_flags_are_rejected() {
    let node = TestNode::new(1, None);
    let mut stream = connect(&node).await;
    let hello = [header(PROTOCOL, 0), vec![0xff; 42]].concat();
    stream.write_all(&hello).await.unwrap();
    assert_rejected(&node, &mut stream, Rejection::Malformed).await;
}

#[tokio::test]
async fn a_frame_of_four_gigabytes_is_rejected() {
    let node = TestNode::with_secret(1);
    let (mut stream, _session) = connect_authenticated(&node).await;
    let frame_header = [0xff, 0xff, 0xff, 0xff, 1];
    stream.write_all(&frame_header).await.unwrap();
    assert_rejected(&node, &mut stream, Rejection::FrameTooLarge).await;
}

#[tokio::test]
async fn a_corrupt_frame_is_rejected() {
    for secret in [None, Some(secret())] {
        let node = TestNode::new(1, secret);
        let (mut stream, session) = connect_authenticated(&node).await;
        let mut frame = packet_frame(session, 9);
        frame[10] ^= 1;
        stream.write_all(&frame).await.unwrap();
        assert_rejected(&node, &mut stream, Rejection::Corrupt).await;
    }
}

#[tokio::test]
async fn a_packet_with_a_forged_sender_is_rejected() {
    let node = TestNode::with_secret(1);
    let (mut stream, session) = connect_authenticated(&node).await;
    stream.write_all(&packet_frame(session, 8)).await.unwrap();
    assert_rejected(&node, &mut stream, Rejection::InvalidPacket).await;
}

#[tokio::test]
async fn a_replayed_handshake_is_rejected() {
    let node = TestNode::with_secret(1);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy_address = listener.local_addr().unwrap();
    let target = node.bus.local_address();
    let proxy = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let (mut client_read, mut client_write) = stream.into_split();
        let bus = TcpStream::connect(target).await.unwrap();
        let (mut bus_read, mut bus_write) = bus.into_split();
        let relay =
            tokio::spawn(async move { tokio::io::copy(&mut bus_read, &mut client_write).await });
        let mut recorded = Vec::new();
        let mut buffer = [0; 1024];
        loop {
            let count = client_read.read(&mut buffer).await.unwrap();
            if count == 0 {
                break;
            }
            recorded.extend_from_slice(&buffer[..count]);
            bus_write.write_all(&buffer[..count]).await.unwrap();
        }
        relay.abort();
        recorded
    });
    let mut honest = TcpStream::connect(proxy_address).await.unwrap();
    let session = dial(&mut honest, &identity(9, Some(secret())), LINK_REQUEST).await;
    assert!(session.is_ok());
    drop(honest);
    let recorded = proxy.await.unwrap();
    let mut stream = connect(&node).await;
    stream.write_all(&recorded).await.unwrap();
    let response = assert_rejected(&node, &mut stream, Rejection::WrongSecret).await;
    assert_eq!(response.last(), Some(&(Rejection::WrongSecret as u8)));
}

#[tokio::test]
async fn a_reflected_handshake_is_rejected() {
    let echo = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = client_address(echo.local_addr().unwrap()).unwrap();
    let server = tokio::spawn(async move {
        let (mut stream, _) = echo.accept().await.unwrap();
        let (mut read, mut write) = stream.split();
        // The copy ends when the node closes the connection.
        let _result = tokio::io::copy(&mut read, &mut write).await;
    });
    let node = TestNode::with_secret(1);
    let error = node.bus.meet(&address).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert_eq!(node.rejections(Rejection::SameNodeId), 1);
    server.await.unwrap();
}

#[tokio::test]
async fn a_fake_acceptor_without_the_secret_is_rejected() {
    let fake = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = client_address(fake.local_addr().unwrap()).unwrap();
    let server = tokio::spawn(async move {
        let (mut stream, _) = fake.accept().await.unwrap();
        let mut hello = vec![0; 1024];
        let count = stream.read(&mut hello).await.unwrap();
        // Echo the dialler's hello with a different node ID, followed by an invalid proof.
        hello[12] ^= 1;
        stream.write_all(&hello[..count]).await.unwrap();
        stream.write_all(&[0; 33]).await.unwrap();
        read_until_closed(&mut stream).await;
    });
    let node = TestNode::with_secret(1);
    let error = node.bus.meet(&address).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
    assert_eq!(node.rejections(Rejection::WrongSecret), 1);
    server.await.unwrap();
}

#[tokio::test]
async fn a_node_does_not_connect_to_itself() {
    let node = TestNode::with_secret(1);
    let error = node.bus.meet(&node.address()).await.unwrap_err();
    assert!(error.to_string().contains("same node ID"), "{error}");
    assert!(node.bus.links().is_empty());
    node.assert_still_serving().await;
}

#[tokio::test]
async fn a_node_does_not_dial_the_member_whose_address_it_took_over() {
    let node = TestNode::with_secret(1);
    let address = node.address();
    node.set_members(&[(1, &address), (5, &address)]);
    node.send(5, 1);
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(node.rejections(Rejection::SameNodeId), 0);
}

#[tokio::test]
async fn an_unexpected_node_at_a_members_address_is_rejected() {
    let [one, two] = [1, 2].map(TestNode::with_secret);
    one.set_members(&[(1, &one.address()), (5, &two.address())]);
    one.send(5, 1);
    one.wait_for_rejection(Rejection::UnexpectedNode).await;
    assert!(two.received().is_empty() && !one.is_connected(5));
    one.assert_still_serving().await;
}

#[tokio::test]
async fn a_silent_peer_times_out() {
    let mut config = config(1, Some(secret()));
    config.limits.handshake_timeout = Duration::from_millis(200);
    config.limits.read_timeout = Duration::from_millis(300);
    let node = TestNode::start(config);
    let mut silent = connect(&node).await;
    let response = assert_rejected(&node, &mut silent, Rejection::Timeout).await;
    assert_eq!(response, b"");
    let (mut silent, _session) = connect_authenticated(&node).await;
    assert_eq!(read_until_closed(&mut silent).await, b"");
    wait_for("a rejection", || node.rejections(Rejection::Timeout) >= 2).await;
}

#[tokio::test]
async fn unauthenticated_connections_are_limited() {
    let mut config = config(1, Some(secret()));
    config.limits.max_unauthenticated = 2;
    let node = TestNode::start(config);
    // An authenticated connection does not count towards the limit.
    let (_stream, _session) = connect_authenticated(&node).await;
    let mut unauthenticated = Vec::new();
    for _ in 0..3 {
        unauthenticated.push(connect(&node).await);
    }
    // The third connection evicts the first.
    read_until_closed(&mut unauthenticated[0]).await;
    let is_counted = || node.rejections(Rejection::TooManyPeers) == 1;
    wait_for("a rejection", is_counted).await;
    // The remaining connections do not lock out a legitimate node.
    node.assert_still_serving().await;
}

#[tokio::test]
async fn remote_hosts_are_not_dialled_without_a_secret() {
    let node = TestNode::new(1, None);
    // This address is in the range reserved for documentation. No packet leaves this machine.
    let error = node.bus.meet("192.0.2.1:6379").await.unwrap_err();
    assert!(error.to_string().contains("secret"), "{error}");
}
