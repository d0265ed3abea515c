//! Standalone mode with real processes: the behaviour for clients on every node, and migration to and from the mode.

mod backups;
mod catch_up;
mod clients;
mod messages;
mod mode_selection;
mod restarts;
mod sentinel;
mod sentinel_access;
mod swap;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use trilith_tests::{Client, Cluster, ClusterOptions, Reply, ServerOptions};

use crate::support::{ClientExt, CommandExt, TempCluster, split_args, tool};

fn standalone() -> ServerOptions {
    ServerOptions::default().arguments(["--mode", "standalone"])
}

/// Starts a cluster in which only the first node has `--mode standalone`.
fn start(nodes: usize) -> TempCluster {
    let mut cluster = TempCluster::start(ClusterOptions::default().nodes(1).server(standalone()));
    cluster.set_server(ServerOptions::default());
    for _ in 1..nodes {
        cluster.add().unwrap();
    }
    cluster.await_converged(Duration::from_secs(60)).unwrap();
    cluster
}

fn text(reply: Reply) -> String {
    match reply {
        Reply::Bulk(bytes) => String::from_utf8(bytes).unwrap(),
        other => panic!("{other:?}"),
    }
}

fn mode_of(client: &mut Client) -> String {
    client.field("INFO server", "redis_mode").unwrap()
}

/// Builds a `trilith` command that runs in `directory`.
fn tool_in(directory: &Path, line: &str) -> Command {
    let mut command = tool(&split_args(line));
    command.current_dir(directory);
    command
}

/// Runs a `trilith` command, asserts that it succeeds, and returns its standard output.
fn run(directory: &Path, line: &str) -> String {
    tool_in(directory, line).succeeds()
}
