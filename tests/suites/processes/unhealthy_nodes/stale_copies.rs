//! Stale copies of data directories: at the member's own address they catch up, and elsewhere they fail to start.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use trilith_tests::ports::cluster_port;
use trilith_tests::{Reply, Server};

use super::fixture::Nodes;
use super::load::Load;
use super::*;
use crate::support::{ClientExt, TextExt, copy_dir};

/// Copies a node's directory while the node is stopped, and starts the node again.
fn copy_stopped(nodes: &mut Nodes, node: usize, name: &str) -> PathBuf {
    let path = nodes.directory.path().join(name);
    nodes.stop(node).unwrap();
    copy_dir(&nodes.data_dir(node), &path).unwrap();
    nodes.restart(node);
    nodes.await_health();
    path
}

/// Copies the directory of a running node at one instant, as a snapshot of its volume does.
fn snapshot(nodes: &Nodes, node: usize, name: &str) -> PathBuf {
    let path = nodes.directory.path().join(name);
    nodes.pause(node).unwrap();
    wait_for("a copy", || {
        let _absent = fs::remove_dir_all(&path);
        copy_dir(&nodes.data_dir(node), &path).is_ok()
    });
    nodes.resume(node).unwrap();
    path
}

/// Waits until a node has stored more writes, and its heartbeats have reported them to the other members.
fn await_more_writes(nodes: &Nodes, load: &Load) {
    for _ in 0..5 {
        load.await_progress(&nodes.running());
    }
}

fn restore(nodes: &mut Nodes, load: &Load, node: usize, old: &Path) {
    await_more_writes(nodes, load);
    nodes.kill(node).unwrap();
    fs::remove_dir_all(nodes.data_dir(node)).unwrap();
    fs::rename(old, nodes.data_dir(node)).unwrap();
    nodes.restart(node);
    nodes.await_log(node, "this data directory is an older copy");
    assert_eq!(nodes.metric(node, "rolled_back"), 1);
    nodes.await_health();
    load.verify(nodes, node);
}

#[test]
fn a_node_restored_from_an_old_copy_reports_the_rollback_and_catches_up() {
    in_both_modes(|mode| {
        let mut nodes = Nodes::start(mode, 3);
        let load = Load::start(&nodes);
        let stopped = copy_stopped(&mut nodes, 1, "stopped");
        restore(&mut nodes, &load, 1, &stopped);
        let running = snapshot(&nodes, 0, "running");
        restore(&mut nodes, &load, 0, &running);

        // The two that were restored are a majority.
        nodes.kill(2).unwrap();
        nodes.await_writable(0);
        load.verify(&nodes, 1);
    });
}

/// If the node ran, the other members would record a startup that its data directory lacks, and would later mistake the
/// directory for a stale copy.
#[test]
fn a_node_that_cannot_record_its_start_does_not_run() {
    let mut nodes = Nodes::start(Mode::Standalone, 3);
    nodes.stop(1).unwrap();
    let temporary = nodes.data_dir(1).join("lineage.new");
    fs::create_dir(&temporary).unwrap();
    let output = nodes.configure(1).restart(1).unwrap_err().to_string();
    output.assert_contains(&["recording this start"]);
    fs::remove_dir(&temporary).unwrap();
    nodes.restart(1);
    nodes.await_health();
    assert_undisturbed(&nodes);
}

/// Starts a server on a copied data directory, at a new address.
fn start_copy(nodes: &Nodes, path: &Path) -> io::Result<Server> {
    nodes.options.clone().start(path)
}

/// Waits for a server to fail, and returns its output.
#[track_caller]
pub fn await_failure(started: io::Result<Server>) -> String {
    match started {
        Ok(mut server) => {
            let status = server.await_exit(TIMEOUT).unwrap();
            assert_eq!(status.code(), Some(1), "{}", server.output());
            server.output()
        }
        Err(error) => error.to_string(),
    }
}

/// Asserts that the running nodes list all members at their addresses, report no rollback, and accept writes.
#[track_caller]
fn assert_undisturbed(nodes: &Nodes) {
    for node in nodes.running() {
        for member in 0..3 {
            let row = nodes.member(node, nodes.id(member)).unwrap();
            assert_eq!(row["address"], nodes.address(member).to_string());
        }
        assert_eq!(nodes.metric(node, "rolled_back"), 0);
        nodes.await_writable(node);
    }
}

#[test]
fn a_copy_that_starts_elsewhere_exits_with_advice_but_the_original_may_move() {
    in_standalone_or_both(|mode| {
        let mut nodes = Nodes::start(mode, 3);
        let load = Load::start(&nodes);
        let stopped = copy_stopped(&mut nodes, 1, "stopped");
        let running = snapshot(&nodes, 0, "running");
        await_more_writes(&nodes, &load);
        let copies = [1, 0].map(|node| start_copy(&nodes, [&running, &stopped][node]));
        for (node, started) in [1, 0].into_iter().zip(copies) {
            let (output, id) = (await_failure(started), nodes.id(node));
            let address = nodes.address(node);
            output.assert_contains(&[&format!("copy of node {id}"), &format!(" {address}\n")]);
            output.assert_contains(&["with an empty data directory"]);
        }
        assert_undisturbed(&nodes);

        nodes.stop(1).unwrap();
        let output = await_failure(start_copy(&nodes, &stopped));
        let cause = format!("is an older copy of node {}", nodes.id(1));
        output.assert_contains(&[&cause]);
        assert_undisturbed(&nodes);

        nodes.configure(1).restart_on_new_port(1).unwrap();
        nodes.await_health();
        // The new address is a cluster map change, which each member applies asynchronously.
        let (id, address) = (nodes.id(1), nodes.address(1).to_string());
        wait_for("the new address at every member", || {
            (0..3).all(|node| nodes.member(node, id).unwrap()["address"] == address)
        });
        assert_undisturbed(&nodes);
        load.verify(&nodes, 1);
    });
}

/// This happens when pods are given each other's addresses.
#[test]
fn a_member_at_another_members_old_address_is_not_treated_as_its_replacement() {
    let mut nodes = Nodes::start(Mode::Standalone, 3);
    nodes.stop(1).unwrap();
    nodes.stop(2).unwrap();
    let options = nodes.options.clone().port(nodes.address(2).port());
    let moved = options.start(&nodes.data_dir(1)).unwrap();
    wait_for("the readiness of the member", || {
        let status = text(moved.connect().unwrap().execute("RING STATUS"));
        serde_json::from_str::<serde_json::Value>(&status).unwrap()["condition"] == "ready"
    });
}

/// Models a staging cluster that is created from snapshots of the production volumes, with `--join` set to its own nodes.
#[test]
fn copies_of_all_nodes_do_not_affect_the_original_cluster() {
    in_standalone_or_both(|mode| {
        let mut nodes = Nodes::start(mode, 3);
        let load = Load::start(&nodes);
        let paths = [0, 1, 2].map(|node| snapshot(&nodes, node, &format!("copy-{node}")));
        let ports = [(); 3].map(|()| cluster_port().unwrap());
        let join = ports.map(|port| format!("127.0.0.1:{port}")).join(",");
        let options = nodes.options.clone().arguments(["--join", &join]);
        let copies = [0, 1, 2].map(|node| options.clone().port(ports[node]).start(&paths[node]));
        // Copies that find each other before an original member detects them form a separate cluster.
        for copy in copies.iter().flatten() {
            wait_for("a copy to exit or to accept a write", || {
                let set = |mut client: Client| client.call(&["SET", "staging", "1"]);
                let reply = copy.connect().and_then(set);
                reply.ok() == Some(Reply::ok()) || copy.output().contains("copy of node")
            });
        }
        // Restart a member, so that it must rely on its persisted state alone.
        nodes.kill(0).unwrap();
        nodes.restart(0);
        nodes.await_health();
        assert_undisturbed(&nodes);
        assert_eq!(nodes.retry(0, "GET staging"), Reply::Nil);
        load.verify(&nodes, 0);
    });
}
