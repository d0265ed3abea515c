//! Recovery of lost or corrupt stores from their archive, with every key, value and expiry time.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use trilith_store::random::Random;
use trilith_tests::cluster::poll_for;
use trilith_tests::ports::cluster_port;
use trilith_tests::{Reply, ServerOptions};

use crate::archive::keys::{Pairs, assert_same, random_pairs, read_all, set_all};
use crate::support::{ClientExt, TextExt, copy_dir, start_error, to_str, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);
const RECOVER_FLAG: &str = "--recover-from-archive";
/// A small budget, so that data is flushed to SSTables.
const MEMORY: [&str; 2] = ["--memory", "8mb"];

/// Returns an incompressible value that WAL replay does not read.
fn large_value() -> Vec<u8> {
    let mut random = Random::new(11);
    (0..1 << 17)
        .flat_map(|_| random.next().to_le_bytes())
        .collect()
}

fn options() -> ServerOptions {
    ServerOptions::default()
        .appendfsync("everysec")
        .arguments(MEMORY)
}

fn recovery_options() -> ServerOptions {
    options().arguments([RECOVER_FLAG])
}

/// Creates a data directory whose archive has an AOF base, a snapshot and later commands. Returns its keys.
fn populate(data: &Path, seed: u64) -> io::Result<Pairs> {
    let mut random = Random::new(seed);
    let mut pairs = random_pairs(&mut random, 20_000);
    pairs.insert(b"large".to_vec(), (large_value(), 0));
    let server = options().start(data)?;
    let mut client = server.connect()?;
    set_all(&mut client, &pairs)?;
    client.await_info("aof_rewrite_in_progress", "0")?;
    client.assert_ok("SAVE");
    client.call(&["BGREWRITEAOF"])?;
    client.await_info("aof_rewrite_in_progress", "0")?;
    let later_pairs = random_pairs(&mut random, 5_000);
    set_all(&mut client, &later_pairs)?;
    pairs.extend(later_pairs);
    let deleted = pairs.keys().filter(|key| *key != b"large").step_by(7);
    let deleted: Vec<Vec<u8>> = deleted.cloned().collect();
    for key in deleted {
        assert_eq!(client.call(&[&b"DEL"[..], &key])?, Reply::Integer(1));
        pairs.remove(&key);
    }
    client.await_info("aof_buffer_length", "0")?;
    assert!(server.shutdown(TIMEOUT)?.success());
    Ok(pairs)
}

fn list(directory: &Path, is_wanted: impl Fn(&str) -> bool) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths: Vec<PathBuf> = paths.collect::<io::Result<_>>()?;
    paths.retain(|path| is_wanted(to_str(path)));
    Ok(paths)
}

fn files(data: &Path, suffix: &str) -> io::Result<Vec<PathBuf>> {
    list(data, |path| path.ends_with(suffix))
}

/// Lists the directories to which recoveries have moved the old files.
fn quarantine_dirs(data: &Path) -> io::Result<Vec<PathBuf>> {
    list(data, |path| path.contains("condemned-"))
}

/// Flips one bit in each of `len` bytes, starting `permille` thousandths into the file.
fn corrupt(path: &Path, permille: usize, len: usize) -> io::Result<()> {
    let mut content = fs::read(path)?;
    let start = content.len() * permille / 1000;
    for byte in content.iter_mut().skip(start).take(len) {
        *byte ^= 0x10;
    }
    fs::write(path, content)
}

fn remove_all(data: &Path, suffix: &str) -> io::Result<()> {
    let found = files(data, suffix)?;
    assert!(!found.is_empty(), "there is no {suffix}");
    found.into_iter().try_for_each(fs::remove_file)
}

fn largest(files: Vec<PathBuf>) -> PathBuf {
    let length = |path: &PathBuf| fs::metadata(path).map_or(0, |metadata| metadata.len());
    files.into_iter().max_by_key(length).expect("a file")
}

fn start_and_read(options: &ServerOptions, data: &Path) -> io::Result<Pairs> {
    let server = options.start(data)?;
    let pairs = read_all(&mut server.connect()?)?;
    assert!(server.shutdown(TIMEOUT)?.success());
    Ok(pairs)
}

type Fault = fn(&Path) -> io::Result<()>;

#[test]
fn a_lost_or_corrupt_store_is_fully_recovered() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let intact = root.path().join("sound");
    let expected = populate(&intact, 71)?;
    let faults: [(&str, Fault); 5] = [
        ("everything is gone", |data| {
            remove_all(data, ".table")?;
            remove_all(data, ".segment")?;
            fs::remove_file(data.join("META"))
        }),
        ("META is gone", |data| fs::remove_file(data.join("META"))),
        ("META is corrupt", |data| {
            corrupt(&data.join("META"), 500, 1)
        }),
        ("an SSTable is truncated", |data| {
            let table = largest(files(data, ".table")?);
            let content = fs::read(&table)?;
            fs::write(&table, &content[..content.len() / 2])
        }),
        ("the WAL is corrupt", |data| {
            let mut segments = files(data, ".segment")?;
            segments.sort();
            corrupt(&segments[0], 300, 4)
        }),
    ];
    for (case, inject) in faults {
        let data = root.path().join("data");
        copy_dir(&intact, &data)?;
        inject(&data)?;
        println!("case: {case}");
        start_error(&options(), &data).assert_contains(&[RECOVER_FLAG, "is complete up to 20"]);
        assert!(quarantine_dirs(&data)?.is_empty(), "{case}");

        let server = recovery_options().start(&data)?;
        let output = server.output();
        output.assert_contains(&["Recovered the store in", ".base.rdb"]);
        let found = read_all(&mut server.connect()?)?;
        assert_same(&found, &expected);
        assert_eq!(server.connect()?.info("aof_enabled")?, "1");
        let recovered = server.connect()?.info("recovered_from_archive")?;
        assert_eq!(recovered, "1");
        // The recovered node accepts writes and has an archive again.
        server.connect()?.call(&["SET", "since", "then"])?;
        server
            .connect()?
            .await_info("aof_rewrite_in_progress", "0")?;
        assert!(server.shutdown(TIMEOUT)?.success());
        let [condemned] = &quarantine_dirs(&data)?[..] else {
            panic!("{case}: expected exactly one condemned directory");
        };
        assert!(condemned.join("archive/dump.rdb").exists(), "{case}");
        assert!(fs::read_to_string(condemned.join("recovery.txt"))?.contains("keys, as of 20"));

        let mut later = expected.clone();
        later.insert(b"since".to_vec(), (b"then".to_vec(), 0));
        assert_same(&start_and_read(&recovery_options(), &data)?, &later);
        fs::remove_file(data.join("META"))?;
        assert_same(&start_and_read(&recovery_options(), &data)?, &later);
        assert_eq!(quarantine_dirs(&data)?.len(), 2, "{case}");
        fs::remove_dir_all(&data)?;
    }
    Ok(())
}

/// Leaves a few deletes in the WAL whose keys are in SSTables. The deletes of [`populate`] are not enough: there are so many
/// that the node may flush them to reclaim space.
fn log_few_deletes(data: &Path, pairs: &mut Pairs) -> io::Result<()> {
    let server = options().start(data)?;
    let mut client = server.connect()?;
    client.assert_ok("COMPACT");
    let keys = pairs.keys().filter(|key| *key != b"large").step_by(500);
    for key in Vec::from_iter(keys.cloned()) {
        assert_eq!(client.call(&[&b"DEL"[..], &key])?, Reply::Integer(1));
        pairs.remove(&key);
    }
    assert!(server.shutdown(TIMEOUT)?.success());
    Ok(())
}

#[test]
fn corruption_found_during_wal_replay_triggers_recovery() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let data = root.path().join("data");
    let mut expected = populate(&data, 97)?;
    log_few_deletes(&data, &mut expected)?;
    // Corrupt every block of every SSTable, so that the first read fails.
    for table in files(&data, ".table")? {
        let mut content = fs::read(&table)?;
        let blocks = content.len() * 3 / 4;
        // Skip the header, which is checked when the SSTable is opened.
        for byte in content[64..blocks].iter_mut().step_by(512) {
            *byte ^= 2;
        }
        fs::write(&table, content)?;
    }
    let server = options().start(&data)?;
    let output = server.output();
    output.assert_contains(&["its storage failed", RECOVER_FLAG]);
    server.kill()?;
    let server = recovery_options().start(&data)?;
    let output = server.output();
    output.assert_contains(&["Recovered the store in"]);
    assert_same(&read_all(&mut server.connect()?)?, &expected);
    assert!(server.shutdown(TIMEOUT)?.success());
    assert_same(&start_and_read(&options(), &data)?, &expected);
    Ok(())
}

#[test]
fn latent_corruption_triggers_recovery_only_with_verify() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let data = root.path().join("data");
    let expected = populate(&data, 73)?;
    let part = &large_value()[500_000..500_064];
    let mut is_corrupt = false;
    for table in files(&data, ".table")? {
        let mut content = fs::read(&table)?;
        let found = content.windows(part.len()).position(|bytes| bytes == part);
        if let Some(at) = found {
            content[at] ^= 1;
            fs::write(&table, content)?;
            is_corrupt = true;
        }
    }
    assert!(is_corrupt, "the large value is in no file");
    // Without `verify`, the store opens normally.
    let server = recovery_options().start(&data)?;
    assert!(server.terminate(TIMEOUT)?.success());
    assert!(quarantine_dirs(&data)?.is_empty());
    let verifying = options().arguments([format!("{RECOVER_FLAG}=verify")]);
    assert_same(&start_and_read(&verifying, &data)?, &expected);
    assert_eq!(quarantine_dirs(&data)?.len(), 1);
    // An intact store is left unchanged.
    assert_same(&start_and_read(&verifying, &data)?, &expected);
    assert_eq!(quarantine_dirs(&data)?.len(), 1);
    Ok(())
}

#[test]
fn recovery_skips_and_reports_corrupt_archive_files() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let data = root.path().join("data");
    let expected = populate(&data, 79)?;
    let dir = data.join("archive/appendonlydir");
    corrupt(&largest(files(&dir, ".base.rdb")?), 500, 1)?;
    fs::remove_file(data.join("META"))?;
    // Recovery falls back to an older base or the snapshot, plus the later commands.
    let server = recovery_options().start(&data)?;
    let output = server.output();
    output.assert_contains(&["not used", "checksum"]);
    assert_same(&read_all(&mut server.connect()?)?, &expected);
    assert!(server.shutdown(TIMEOUT)?.success());

    // Now no file in the archive is usable.
    fs::remove_file(data.join("META"))?;
    let archive = data.join("archive");
    // The node may have stopped before it created its new archive.
    fs::create_dir_all(archive.join("appendonlydir"))?;
    fs::write(archive.join("appendonlydir/appendonly.aof.manifest"), "x")?;
    let dump = archive.join("dump.rdb");
    if dump.exists() {
        fs::write(dump, "x")?;
    }
    let output = start_error(&recovery_options(), &data);
    output.assert_contains(&["recovery from the archive also failed"]);
    assert!(!files(&data, ".segment")?.is_empty(), "nothing was changed");
    Ok(())
}

#[test]
fn a_recovery_killed_at_any_point_restarts_or_is_complete() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let intact = root.path().join("sound");
    let expected = populate(&intact, 83)?;
    fs::remove_file(intact.join("META"))?;
    let exchange_points = (1..).map(|count| ("exchange", count));
    let build_points = [
        ("prepare", 1),
        ("commit", 1),
        ("commit", 3),
        ("log", 1),
        ("log", 3),
    ];
    let mut kills = 0;
    for (point, count) in build_points.into_iter().chain(exchange_points) {
        let data = root.path().join("data");
        copy_dir(&intact, &data)?;
        let killed = recovery_options().env("TRILITH_KILL_AT", format!("{point}:{count}"));
        if let Ok(server) = killed.start(&data) {
            // The server started, so recovery hits this kill point fewer than `count` times.
            assert_eq!(point, "exchange");
            server.kill()?;
            break;
        }
        kills += 1;
        // Without the flag, the store is either still unrecovered or fully recovered.
        match options().start(&data) {
            Ok(server) => {
                assert_eq!(point, "exchange");
                assert_same(&read_all(&mut server.connect()?)?, &expected);
                server.kill()?;
            }
            Err(error) => {
                let error = error.to_string();
                assert!(error.contains(RECOVER_FLAG), "{point}:{count}: {error}");
            }
        }
        assert_same(&start_and_read(&recovery_options(), &data)?, &expected);
        assert_eq!(quarantine_dirs(&data)?.len(), 1, "{point}:{count}");
        for phase in ["unfinished", "complete", "placing"] {
            let leftover = data.join(format!("recovery.{phase}"));
            assert!(!leftover.exists(), "{point}:{count}: {phase}");
        }
        fs::remove_dir_all(&data)?;
    }
    // At least five files are moved and two directories are renamed.
    assert!(kills >= 12, "{kills}");
    Ok(())
}

#[test]
fn a_node_of_a_cluster_is_not_recovered_from_its_archive() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (first, second) = (root.path().join("first"), root.path().join("second"));
    let one = options().start(&first)?;
    one.connect()?.call(&["SET", "k", "v"])?;
    let join = ["--join".to_owned(), one.address().to_string()];
    let two = options().arguments(join).start(&second)?;
    for data in [&first, &second] {
        poll_for("both members in the cluster map", TIMEOUT, || {
            let map = fs::read(data.join("cluster.json")).ok()?;
            let map: serde_json::Value = serde_json::from_slice(&map).ok()?;
            (map["members"].as_object()?.len() == 2).then_some(())
        })?;
    }
    let manifest = "archive/appendonlydir/appendonly.aof.manifest";
    wait_until("an archive", TIMEOUT, || {
        first.join(manifest).exists() && second.join(manifest).exists()
    });
    two.kill()?;
    one.kill()?;
    let rejection = "cannot recover from the archive";
    for data in [&first, &second] {
        fs::remove_file(data.join("META"))?;
        for options in [options(), recovery_options()] {
            let output = start_error(&options, data);
            output.assert_contains(&["a cluster of 2 nodes", "cluster remove", rejection]);
        }
    }
    // Without a cluster map, `--join` still marks the node as a cluster member.
    fs::remove_file(first.join("cluster.json"))?;
    let closed_address = format!("127.0.0.1:{}", cluster_port()?);
    let join_options = recovery_options().arguments(["--join", &closed_address]);
    let output = start_error(&join_options, &first);
    output.assert_contains(&["--join", rejection]);
    assert!(quarantine_dirs(&first)?.is_empty() && quarantine_dirs(&second)?.is_empty());
    Ok(())
}
