//! Rolling upgrades from each released version to the current one. `TRILITH_OLD_BIN` selects one prebuilt old binary.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use trilith_cluster::ring::meta::OLDEST_SEMANTICS;
use trilith_redis::command::{METERED_SINCE, SEMANTICS};
use trilith_tests::cluster::poll_for;
use trilith_tests::source::root;
use trilith_tests::{Client, Cluster, ClusterOptions, Reply, Server, ServerOptions};

use crate::released::fixtures::{unpack, versions};
use crate::support::{ClientExt, TextExt, is_error};

/// The released commits: the strings-only version, the first version with all data types, and 0.2.0.
const RELEASED_COMMITS: [&str; 3] = [
    "395cab1475e1fe36412d06a33237f861ce3cb120",
    "6d02c394e8683a11a43bfeffd0f03dc4d91f1f96",
    "306bd34eabab4b7d3bad463106521c89502e3832",
];

/// The version of the log entries' semantics that introduced collections, databases and scripts.
const TYPES_SEMANTICS: u8 = 3;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Builds the program of a commit from the repository's history.
fn build(commit: &str) -> io::Result<PathBuf> {
    let source = Path::new(env!("CARGO_TARGET_TMPDIR")).join(commit);
    let script = r#"mkdir -p "$1" && git archive "$0" | tar -x -C "$1" && cd "$1" &&
        cargo build --quiet --locked --target-dir target --bin trilith"#;
    let built = Command::new("sh")
        .args(["-c", script, commit])
        .arg(&source)
        .current_dir(root())
        .status()?;
    assert!(built.success(), "is {commit} in this clone's history?");
    Ok(source.join("target/debug/trilith"))
}

/// Whether a node accepts a command on a collection.
pub fn accepts_new_types(client: &mut Client) -> bool {
    let reply = client.call(&["SADD", "upgraded", "yes"]);
    matches!(reply, Ok(Reply::Integer(_)))
}

/// Whether a node rejects a command on a collection with an error that mentions the upgrade.
pub fn rejects_new_types(client: &mut Client) -> bool {
    matches!(client.call(&["SADD", "upgraded", "no"]), Ok(Reply::Error(text)) if text.contains("upgrade"))
}

/// Returns the semantics version that a node's cluster has adopted.
fn semantics_version(client: &mut Client) -> io::Result<u8> {
    let Reply::Bulk(info) = client.call(&["INFO", "cluster"])? else {
        return Err(io::Error::other("INFO was rejected"));
    };
    let info = String::from_utf8_lossy(&info);
    let mut lines = info.lines();
    let field = lines.find_map(|line| line.strip_prefix("semantics:"));
    // The oldest version has no such field.
    Ok(field.map_or(OLDEST_SEMANTICS, |number| number.parse().unwrap()))
}

/// Waits until a node reports that its cluster's upgrade is complete.
pub fn await_newest_semantics(client: &mut Client) -> io::Result<()> {
    poll_for("the newest semantics", TIMEOUT, || {
        (semantics_version(client).ok()? == SEMANTICS).then_some(())
    })
}

/// Pairs of write and read commands, one for each kind of log entry. `@` stands for the key, which is also the value.
const STRING_WRITES: [(&str, &str); 6] = [
    ("SET @ @", "GET @"),
    ("SET @ @ EX 100000", "GET @"),
    ("SETRANGE @ 0 @", "GET @"),
    ("SET expires v PX 1; APPEND @ @", "GET @"),
    ("WATCH @; MULTI; SET @ @; EXEC", "GET @"),
    ("SETBIT bits 9000 1; MSET @ @ other @", "GET @"),
];

/// Further pairs of write and read commands, for versions with collections, databases and scripts.
const TYPED_WRITES: [(&str, &str); 5] = [
    ("RPUSH large @; RPUSH @ @", "LINDEX @ 0"),
    ("SELECT 3; HSET @ f @", "SELECT 3; HGET @ f; SELECT 0"),
    (
        "MULTI; ZADD @ 1 @; ZADD @ 2 x; ZREM @ x; EXEC",
        "ZRANDMEMBER @",
    ),
    ("SADD @ @; EXPIRE @ 100000", "SRANDMEMBER @"),
    (
        "EVAL return(redis.call('SET',KEYS[1],KEYS[1])) 1 @",
        "GET @",
    ),
];

/// Runs `;`-separated commands, with `@` replaced by the key.
fn run(client: &mut Client, lines: &str, key: &str) -> io::Result<Vec<Reply>> {
    client.pipeline_lines(&lines.replace('@', key))
}

/// Returns whether the write was acknowledged.
fn write(address: SocketAddr, lines: &str, key: &str) -> io::Result<bool> {
    let replies = run(&mut Client::connect(address)?, lines, key)?;
    let has_failed = |reply: &Reply| matches!(reply, Reply::Error(_) | Reply::Nil);
    Ok(!replies.iter().any(has_failed))
}

/// Writes through each node in turn while `action` runs, and then verifies every acknowledged write on every node.
fn under_load(
    cluster: &mut Cluster,
    has_types: bool,
    action: impl FnOnce(&mut Cluster) -> io::Result<()>,
) -> io::Result<()> {
    let addresses = cluster.addresses();
    let running = Arc::new(());
    let weak_running = Arc::downgrade(&running);
    let mut patterns = STRING_WRITES.to_vec();
    patterns.extend(TYPED_WRITES.into_iter().filter(|_| has_types));
    let pattern_count = patterns.len();
    let writer = thread::spawn(move || {
        let numbers = (0..).take_while(|_| weak_running.strong_count() > 0);
        let acknowledged = numbers.filter_map(|number: usize| {
            thread::sleep(Duration::from_millis(2));
            let (key, (lines, read)) = (format!("key:{number}"), patterns[number % patterns.len()]);
            let address = addresses[number / patterns.len() % addresses.len()];
            let is_acknowledged = write(address, lines, &key).ok()?;
            is_acknowledged.then_some((key, lines, read))
        });
        acknowledged.collect::<Vec<_>>()
    });
    action(cluster)?;
    drop(running);
    let keys = writer.join().unwrap();
    println!("{} writes were acknowledged", keys.len());
    assert!(keys.len() >= 50);
    let patterns: BTreeSet<&str> = keys.iter().map(|&(_, lines, _)| lines).collect();
    assert_eq!(patterns.len(), pattern_count, "acknowledged: {patterns:?}");
    for node in cluster.running() {
        let mut client = cluster.connect(node)?;
        for (key, lines, read) in &keys {
            let replies = run(&mut client, read, key)?;
            let is_present = replies.contains(&Reply::bulk(key));
            assert!(is_present, "{key} of {lines} at node {node}: {replies:?}");
        }
    }
    Ok(())
}

/// Asserts that no node has logged an undecodable packet or diverging replicas.
fn assert_no_protocol_errors(cluster: &Cluster) {
    for node in cluster.running() {
        let log = cluster.output(node);
        log.assert_lacks(&["holds no packet", "invalid packet", "differ", "has stopped"]);
    }
}

fn upgrade(cluster: &mut Cluster, node: usize) -> io::Result<()> {
    // This node is not upgraded yet, so no node may accept a command that it could not apply. Semantics version 5
    // added no commands.
    if semantics_version(&mut cluster.connect(node)?)? < METERED_SINCE {
        let lines = "HSETEX @ EX 99 FIELDS 1 f v; SET @ v IFNE w; BITOP ONE @ @; XADD @ ACKED MAXLEN 1 * f v; \
                     EVAL return(redis.call('HSETEX',KEYS[1],'EX',99,'FIELDS',1,'f','v')) 1 @";
        for other in cluster.running() {
            let replies = run(&mut cluster.connect(other)?, lines, "too-new")?;
            assert!(replies.iter().all(is_error), "{replies:?}");
        }
    }
    assert_no_protocol_errors(cluster);
    cluster.set_server(ServerOptions::default());
    cluster.stop(node)?;
    cluster.restart(node)?;
    cluster.await_converged(TIMEOUT)
}

#[test]
fn a_single_node_accepts_the_new_types_immediately() -> io::Result<()> {
    for version in versions() {
        let root = tempfile::tempdir()?;
        for name in ["node", "killed"] {
            let server = Server::start(&unpack(&version, name, root.path()))?;
            let mut client = server.connect()?;
            assert!(accepts_new_types(&mut client), "{name}");
            assert_eq!(semantics_version(&mut client)?, SEMANTICS, "{name}");
        }
    }
    Ok(())
}

/// Performs a rolling upgrade from an old binary, and then checks that the old binary can neither join nor restart.
fn upgrade_cluster(program: &Path) -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let old = ServerOptions::default().program(program);
    let options = ClusterOptions::default().concurrent_moves(64);
    let mut cluster = options.server(old.clone()).start(root.path())?;
    let before = semantics_version(&mut cluster.connect(0)?)?;
    assert!(before < SEMANTICS, "{} is not older", program.display());
    let has_types = before >= TYPES_SEMANTICS;
    upgrade(&mut cluster, 0)?;
    cluster.connect(0)?.assert_ok("FLUSHDB");
    under_load(&mut cluster, has_types, |cluster| {
        upgrade(cluster, 1)?;
        // An old node still joins, and gets its ranges from both versions.
        cluster.set_server(old.clone());
        cluster.add()?;
        cluster.await_converged(TIMEOUT)?;
        for node in [2, 3] {
            let mut client = cluster.connect(0)?;
            assert_eq!(semantics_version(&mut client)?, before);
            assert_eq!(rejects_new_types(&mut client), !has_types);
            upgrade(cluster, node)?;
        }
        for node in cluster.running() {
            let mut client = cluster.connect(node)?;
            await_newest_semantics(&mut client)?;
            poll_for("the new types", TIMEOUT, || {
                accepts_new_types(&mut client).then_some(())
            })?;
        }
        Ok(())
    })?;
    assert_no_protocol_errors(&cluster);

    cluster.set_server(old);
    let error = cluster.add().unwrap_err().to_string();
    // The version of the cluster bus protocol equals the semantics version.
    let versions = match before >= METERED_SINCE {
        true => format!("the peer uses version {SEMANTICS}, this node version {before}"),
        false => format!("it speaks version {SEMANTICS}, and this node {before}"),
    };
    error.assert_contains(&[&versions]);
    cluster.stop(1)?;
    let error = cluster.restart(1).unwrap_err().to_string();
    error.assert_contains(&["written by a newer version"]);
    Ok(())
}

#[test]
#[ignore = "compiles the old programs: tests/all --long"]
fn a_cluster_is_upgraded_node_by_node_under_load() -> io::Result<()> {
    if let Some(program) = std::env::var_os("TRILITH_OLD_BIN") {
        return upgrade_cluster(Path::new(&program));
    }
    for commit in RELEASED_COMMITS {
        upgrade_cluster(&build(commit)?)?;
    }
    Ok(())
}
