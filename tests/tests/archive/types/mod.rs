//! Every type in several databases, on each way into and out of the archive.

pub mod contents;
mod follow;
mod newer;
mod pending;
pub mod replicas;
pub mod workload;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use contents::{Contents, as_replicated, assert_same, contents};
use trilith::random::Random;
use trilith_tests::redis::{RedisServer, version};
use trilith_tests::{Client, ClusterOptions, Reply, ServerOptions};
use workload::{write, write_large};

use crate::archive::files::{fails, succeeds, text};
use crate::archive::live::{await_info, copy};
use crate::archive::tools::{check_aof, stop};

const LIMIT: Duration = Duration::from_secs(120);
const WITH_AOF: &[&str] = &["--appendonly", "yes", "--appendfsync", "no"];
const PLAIN: &[&str] = &[];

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

fn assert_rejected(client: &mut Client, line: &str, why: &str) -> io::Result<()> {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>())?;
    assert!(
        matches!(&reply, Reply::Error(error) if error.contains(why)),
        "{line}: {reply:?}"
    );
    Ok(())
}

fn options() -> ServerOptions {
    ServerOptions::default()
        .appendfsync("everysec")
        .arguments(["--memory", "64mb"])
}

pub fn folder(root: &Path, name: &str) -> io::Result<PathBuf> {
    fs::create_dir_all(root.join(name))?;
    Ok(root.join(name))
}

fn served(directory: &Path) -> io::Result<Contents> {
    contents(&mut options().start(directory)?.connect()?)
}

fn in_redis(directory: &Path, arguments: &[&str]) -> io::Result<Contents> {
    contents(&mut RedisServer::start(directory, arguments)?.connect()?)
}

/// What a new directory holds into which `command` has loaded `source`.
pub fn loaded(command: &[&str], source: &Path) -> io::Result<Contents> {
    let root = tempfile::tempdir()?;
    let into = root.path().join("new");
    succeeds(&[command, &[text(source), "--into", text(&into)]].concat());
    served(&into)
}

fn rewrite(client: &mut Client) -> io::Result<()> {
    await_info(client, "aof_rewrite_in_progress", "0")?;
    client.call(&["BGREWRITEAOF"])?;
    await_info(client, "aof_rewrite_in_progress", "0")
}

/// Fills a node: a base, a kill, a snapshot, and commands between and behind them.
fn filled(data: &Path, seed: u64) -> io::Result<Contents> {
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
    // From here on every collection that is written becomes a large one.
    assert_eq!(
        client.call(&["DEBUG", "COLLECTION-LIMITS", "0", "64"])?,
        Reply::ok()
    );
    write(&mut client, &mut random, 500)?;
    assert_eq!(client.call(&["SAVE"])?, Reply::ok());
    write(&mut client, &mut random, 500)?;
    let held = contents(&mut client)?;
    assert!(server.shutdown(LIMIT)?.success());
    Ok(held)
}

#[test]
fn redis_loads_the_archive_and_the_export_of_a_node() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let data = root.path().join("node");
    let expected = filled(&data, 1)?;
    let archive = root.path().join("archive");
    copy(&data.join("archive"), &archive)?;
    let checked = check_aof(&[], &archive.join("appendonlydir/appendonly.aof.manifest"))?;
    assert!(
        checked.status.success(),
        "{}",
        String::from_utf8_lossy(&checked.stdout)
    );
    assert_same(&in_redis(&archive, WITH_AOF)?, &expected, "the AOF");
    let exported = folder(root.path(), "exported")?;
    succeeds(&[
        "export",
        "--from",
        text(&data),
        "--to",
        text(&exported.join("dump.rdb")),
    ]);
    assert_same(
        &in_redis(&exported, &["--sanitize-dump-payload", "yes"])?,
        &expected,
        "the export",
    );
    let redis = RedisServer::start(&folder(root.path(), "empty")?, PLAIN)?;
    succeeds(&["import", text(&data), "--at", &redis.address().to_string()]);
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
    let expected = filled(&data, 2)?;
    let said = succeeds(&["check-archive", text(&data)]);
    assert!(!said.contains("Unsupported:"), "{said}");
    assert_same(
        &loaded(&["restore", "--from"], &data)?,
        &expected,
        "restored",
    );
    fs::remove_file(data.join("META"))?;
    for file in fs::read_dir(data.join("archive/appendonlydir"))? {
        let path = file?.path();
        if text(&path).ends_with(".base.rdb") {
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
fn the_logs_and_snapshots_of_redis_are_imported() -> io::Result<()> {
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
            &loaded(&["import"], &root.path().join("dump.rdb"))?,
            &saved,
            "the snapshot",
        );
        // Redis's own log loses some counters of consumer groups, so it is compared with what Redis makes of it.
        let imported = loaded(&["import"], &root.path().join("appendonlydir"))?;
        assert_same(&imported, &in_redis(root.path(), WITH_AOF)?, "the log");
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
    let (theirs, ours) = (folder(root.path(), "redis")?, root.path().join("node"));
    let redis = RedisServer::start(
        &theirs,
        &[WITH_AOF, &["--sanitize-dump-payload", "yes"]].concat(),
    )?;
    let server = options().start(&ours)?;
    let (mut there, mut here) = (redis.connect()?, server.connect()?);
    write_large(&mut there)?;
    write(&mut there, &mut Random::new(5), 3000)?;
    let expected = contents(&mut there)?;
    migrate(&expected, &mut there, &mut here)?;
    assert_same(&contents(&mut here)?, &expected, "from Redis");
    there.call(&["FLUSHALL"])?;
    rewrite(&mut there)?;
    migrate(&expected, &mut here, &mut there)?;
    assert_same(&contents(&mut there)?, &expected, "to Redis");
    stop(&redis)?;
    assert!(server.shutdown(LIMIT)?.success());
    assert_same(
        &loaded(&["import"], &theirs.join("appendonlydir"))?,
        &expected,
        "Redis's log",
    );
    assert_same(
        &in_redis(&ours.join("archive"), WITH_AOF)?,
        &expected,
        "the node's log",
    );
    Ok(())
}

#[test]
fn a_cluster_comes_back_from_its_backup_and_from_its_nodes_archives() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let nodes = folder(root.path(), "cluster")?;
    // Most ranges are in two archives, and no archive has all.
    let shape = ClusterOptions::default().nodes(3).quorum(2, 2, 1);
    let mut cluster = shape.moves_at_once(64).server(options()).start(&nodes)?;
    cluster.await_settled(LIMIT)?;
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
    succeeds(&[
        "backup",
        "--at",
        &cluster.address(0).to_string(),
        "--to",
        text(&backup),
    ]);
    cluster
        .running()
        .into_iter()
        .try_for_each(|node| cluster.stop(node))?;
    assert_same(
        &loaded(&["restore", "--from"], &nodes)?,
        &expected,
        "the archives",
    );
    let server = options().start(&root.path().join("new"))?;
    for what in ["the backup", "the backup, loaded once more"] {
        succeeds(&[
            "import",
            text(&backup),
            "--at",
            &server.address().to_string(),
        ]);
        assert_same(&contents(&mut server.connect()?)?, &expected, what);
    }
    Ok(())
}

#[test]
fn an_import_neither_flushes_nor_confuses_a_servers_databases() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let redis = RedisServer::start(root.path(), &["--databases", "2"])?;
    let mut client = redis.connect()?;
    client.pipeline(&[vec!["SELECT", "1"], vec!["SET", "k", "v"]])?;
    let log = root.path().join("log.aof");
    for (database, command, why) in [
        ("1", &["FLUSHDB"][..], "--allow-flush"),
        ("2", &["SET", "k", "w"], "database 2"),
    ] {
        fs::write(
            &log,
            [&["SELECT", database], command]
                .map(trilith_tests::client::encode)
                .concat(),
        )?;
        let said = fails(&["import", text(&log), "--at", &redis.address().to_string()]);
        assert!(said.contains(why), "{said}");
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
    let said = succeeds(&["import", text(root.path()), "--into", text(&first)]);
    assert!(said.contains("libraries: kept."), "{said}");
    let server = options().start(&first)?;
    rewrite(&mut server.connect()?)?;
    server.shutdown(LIMIT)?;
    fs::remove_file(first.join("META"))?;
    let server = options()
        .arguments(["--recover-from-archive"])
        .start(&first)?;
    succeeds(&[
        "backup",
        "--at",
        &server.address().to_string(),
        "--to",
        text(&backup),
    ]);
    let server = options().start(&second)?;
    succeeds(&[
        "import",
        text(&backup),
        "--at",
        &server.address().to_string(),
    ]);
    assert_has_library(&mut server.connect()?)?;
    server.shutdown(LIMIT)?;
    fs::write(backup.join("functions.dump"), "damaged")?;
    assert!(fails(&["check-archive", text(&backup)]).contains("functions.dump"));
    succeeds(&["export", "--from", text(&second), "--to", text(&dump)]);
    assert_has_library(&mut RedisServer::start(root.path(), PLAIN)?.connect()?)
}
