//! Abusive clients: the server stays up, keeps its memory bounded, and serves other clients.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use trilith_tests::{Reply, process};

use super::fixture::{Fixture, wait_for};
use crate::support::ClientExt;

/// Resident memory of the server, in MiB.
pub fn resident_mib(fixture: &Fixture) -> u64 {
    process::resident_bytes(fixture.server.pid()).unwrap() >> 20
}

#[track_caller]
fn assert_resident_below(fixture: &Fixture, limit_mib: u64) {
    let resident = resident_mib(fixture);
    assert!(resident < limit_mib, "{resident} MiB");
}

/// Asserts that a new client is served promptly.
#[track_caller]
fn assert_responsive(fixture: &Fixture) {
    let started = Instant::now();
    let mut client = fixture.connect();
    client.assert_ok("SET well yes");
    client.assert_reply("GET well", "yes");
    let elapsed = started.elapsed();
    assert!(elapsed < Duration::from_secs(2), "{elapsed:?}");
}

#[test]
fn declared_lengths_allocate_no_memory() {
    let fixture = Fixture::new(&[]);
    let before = resident_mib(&fixture);
    let mut clients = Vec::new();
    for header in [
        "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$536870912\r\nx",
        "*1048576\r\n",
        "*1048576\r\n$1\r\n",
        "*2\r\n$536870000\r\n",
    ] {
        for _ in 0..50 {
            let mut raw = fixture.raw();
            raw.send(header);
            clients.push(raw);
        }
    }
    assert_responsive(&fixture);
    assert_resident_below(&fixture, before + 64);
    let mut raw = fixture.raw();
    raw.send("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1073741824\r\n");
    let reply = raw.read_to_end();
    assert_eq!(reply, "-ERR Protocol error: invalid bulk length\r\n");
}

#[test]
fn nested_arrays_are_rejected_at_the_first_nesting() {
    let fixture = Fixture::new(&[]);
    let mut raw = fixture.raw();
    // The server may close the connection before the write completes.
    let _sent = raw.0.write_all("*1\r\n".repeat(100_000).as_bytes());
    let reply = raw.read_to_end();
    assert!(
        reply.is_empty() || reply.starts_with("-ERR Protocol error: expected '$'"),
        "{reply}"
    );
    assert_responsive(&fixture);
}

#[test]
fn partial_requests_do_not_block_other_clients() {
    let fixture = Fixture::new(&[]);
    let before = resident_mib(&fixture);
    let mut slow: Vec<TcpStream> = (0..500)
        .map(|_| TcpStream::connect(fixture.server.address()).unwrap())
        .collect();
    for byte in ["*", "3", "\r", "\n", "$"] {
        for stream in &mut slow {
            stream.write_all(byte.as_bytes()).unwrap();
        }
        assert_responsive(&fixture);
    }
    // Half-close the connections in the middle of a request.
    for stream in &slow {
        let _closed = stream.shutdown(std::net::Shutdown::Write);
    }
    wait_for("the end of half-open connections", || {
        let info = fixture.connect().query("INFO clients");
        info.contains("connected_clients:1\r\n")
    });
    assert_resident_below(&fixture, before + 64);
}

#[test]
fn a_client_that_never_reads_is_disconnected() {
    let fixture = Fixture::new(&["--write-timeout", "1"]);
    let mut client = fixture.connect();
    client.assert_ok(&format!("SET k {}", "v".repeat(1 << 20)));
    let before = resident_mib(&fixture);
    let mut clients: Vec<_> = (0..5).map(|_| fixture.raw()).collect();
    for raw in &mut clients {
        raw.send("GET k\r\n".repeat(2000));
    }
    assert_responsive(&fixture);
    assert_resident_below(&fixture, before + 64);
    wait_for("the stalled clients to be disconnected", || {
        let info = client.query("INFO clients");
        info.contains("connected_clients:1\r\n")
    });
}

#[test]
fn incomplete_requests_share_one_memory_limit() {
    let fixture = Fixture::new(&["--maxmemory-clients", "32mb"]);
    let before = resident_mib(&fixture);
    let mut clients: Vec<_> = (0..20).map(|_| fixture.raw()).collect();
    let fragment = vec![b'x'; 1 << 20];
    for raw in &mut clients {
        raw.send("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$104857600\r\n");
    }
    for _ in 0..20 {
        for raw in &mut clients {
            // Some clients have already been evicted.
            let _sent = raw.0.write_all(&fragment);
        }
        assert_resident_below(&fixture, before + 160);
    }
    assert_responsive(&fixture);
}

#[test]
fn a_subscriber_that_does_not_read_is_disconnected() {
    let fixture = Fixture::new(&["--pubsub-buffer-limit", "4mb"]);
    let mut subscriber = fixture.raw();
    subscriber.send("SUBSCRIBE c\r\n");
    subscriber.expect("*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    let before = resident_mib(&fixture);
    let mut publisher = fixture.connect();
    let message = "m".repeat(100_000);
    let line = format!("PUBLISH c {message}");
    wait_for("the subscriber's disconnection", || {
        publisher.query(&line) == "0"
    });
    assert_resident_below(&fixture, before + 64);
}

#[test]
fn connection_slots_are_released_after_a_flood() {
    let fixture = Fixture::new(&["--maxclients", "100"]);
    for _ in 0..3 {
        let flood: Vec<_> = (0..300)
            .filter_map(|_| TcpStream::connect(fixture.server.address()).ok())
            .collect();
        drop(flood);
    }
    wait_for("a free connection slot", || {
        let pong = fixture.connect().call(&["PING"]);
        pong.is_ok_and(|pong| pong == Reply::Simple("PONG".into()))
    });
}
