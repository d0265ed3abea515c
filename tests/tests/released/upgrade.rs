//! From the version that had strings only to today's, node by node.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use trilith_tests::cluster::await_some;
use trilith_tests::source::root;
use trilith_tests::{Client, Cluster, ClusterOptions, Reply, Server, ServerOptions};

use crate::held::{unpack, versions};

/// A commit of that version.
const OLD_COMMIT: &str = "395cab1475e1fe36412d06a33237f861ce3cb120";

const PATIENCE: Duration = Duration::from_secs(120);

/// Its program: `TRILITH_OLD_BIN`, or built from the repository's history.
fn old_program() -> io::Result<PathBuf> {
    if let Some(program) = std::env::var_os("TRILITH_OLD_BIN") {
        return Ok(program.into());
    }
    let source = Path::new(env!("CARGO_TARGET_TMPDIR")).join(OLD_COMMIT);
    let script = r#"mkdir -p "$1" && git archive "$0" | tar -x -C "$1" && cd "$1" &&
        cargo build --quiet --locked --target-dir target --bin trilith"#;
    let built = Command::new("sh")
        .args(["-c", script, OLD_COMMIT])
        .arg(&source)
        .current_dir(root())
        .status()?;
    assert!(built.success(), "is {OLD_COMMIT} in this clone's history?");
    Ok(source.join("target/debug/trilith"))
}

/// Whether a node takes a command of the new types.
pub fn takes_types(client: &mut Client) -> bool {
    matches!(
        client.call(&["SADD", "upgraded", "yes"]),
        Ok(Reply::Integer(_))
    )
}

/// Whether a node refuses such a command, and says why.
pub fn refuses_types(client: &mut Client) -> bool {
    matches!(client.call(&["SADD", "upgraded", "no"]), Ok(Reply::Error(text)) if text.contains("upgrade"))
}

/// Writes a key in one of several ways that log entries have. Returns whether that was acknowledged.
fn write(address: SocketAddr, number: usize) -> io::Result<bool> {
    let key = &*format!("key:{number}");
    let commands = match number % 5 {
        0 => vec![vec!["SET", key, key]],
        1 => vec![vec!["SET", key, key, "EX", "100000"]],
        2 => vec![vec!["SETRANGE", key, "0", key]],
        3 => vec![
            vec!["SET", "expires", "", "PX", "1"],
            vec!["APPEND", key, key],
        ],
        _ => vec![
            vec!["WATCH", key],
            vec!["MULTI"],
            vec!["SET", key, key],
            vec!["EXEC"],
        ],
    };
    let last = Client::connect(address)?.pipeline(&commands)?.pop();
    Ok(!matches!(last, Some(Reply::Error(_) | Reply::Nil)))
}

/// Writes at all nodes in turn while `act` runs, and then finds every acknowledged write at each.
fn under_load(
    cluster: &mut Cluster,
    act: impl FnOnce(&mut Cluster) -> io::Result<()>,
) -> io::Result<()> {
    let addresses = cluster.addresses();
    let running = Arc::new(());
    let watched = Arc::downgrade(&running);
    let writer = thread::spawn(move || {
        let numbers = (0..).take_while(|_| watched.strong_count() > 0);
        let acknowledged = numbers.filter(|&number: &usize| {
            thread::sleep(Duration::from_millis(2));
            write(addresses[number % addresses.len()], number).unwrap_or(false)
        });
        acknowledged
            .map(|number| format!("key:{number}"))
            .collect::<Vec<_>>()
    });
    act(cluster)?;
    drop(running);
    let keys = writer.join().unwrap();
    println!("{} writes were acknowledged", keys.len());
    assert!(keys.len() >= 50);
    let gets: Vec<_> = keys.iter().map(|key| vec!["GET", key]).collect();
    for node in cluster.running() {
        for (key, value) in keys.iter().zip(cluster.connect(node)?.pipeline(&gets)?) {
            assert_eq!(value, Reply::bulk(key), "{key} at node {node}");
        }
    }
    Ok(())
}

/// Fails if a node could not read what another has sent, or their replicas differ.
fn assert_understood(cluster: &Cluster) {
    for output in cluster
        .running()
        .into_iter()
        .map(|node| cluster.output(node))
    {
        for trouble in ["holds no packet", "differ", "has stopped"] {
            assert!(!output.contains(trouble), "{output}");
        }
    }
}

fn upgrade(cluster: &mut Cluster, node: usize) -> io::Result<()> {
    assert_understood(cluster);
    cluster.set_server(ServerOptions::default());
    cluster.stop(node)?;
    cluster.restart(node)?;
    cluster.await_settled(PATIENCE)
}

#[test]
fn a_node_that_is_alone_takes_the_new_types_at_once() -> io::Result<()> {
    for version in versions() {
        let root = tempfile::tempdir()?;
        for name in ["node", "killed"] {
            let server = Server::start(&unpack(&version, name, root.path()))?;
            assert!(takes_types(&mut server.connect()?), "{name}");
        }
    }
    Ok(())
}

#[test]
#[ignore = "compiles the old program: tests/all --long"]
fn a_cluster_is_upgraded_node_by_node_under_load() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let old = ServerOptions::default().program(&old_program()?);
    let options = ClusterOptions::default()
        .moves_at_once(64)
        .server(old.clone());
    let mut cluster = options.start(root.path())?;
    upgrade(&mut cluster, 0)?;
    assert_eq!(cluster.connect(0)?.call(&["FLUSHDB"])?, Reply::ok());
    under_load(&mut cluster, |cluster| {
        upgrade(cluster, 1)?;
        // An old node still joins, and gets its ranges from both versions.
        cluster.set_server(old.clone());
        cluster.add()?;
        cluster.await_settled(PATIENCE)?;
        for node in [2, 3] {
            assert!(refuses_types(&mut cluster.connect(0)?));
            upgrade(cluster, node)?;
        }
        for node in cluster.running() {
            let mut client = cluster.connect(node)?;
            await_some("the new types", PATIENCE, || {
                takes_types(&mut client).then_some(())
            })?;
        }
        Ok(())
    })?;
    assert_understood(&cluster);

    cluster.set_server(old);
    let refused = cluster.add().unwrap_err().to_string();
    assert!(
        refused.contains("it speaks version 3, and this node 2"),
        "{refused}"
    );
    cluster.stop(1)?;
    let refused = cluster.restart(1).unwrap_err().to_string();
    assert!(refused.contains("written by a newer version"), "{refused}");
    Ok(())
}
