//! Large numbers of idle connections.
#![cfg(target_os = "linux")]

use std::io::{self, Write};
use std::net::TcpStream;

use trilith_tests::ServerOptions;
use trilith_tests::client::connect_idle;
use trilith_tests::process::raise_descriptor_limit;

use super::fixture::Fixture;
use super::hostile::resident_mib;
use super::latency_probe::LatencyProbe;
use crate::support::{ClientExt, TextExt};

const CONNECTIONS: u64 = 10_000;

/// File descriptors reserved for other uses, including other tests in this process.
const SPARE_DESCRIPTORS: u64 = 1_500;

/// The memory limit for all idle connections together.
const MAX_GROWTH_MIB: u64 = 200;

#[test]
fn ten_thousand_idle_connections_use_little_memory_and_add_no_latency() {
    let allowed = raise_descriptor_limit(CONNECTIONS + SPARE_DESCRIPTORS).unwrap();
    let count = CONNECTIONS.min(allowed.saturating_sub(SPARE_DESCRIPTORS));
    if count < CONNECTIONS {
        // Not `eprintln!`, whose output the test harness would capture.
        let _ = writeln!(
            io::stderr(),
            "only {count} connections: the system allows {allowed} descriptors"
        );
    }
    let fixture = Fixture::new(&["--maxclients", "20000"]);
    let mut probe = LatencyProbe::new(&fixture);
    let before = resident_mib(&fixture);
    let connect = |_| connect_idle(fixture.server.address()).unwrap();
    let connections = Vec::from_iter((0..count).map(connect));
    let growth = resident_mib(&fixture) - before;
    println!("{count} connections: {growth} MiB");
    assert!(growth <= MAX_GROWTH_MIB, "{growth} MiB");
    probe.assert_unaffected();
    drop(connections);
    probe.assert_unaffected();
}

#[test]
fn excess_connections_leave_descriptors_for_the_store() {
    let directory = tempfile::tempdir().unwrap();
    let options = ServerOptions::default().launcher(["prlimit", "--nofile=200:200"]);
    let server = options.start(&directory.path().join("store")).unwrap();
    let mut client = server.connect().unwrap();
    client.assert_reply("CONFIG GET maxclients", "[maxclients 100]");
    let connections = Vec::from_iter((0..300).map(|_| TcpStream::connect(server.address())));
    client.assert_ok("SET k v");
    client.assert_ok("SAVE");
    let output = server.output();
    output.assert_lacks(&["cannot accept"]);
    drop(connections);
}
