//! WALs of commit 6d02c39 with entries that newer versions would not write. They must replay to the same result.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use trilith_tests::{Reply, Server, ServerOptions, source};

use crate::released::fixtures::{assert_has_exact_data, unpack};
use crate::support::ClientExt;

fn version() -> PathBuf {
    source::root().join("tests/fixtures/6d02c39")
}

/// Starts a node with 4 GiB of address space, so that a replay with unbounded memory aborts.
fn start(data: &Path, memory: &str) -> io::Result<Server> {
    ServerOptions::default()
        .launcher(["prlimit", "--as=4294967296", "--core=0"])
        .arguments(["--memory", memory])
        .start_timeout(Duration::from_secs(120))
        .start(data)
}

#[test]
fn a_partially_applied_transaction_replays_to_the_same_state() -> io::Result<()> {
    // The result does not depend on the node's current memory budget.
    for memory in ["64mb", "512mb"] {
        let root = tempfile::tempdir()?;
        let data = unpack(&version(), "half-multi", root.path());
        let server = start(&data, memory)?;
        assert_has_exact_data(&mut server.connect()?, &version(), "half-multi")?;
    }
    Ok(())
}

#[test]
fn a_thousand_setbits_that_aborted_their_node_replay_in_bounded_memory() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let data = unpack(&version(), "setbits", root.path());
    for _ in 0..2 {
        let server = start(&data, "256mb")?;
        let mut client = server.connect()?;
        let replies = client.pipeline_lines("BITPOS b 0; GETBIT b 20000000; BITCOUNT b")?;
        assert_eq!(replies, [1000, 1, 1001].map(Reply::Integer));
        server.kill()?;
    }
    Ok(())
}
