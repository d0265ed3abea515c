//! Peers that announce huge frames, and peers that stay idle.
#![cfg(target_os = "linux")]

use std::io::Write;
use std::net::TcpStream;
use std::time::Instant;

use trilith_tests::process::peak_resident_bytes;

use super::fixture::{Fixture, TIMEOUT};
use super::mock_peer::{VERSION, connect, handshake, hello};
use super::secret::{SECRET, secret_cluster};
use crate::support::read_until_closed;

/// The allowance for a node's normal memory growth under light load, which is about 5 MB.
const SLACK_BYTES: u64 = 24 << 20;

const HUGE_FRAME_HEADER: [u8; 5] = [0xff, 0xff, 0xff, 0xff, 1];

/// Several times a node's limit on unauthenticated connections.
const IDLE_CONNECTIONS: usize = 300;

fn peak_memory(fixture: &Fixture) -> Vec<u64> {
    let nodes = fixture.cluster.running().into_iter();
    nodes
        .map(|node| peak_resident_bytes(fixture.cluster.pid(node).unwrap()).unwrap())
        .collect()
}

fn assert_memory_bounded(fixture: &Fixture, before: &[u64]) {
    for (node, (before, after)) in before.iter().zip(peak_memory(fixture)).enumerate() {
        let grown = after.saturating_sub(*before);
        assert!(grown < SLACK_BYTES, "node {node} took {grown} bytes more");
    }
}

/// Counts the lines of a node's log that report a rejection.
fn logged_rejections(fixture: &Fixture, node: usize) -> usize {
    let output = fixture.cluster.output(node);
    let lines = output.lines();
    lines.filter(|line| line.contains("rejected")).count()
}

#[test]
fn a_four_gigabyte_frame_is_rejected_without_allocation() {
    let fixture = secret_cluster();
    let before = peak_memory(&fixture);
    for _ in 0..50 {
        // First from an authenticated peer, then from an unauthenticated one.
        let mut stream = connect(fixture.bus_address(0));
        assert_eq!(handshake(&mut stream, Some(SECRET)).unwrap(), 0);
        stream.write_all(&HUGE_FRAME_HEADER).unwrap();
        // The node does not wait for the payload, and may have closed the connection already.
        let _ = stream.write_all(&[7; 10_000]);
        assert_eq!(read_until_closed(&mut stream), b"");
        let mut stream = connect(fixture.bus_address(0));
        stream.write_all(&HUGE_FRAME_HEADER.repeat(100)).unwrap();
        assert_eq!(read_until_closed(&mut stream), b"");
    }
    fixture.await_rejection(0, &["frame too large: 4294967295 bytes"]);
    let logged = logged_rejections(&fixture, 0);
    assert!(logged < 20, "{logged} lines for 100 connections");
    assert_memory_bounded(&fixture, &before);
    fixture.assert_healthy();
}

#[test]
fn idle_connections_do_not_block_legitimate_peers() {
    let mut fixture = secret_cluster();
    let before = peak_memory(&fixture);
    let mut connections: Vec<TcpStream> = Vec::new();
    for number in 0..IDLE_CONNECTIONS {
        let mut stream = connect(fixture.bus_address(0));
        // Some connections send nothing, and some stall during the handshake. The node may have closed them already.
        let hello = hello(VERSION, true);
        let prefix = &hello[..[0, 1, 30, hello.len()][number % 4]];
        let _ = stream.write_all(prefix);
        connections.push(stream);
    }
    fixture.await_rejection(0, &["too many unauthenticated"]);
    // The open connections do not prevent a node from joining.
    fixture.add_node();
    fixture.assert_healthy();
    // The node eventually closes them.
    let start = Instant::now();
    for stream in &mut connections {
        read_until_closed(stream);
    }
    assert!(start.elapsed() < TIMEOUT);
    fixture.await_log(0, &["rejected", "timed out waiting for data"]);
    let logged = logged_rejections(&fixture, 0);
    assert!(logged < 20, "{logged} lines");
    assert_memory_bounded(&fixture, &before);
    fixture.assert_healthy();
}

#[test]
fn an_idle_authenticated_peer_is_disconnected() {
    let fixture = secret_cluster();
    let mut connections: Vec<TcpStream> = Vec::new();
    for _ in 0..3 {
        let mut stream = connect(fixture.bus_address(0));
        assert_eq!(handshake(&mut stream, Some(SECRET)).unwrap(), 0);
        connections.push(stream);
    }
    // Each peer has one connection: the newest replaces the others, and is closed once it has been idle.
    for stream in &mut connections {
        assert_eq!(read_until_closed(stream), b"");
    }
    fixture.await_log(0, &["rejected", "timed out waiting for data"]);
    fixture.assert_healthy();
}
