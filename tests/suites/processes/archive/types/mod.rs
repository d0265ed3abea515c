//! All data types in several databases, through every path into and out of the archive.

pub mod contents;
mod follow;
mod newer_versions;
mod pending;
pub mod replicas;
pub mod workload;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use contents::{Contents, as_replicated, assert_same, contents};
use trilith_store::random::Random;
use trilith_tests::redis::{RedisServer, version};
use trilith_tests::{Client, ClusterOptions, Reply, ServerOptions};
use workload::{write, write_large};

use crate::archive::files::{run_err, run_ok, to_str};
use crate::archive::live::{await_info, copy_dir};
use crate::archive::redis_tools::{check_aof, stop};

const TIMEOUT: Duration = Duration::from_secs(120);
const WITH_AOF: &[&str] = &["--appendonly", "yes", "--appendfsync", "no"];
const NO_ARGS: &[&str] = &[];

const LIBRARY: &str = "#!lua name=kept\nredis.register_function{ \
                       function_name = 'answer', callback = function() return 42 end, flags = { 'no-writes' } }";

fn assert_has_library(client: &mut Client) -> io::Result<()> {
    assert_eq!(client.call(&["FCALL", "answer", "0"])?, Reply::Integer(42));
    Ok(())
}

pub fn send(client: &mut Client, lines: &str) -> io::Result<()> {
    for line in lines.split("; ") {
        let reply = client.call(&line.split(' ').collect::<Vec<_>>())?;
        assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
    }
    Ok(())
}

fn assert_rejected(client: &mut Client, line: &str, reason: &str) -> io::Result<()> {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>())?;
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

/// Loads `source` into a new data directory with `command`, and returns that directory's contents.
pub fn load_and_read(command: &[&str], source: &Path) -> io::Result<Contents> {
    let root = tempfile::tempdir()?;
    let into = root.path().join("new");
    run_ok(&[command, &[to_str(source), "--into", to_str(&into)]].concat());
    read_store(&into)
}

fn rewrite(client: &mut Client) -> io::Result<()> {
    await_info(client, "aof_rewrite_in_progress", "0")?;
    client.call(&["BGREWRITEAOF"])?;
    await_info(client, "aof_rewrite_in_progress", "0")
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
    assert_eq!(
        client.call(&["DEBUG", "COLLECTION-LIMITS", "0", "64"])?,
        Reply::ok()
    );
    write(&mut client, &mut random, 500)?;
    assert_eq!(client.call(&["SAVE"])?, Reply::ok());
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
    let check = check_aof(&[], &archive.join("appendonlydir/appendonly.aof.manifest"))?;
    assert!(
        check.status.success(),
        "{}",
        String::from_utf8_lossy(&check.stdout)
    );
    assert_same(&read_via_redis(&archive, WITH_AOF)?, &expected, "the AOF");
    let exported = create_dir(root.path(), "exported")?;
    run_ok(&[
        "export",
        "--from",
        to_str(&data),
        "--to",
        to_str(&exported.join("dump.rdb")),
    ]);
    assert_same(
        &read_via_redis(&exported, &["--sanitize-dump-payload", "yes"])?,
        &expected,
        "the export",
    );
    let redis = RedisServer::start(&create_dir(root.path(), "empty")?, NO_ARGS)?;
    run_ok(&[
        "import",
        to_str(&data),
        "--at",
        &redis.address().to_string(),
    ]);
    assert_same(
        &contents(&mut redis.connect()?)?,
        &expected,
        "the import into Redis",
    );
    Ok(())
}

#[test]
fn a_node_is_restored_from_its_base_and_recovered_from_its_snapshot() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let data = root.path().join("node");
    let expected = populate(&data, 2)?;
    let output = run_ok(&["check-archive", to_str(&data)]);
    assert!(!output.contains("Unsupported:"), "{output}");
    assert_same(
        &load_and_read(&["restore", "--from"], &data)?,
        &expected,
        "restored",
    );
    fs::remove_file(data.join("META"))?;
    for file in fs::read_dir(data.join("archive/appendonlydir"))? {
        let path = file?.path();
        if to_str(&path).ends_with(".base.rdb") {
            fs::remove_file(path)?;
        }
    }
    let server = options()
        .arguments(["--recover-from-archive"])
        .start(&data)?;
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
        let redis = RedisServer::start(
            root.path(),
            &[WITH_AOF, &["--aof-use-rdb-preamble", preamble]].concat(),
        )?;
        let (mut client, mut random) = (redis.connect()?, Random::new(seed));
        write_large(&mut client)?;
        write(&mut client, &mut random, 2000)?;
        rewrite(&mut client)?;
        write(&mut client, &mut random, 3000)?;
        client.call(&["SAVE"])?;
        let saved = contents(&mut client)?;
        stop(&redis)?;
        assert_same(
            &load_and_read(&["import"], &root.path().join("dump.rdb"))?,
            &saved,
            "the snapshot",
        );
        // Redis's AOF loses some consumer group counters, so compare with what Redis itself loads from it.
        let imported = load_and_read(&["import"], &root.path().join("appendonlydir"))?;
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
    let redis = RedisServer::start(
        &redis_dir,
        &[WITH_AOF, &["--sanitize-dump-payload", "yes"]].concat(),
    )?;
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
    assert_same(
        &load_and_read(&["import"], &redis_dir.join("appendonlydir"))?,
        &expected,
        "Redis's log",
    );
    assert_same(
        &read_via_redis(&node_dir.join("archive"), WITH_AOF)?,
        &expected,
        "the node's log",
    );
    Ok(())
}

#[test]
fn a_cluster_is_restored_from_its_backup_and_from_its_nodes_archives() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let nodes = create_dir(root.path(), "cluster")?;
    // Most ranges are in two archives, and no archive has all.
    let topology = ClusterOptions::default().nodes(3).quorum(2, 2, 1);
    let mut cluster = topology
        .concurrent_moves(64)
        .server(options())
        .start(&nodes)?;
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
    run_ok(&[
        "backup",
        "--at",
        &cluster.address(0).to_string(),
        "--to",
        to_str(&backup),
    ]);
    cluster
        .running()
        .into_iter()
        .try_for_each(|node| cluster.stop(node))?;
    assert_same(
        &load_and_read(&["restore", "--from"], &nodes)?,
        &expected,
        "the archives",
    );
    let server = options().start(&root.path().join("new"))?;
    for label in ["the backup", "the backup, loaded once more"] {
        run_ok(&[
            "import",
            to_str(&backup),
            "--at",
            &server.address().to_string(),
        ]);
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
        fs::write(
            &log,
            [&["SELECT", database], command]
                .map(trilith_tests::client::encode)
                .concat(),
        )?;
        let error = run_err(&["import", to_str(&log), "--at", &redis.address().to_string()]);
        assert!(error.contains(reason), "{error}");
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
    client.call(&[
        "FUNCTION",
        "LOAD",
        &LIBRARY.replace("kept", "deleted").replace("42", "0"),
    ])?;
    rewrite(&mut client)?;
    client.pipeline(&[
        vec!["FUNCTION", "DELETE", "deleted"],
        vec!["FUNCTION", "LOAD", LIBRARY],
        vec!["SET", "k", "v"],
    ])?;
    stop(&redis)?;
    let [first, backup, second, dump] =
        ["first", "backup", "second", "dump.rdb"].map(|name| root.path().join(name));
    let output = run_ok(&["import", to_str(root.path()), "--into", to_str(&first)]);
    assert!(output.contains("libraries: kept."), "{output}");
    let server = options().start(&first)?;
    rewrite(&mut server.connect()?)?;
    server.shutdown(TIMEOUT)?;
    fs::remove_file(first.join("META"))?;
    let server = options()
        .arguments(["--recover-from-archive"])
        .start(&first)?;
    run_ok(&[
        "backup",
        "--at",
        &server.address().to_string(),
        "--to",
        to_str(&backup),
    ]);
    let server = options().start(&second)?;
    run_ok(&[
        "import",
        to_str(&backup),
        "--at",
        &server.address().to_string(),
    ]);
    assert_has_library(&mut server.connect()?)?;
    server.shutdown(TIMEOUT)?;
    fs::write(backup.join("functions.dump"), "damaged")?;
    assert!(run_err(&["check-archive", to_str(&backup)]).contains("functions.dump"));
    run_ok(&["export", "--from", to_str(&second), "--to", to_str(&dump)]);
    assert_has_library(&mut RedisServer::start(root.path(), NO_ARGS)?.connect()?)
}
