//! Exports to Redis, and imports from it.

use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use trilith_store::random::Random;
use trilith_tests::cluster::ClusterOptions;
use trilith_tests::redis::{RedisServer, version};
use trilith_tests::server::ServerOptions;

use crate::archive::files::{encode_aof, read_store, run_err, run_ok, to_str, write_aof};
use crate::archive::keys::{Pairs, assert_same, random_pairs, read_all};
use crate::archive::redis_tools::{check_aof, stop};

/// Creates a data directory that contains `pairs`.
fn create_data_dir(
    root: &Path,
    random: &mut Random,
    pairs: &Pairs,
) -> io::Result<std::path::PathBuf> {
    let (log, node) = (root.join("log"), root.join("node"));
    write_aof(&log, &encode_aof(random, pairs))?;
    run_ok(&["import", to_str(&log), "--into", to_str(&node)]);
    Ok(node)
}

#[test]
fn redis_loads_exported_rdb_and_aof_files() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let mut random = Random::new(31);
    let pairs = random_pairs(&mut random, 20_000);
    let node = create_data_dir(root.path(), &mut random, &pairs)?;
    let rdb = root.path().join("dump.rdb");
    run_ok(&["export", "--from", to_str(&node), "--to", to_str(&rdb)]);
    assert!(
        Command::new("redis-check-rdb")
            .arg(&rdb)
            .output()?
            .status
            .success()
    );
    let redis = RedisServer::start(root.path(), &[""; 0])?;
    assert_same(&read_all(&mut redis.connect()?)?, &pairs);
    stop(&redis)?;

    let dir = root.path().join("as-log");
    run_ok(&[
        "export",
        "--from",
        to_str(&node),
        "--to",
        to_str(&dir),
        "--rdb-version",
        "10",
    ]);
    let manifest = dir.join("appendonlydir/appendonly.aof.manifest");
    assert!(check_aof(&[], &manifest)?.status.success());
    let redis = RedisServer::start(&dir, &["--appendonly", "yes"])?;
    assert_same(&read_all(&mut redis.connect()?)?, &pairs);
    stop(&redis)?;

    // An existing file is not overwritten, and the data directory is unchanged.
    let error = run_err(&["export", "--from", to_str(&node), "--to", to_str(&rdb)]);
    assert!(error.contains("already exists"), "{error}");
    assert_same(&read_store(&node)?, &pairs);
    Ok(())
}

#[test]
fn an_aof_is_imported_into_a_running_server() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let mut random = Random::new(37);
    let pairs = random_pairs(&mut random, 5000);
    let log = root.path().join("log");
    write_aof(&log, &encode_aof(&mut random, &pairs))?;
    let server = ServerOptions::default().start(&root.path().join("data"))?;
    let port = server.address().port().to_string();
    run_ok(&["import", to_str(&log), "--port", &port]);
    assert_same(&read_all(&mut server.connect()?)?, &pairs);

    // A FLUSHALL in the source must not erase the target's data by default.
    let flushing = root.path().join("flushing");
    let mut bytes = Vec::new();
    trilith_redis::archive::aof::encode::flush_all(&mut bytes);
    write_aof(&flushing, &bytes)?;
    let error = run_err(&["import", to_str(&flushing), "--port", &port]);
    assert!(error.contains("--allow-flush"), "{error}");
    assert_same(&read_all(&mut server.connect()?)?, &pairs);
    run_ok(&[
        "import",
        to_str(&flushing),
        "--port",
        &port,
        "--allow-flush",
    ]);
    assert_same(&read_all(&mut server.connect()?)?, &Pairs::new());
    server.terminate(Duration::from_secs(30))?;
    let error = run_err(&["import", to_str(&log), "--port", &port]);
    assert!(error.contains("cannot reach the server"), "{error}");
    Ok(())
}

#[test]
fn a_redis_snapshot_is_imported() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let redis = RedisServer::start(root.path(), &["--databases", "17"])?;
    let mut client = redis.connect()?;
    let mut random = Random::new(41);
    let pairs = random_pairs(&mut random, 3000);
    for (key, (value, deadline_ms)) in &pairs {
        client.call(&[&b"SET"[..], key, value])?;
        if *deadline_ms != 0 {
            client.call(&[&b"PEXPIREAT"[..], key, deadline_ms.to_string().as_bytes()])?;
        }
    }
    client.call(&["SELECT", "16"])?;
    client.call(&["LPUSH", "a list", "1"])?;
    client.call(&["SAVE"])?;
    stop(&redis)?;
    let (rdb, into) = (root.path().join("dump.rdb"), root.path().join("into"));
    let error = run_err(&["import", to_str(&rdb), "--into", to_str(&into)]);
    assert!(
        error.contains("database 16") && error.contains("at offset"),
        "{error}"
    );
    let json = run_ok(&[
        "import",
        to_str(&rdb),
        "--into",
        to_str(&into),
        "--skip-unsupported",
        "--json",
    ]);
    let report: serde_json::Value = serde_json::from_str(&json)?;
    assert_eq!(report["skipped"], serde_json::json!({ "database 16": 1 }));
    assert_eq!(report["keys"], 3000);
    assert_same(&read_store(&into)?, &pairs);
    Ok(())
}

#[test]
fn an_import_into_a_cluster_counts_the_keys_of_all_nodes() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(43);
    let pairs = random_pairs(&mut random, 1000);
    let node = create_data_dir(root.path(), &mut random, &pairs)?;
    let rdb = root.path().join("keys.rdb");
    run_ok(&["export", "--from", to_str(&node), "--to", to_str(&rdb)]);
    let dir = root.path().join("cluster");
    std::fs::create_dir(&dir)?;
    // No replication: each key is on exactly one node.
    let cluster = ClusterOptions::default()
        .nodes(2)
        .quorum(1, 1, 1)
        .start(&dir)?;
    let address = cluster.address(0).to_string();
    // First an AOF, then an RDB snapshot.
    for source in [root.path().join("log"), rdb] {
        let json = run_ok(&["import", to_str(&source), "--at", &address, "--json"]);
        let report: serde_json::Value = serde_json::from_str(&json)?;
        assert_eq!(report["keys"], 1000, "{json}");
    }
    Ok(())
}
