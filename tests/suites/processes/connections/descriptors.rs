//! A node that is short of file descriptors, or has none left.
#![cfg(target_os = "linux")]

use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use trilith_tests::cluster::poll_for;
use trilith_tests::{Client, Reply, Server, ServerOptions};

use crate::support::{ClientExt, CommandExt, TextExt};

/// Long enough to be stored in a value file. Each flush creates one such file.
const VALUE_BYTES: usize = 20_000;
const KEYS_PER_BATCH: usize = 20;

fn options(limits: &str) -> ServerOptions {
    ServerOptions::default()
        .appendfsync("everysec")
        .arguments(["--memory", "16mb"])
        .launcher(["prlimit", &format!("--nofile={limits}")])
}

/// Writes the keys of one batch, and returns the first error.
fn write(client: &mut Client, batch: usize) -> Option<String> {
    let value = "x".repeat(VALUE_BYTES);
    let set = |key| vec!["SET".into(), format!("{batch}:{key}"), value.clone()];
    let commands: Vec<Vec<String>> = (0..KEYS_PER_BATCH).map(set).collect();
    let replies = client.pipeline(&commands).unwrap();
    replies.into_iter().find_map(|reply| match reply {
        Reply::Error(text) => Some(text),
        _ => None,
    })
}

fn assert_stored(client: &mut Client, batches: usize) {
    for batch in 0..batches {
        let value = client.call(&["GET", &format!("{batch}:0")]).unwrap();
        assert!(
            value == Reply::bulk("x".repeat(VALUE_BYTES)),
            "batch {batch}: {:.200}",
            format!("{value:?}")
        );
    }
}

fn set_soft_limit(server: &Server, limit: u64) {
    let pid = format!("--pid={}", server.pid());
    let args = [pid, format!("--nofile={limit}:")];
    Command::new("prlimit").args(args).succeeds();
}

#[test]
fn a_store_with_more_tables_than_descriptors_serves_many_clients_and_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let (data, options) = (directory.path().join("store"), options("48:48"));
    let server = options.start(&data).unwrap();
    let mut client = server.connect().unwrap();
    // Ensure that this connection is accepted before the others.
    client.assert_reply("PING", "PONG");
    let connect = |address| (0..40).map(move |_| TcpStream::connect(address).unwrap());
    let mut connections: Vec<_> = connect(server.address()).collect();
    connections.extend(connect(server.http_address()));
    let mut batches = 0;
    while std::fs::read_dir(&data).unwrap().count() < 56 {
        assert_eq!(write(&mut client, batches), None);
        batches += 1;
    }
    server.kill().unwrap();
    let server = options.start(&data).unwrap();
    assert_stored(&mut server.connect().unwrap(), batches);
}

#[test]
fn without_descriptors_writes_are_rejected_with_the_cause_and_resume() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("store");
    let server = options("200:200").start(&data).unwrap();
    let mut client = server.connect().unwrap();
    // The reply shows that the connection has been accepted.
    client.assert_reply("PING", "PONG");
    set_soft_limit(&server, 3);
    let failed = (0..1_000).find(|&batch| write(&mut client, batch).is_some());
    let batches = failed.expect("writes fail once the memtables are full and cannot be flushed");
    let error = write(&mut client, batches).unwrap();
    assert!(error.starts_with("READONLY"), "{error}");
    error.assert_contains(&["Too many open files"]);
    set_soft_limit(&server, 200);
    let is_written = || write(&mut client, batches).is_none().then_some(());
    poll_for("writes", Duration::from_secs(60), is_written).unwrap();
    assert_stored(&mut client, batches + 1);
}

#[test]
fn the_soft_limit_is_raised_for_tables_too() {
    let directory = tempfile::tempdir().unwrap();
    let options = options("32:3000").arguments(["--maxclients", "10"]);
    let server = options.start(&directory.path().join("store")).unwrap();
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", server.pid())).unwrap();
    let mut lines = limits.lines();
    let files = lines.find(|line| line.starts_with("Max open files"));
    assert_eq!(files.unwrap().split_whitespace().nth(3), Some("3000"));
}
