//! Imports of files that redis-server has written.

use std::io;
use std::path::Path;
use std::time::Duration;

use trilith_redis::archive::aof::Manifest;
use trilith_store::random::Random;
use trilith_tests::Client;
use trilith_tests::client::encode;
use trilith_tests::redis::{RedisServer, version};

use crate::archive::files::read_store;
use crate::archive::keys::{assert_same, random_bytes, read_all};
use crate::archive::redis_tools::stop;
use crate::support::{
    ClientExt, CommandExt, TextExt, cli, now_ms, split_args, to_str, tool, wait_until,
};

/// Runs random string commands, including transactions.
fn run_workload(client: &mut Client, random: &mut Random, rounds: usize) -> io::Result<()> {
    let in_one_hour_ms = now_ms() + 3_600_000;
    let mut pipeline: Vec<Vec<Vec<u8>>> = Vec::new();
    for _ in 0..rounds {
        let key = format!("key:{}", random.below(3000)).into_bytes();
        let other = format!("key:{}", random.below(3000)).into_bytes();
        let number = format!("number:{}", random.below(100)).into_bytes();
        let value = random_bytes(random, 50);
        let deadline_ms = in_one_hour_ms + random.below(1 << 32);
        let deadline = deadline_ms.to_string().into_bytes();
        let arg = |arg: &str| arg.as_bytes().to_vec();
        let set = vec![arg("SET"), key.clone(), value.clone()];
        let command = match random.below(24) {
            0 => vec![arg("SET"), key, value, arg("PXAT"), deadline],
            1 => vec![arg("SET"), key, value, arg("EX"), arg("5000")],
            2 => vec![arg("PEXPIREAT"), key, deadline],
            3 => vec![arg("EXPIRE"), key, arg("4000"), arg("NX")],
            4 => vec![arg("PERSIST"), key],
            5 => vec![arg("APPEND"), key, value],
            6 => vec![arg("SETRANGE"), key, arg("7"), value],
            7 => vec![arg("INCRBY"), number, arg("7")],
            8 => vec![arg("INCRBYFLOAT"), number, arg("10")],
            9 => vec![arg("MSET"), key, value.clone(), other, value],
            10 => vec![arg("DEL"), key, other],
            11 => vec![arg("SET"), key, value, arg("KEEPTTL")],
            12 => vec![arg("GETEX"), key, arg("EX"), arg("7000")],
            13 => vec![arg("GETDEL"), key],
            14 => vec![arg("COPY"), key, other, arg("REPLACE")],
            15 => {
                pipeline.push(set);
                vec![arg("RENAME"), key, other]
            }
            16 => vec![arg("SETBIT"), key, arg("100"), arg("1")],
            17 => vec![arg("MSETNX"), key, value.clone(), other, value],
            18 => vec![arg("SET"), key, value, arg("XX"), arg("GET")],
            19 => {
                pipeline.extend([vec![arg("MULTI")], set, vec![arg("APPEND"), other, value]]);
                vec![arg("EXEC")]
            }
            20 => vec![arg("SELECT"), arg("0")],
            _ => set,
        };
        pipeline.push(command);
        if pipeline.len() > 500 {
            client.pipeline(&pipeline)?;
            pipeline.clear();
        }
    }
    client.pipeline(&pipeline)?;
    Ok(())
}

/// Starts an AOF rewrite and waits for it to finish.
fn rewrite_aof(client: &mut Client) {
    client.execute("BGREWRITEAOF");
    wait_until("the rewrite", Duration::from_secs(30), || {
        let info = client.query("INFO persistence");
        info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
    });
}

fn assert_imports(root: &Path, preamble: &str) -> io::Result<()> {
    let mut settings = split_args("--appendonly yes --appendfsync no --aof-timestamp-enabled yes");
    settings.extend(["--aof-use-rdb-preamble", preamble]);
    let from = root.join("redis");
    std::fs::create_dir_all(&from)?;
    let redis = RedisServer::start(&from, &settings)?;
    let mut client = redis.connect()?;
    let mut random = Random::new(preamble.len() as u64);
    run_workload(&mut client, &mut random, 20_000)?;
    rewrite_aof(&mut client);
    run_workload(&mut client, &mut random, 20_000)?;
    let expected = read_all(&mut client)?;
    assert!(expected.len() > 1000);
    stop(&redis)?;
    let into = root.join("trilith");
    cli::import(&from, &into).succeeds();
    assert_same(&read_store(&into)?, &expected);
    Ok(())
}

#[test]
fn a_redis_aof_with_an_rdb_base_is_imported() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    assert_imports(tempfile::tempdir()?.path(), "yes")
}

#[test]
fn a_redis_aof_with_a_base_of_commands_is_imported() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    assert_imports(tempfile::tempdir()?.path(), "no")
}

/// Concatenates a multi-part AOF into the single file that Redis wrote before version 7.
fn concat_aof(dir: &Path) -> io::Result<Vec<u8>> {
    let text = std::fs::read(dir.join("appendonly.aof.manifest"))?;
    let manifest = Manifest::decode(&text).map_err(io::Error::other)?;
    let mut all = Vec::new();
    for file in manifest.newest_chain().files() {
        all.extend(std::fs::read(dir.join(&file.name))?);
    }
    Ok(all)
}

#[test]
fn a_single_file_aof_with_an_rdb_preamble_is_imported() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let redis = RedisServer::start(root.path(), &["--appendonly", "yes", "--appendfsync", "no"])?;
    let mut client = redis.connect()?;
    let mut random = Random::new(53);
    run_workload(&mut client, &mut random, 5000)?;
    rewrite_aof(&mut client);
    run_workload(&mut client, &mut random, 5000)?;
    let expected = read_all(&mut client)?;
    stop(&redis)?;
    let bytes = concat_aof(&root.path().join("appendonlydir"))?;
    assert!(bytes.starts_with(b"REDIS"));
    let (file, into) = (root.path().join("old.aof"), root.path().join("into"));
    // Add a torn tail as well.
    std::fs::write(&file, [&bytes[..], b"*3\r\n$3\r\nSET"].concat())?;
    let output = cli::import(&file, &into).succeeds();
    output.assert_contains(&["ends within a command"]);
    assert_same(&read_store(&into)?, &expected);
    tool(&["check-archive", to_str(&file)]).fails_with(&[]);
    Ok(())
}

#[test]
fn unsupported_data_is_reported_as_an_error_or_skipped_and_counted() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let redis = RedisServer::start(root.path(), &["--appendonly", "yes", "--databases", "32"])?;
    let mut client = redis.connect()?;
    client.run_all("SET a 1; APPEND a 2; SELECT 30; SET elsewhere 1; SELECT 0; APPEND a 3")?;
    let expected = read_all(&mut client)?;
    stop(&redis)?;
    let into = root.path().join("trilith");
    let mut import = cli::import(root.path(), &into);
    import.fails_with(&["database 30", "at offset", "--skip-unsupported"]);
    assert!(!into.exists(), "nothing is left behind");
    let report = import.args(["--skip-unsupported", "--json"]).json();
    let skipped = serde_json::json!({ "database 30": 1 });
    assert_eq!(report["skipped"], skipped, "{report}");
    assert_same(&read_store(&into)?, &expected);
    Ok(())
}

#[test]
fn an_import_that_skips_a_long_key_names_its_source() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let aof = root.path().join("long-key.aof");
    std::fs::write(&aof, encode(&["SET", &"k".repeat(70_000), "1"]))?;
    let output = cli::import(&aof, &root.path().join("trilith")).run();
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("long-key.aof was loaded, but"), "{error}");
    Ok(())
}
