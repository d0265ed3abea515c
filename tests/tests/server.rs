//! The real server as a process: what it keeps when it is stopped, and when it is killed.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use trilith_tests::ports::{BUS_OFFSET, cluster_port};
use trilith_tests::{Reply, Server, ServerOptions};

fn set(i: usize) -> Vec<String> {
    vec!["SET".into(), format!("key:{i:06}"), format!("value of {i}")]
}

/// Fills a store, ends the server by `end`, starts it again and compares everything.
fn keeps_everything(appendfsync: &'static str, end: impl FnOnce(Server)) -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("store");
    let options = ServerOptions::default().appendfsync(appendfsync);

    let server = options.start(&data)?;
    let replies = server
        .connect()?
        .pipeline(&(0..10_000).map(set).collect::<Vec<_>>())?;
    assert!(replies.iter().all(|reply| *reply == Reply::ok()));
    end(server);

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
fn what_was_acknowledged_outlives_kill_9() {
    for appendfsync in ["always", "everysec", "no"] {
        keeps_everything(appendfsync, |server| server.kill().unwrap()).unwrap();
    }
}

#[test]
fn what_was_acknowledged_outlives_shutdown() {
    let end = |server: Server| {
        assert!(server.shutdown(Duration::from_secs(20)).unwrap().success());
    };
    keeps_everything("everysec", end).unwrap();
}

#[cfg(unix)]
#[test]
fn sigterm_stops_the_server_gracefully() {
    let end = |server: Server| {
        assert!(server.terminate(Duration::from_secs(20)).unwrap().success());
    };
    keeps_everything("everysec", end).unwrap();
}

/// Tests that start nodes rely on it: they choose other ports then.
#[test]
fn a_port_that_is_taken_is_told_from_other_failures() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let port = cluster_port()?;
    let _bus = TcpListener::bind((Ipv4Addr::LOCALHOST, port + BUS_OFFSET))?;
    let started = ServerOptions::default()
        .port(port)
        .start(&directory.path().join("store"));
    let error = started.err().expect("a node without its bus");
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse, "{error}");
    Ok(())
}

/// Runs a program with its output and its log on a full disk.
#[cfg(target_os = "linux")]
const WITHOUT_OUTPUT: [&str; 4] = ["sh", "-c", r#"exec "$@" >/dev/full 2>&1"#, "sh"];

#[cfg(target_os = "linux")]
#[test]
fn a_node_runs_and_stops_when_its_log_cannot_be_written() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let options = ServerOptions::default().within(WITHOUT_OUTPUT);
    let server = options.start(&directory.path().join("store"))?;
    let script = "redis.log(redis.LOG_WARNING, 'lost') return 1";
    assert_eq!(
        server.connect()?.call(&["EVAL", script, "0"])?,
        Reply::Integer(1)
    );
    assert!(server.terminate(Duration::from_secs(20))?.success());
    Ok(())
}

#[cfg(target_os = "linux")]
#[test]
fn a_report_that_cannot_be_written_is_a_failure_and_no_panic() -> io::Result<()> {
    for arguments in [["sim", "--seconds", "1"], ["bench", "--keys", "10"]] {
        let directory = tempfile::tempdir()?;
        let status = std::process::Command::new(WITHOUT_OUTPUT[0])
            .args(&WITHOUT_OUTPUT[1..])
            .arg(trilith_tests::server::binary()?)
            .args(arguments)
            .current_dir(&directory)
            .status()?;
        assert_eq!(status.code(), Some(1), "{arguments:?}");
    }
    Ok(())
}
