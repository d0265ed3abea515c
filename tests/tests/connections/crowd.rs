//! Ten thousand clients that have nothing to say at present.
#![cfg(target_os = "linux")]

use std::io::{self, Write};
use std::net::TcpStream;

use trilith_tests::ServerOptions;
use trilith_tests::client::connect_idle;
use trilith_tests::process::allow_descriptors;

use super::hostile::resident_mib;
use super::neighbour::Neighbour;
use super::trial::{Trial, say};

const CROWD: u64 = 10_000;

/// Descriptors that processes need for everything else, other tests of this one among it.
const SPARE: u64 = 1_500;

/// What all of them may cost together.
const MOST_MIB: u64 = 200;

#[test]
fn ten_thousand_idle_connections_cost_little_memory_and_nobodys_time() {
    let allowed = allow_descriptors(CROWD + SPARE).unwrap();
    let count = CROWD.min(allowed.saturating_sub(SPARE));
    if count < CROWD {
        // Not by a macro, whose output the test harness would keep to itself.
        let _ = writeln!(
            io::stderr(),
            "only {count} connections: the system allows {allowed} descriptors"
        );
    }
    let trial = Trial::new(&["--maxclients", "20000"]);
    let mut neighbour = Neighbour::new(&trial);
    let before = resident_mib(&trial);
    let crowd: io::Result<Vec<TcpStream>> = (0..count)
        .map(|_| connect_idle(trial.server.address()))
        .collect();
    let crowd = crowd.unwrap();
    let taken = resident_mib(&trial) - before;
    println!("{count} connections: {taken} MiB");
    assert!(taken <= MOST_MIB, "{taken} MiB");
    neighbour.is_undisturbed();
    drop(crowd);
    neighbour.is_undisturbed();
}

#[test]
fn however_many_come_the_store_can_open_its_files() {
    let directory = tempfile::tempdir().unwrap();
    let options = ServerOptions::default().within(["prlimit", "--nofile=200:200"]);
    let server = options.start(&directory.path().join("store")).unwrap();
    let mut client = server.connect().unwrap();
    assert_eq!(
        say(&mut client, "CONFIG GET maxclients"),
        "[maxclients 100]"
    );
    let crowd: Vec<_> = (0..300)
        .map(|_| TcpStream::connect(server.address()))
        .collect();
    assert_eq!(say(&mut client, "SET k v"), "OK");
    assert_eq!(say(&mut client, "SAVE"), "OK");
    let output = server.output();
    assert!(!output.contains("cannot accept"), "{output}");
    drop(crowd);
}
