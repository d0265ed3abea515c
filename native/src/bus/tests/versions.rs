//! Nodes of the older version of the protocol, before and after their cluster is upgraded.

use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use trilith::command::SEMANTICS;
use trilith::ring::meta::OLDEST_SEMANTICS;

use super::hostile::{LINK, connect, head, identity, is_refused};
use super::*;
use crate::bus::frame::{Kind, Sealer};
use crate::bus::handshake::{accept, dial, linger};
use crate::bus::version::OLDEST_PROTOCOL;
use crate::stream::Stream;

#[tokio::test]
async fn an_older_node_is_admitted_until_the_map_has_newer_semantics() {
    let node = TestNode::new(1, Some(secret()));
    let older = Identity {
        protocol: OLDEST_PROTOCOL,
        ..identity(9, Some(secret()))
    };
    let mut stream = connect(&node).await;
    let session = dial(&mut stream, &older, LINK).await.unwrap();
    assert_eq!(session.protocol, OLDEST_PROTOCOL);
    until("the link", || node.link(9).is_some()).await;
    assert_eq!(node.bus.semantics_of(NodeId(9)), OLDEST_SEMANTICS);

    node.bus.on_map_change(&map_of(&[(1, &node.address())]));
    assert_eq!(node.bus.oldest_semantics(), SEMANTICS);
    let packet = postcard::to_allocvec(&packet_of(9, 1, 1)).unwrap();
    let mut frame = Vec::new();
    Sealer::new(session.sends).put(&mut frame, Kind::Last, &packet);
    stream.write_all(&frame).await.unwrap();
    is_refused(&node, &mut stream, Refusal::Version).await;
    let again = dial(&mut connect(&node).await, &older, LINK).await;
    assert!(matches!(
        again,
        Err(Broken::RefusedBy(Some(Refusal::Version)))
    ));
}

#[tokio::test]
async fn a_node_that_refuses_the_newest_version_is_dialled_in_the_older_one() {
    let older = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = own_address(older.local_addr().unwrap()).unwrap();
    let answering = tokio::spawn(async move {
        for _ in OLDEST_PROTOCOL..PROTOCOL {
            let (mut newer, _) = older.accept().await.unwrap();
            newer
                .write_all(&head(OLDEST_PROTOCOL, Refusal::Version as u8))
                .await
                .unwrap();
            linger(&mut newer).await;
        }
        let mut last = Stream::Plain(older.accept().await.unwrap().0);
        accept(&mut last, &identity(9, None))
            .await
            .unwrap()
            .protocol
    });
    let node = TestNode::new(1, None);
    assert_eq!(node.bus.meet(&address).await.unwrap(), NodeId(9));
    assert_eq!(answering.await.unwrap(), OLDEST_PROTOCOL);
}
