//! Point-in-time restore of a whole cluster from its nodes' data directories.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use trilith_redis::slot::{RANGE_COUNT, range_of_slot, slot_of};
use trilith_store::random::Random;
use trilith_tests::client::encode;
use trilith_tests::cluster::poll_for;
use trilith_tests::{Cluster, ClusterOptions, Reply, ServerOptions};

use crate::archive::files::{read_store, restore_until};
use crate::archive::keys::{Pairs, assert_same, random_pairs, read_cluster, set_command};
use crate::support::{ClientExt, CommandExt, TextExt, cli, is_error, now_ms, to_str, tool};

/// Generous, to allow for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The number of keys that the workload overwrites and deletes.
const KEYS: u64 = 2_000;

fn start_cluster(nodes: usize, root: &Path, name: &str) -> io::Result<Cluster> {
    let directory = root.join(name);
    fs::create_dir_all(&directory)?;
    let server = ServerOptions::default().appendfsync("everysec");
    ClusterOptions::default()
        .nodes(nodes)
        .concurrent_moves(64)
        .server(server.arguments(["--memory", "64mb"]))
        .start(&directory)
}

/// Retries a command on the running nodes until it succeeds.
fn call_with_retry(cluster: &Cluster, command: &[Vec<u8>]) -> io::Result<()> {
    poll_for("a reply", TIMEOUT, || {
        let nodes = cluster.running().into_iter();
        let mut replies = nodes.filter_map(|node| cluster.connect(node).ok()?.call(command).ok());
        replies.any(|reply| !is_error(&reply)).then_some(())
    })
}

/// Runs SET and DEL commands in order, and applies them to the model `pairs`.
fn run_all(cluster: &Cluster, pairs: &mut Pairs, commands: Vec<Vec<Vec<u8>>>) -> io::Result<()> {
    let replies = cluster.connect(cluster.running()[0])?.pipeline(&commands)?;
    let mut has_failed = false;
    for (command, reply) in commands.into_iter().zip(replies) {
        // After a failure, repeat all later commands too: they may write the same key.
        has_failed |= matches!(reply, Reply::Error(_));
        if has_failed {
            call_with_retry(cluster, &command)?;
        }
        match &command[..] {
            [_, key, value] => pairs.insert(key.clone(), (value.clone(), 0)),
            [_, key] => pairs.remove(key),
            _ => None,
        };
    }
    Ok(())
}

/// Runs `rounds` pipelines of random SET and DEL commands, and updates the model `pairs`.
fn write(cluster: &Cluster, pairs: &mut Pairs, random: &mut Random, rounds: u64) -> io::Result<()> {
    for _ in 0..rounds {
        let commands = (0..50).map(|_| {
            let key = format!("live:{}", random.below(KEYS)).into_bytes();
            match random.below(4) {
                0 => vec![b"DEL".to_vec(), key],
                _ => vec![b"SET".to_vec(), key, random.next().to_string().into_bytes()],
            }
        });
        run_all(cluster, pairs, commands.collect())?;
    }
    Ok(())
}

/// Sets a key in every range. Each write waits until the archive has recorded the keys that an earlier FLUSHALL removed
/// from its range.
fn write_everywhere(cluster: &Cluster, pairs: &mut Pairs) -> io::Result<()> {
    let mut keys = BTreeMap::new();
    for number in 0_u64.. {
        let key = format!("everywhere:{number}").into_bytes();
        keys.entry(range_of_slot(slot_of(&key))).or_insert(key);
        if keys.len() == usize::from(RANGE_COUNT) {
            break;
        }
    }
    let set = |key| vec![b"SET".to_vec(), key, b"here".to_vec()];
    run_all(cluster, pairs, keys.into_values().map(set).collect())
}

/// Removes all keys. FLUSHALL covers only the ranges that a node leads, and leaders may change, so this retries.
fn flush(cluster: &Cluster) -> io::Result<()> {
    poll_for("a cluster without keys", TIMEOUT, || {
        for node in cluster.running() {
            cluster.connect(node).ok()?.call(&["FLUSHALL"]).ok()?;
        }
        read_cluster(cluster).ok()?.is_empty().then_some(())
    })
}

/// Starts a cluster, and waits until placement has converged and the archives contain their nodes' ranges.
fn converged_cluster(nodes: usize, root: &Path, name: &str) -> io::Result<Cluster> {
    let cluster = start_cluster(nodes, root, name)?;
    cluster.await_converged(TIMEOUT)?;
    await_archives(&cluster)?;
    Ok(cluster)
}

/// Returns the current second as a restore point, after sleeping so that later writes fall well after it.
fn restore_point() -> String {
    let second = now_ms() / 1000;
    thread::sleep(Duration::from_millis(2_100));
    second.to_string()
}

/// Waits until no archive has a gap caused by adding or removing replicas. Forces AOF rewrites, because a node may otherwise
/// wait up to a minute, and retries, because a replica may be removed during a rewrite.
pub fn await_archives(cluster: &Cluster) -> io::Result<()> {
    for node in cluster.running() {
        let mut client = cluster.connect(node)?;
        poll_for("an archive without a gap", TIMEOUT, || {
            let reply = client.call(&["BGREWRITEAOF"]).ok()?;
            matches!(reply, Reply::Simple(_)).then_some(())?;
            client.await_info("aof_rewrite_in_progress", "0").ok()?;
            let gap = client.info("aof_gap_since").ok()?;
            (gap == "0").then_some(())
        })?;
    }
    Ok(())
}

/// Returns a [`restore_point`] at which no archive has a gap. Surplus replicas are removed seconds after their replacements
/// are added, and each removal drops keys without a command in the AOF.
fn gapless_restore_point(cluster: &Cluster) -> io::Result<String> {
    let gaps_and_rewrites = || -> io::Result<Vec<[String; 2]>> {
        let read_node = |node| {
            let mut client = cluster.connect(node)?;
            let gap = client.info("aof_gap_since")?;
            Ok([gap, client.info("aof_rewrites")?])
        };
        cluster.running().into_iter().map(read_node).collect()
    };
    loop {
        await_archives(cluster)?;
        let before = gaps_and_rewrites()?;
        let point = restore_point();
        let is_gapless = before.iter().all(|[gap, _]| gap == "0");
        if is_gapless && gaps_and_rewrites()? == before {
            return Ok(point);
        }
    }
}

fn stop(mut cluster: Cluster) -> io::Result<()> {
    let running = cluster.running();
    running.into_iter().try_for_each(|node| cluster.stop(node))
}

fn node_dir(root: &Path, name: &str, number: usize) -> PathBuf {
    root.join(name).join(format!("node-{number}"))
}

#[test]
fn a_point_in_time_restore_is_exact_across_membership_changes() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(83);
    let mut source = start_cluster(4, root.path(), "source")?;
    let mut pairs = random_pairs(&mut random, 3_000);
    for (key, pair) in &pairs {
        call_with_retry(&source, &set_command(key, pair))?;
    }
    write(&source, &mut pairs, &mut random, 40)?;
    // Ranges move to a new node. The archives of their former nodes still contain their keys.
    source.add()?;
    source.await_converged(TIMEOUT)?;
    await_archives(&source)?;
    write(&source, &mut pairs, &mut random, 40)?;
    // This node's archive ends here, so it misses later deletions.
    source.kill(1)?;
    write(&source, &mut pairs, &mut random, 40)?;
    let (expected, point) = (pairs.clone(), restore_point());
    write(&source, &mut pairs, &mut random, 40)?;
    assert_ne!(pairs, expected);
    stop(source)?;

    let single_node = root.path().join("alone");
    let from = root.path().join("source");
    let output = restore_until(&from, &single_node, &point).succeeds();
    output.assert_contains(&[&format!(": {} keys.", expected.len())]);
    output.assert_lacks(&["missing", "MISSING"]);
    assert_same(&read_store(&single_node)?, &expected);

    let target = start_cluster(3, root.path(), "into")?;
    let port = target.address(1).port().to_string();
    let mut restore = tool(&["restore", "--to", &point, "--port", &port, "--json"]);
    for node in 0..5 {
        let directory = node_dir(root.path(), "source", node);
        restore.arg("--from").arg(directory);
    }
    let report = restore.json();
    assert_eq!(report["keys"], expected.len());
    // A node lists only the ranges that it leads.
    target.await_converged(TIMEOUT)?;
    assert_same(&read_cluster(&target)?, &expected);
    // A second restore is rejected, because it would mix with the existing data.
    restore.fails_with(&["is not empty"]);
    Ok(())
}

#[test]
fn a_cluster_is_restored_to_before_and_after_a_flushall() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(89);
    let source = converged_cluster(3, root.path(), "source")?;
    let mut pairs = Pairs::new();
    write(&source, &mut pairs, &mut random, 40)?;
    let (before, point) = (pairs.clone(), restore_point());
    flush(&source)?;
    pairs.clear();
    write_everywhere(&source, &mut pairs)?;
    write(&source, &mut pairs, &mut random, 5)?;
    let (after, later) = (pairs.clone(), restore_point());
    write(&source, &mut pairs, &mut random, 5)?;
    stop(source)?;
    let from = root.path().join("source");
    for (second, expected) in [(point, before), (later, after)] {
        let into = root.path().join(&second);
        restore_until(&from, &into, &second).succeeds();
        assert_same(&read_store(&into)?, &expected);
    }
    Ok(())
}

#[test]
fn a_restore_of_a_cluster_reports_what_it_skips() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    stop(converged_cluster(3, root.path(), "source")?)?;
    for node in 0..3 {
        let archive = node_dir(root.path(), "source", node).join("archive/appendonlydir");
        let files = fs::read_dir(archive)?.map(|entry| entry.unwrap().path());
        let logs = files.filter(|file| to_str(file).ends_with(".incr.aof"));
        let newest = logs.max_by_key(|file| (file.as_os_str().len(), file.clone()));
        let mut log = fs::File::options().append(true).open(newest.unwrap())?;
        log.write_all(&encode(&["BF.ADD", "filter", "item"]))?;
    }
    let mut restore = cli::restore(&root.path().join("source"), &root.path().join("into"));
    restore.fails_with(&["unsupported", "BF.ADD"]);
    let output = restore.arg("--skip-unsupported").succeeds();
    output.assert_contains(&["Restored the cluster", "Skipped: ", "BF.ADD"]);
    Ok(())
}

#[test]
fn a_restore_from_too_few_nodes_is_reported_as_partial_or_rejected() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = converged_cluster(5, root.path(), "source")?;
    let mut pairs = Pairs::new();
    write(&source, &mut pairs, &mut Random::new(97), 40)?;
    let point = gapless_restore_point(&source)?;
    write(&source, &mut pairs, &mut Random::new(98), 1)?;
    stop(source)?;
    let path_of = |name: &str| root.path().join(name);
    let [one, other] = [0, 1].map(|number| node_dir(root.path(), "source", number));

    let partial = path_of("part");
    let output = restore_until(&one, &partial, &point).succeeds();
    output.assert_contains(&["Partial restore:", "of a cluster of 5 nodes"]);
    output.assert_contains(&["MISSING: all keys of", "trilith restore --from"]);
    let restored = read_store(&partial)?;
    assert!(!restored.is_empty() && restored.len() < pairs.len());

    let combined = path_of("whole");
    let mut restore = restore_until(&one, &combined, &point);
    restore.arg("--from").arg(&other);
    restore.fails_with(&["has complete data", "--partial"]);
    assert!(!combined.exists());
    let output = restore.arg("--partial").succeeds();
    output.assert_contains(&["MISSING: all keys of", "No data directory was given"]);
    Ok(())
}

#[test]
fn an_archive_with_a_gap_for_new_replicas_allows_only_a_partial_restore() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = converged_cluster(2, root.path(), "source")?;
    let mut pairs = Pairs::new();
    write_everywhere(&source, &mut pairs)?;
    stop(source)?;
    let data_dir = node_dir(root.path(), "source", 0);
    // Append the annotation that a node writes before it installs a range's snapshot. Only the next base would contain that
    // range.
    let aof_dir = data_dir.join("archive/appendonlydir");
    let newest = fs::read_dir(&aof_dir)?
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "aof"))
        .max_by_key(|path| path.file_name().map(|name| (name.len(), name.to_owned())))
        .ok_or_else(|| io::Error::other("there is no append-only file"))?;
    let gap = format!("#GAP:{}\r\n#GAPOF:3,17\r\n", now_ms() / 1000);
    let mut file = fs::File::options().append(true).open(newest)?;
    file.write_all(gap.as_bytes())?;

    let into = root.path().join("part");
    let mut restore = cli::restore(&data_dir, &into);
    let error = restore.fails_with(&["the AOF has a gap", "--partial"]);
    error.assert_contains(&["belongs to a cluster of 2 nodes"]);
    error.assert_lacks(&["--skip-unsupported"]);
    let output = restore.arg("--partial").succeeds();
    assert!(
        output.contains("MISSING: all keys of 2 ranges")
            || output.contains("MISSING: all keys of range"),
        "{output}"
    );
    pairs.retain(|key, _| ![3, 17].contains(&range_of_slot(slot_of(key))));
    assert_same(&read_store(&into)?, &pairs);
    Ok(())
}
