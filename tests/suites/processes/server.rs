//! The real server as a process: durability across shutdowns and kills, and startup and output failures.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use trilith_tests::ports::{BUS_OFFSET, cluster_port};
use trilith_tests::{Reply, Server, ServerOptions};

use crate::support::all_ok;

fn set(i: usize) -> Vec<String> {
    vec!["SET".into(), format!("key:{i:06}"), format!("value of {i}")]
}

/// Fills a store, stops the server with `stop`, restarts it, and verifies every key.
fn assert_survives_restart(appendfsync: &'static str, stop: impl FnOnce(Server)) -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("store");
    let options = ServerOptions::default().appendfsync(appendfsync);

    let server = options.start(&data)?;
    let sets = Vec::from_iter((0..10_000).map(set));
    assert!(all_ok(&server.connect()?.pipeline(&sets)?));
    stop(server);

    let server = options.start(&data)?;
    let mut client = server.connect()?;
    assert_eq!(client.call(&["DBSIZE"])?, Reply::Integer(10_000));
    let gets: Vec<_> = (0..10_000)
        .map(|i| vec!["GET".into(), set(i)[1].clone()])
        .collect();
    for (i, reply) in client.pipeline(&gets)?.into_iter().enumerate() {
        assert_eq!(reply, Reply::bulk(&set(i)[2]), "key {i}");
    }
    Ok(())
}

#[test]
fn acknowledged_writes_survive_kill_9() {
    for appendfsync in ["always", "everysec", "no"] {
        assert_survives_restart(appendfsync, |server| server.kill().unwrap()).unwrap();
    }
}

#[test]
fn acknowledged_writes_survive_shutdown() {
    let stop = |server: Server| {
        assert!(server.shutdown(Duration::from_secs(20)).unwrap().success());
    };
    assert_survives_restart("everysec", stop).unwrap();
}

#[cfg(unix)]
#[test]
fn sigterm_stops_the_server_gracefully() {
    let stop = |server: Server| {
        assert!(server.terminate(Duration::from_secs(20)).unwrap().success());
    };
    assert_survives_restart("everysec", stop).unwrap();
}

/// The test harness relies on this error kind to retry with other ports.
#[test]
fn a_port_in_use_is_reported_as_addr_in_use() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let port = cluster_port()?;
    let _bus = TcpListener::bind((Ipv4Addr::LOCALHOST, port + BUS_OFFSET))?;
    let options = ServerOptions::default().port(port);
    let started = options.start(&directory.path().join("store"));
    let error = started.err().expect("the node started");
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse, "{error}");
    Ok(())
}

/// A command prefix that redirects stdout and stderr to `/dev/full`.
#[cfg(target_os = "linux")]
const REDIRECT_TO_DEV_FULL: [&str; 4] = ["sh", "-c", r#"exec "$@" >/dev/full 2>&1"#, "sh"];

#[cfg(target_os = "linux")]
#[test]
fn a_node_runs_and_stops_when_its_log_cannot_be_written() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let options = ServerOptions::default().launcher(REDIRECT_TO_DEV_FULL);
    let server = options.start(&directory.path().join("store"))?;
    let script = "redis.log(redis.LOG_WARNING, 'lost') return 1";
    let reply = server.connect()?.call(&["EVAL", script, "0"])?;
    assert_eq!(reply, Reply::Integer(1));
    assert!(server.terminate(Duration::from_secs(20))?.success());
    Ok(())
}

#[cfg(target_os = "linux")]
#[test]
fn an_unwritable_report_fails_without_a_panic() -> io::Result<()> {
    for arguments in [["sim", "--seconds", "1"], ["bench", "--keys", "10"]] {
        let directory = tempfile::tempdir()?;
        let status = std::process::Command::new(REDIRECT_TO_DEV_FULL[0])
            .args(&REDIRECT_TO_DEV_FULL[1..])
            .arg(trilith_tests::server::binary()?)
            .args(arguments)
            .current_dir(&directory)
            .status()?;
        assert_eq!(status.code(), Some(1), "{arguments:?}");
    }
    Ok(())
}
