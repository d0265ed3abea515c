//! Peers with a different cluster bus protocol version.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use trilith_tests::ports::{BUS_OFFSET, cluster_port};

use super::fixture::join_error;
use super::mock_peer::{VERSION, VERSION_MISMATCH, connect, header, hello};
use super::secret::{SECRET, secret_args, secret_cluster};
use crate::support::TextExt;
use crate::support::read_until_closed;

#[test]
fn an_inbound_peer_of_another_version_is_rejected() {
    let fixture = secret_cluster();
    for (node, version) in [(0, VERSION - 1), (1, VERSION + 1)] {
        let mut stream = connect(fixture.bus_address(node));
        stream.write_all(&hello(version, true)).unwrap();
        let response = read_until_closed(&mut stream);
        assert_eq!(response, header(VERSION, VERSION_MISMATCH));
        let mismatch = format!("uses version {version}, this node version {VERSION}");
        fixture.await_rejection(node, &[&mismatch, "upgrade the older node"]);
    }
    fixture.assert_healthy();
}

#[test]
fn an_outbound_peer_of_another_version_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let port = cluster_port().unwrap();
    let bus = TcpListener::bind((Ipv4Addr::LOCALHOST, port + BUS_OFFSET)).unwrap();
    let old_peer = std::thread::spawn(move || {
        let (mut stream, _) = bus.accept().unwrap();
        stream.read_exact(&mut [0; 53]).unwrap();
        stream.write_all(&header(1, VERSION_MISMATCH)).unwrap();
        read_until_closed(&mut stream);
    });
    let output = join_error(
        SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
        &directory.path().join("new"),
        &secret_args(directory.path(), SECRET),
    );
    let mismatch = format!("uses version 1, this node version {VERSION}");
    output.assert_contains(&[&mismatch, "upgrade the older node"]);
    old_peer.join().unwrap();
}
