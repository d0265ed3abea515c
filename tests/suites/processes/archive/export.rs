//! Exports to Redis, and imports from it.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use trilith_store::random::Random;
use trilith_tests::cluster::ClusterOptions;
use trilith_tests::redis::{RedisServer, version};
use trilith_tests::server::ServerOptions;

use crate::archive::files::{encode_aof, read_store, write_aof};
use crate::archive::keys::{Pairs, assert_same, random_pairs, read_all};
use crate::archive::redis_tools::{assert_valid_aof, assert_valid_rdb, stop};
use crate::support::{CommandExt, TempCluster, cli, to_str, tool};

/// Creates a data directory that contains `pairs`.
fn create_data_dir(root: &Path, random: &mut Random, pairs: &Pairs) -> io::Result<PathBuf> {
    let (log, node) = (root.join("log"), root.join("node"));
    write_aof(&log, &encode_aof(random, pairs))?;
    cli::import(&log, &node).succeeds();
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
    cli::export(&node, &rdb).succeeds();
    assert_valid_rdb(&rdb)?;
    let redis = RedisServer::start(root.path(), &[""; 0])?;
    assert_same(&read_all(&mut redis.connect()?)?, &pairs);
    stop(&redis)?;

    let dir = root.path().join("as-log");
    let mut export = cli::export(&node, &dir);
    export.args(["--rdb-version", "10"]).succeeds();
    let manifest = dir.join("appendonlydir/appendonly.aof.manifest");
    assert_valid_aof(&[], &manifest)?;
    let redis = RedisServer::start(&dir, &["--appendonly", "yes"])?;
    assert_same(&read_all(&mut redis.connect()?)?, &pairs);
    stop(&redis)?;

    // An existing file is not overwritten, and the data directory is unchanged.
    cli::export(&node, &rdb).fails_with(&["already exists"]);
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
    let import = |from: &Path| tool(&["import", to_str(from), "--port", &port]);
    import(&log).succeeds();
    assert_same(&read_all(&mut server.connect()?)?, &pairs);

    // A FLUSHALL in the source must not erase the target's data by default.
    let flushing = root.path().join("flushing");
    let mut bytes = Vec::new();
    trilith_redis::archive::aof::encode::flush_all(&mut bytes);
    write_aof(&flushing, &bytes)?;
    import(&flushing).fails_with(&["--allow-flush"]);
    assert_same(&read_all(&mut server.connect()?)?, &pairs);
    import(&flushing).arg("--allow-flush").succeeds();
    assert_same(&read_all(&mut server.connect()?)?, &Pairs::new());
    server.terminate(Duration::from_secs(30))?;
    import(&log).fails_with(&["cannot reach the server"]);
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
    let mut import = cli::import(&rdb, &into);
    import.fails_with(&["database 16", "at offset"]);
    let report = import.args(["--skip-unsupported", "--json"]).json();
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
    cli::export(&node, &rdb).succeeds();
    // No replication: each key is on exactly one node.
    let cluster = TempCluster::start(ClusterOptions::default().nodes(2).quorum(1, 1, 1));
    // First an AOF, then an RDB snapshot.
    for source in [root.path().join("log"), rdb] {
        let mut import = cli::import_at(&source, cluster.address(0));
        let report = import.arg("--json").json();
        assert_eq!(report["keys"], 1000, "{report}");
    }
    Ok(())
}
