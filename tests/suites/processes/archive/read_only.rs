//! Data directories on a read-only file system.

use std::io;
use std::path::Path;
use std::process::{Command, Output};

use trilith_store::random::Random;
use trilith_tests::server::binary;
use trilith_tests::{Server, skip};

use crate::archive::files::{encode_aof, read_store, write_aof};
use crate::archive::keys::{assert_same, random_pairs};
use crate::support::{CommandExt, TextExt, cli, to_str};

/// Runs `trilith` with `directory` mounted read-only. Reports a skip and returns `None` if the system does not permit the
/// mount.
fn run_read_only(directory: &Path, args: &[&str]) -> io::Result<Option<Output>> {
    let mount =
        r#"mount --bind "$1" "$1" && mount -o remount,bind,ro "$1" || exit 99; shift; exec "$@""#;
    let unshare = || {
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-root-user", "--mount"]);
        unshare
    };
    let probe = unshare().arg("true").status();
    let output = unshare()
        .args(["sh", "-c", mount, "sh"])
        .arg(directory)
        .arg(binary()?)
        .args(args)
        .output();
    match output {
        Ok(output)
            if probe.is_ok_and(|status| status.success()) && output.status.code() != Some(99) =>
        {
            Ok(Some(output))
        }
        _ => {
            skip("nothing can be mounted here");
            Ok(None)
        }
    }
}

#[test]
fn a_read_only_directory_is_verified_and_exported() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(61);
    let pairs = random_pairs(&mut random, 3000);
    let (log, node) = (root.path().join("log"), root.path().join("node"));
    write_aof(&log, &encode_aof(&mut random, &pairs))?;
    cli::import(&log, &node).succeeds();
    // Leave a write that is only in the WAL, so that opening the store must replay it.
    let server = Server::start(&node)?;
    server.connect()?.call(&["SET", "last", "written"])?;
    drop(server);

    let Some(output) = run_read_only(&node, &["verify", to_str(&node)])? else {
        return Ok(());
    };
    assert!(output.status.success(), "{output:?}");
    let rdb = root.path().join("dump.rdb");
    let export = ["export", "--from", to_str(&node), "--to", to_str(&rdb)];
    let output = run_read_only(&node, &export)?.expect("the first mount succeeded");
    assert!(output.status.success(), "{output:?}");

    let into = root.path().join("into");
    cli::import(&rdb, &into).succeeds();
    let mut expected = pairs;
    expected.insert(b"last".to_vec(), (b"written".to_vec(), 0));
    assert_same(&read_store(&into)?, &expected);
    // The source directory is unchanged.
    assert_same(&read_store(&node)?, &expected);
    Ok(())
}

#[test]
fn a_read_only_directory_is_checkpointed_to_a_writable_one() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let node = root.path().join("node");
    let pairs = random_pairs(&mut Random::new(62), 2000);
    let log = root.path().join("log");
    write_aof(&log, &encode_aof(&mut Random::new(63), &pairs))?;
    cli::import(&log, &node).succeeds();
    let server = Server::start(&node)?;
    server.connect()?.call(&["SET", "last", "written"])?;
    drop(server);
    let copy = |to: &Path| {
        let args = ["checkpoint", "--data", to_str(&node), "--to", to_str(to)];
        run_read_only(&node, &args)
    };
    let to = root.path().join("copy");
    let Some(output) = copy(&to)? else {
        return Ok(());
    };
    assert!(output.status.success(), "{output:?}");
    let mut expected = pairs;
    expected.insert(b"last".to_vec(), (b"written".to_vec(), 0));
    assert_same(&read_store(&to)?, &expected);

    let output = copy(&node.join("copy"))?.expect("the first mount succeeded");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    stderr.assert_contains(&["Read-only file system"]);
    stderr.assert_lacks(&["--data"]);
    Ok(())
}
