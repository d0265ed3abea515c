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
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use trilith_tests::{Cluster, ClusterOptions, ServerOptions};

use crate::support::{CommandExt, to_str, tool};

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
    let options = ClusterOptions::default().nodes(nodes).concurrent_moves(64);
    options.server(server).start(&directory)
}

fn backup_command(cluster: &Cluster, to: &Path) -> Command {
    let address = cluster.address(0);
    let mut command = tool(&["backup", "--json", "--host", &address.ip().to_string()]);
    command.args(["--port", &address.port().to_string(), "--to", to_str(to)]);
    command
}

/// Takes a backup and returns its JSON report.
fn back_up(cluster: &Cluster, to: &Path, extra_args: &[&str]) -> Value {
    backup_command(cluster, to).args(extra_args).json()
}

fn import_command(cluster: &Cluster, from: &Path) -> Command {
    let port = cluster.address(0).port().to_string();
    tool(&["import", to_str(from), "--port", &port])
}

fn manifest(backup: &Path) -> io::Result<Value> {
    let bytes = fs::read(backup.join("manifest.json"))?;
    Ok(serde_json::from_slice(&bytes)?)
}
