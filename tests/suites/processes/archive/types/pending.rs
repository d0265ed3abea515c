//! Pending entries of deleted stream messages, through every path into Redis.

use trilith_tests::client::encode;
use trilith_tests::redis::Oracle;

use super::replicas::{assert_replicated, mode_options, replicate};
use super::*;

/// Writes streams whose pending messages were trimmed, deleted in the middle and at the end, or all removed. `large` is
/// copied incrementally.
fn write_streams(client: &mut Client) -> io::Result<()> {
    for (key, value_bytes) in [
        ("packed", 1),
        ("small", 2000),
        ("large", 300_000),
        ("empty", 1),
    ] {
        let value = "v".repeat(value_bytes);
        for id in 1..=9 {
            client.run_all(&format!("XADD {key} {id} f {value}"))?;
        }
        for (group, count) in [("all", 9), ("some", 5)] {
            client.run_all(&format!("XGROUP CREATE {key} {group} 0"))?;
            let read = format!("XREADGROUP GROUP {group} c COUNT {count} STREAMS {key} >");
            client.run_all(&read)?;
        }
        client.run_all(&match key {
            "empty" => "XTRIM empty MAXLEN 0".to_owned(),
            _ => format!("XTRIM {key} MINID 3; XDEL {key} 5 9; XACK {key} some 1"),
        })?;
        client.run_all(&format!("XREADGROUP GROUP all c STREAMS {key} 0"))?;
        client.run_all(&format!("COPY {key} copy-of-{key}"))?;
        let Reply::Bulk(payload) = client.call(&["DUMP", key])? else {
            panic!("{key} is not dumped");
        };
        let to = format!("restored-{key}");
        let restore = [b"RESTORE", to.as_bytes(), b"0", &payload];
        assert_eq!(client.call(&restore)?, Reply::ok());
    }
    Ok(())
}

/// Removes the lag of consumer groups, which Redis 7.0 computes differently for a trimmed stream.
fn without_lag(mut all: Contents) -> Contents {
    for line in all.values_mut().flatten() {
        line.truncate(line.find(" lag ").unwrap_or(line.len()));
    }
    all
}

fn assert_keeps_pending(
    start: impl Fn(&Path, &[&str]) -> io::Result<RedisServer>,
) -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (data, backup) = (root.path().join("node"), root.path().join("backup"));
    let server = mode_options("standalone").start(&data)?;
    let replica = start(&create_dir(root.path(), "replica")?, NO_ARGS)?;
    let mut client = server.connect()?;
    client.call(&["FUNCTION", "LOAD", LIBRARY])?;
    replicate(&replica, server.address())?;
    write_streams(&mut client)?;
    assert_replicated(&replica, &mut client)?;
    let expected = without_lag(contents(&mut client)?);
    let check = |found, label| assert_same(&without_lag(found), &expected, label);
    cli::backup(server.address(), &backup).succeeds();
    assert!(server.shutdown(TIMEOUT)?.success());

    let target = start(&create_dir(root.path(), "target")?, NO_ARGS)?;
    let mut import = cli::import_at(&backup, target.address());
    import
        .args(["--users", "no", "--settings", "no"])
        .succeeds();
    check(contents(&mut target.connect()?)?, "the import");
    check(load_and_read(cli::restore, &data)?, "the AOF in Trilith");
    let from_aof = contents(&mut start(&data.join("archive"), WITH_AOF)?.connect()?)?;
    check(from_aof, "the AOF in Redis");
    Ok(())
}

#[test]
fn redis_7_keeps_the_pending_entries_of_deleted_messages() -> io::Result<()> {
    match version() {
        Some(_) => assert_keeps_pending(|directory, args| RedisServer::start(directory, args)),
        None => Ok(()),
    }
}

#[test]
fn redis_8_keeps_the_pending_entries_of_deleted_messages() -> io::Result<()> {
    match Oracle::Redis.is_installed() {
        true => assert_keeps_pending(|directory, args| Oracle::Redis.start(directory, args)),
        false => Ok(()),
    }
}

#[test]
fn an_import_reports_the_pending_entries_that_redis_drops_from_an_older_aof() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let redis = RedisServer::start(root.path(), NO_ARGS)?;
    let log = root.path().join("older.aof");
    let lines = [
        "XADD s 2-0 f v",
        "XGROUP CREATE s g 2-0",
        "XCLAIM s g c 0 1-0 2-0 TIME 9 RETRYCOUNT 1 JUSTID FORCE FORCE",
    ];
    fs::write(&log, lines.map(|line| encode(&split_args(line))).concat())?;
    let output = cli::import_at(&log, redis.address()).run();
    let report = String::from_utf8_lossy(&output.stdout);
    report.assert_contains(&["pending entry of a deleted message"]);
    assert_eq!(output.status.code(), Some(3));
    Ok(())
}
