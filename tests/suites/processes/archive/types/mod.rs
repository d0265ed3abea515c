//! All data types in several databases, through every path into and out of the archive.

pub mod contents;
mod follow;
mod newer_versions;
mod pending;
pub mod replicas;
pub mod workload;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use contents::{Contents, assert_same, contents, strip_unreplicated};
use trilith_store::random::Random;
use trilith_tests::client::encode;
use trilith_tests::redis::{RedisServer, version};
use trilith_tests::{Client, ClusterOptions, Reply, ServerOptions};
use workload::{write, write_large};

use crate::archive::redis_tools::{assert_valid_aof, stop};
use crate::support::{ClientExt, CommandExt, TextExt, cli, copy_dir, split_args, to_str, tool};

const TIMEOUT: Duration = Duration::from_secs(120);
const WITH_AOF: &[&str] = &["--appendonly", "yes", "--appendfsync", "no"];
const NO_ARGS: &[&str] = &[];

const LIBRARY: &str = "#!lua name=kept\nredis.register_function{ \
                       function_name = 'answer', callback = function() return 42 end, flags = { 'no-writes' } }";

fn assert_has_library(client: &mut Client) -> io::Result<()> {
    assert_eq!(client.call(&["FCALL", "answer", "0"])?, Reply::Integer(42));
    Ok(())
}

fn assert_rejected(client: &mut Client, line: &str, reason: &str) -> io::Result<()> {
    let reply = client.call(&split_args(line))?;
    assert!(
        matches!(&reply, Reply::Error(error) if error.contains(reason)),
        "{line}: {reply:?}"
    );
    Ok(())
}

fn options() -> ServerOptions {
    ServerOptions::default()
        .appendfsync("everysec")
        .arguments(["--memory", "64mb"])
}

pub fn create_dir(root: &Path, name: &str) -> io::Result<PathBuf> {
    fs::create_dir_all(root.join(name))?;
    Ok(root.join(name))
}

fn read_store(directory: &Path) -> io::Result<Contents> {
    contents(&mut options().start(directory)?.connect()?)
}

fn read_via_redis(directory: &Path, args: &[&str]) -> io::Result<Contents> {
    contents(&mut RedisServer::start(directory, args)?.connect()?)
}

/// Runs a command that loads `source` into a new data directory, and returns that directory's contents.
pub fn load_and_read(command: fn(&Path, &Path) -> Command, source: &Path) -> io::Result<Contents> {
    let root = tempfile::tempdir()?;
    let into = root.path().join("new");
    command(source, &into).succeeds();
    read_store(&into)
}

fn rewrite(client: &mut Client) -> io::Result<()> {
    client.await_info("aof_rewrite_in_progress", "0")?;
    client.call(&["BGREWRITEAOF"])?;
    client.await_info("aof_rewrite_in_progress", "0")
}

/// Fills a node, with an AOF rewrite, a kill and a snapshot between the writes. Returns its contents.
fn populate(data: &Path, seed: u64) -> io::Result<Contents> {
    let mut random = Random::new(seed);
    let server = options().start(data)?;
    let mut client = server.connect()?;
    write_large(&mut client)?;
    write(&mut client, &mut random, 1500)?;
    rewrite(&mut client)?;
    write(&mut client, &mut random, 1000)?;
    server.kill()?;
    let server = options().start(data)?;
    let mut client = server.connect()?;
    // From here on, every collection that is written converts to the large encoding.
    client.assert_ok("DEBUG COLLECTION-LIMITS 0 64");
    write(&mut client, &mut random, 500)?;
    client.assert_ok("SAVE");
    write(&mut client, &mut random, 500)?;
    let expected = contents(&mut client)?;
    assert!(server.shutdown(TIMEOUT)?.success());
    Ok(expected)
}

#[test]
fn redis_loads_the_archive_and_the_export_of_a_node() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let data = root.path().join("node");
    let expected = populate(&data, 1)?;
    let archive = root.path().join("archive");
    copy_dir(&data.join("archive"), &archive)?;
    assert_valid_aof(&[], &archive.join("appendonlydir/appendonly.aof.manifest"))?;
    assert_same(&read_via_redis(&archive, WITH_AOF)?, &expected, "the AOF");
    let exported = create_dir(root.path(), "exported")?;
    cli::export(&data, &exported.join("dump.rdb")).succeeds();
    let found = read_via_redis(&exported, &["--sanitize-dump-payload", "yes"])?;
    assert_same(&found, &expected, "the export");
    let redis = RedisServer::start(&create_dir(root.path(), "empty")?, NO_ARGS)?;
    cli::import_at(&data, redis.address()).succeeds();
    let found = contents(&mut redis.connect()?)?;
    assert_same(&found, &expected, "the import into Redis");
    Ok(())
}

#[test]
fn a_node_is_restored_from_its_base_and_recovered_from_its_snapshot() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let data = root.path().join("node");
    let expected = populate(&data, 2)?;
    let output = tool(&["check-archive", to_str(&data)]).succeeds();
    output.assert_lacks(&["Unsupported:"]);
    let found = load_and_read(cli::restore, &data)?;
    assert_same(&found, &expected, "restored");
    fs::remove_file(data.join("META"))?;
    for file in fs::read_dir(data.join("archive/appendonlydir"))? {
        let path = file?.path();
        if to_str(&path).ends_with(".base.rdb") {
            fs::remove_file(path)?;
        }
    }
    let options = options().arguments(["--recover-from-archive"]);
    let server = options.start(&data)?;
    assert_same(&contents(&mut server.connect()?)?, &expected, "recovered");
    Ok(())
}

#[test]
fn redis_aofs_and_snapshots_are_imported() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    for (seed, preamble) in [(3, "yes"), (4, "no")] {
        let root = tempfile::tempdir()?;
        let args = [WITH_AOF, &["--aof-use-rdb-preamble", preamble]].concat();
        let redis = RedisServer::start(root.path(), &args)?;
        let (mut client, mut random) = (redis.connect()?, Random::new(seed));
        write_large(&mut client)?;
        write(&mut client, &mut random, 2000)?;
        rewrite(&mut client)?;
        write(&mut client, &mut random, 3000)?;
        client.call(&["SAVE"])?;
        let saved = contents(&mut client)?;
        stop(&redis)?;
        let found = load_and_read(cli::import, &root.path().join("dump.rdb"))?;
        assert_same(&found, &saved, "the snapshot");
        // Redis's AOF loses some consumer group counters, so compare with what Redis itself loads from it.
        let imported = load_and_read(cli::import, &root.path().join("appendonlydir"))?;
        assert_same(
            &imported,
            &read_via_redis(root.path(), WITH_AOF)?,
            "the log",
        );
    }
    Ok(())
}

/// Copies keys by DUMP and RESTORE.
fn migrate(keys: &Contents, from: &mut Client, to: &mut Client) -> io::Result<()> {
    for ((database, key), lines) in keys {
        from.call(&["SELECT", &database.to_string()])?;
        to.call(&["SELECT", &database.to_string()])?;
        let Reply::Bulk(dumped) = from.call(&["DUMP", key])? else {
            panic!("{key} is not dumped");
        };
        let deadline = lines[lines.len() - 1].replace("-1", "0");
        let restore = [
            b"RESTORE",
            key.as_bytes(),
            deadline.as_bytes(),
            &dumped,
            b"ABSTTL",
        ];
        assert_eq!(to.call(&restore)?, Reply::ok(), "{key}");
    }
    Ok(())
}

#[test]
fn dumps_are_restored_in_both_directions_and_from_both_logs() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let (redis_dir, node_dir) = (create_dir(root.path(), "redis")?, root.path().join("node"));
    let args = [WITH_AOF, &["--sanitize-dump-payload", "yes"]].concat();
    let redis = RedisServer::start(&redis_dir, &args)?;
    let server = options().start(&node_dir)?;
    let (mut redis_client, mut node_client) = (redis.connect()?, server.connect()?);
    write_large(&mut redis_client)?;
    write(&mut redis_client, &mut Random::new(5), 3000)?;
    let expected = contents(&mut redis_client)?;
    migrate(&expected, &mut redis_client, &mut node_client)?;
    assert_same(&contents(&mut node_client)?, &expected, "from Redis");
    redis_client.call(&["FLUSHALL"])?;
    rewrite(&mut redis_client)?;
    migrate(&expected, &mut node_client, &mut redis_client)?;
    assert_same(&contents(&mut redis_client)?, &expected, "to Redis");
    stop(&redis)?;
    assert!(server.shutdown(TIMEOUT)?.success());
    let found = load_and_read(cli::import, &redis_dir.join("appendonlydir"))?;
    assert_same(&found, &expected, "Redis's log");
    let found = read_via_redis(&node_dir.join("archive"), WITH_AOF)?;
    assert_same(&found, &expected, "the node's log");
    Ok(())
}

#[test]
fn a_cluster_is_restored_from_its_backup_and_from_its_nodes_archives() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let nodes = create_dir(root.path(), "cluster")?;
    // Most ranges are in two archives, and no archive has every range.
    let topology = ClusterOptions::default().quorum(2, 2, 1).server(options());
    let mut cluster = topology.nodes(3).concurrent_moves(64).start(&nodes)?;
    cluster.await_converged(TIMEOUT)?;
    let (mut client, mut random) = (cluster.connect(0)?, Random::new(6));
    write_large(&mut client)?;
    write(&mut client, &mut random, 500)?;
    crate::archive::cluster::await_archives(&cluster)?;
    write(&mut client, &mut random, 800)?;
    let mut expected = Contents::new();
    for node in cluster.running() {
        expected.extend(contents(&mut cluster.connect(node)?)?);
    }
    let backup = root.path().join("backup");
    cli::backup(cluster.address(0), &backup).succeeds();
    for node in cluster.running() {
        cluster.stop(node)?;
    }
    let found = load_and_read(cli::restore, &nodes)?;
    assert_same(&found, &expected, "the archives");
    let server = options().start(&root.path().join("new"))?;
    for label in ["the backup", "the backup, loaded once more"] {
        cli::import_at(&backup, server.address()).succeeds();
        assert_same(&contents(&mut server.connect()?)?, &expected, label);
    }
    Ok(())
}

#[test]
fn an_import_neither_flushes_nor_writes_to_the_wrong_database() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let redis = RedisServer::start(root.path(), &["--databases", "2"])?;
    let mut client = redis.connect()?;
    client.pipeline(&[vec!["SELECT", "1"], vec!["SET", "k", "v"]])?;
    let log = root.path().join("log.aof");
    for (database, command, reason) in [
        ("1", &["FLUSHDB"][..], "--allow-flush"),
        ("2", &["SET", "k", "w"], "database 2"),
    ] {
        let commands = [&["SELECT", database], command];
        fs::write(&log, commands.map(encode).concat())?;
        cli::import_at(&log, redis.address()).fails_with(&[reason]);
    }
    assert_eq!(client.call(&["GET", "k"])?, Reply::bulk("v"));
    assert_eq!(redis.connect()?.call(&["DBSIZE"])?, Reply::Integer(0));
    Ok(())
}

#[test]
fn a_library_survives_import_recovery_backup_and_export() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let redis = RedisServer::start(root.path(), WITH_AOF)?;
    let mut client = redis.connect()?;
    let deleted = LIBRARY.replace("kept", "deleted").replace("42", "0");
    client.call(&["FUNCTION", "LOAD", &deleted])?;
    rewrite(&mut client)?;
    client.pipeline(&[
        vec!["FUNCTION", "DELETE", "deleted"],
        vec!["FUNCTION", "LOAD", LIBRARY],
        vec!["SET", "k", "v"],
    ])?;
    stop(&redis)?;
    let [first, backup, second, dump] =
        ["first", "backup", "second", "dump.rdb"].map(|name| root.path().join(name));
    let output = cli::import(root.path(), &first).succeeds();
    output.assert_contains(&["libraries: kept."]);
    let server = options().start(&first)?;
    rewrite(&mut server.connect()?)?;
    server.shutdown(TIMEOUT)?;
    fs::remove_file(first.join("META"))?;
    let recovering = options().arguments(["--recover-from-archive"]);
    let server = recovering.start(&first)?;
    cli::backup(server.address(), &backup).succeeds();
    let server = options().start(&second)?;
    cli::import_at(&backup, server.address()).succeeds();
    assert_has_library(&mut server.connect()?)?;
    server.shutdown(TIMEOUT)?;
    fs::write(backup.join("functions.dump"), "damaged")?;
    tool(&["check-archive", to_str(&backup)]).fails_with(&["functions.dump"]);
    cli::export(&second, &dump).succeeds();
    assert_has_library(&mut RedisServer::start(root.path(), NO_ARGS)?.connect()?)
}
