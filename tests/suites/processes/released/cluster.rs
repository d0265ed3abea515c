//! Data directories of a cluster's nodes, written by released versions.

use std::io;
use std::path::Path;
use std::thread;
use std::time::Duration;

use trilith_tests::cluster::poll_for;
use trilith_tests::ports::cluster_port;
use trilith_tests::{Server, ServerOptions};

use crate::released::fixtures::{
    assert_has_data, assert_has_user, await_readable, unpack, versions,
};
use crate::released::replies::has_types;
use crate::released::upgrade::{accepts_new_types, await_newest_semantics, rejects_new_types};

/// Starts a node on a new port, with the address of one peer.
fn start_node(directory: &Path, ports: [u16; 3], node: usize, peer: usize) -> io::Result<Server> {
    let peer = format!("127.0.0.1:{}", ports[peer]);
    let options = ServerOptions::default().port(ports[node]);
    let data = directory.join(format!("node-{}", node + 1));
    options.arguments(["--join", &peer]).start(&data)
}

/// Starts all nodes concurrently.
fn start(directory: &Path) -> io::Result<Vec<Server>> {
    let ports = [cluster_port()?, cluster_port()?, cluster_port()?];
    let start = |node| start_node(directory, ports, node, (node + 1) % ports.len());
    thread::scope(|scope| {
        let threads = [0, 1, 2].map(|node| scope.spawn(move || start(node)));
        let nodes = threads.map(|thread| thread.join().unwrap());
        nodes.into_iter().collect()
    })
}

#[test]
fn a_cluster_has_every_key_at_every_node() -> io::Result<()> {
    for version in versions() {
        let root = tempfile::tempdir()?;
        let directory = unpack(&version, "cluster", root.path());
        for node in &start(&directory)? {
            let mut client = node.connect()?;
            await_readable(&mut client, &version, "cluster")?;
            assert_has_data(&mut client, &version, "cluster")?;
            await_newest_semantics(&mut client)?;
            if has_types(&version) {
                assert_has_user(&mut client)?;
            }
        }
    }
    Ok(())
}

#[test]
fn new_types_are_enabled_once_all_members_are_upgraded_and_stay_enabled() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let oldest = &versions()[0];
    let directory = unpack(oldest, "cluster", root.path());
    let ports = [cluster_port()?, cluster_port()?, cluster_port()?];
    let start = |node, peer| start_node(&directory, ports, node, peer);
    let await_types = |node: &Server| {
        let mut client = node.connect()?;
        poll_for("the new types", Duration::from_secs(60), || {
            accepts_new_types(&mut client).then_some(())
        })
    };
    let (first, _second) = (start(0, 1)?, start(1, 0)?);
    await_readable(&mut first.connect()?, oldest, "cluster")?;
    // The leader of the meta range checks once a second whether the upgrade is complete.
    thread::sleep(Duration::from_secs(2));
    assert!(rejects_new_types(&mut first.connect()?));

    let last = start(2, 0)?;
    await_types(&first)?;
    last.kill()?;
    first.kill()?;
    await_types(&start(0, 1)?)
}
