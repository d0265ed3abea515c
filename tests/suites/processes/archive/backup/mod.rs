//! `trilith backup` on multi-process clusters, under load and with node failures, and restores into clusters of other
//! sizes.

mod atomicity;
mod corruption;
mod cursor;
mod incremental;
mod load;
mod node_failure;
mod round_trip;
mod settings;

use std::fs;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use trilith_tests::server::binary;
use trilith_tests::{Client, Cluster, ClusterOptions, ServerOptions};

use crate::archive::files::{run_ok, to_str};
use crate::archive::keys::{Pairs, read_all};

const RANGE_COUNT: usize = 256;
/// Generous, to allow for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

fn start_cluster(nodes: usize, root: &Path, name: &str) -> io::Result<Cluster> {
    let directory = root.join(name);
    fs::create_dir_all(&directory)?;
    let server = ServerOptions::default().appendfsync("everysec").arguments([
        "--appendonly",
        "no",
        "--save",
        "",
        "--memory",
        "64mb",
    ]);
    ClusterOptions::default()
        .nodes(nodes)
        .concurrent_moves(64)
        .server(server)
        .start(&directory)
}

/// Builds a `trilith backup` command that connects to `node`.
fn backup_command(
    cluster: &Cluster,
    node: usize,
    to: &Path,
    extra_args: &[&str],
) -> io::Result<Command> {
    let address = cluster.address(node);
    let mut command = Command::new(binary()?);
    command
        .args(["backup", "--json", "--host", &address.ip().to_string()])
        .args(["--port", &address.port().to_string(), "--to", to_str(to)])
        .args(extra_args)
        .stdin(Stdio::null());
    Ok(command)
}

/// Takes a backup, asserts that it succeeds, and returns its JSON report.
fn back_up(cluster: &Cluster, to: &Path, extra_args: &[&str]) -> io::Result<Value> {
    let output = backup_command(cluster, 0, to, extra_args)?.output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{error}");
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Imports `from` into a running cluster and returns the JSON report.
fn import(cluster: &Cluster, from: &Path) -> Value {
    let port = cluster.address(0).port().to_string();
    let output = run_ok(&["import", to_str(from), "--port", &port, "--json"]);
    serde_json::from_str(&output).expect("the output is JSON")
}

fn manifest(backup: &Path) -> io::Result<Value> {
    Ok(serde_json::from_slice(&fs::read(
        backup.join("manifest.json"),
    )?)?)
}

/// Reads all keys from all running nodes.
fn read_cluster(cluster: &Cluster) -> io::Result<Pairs> {
    let mut pairs = Pairs::new();
    for node in cluster.running() {
        pairs.extend(read_all(&mut cluster.connect(node)?)?);
    }
    Ok(pairs)
}

fn set_all(client: &mut Client, pairs: &Pairs) -> io::Result<()> {
    let all: Vec<_> = pairs.iter().collect();
    for chunk in all.chunks(500) {
        let commands: Vec<Vec<Vec<u8>>> = chunk
            .iter()
            .map(|(key, (value, deadline_ms))| {
                let mut args = vec![b"SET".to_vec(), key.to_vec(), value.clone()];
                if *deadline_ms != 0 {
                    args.extend([b"PXAT".to_vec(), deadline_ms.to_string().into_bytes()]);
                }
                args
            })
            .collect();
        for reply in client.pipeline(&commands)? {
            assert_eq!(reply, trilith_tests::Reply::ok());
        }
    }
    Ok(())
}
