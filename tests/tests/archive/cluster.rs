//! A whole cluster, back to a moment, from the directories of its nodes.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use trilith::random::Random;
use trilith::slot::{RANGE_COUNT, range_of_slot, slot_of};
use trilith_tests::cluster::await_some;
use trilith_tests::{Cluster, ClusterOptions, Reply, ServerOptions};

use crate::archive::files::{fails, served, succeeds, text};
use crate::archive::keys::{Pairs, all_of, assert_same, now_ms, random_pairs};
use crate::archive::live::{await_info, info};

/// How long what is awaited may take on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);

/// Keys that are written to again and again, and deleted.
const KEYS: u64 = 2_000;

fn cluster_of(nodes: usize, root: &Path, name: &str) -> io::Result<Cluster> {
    let directory = root.join(name);
    fs::create_dir_all(&directory)?;
    let server = ServerOptions::default().appendfsync("everysec");
    ClusterOptions::default()
        .nodes(nodes)
        .moves_at_once(64)
        .server(server.arguments(["--memory", "64mb"]))
        .start(&directory)
}

/// Carries a command out, if need be by several nodes: some of them may be gone.
fn done(cluster: &Cluster, command: &[Vec<u8>]) -> io::Result<()> {
    await_some("an answer", LIMIT, || {
        let nodes = cluster.running().into_iter();
        let mut answers = nodes.filter_map(|node| cluster.connect(node).ok()?.call(command).ok());
        answers
            .any(|reply| !matches!(reply, Reply::Error(_)))
            .then_some(())
    })
}

/// Carries out commands that set a key or delete one, in their order; `pairs` is what there is.
fn all_done(cluster: &Cluster, pairs: &mut Pairs, commands: Vec<Vec<Vec<u8>>>) -> io::Result<()> {
    let replies = cluster.connect(cluster.running()[0])?.pipeline(&commands)?;
    let mut has_failed = false;
    for (command, reply) in commands.into_iter().zip(replies) {
        // What follows may be about the same key.
        has_failed |= matches!(reply, Reply::Error(_));
        if has_failed {
            done(cluster, &command)?;
        }
        match &command[..] {
            [_, key, value] => pairs.insert(key.clone(), (value.clone(), 0)),
            [_, key] => pairs.remove(key),
            _ => None,
        };
    }
    Ok(())
}

/// Sets keys and deletes some, for so many rounds; `pairs` is what there is.
fn write(cluster: &Cluster, pairs: &mut Pairs, random: &mut Random, rounds: u64) -> io::Result<()> {
    for _ in 0..rounds {
        let commands = (0..50).map(|_| {
            let key = format!("live:{}", random.below(KEYS)).into_bytes();
            match random.below(4) {
                0 => vec![b"DEL".to_vec(), key],
                _ => vec![b"SET".to_vec(), key, random.next().to_string().into_bytes()],
            }
        });
        let commands = commands.collect();
        all_done(cluster, pairs, commands)?;
    }
    Ok(())
}

/// Sets a key in each range: a write waits until the archive has the keys that a FLUSHALL before it has removed there.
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
    all_done(cluster, pairs, keys.into_values().map(set).collect())
}

/// Removes all keys. A node removes those that it leads, which may change meanwhile.
fn flush(cluster: &Cluster) -> io::Result<()> {
    await_some("a cluster without keys", LIMIT, || {
        for node in cluster.running() {
            cluster.connect(node).ok()?.call(&["FLUSHALL"]).ok()?;
        }
        all_in(cluster).ok()?.is_empty().then_some(())
    })
}

/// A cluster whose ranges are where they are to be, and in the archives there.
fn settled_cluster_of(nodes: usize, root: &Path, name: &str) -> io::Result<Cluster> {
    let cluster = cluster_of(nodes, root, name)?;
    cluster.await_settled(LIMIT)?;
    await_archives(&cluster)?;
    Ok(cluster)
}

/// The second that is now, after whose end nothing is written for a moment.
fn moment() -> String {
    let second = now_ms() / 1000;
    thread::sleep(Duration::from_millis(2_100));
    second.to_string()
}

/// Waits until no archive lacks what has come and gone with whole ranges. By itself a node may wait up to a minute
/// before it rewrites its own, and copies may go while it does.
pub fn await_archives(cluster: &Cluster) -> io::Result<()> {
    for node in cluster.running() {
        let mut client = cluster.connect(node)?;
        await_some("an archive without a gap", LIMIT, || {
            let begun = client.call(&["BGREWRITEAOF"]).ok()?;
            matches!(begun, Reply::Simple(_)).then_some(())?;
            await_info(&mut client, "aof_rewrite_in_progress", "0").ok()?;
            let gap = info(&mut client, "aof_gap_since").ok()?;
            (gap == "0").then_some(())
        })?;
    }
    Ok(())
}

/// A [moment] that every archive has whole. Copies that a node does not need any more go seconds after the others have come,
/// and with each something goes that no command tells.
fn whole_moment(cluster: &Cluster) -> io::Result<String> {
    let gaps_and_rewrites = || -> io::Result<Vec<[String; 2]>> {
        let of = |node| {
            let mut client = cluster.connect(node)?;
            let gap = info(&mut client, "aof_gap_since")?;
            Ok([gap, info(&mut client, "aof_rewrites")?])
        };
        cluster.running().into_iter().map(of).collect()
    };
    loop {
        await_archives(cluster)?;
        let before = gaps_and_rewrites()?;
        let then = moment();
        let is_whole = before.iter().all(|[gap, _]| gap == "0");
        if is_whole && gaps_and_rewrites()? == before {
            return Ok(then);
        }
    }
}

fn stop(mut cluster: Cluster) -> io::Result<()> {
    let running = cluster.running();
    running.into_iter().try_for_each(|node| cluster.stop(node))
}

fn node(root: &Path, name: &str, number: usize) -> PathBuf {
    root.join(name).join(format!("node-{number}"))
}

fn all_in(cluster: &Cluster) -> io::Result<Pairs> {
    let mut pairs = Pairs::new();
    for node in cluster.running() {
        pairs.extend(all_of(&mut cluster.connect(node)?)?);
    }
    Ok(pairs)
}

#[test]
fn a_cluster_goes_back_to_a_moment_with_exactly_its_keys_whatever_its_size_then() -> io::Result<()>
{
    let root = tempfile::tempdir()?;
    let mut random = Random::new(83);
    let mut source = cluster_of(4, root.path(), "source")?;
    let mut pairs = random_pairs(&mut random, 3_000);
    for (key, (value, deadline_ms)) in &pairs {
        let deadline = deadline_ms.to_string().into_bytes();
        let mut set = vec![b"SET".to_vec(), key.clone(), value.clone()];
        if *deadline_ms != 0 {
            set.extend([b"PXAT".to_vec(), deadline]);
        }
        done(&source, &set)?;
    }
    write(&source, &mut pairs, &mut random, 40)?;
    // Ranges leave nodes, whose archives still tell of their keys, and come to a new one.
    source.add()?;
    source.await_settled(LIMIT)?;
    await_archives(&source)?;
    write(&source, &mut pairs, &mut random, 40)?;
    // One archive ends here, and does not hear of what is deleted since.
    source.kill(1)?;
    write(&source, &mut pairs, &mut random, 40)?;
    let (expected, then) = (pairs.clone(), moment());
    write(&source, &mut pairs, &mut random, 40)?;
    assert_ne!(pairs, expected);
    stop(source)?;

    let alone = root.path().join("alone");
    let from = root.path().join("source");
    let said = succeeds(&[
        "restore",
        "--from",
        text(&from),
        "--to",
        &then,
        "--into",
        text(&alone),
    ]);
    assert!(
        said.contains(&format!(": {} keys.", expected.len())),
        "{said}"
    );
    assert!(
        !said.contains("missing") && !said.contains("MISSING"),
        "{said}"
    );
    assert_same(&served(&alone)?, &expected);

    let into = cluster_of(3, root.path(), "into")?;
    let port = into.address(1).port().to_string();
    let nodes: Vec<PathBuf> = (0..5)
        .map(|number| node(root.path(), "source", number))
        .collect();
    let mut arguments = vec!["restore", "--to", &then, "--port", &port, "--json"];
    for node in &nodes {
        arguments.extend(["--from", text(node)]);
    }
    let said: serde_json::Value = serde_json::from_str(&succeeds(&arguments))?;
    assert_eq!(said["keys"], expected.len());
    // A node lists only the ranges that it leads.
    into.await_settled(LIMIT)?;
    assert_same(&all_in(&into)?, &expected);
    // A second time there is something that would be mixed with it.
    let refused = fails(&arguments);
    assert!(refused.contains("is not empty"), "{refused}");
    Ok(())
}

#[test]
fn a_flushall_is_undone_and_done_again() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(89);
    let source = settled_cluster_of(3, root.path(), "source")?;
    let mut pairs = Pairs::new();
    write(&source, &mut pairs, &mut random, 40)?;
    let (before, then) = (pairs.clone(), moment());
    flush(&source)?;
    pairs.clear();
    write_everywhere(&source, &mut pairs)?;
    write(&source, &mut pairs, &mut random, 5)?;
    let (after, later) = (pairs.clone(), moment());
    write(&source, &mut pairs, &mut random, 5)?;
    stop(source)?;
    let from = root.path().join("source");
    for (second, expected) in [(then, before), (later, after)] {
        let into = root.path().join(&second);
        let arguments = ["restore", "--from", text(&from), "--to", &second];
        succeeds(&[&arguments[..], &["--into", text(&into)]].concat());
        assert_same(&served(&into)?, &expected);
    }
    Ok(())
}

#[test]
fn one_nodes_directory_is_called_a_part_and_what_cannot_be_had_is_refused() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = settled_cluster_of(5, root.path(), "source")?;
    let mut pairs = Pairs::new();
    write(&source, &mut pairs, &mut Random::new(97), 40)?;
    let then = whole_moment(&source)?;
    write(&source, &mut pairs, &mut Random::new(98), 1)?;
    stop(source)?;
    let into = |name: &str| root.path().join(name);
    let [one, other] = [0, 1].map(|number| node(root.path(), "source", number));

    let part = into("part");
    let said = succeeds(&[
        "restore",
        "--from",
        text(&one),
        "--to",
        &then,
        "--into",
        text(&part),
    ]);
    for words in [
        "Partial restore:",
        "of a cluster of 5 nodes",
        "MISSING: all keys of",
        "trilith restore --from",
    ] {
        assert!(said.contains(words), "{said}");
    }
    let held = served(&part)?;
    assert!(!held.is_empty() && held.len() < pairs.len());

    let whole = into("whole");
    let mut arguments = vec!["restore", "--from", text(&one), "--from", text(&other)];
    arguments.extend(["--to", &then, "--into", text(&whole)]);
    let said = fails(&arguments);
    assert!(
        said.contains("has complete data") && said.contains("--partial"),
        "{said}"
    );
    assert!(!whole.exists());
    arguments.push("--partial");
    let said = succeeds(&arguments);
    assert!(said.contains("MISSING: all keys of"), "{said}");
    assert!(said.contains("No data directory was given"), "{said}");
    Ok(())
}

#[test]
fn a_node_that_a_range_has_just_come_to_names_the_others_and_gives_what_it_has() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = settled_cluster_of(2, root.path(), "source")?;
    let mut pairs = Pairs::new();
    write_everywhere(&source, &mut pairs)?;
    stop(source)?;
    let one = node(root.path(), "source", 0);
    // As the node writes it before a range comes as a whole; the next base has it.
    let files = one.join("archive/appendonlydir");
    let newest = fs::read_dir(&files)?
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "aof"))
        .max_by_key(|path| path.file_name().map(|name| (name.len(), name.to_owned())))
        .ok_or_else(|| io::Error::other("there is no append-only file"))?;
    let gap = format!("#GAP:{}\r\n#GAPOF:3,17\r\n", now_ms() / 1000);
    fs::OpenOptions::new()
        .append(true)
        .open(newest)?
        .write_all(gap.as_bytes())?;

    let into = root.path().join("part");
    let mut arguments = vec!["restore", "--from", text(&one), "--into", text(&into)];
    let said = fails(&arguments);
    for words in [
        "the AOF has a gap",
        "belongs to a cluster of 2 nodes",
        "--partial",
    ] {
        assert!(said.contains(words), "{said}");
    }
    assert!(!said.contains("--skip-unsupported"), "{said}");
    arguments.push("--partial");
    let said = succeeds(&arguments);
    assert!(
        said.contains("MISSING: all keys of 2 ranges")
            || said.contains("MISSING: all keys of range"),
        "{said}"
    );
    pairs.retain(|key, _| ![3, 17].contains(&range_of_slot(slot_of(key))));
    assert_same(&served(&into)?, &pairs);
    Ok(())
}
