//! Directories of the nodes of a cluster.

use std::io;
use std::path::Path;
use std::thread;
use std::time::Duration;

use trilith_tests::cluster::await_some;
use trilith_tests::ports::cluster_port;
use trilith_tests::{Server, ServerOptions};

use crate::released::answers::has_types;
use crate::released::held::{assert_has, assert_has_user, await_answers, unpack, versions};
use crate::released::upgrade::{await_newest_semantics, refuses_types, takes_types};

/// Starts all nodes at once, at other addresses than they had: each is told where one of the others is.
fn start(directory: &Path) -> io::Result<Vec<Server>> {
    let ports = [cluster_port()?, cluster_port()?, cluster_port()?];
    let start = |number: usize| {
        let other = format!("127.0.0.1:{}", ports[(number + 1) % ports.len()]);
        let options = ServerOptions::default().port(ports[number]);
        let data = directory.join(format!("node-{}", number + 1));
        options.arguments(["--join", &other]).start(&data)
    };
    thread::scope(|scope| {
        let threads = [0, 1, 2].map(|number| scope.spawn(move || start(number)));
        threads
            .map(|thread| thread.join().unwrap())
            .into_iter()
            .collect()
    })
}

#[test]
fn a_cluster_has_every_key_at_every_node() -> io::Result<()> {
    for version in versions() {
        let root = tempfile::tempdir()?;
        let directory = unpack(&version, "cluster", root.path());
        for node in &start(&directory)? {
            let mut client = node.connect()?;
            await_answers(&mut client, &version, "cluster")?;
            assert_has(&mut client, &version, "cluster")?;
            await_newest_semantics(&mut client)?;
            if has_types(&version) {
                assert_has_user(&mut client)?;
            }
        }
    }
    Ok(())
}

#[test]
fn new_types_wait_for_the_last_member_and_then_stay() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let oldest = &versions()[0];
    let directory = unpack(oldest, "cluster", root.path());
    let ports = [cluster_port()?, cluster_port()?, cluster_port()?];
    let start = |number: usize, other: usize| {
        let other = format!("127.0.0.1:{}", ports[other]);
        let options = ServerOptions::default()
            .port(ports[number])
            .arguments(["--join", &other]);
        options.start(&directory.join(format!("node-{}", number + 1)))
    };
    let await_types = |node: &Server| {
        let mut client = node.connect()?;
        await_some("the new types", Duration::from_secs(60), || {
            takes_types(&mut client).then_some(())
        })
    };
    let (first, _second) = (start(0, 1)?, start(1, 0)?);
    await_answers(&mut first.connect()?, oldest, "cluster")?;
    // The leader of the meta range looks once a second whether the upgrade is complete.
    thread::sleep(Duration::from_secs(2));
    assert!(refuses_types(&mut first.connect()?));

    let last = start(2, 0)?;
    await_types(&first)?;
    last.kill()?;
    first.kill()?;
    await_types(&start(0, 1)?)
}
