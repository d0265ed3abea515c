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
use std::process::{Command, Stdio};

use trilith_tests::server::binary;
use trilith_tests::{Client, Cluster, ClusterOptions, Reply, ServerOptions};

fn standalone() -> ServerOptions {
    ServerOptions::default().arguments(["--mode", "standalone"])
}

/// Starts a cluster in which only the first node has `--mode standalone`.
fn start(directory: &Path, nodes: usize) -> Cluster {
    let options = ClusterOptions::default().nodes(1).server(standalone());
    let mut cluster = options.start(directory).unwrap();
    cluster.set_server(ServerOptions::default());
    for _ in 1..nodes {
        cluster.add().unwrap();
    }
    cluster
        .await_converged(std::time::Duration::from_secs(60))
        .unwrap();
    cluster
}

fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>()).unwrap()
}

fn text(reply: Reply) -> String {
    match reply {
        Reply::Bulk(bytes) => String::from_utf8(bytes).unwrap(),
        other => panic!("{other:?}"),
    }
}

fn mode_of(client: &mut Client) -> String {
    let info = text(call(client, "INFO server"));
    let mode = info
        .lines()
        .find_map(|line| line.strip_prefix("redis_mode:"));
    mode.unwrap().to_owned()
}

/// Builds a `trilith` command that runs in `directory`.
fn tool(directory: &Path, line: &str) -> Command {
    let mut command = Command::new(binary().unwrap());
    command
        .args(line.split(' '))
        .current_dir(directory)
        .stdin(Stdio::null());
    command
}

/// Runs a `trilith` command, asserts that it succeeds, and returns its standard output.
fn run(directory: &Path, line: &str) -> String {
    let output = tool(directory, line).output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}
