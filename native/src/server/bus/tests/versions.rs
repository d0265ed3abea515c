//! Tests with nodes of an older protocol version, before and after the cluster is upgraded.

use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use trilith_cluster::ring::meta::OLDEST_SEMANTICS;
use trilith_redis::command::SEMANTICS;

use super::hostile::{LINK_REQUEST, assert_rejected, connect, header, identity, packet_frame};
use super::*;
use crate::server::bus::handshake::{accept, dial, linger};
use crate::server::bus::version::OLDEST_PROTOCOL;
use crate::server::net::stream::Stream;

#[tokio::test]
async fn an_older_node_is_admitted_until_the_map_has_newer_semantics() {
    let node = TestNode::with_secret(1);
    let older = Identity {
        protocol: OLDEST_PROTOCOL,
        ..identity(9, Some(secret()))
    };
    let mut stream = connect(&node).await;
    let session = dial(&mut stream, &older, LINK_REQUEST).await.unwrap();
    assert_eq!(session.protocol, OLDEST_PROTOCOL);
    wait_for("the link", || node.link(9).is_some()).await;
    assert_eq!(node.bus.semantics_of(NodeId(9)), OLDEST_SEMANTICS);

    node.set_members(&[(1, &node.address())]);
    assert_eq!(node.bus.oldest_semantics(), SEMANTICS);
    stream.write_all(&packet_frame(session, 9)).await.unwrap();
    assert_rejected(&node, &mut stream, Rejection::Version).await;
    let redial = dial(&mut connect(&node).await, &older, LINK_REQUEST).await;
    assert!(matches!(
        redial,
        Err(LinkError::RejectedByPeer(Some(Rejection::Version)))
    ));
}

#[tokio::test]
async fn dialling_falls_back_to_an_older_protocol_version() {
    let older = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = client_address(older.local_addr().unwrap()).unwrap();
    let server = tokio::spawn(async move {
        for _ in OLDEST_PROTOCOL..PROTOCOL {
            let (mut newer, _) = older.accept().await.unwrap();
            let rejection = header(OLDEST_PROTOCOL, Rejection::Version as u8);
            newer.write_all(&rejection).await.unwrap();
            linger(&mut newer).await;
        }
        let mut last = Stream::Tcp(older.accept().await.unwrap().0);
        let session = accept(&mut last, &identity(9, None)).await;
        session.unwrap().protocol
    });
    let node = TestNode::new(1, None);
    assert_eq!(node.bus.meet(&address).await.unwrap(), NodeId(9));
    assert_eq!(server.await.unwrap(), OLDEST_PROTOCOL);
}
