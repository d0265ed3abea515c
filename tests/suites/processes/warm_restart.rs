//! Warm restart of the real server: hot keys are back in memory soon after it starts.

use std::io;
use std::path::Path;
use std::time::Duration;

use trilith_tests::cluster::poll_for;
use trilith_tests::{Client, Reply, Server, ServerOptions};

use crate::support::{ClientExt, RawClient, TextExt, wait_until};

const KEYS: usize = 20_000;
const HOT_KEYS: usize = 1_000;
/// Generous timeout for work that is due after a second, to allow for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

fn options(interval_secs: &str) -> ServerOptions {
    ServerOptions::default()
        .appendfsync("everysec")
        // A small budget, so that most written keys are evicted and exist only in SSTables.
        .arguments(["--memory", "8mb", "--warm-restart", interval_secs])
        // One range only: the first sweep after startup reads a record of each range, and those count as cold reads.
        .arguments(["--mode", "standalone"])
}

fn key(i: usize) -> String {
    format!("key:{i:06}")
}

fn value(i: usize) -> String {
    format!("{i:0200}")
}

fn metric(client: &mut Client, name: &str) -> io::Result<u64> {
    client.field("INFO store", name)
}

fn await_metric(client: &mut Client, name: &str, predicate: impl Fn(u64) -> bool) {
    wait_until(name, TIMEOUT, || predicate(metric(client, name).unwrap()));
}

/// Indexes of the hot keys, evenly spread. Excludes the last keys written, which WAL replay restores to memory anyway.
fn hot_keys() -> impl Iterator<Item = usize> {
    (0..HOT_KEYS).map(|i| i * (KEYS - 5_000) / HOT_KEYS)
}

/// Reads the hot keys and returns the number of cold reads.
fn read_hot(client: &mut Client) -> io::Result<u64> {
    let before = metric(client, "cold_reads")?;
    let gets: Vec<_> = hot_keys().map(|i| vec!["GET".to_owned(), key(i)]).collect();
    for (i, reply) in hot_keys().zip(client.pipeline(&gets)?) {
        assert_eq!(reply, Reply::bulk(value(i)), "key {i}");
    }
    Ok(metric(client, "cold_reads")? - before)
}

/// Starts and populates a server, then reads the hot keys until they are cached.
fn start_warmed(data: &Path, interval_secs: &str) -> io::Result<(Server, Client)> {
    let server = options(interval_secs).start(data)?;
    let mut client = server.connect()?;
    let sets: Vec<_> = (0..KEYS)
        .map(|i| vec!["SET".to_owned(), key(i), value(i)])
        .collect();
    for sets in sets.chunks(1000) {
        for reply in client.pipeline(sets)? {
            assert_eq!(reply, Reply::ok());
        }
    }
    // Several rounds, because a first read may only mark a key as a candidate for caching.
    for _ in 0..4 {
        read_hot(&mut client)?;
    }
    Ok((server, client))
}

/// Waits until the saved list covers the hot keys. Earlier lists may predate the reads of some of them.
fn await_hot_keys_saved(client: &mut Client) {
    let is_enough = |keys| keys as usize >= HOT_KEYS - HOT_KEYS / 20;
    await_metric(client, "warm_restart_keys_noted", is_enough);
}

/// Restarts the server and waits until the saved hot keys are reloaded.
fn restart(data: &Path, interval_secs: &str) -> io::Result<(Server, Client)> {
    let server = options(interval_secs).start(data)?;
    let mut client = server.connect()?;
    await_metric(&mut client, "warm_restart_in_progress", |flag| flag == 0);
    Ok((server, client))
}

#[test]
fn hot_keys_are_served_from_memory_after_a_graceful_restart() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("store");
    let (server, _) = start_warmed(&data, "300")?;
    assert!(server.terminate(Duration::from_secs(20))?.success());
    assert!(data.join("archive/warm/hot.keys").exists());

    let (server, mut client) = restart(&data, "300")?;
    let loaded = metric(&mut client, "warm_restart_keys_loaded")?;
    assert!(loaded as usize > HOT_KEYS / 2, "{loaded} keys were loaded");
    let cold = read_hot(&mut client)?;
    assert!(cold as usize <= HOT_KEYS / 20, "{cold} cold reads");
    let mut http = RawClient::connect(server.http_address());
    http.send("GET /metrics HTTP/1.0\r\n\r\n");
    let sample = format!("trilith_warm_restart_keys_loaded_total {loaded}");
    http.read_to_end().assert_contains(&[&sample]);

    // Control: the same restart with warm restart disabled.
    drop(client);
    assert!(server.terminate(Duration::from_secs(20))?.success());
    let (_server, mut client) = restart(&data, "0")?;
    assert_eq!(metric(&mut client, "warm_restart_keys_loaded")?, 0);
    let cold = read_hot(&mut client)?;
    assert!(cold as usize > HOT_KEYS / 2, "{cold} cold reads");
    Ok(())
}

#[test]
fn a_killed_server_reloads_the_last_saved_hot_keys() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("store");
    let (server, mut client) = start_warmed(&data, "1")?;
    await_hot_keys_saved(&mut client);
    server.kill()?;

    let (_server, mut client) = restart(&data, "1")?;
    let cold = read_hot(&mut client)?;
    assert!(cold as usize <= HOT_KEYS / 20, "{cold} cold reads");
    Ok(())
}

#[test]
fn a_corrupt_hot_key_file_does_not_prevent_startup() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("store");
    let (server, mut client) = start_warmed(&data, "1")?;
    await_hot_keys_saved(&mut client);
    server.kill()?;
    std::fs::write(data.join("archive/warm/hot.keys"), b"TRLHOTKY and so on")?;

    let (server, mut client) = restart(&data, "300")?;
    assert_eq!(metric(&mut client, "warm_restart_keys_loaded")?, 0);
    read_hot(&mut client)?;
    // The loader is low-priority background work, and logs only after INFO shows that it has finished.
    poll_for("a warning that names hot.keys", TIMEOUT, || {
        server.output().contains("hot.keys").then_some(())
    })
}
