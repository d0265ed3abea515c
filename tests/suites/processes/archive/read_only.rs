//! Data directories on a read-only file system.

use std::io;
use std::path::Path;
use std::process::{Command, Output};

use trilith_store::random::Random;
use trilith_tests::server::binary;
use trilith_tests::skip;

use crate::archive::files::{encode_aof, read_store, run_ok, to_str, write_aof};
use crate::archive::keys::{assert_same, random_pairs};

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
    run_ok(&["import", to_str(&log), "--into", to_str(&node)]);
    // Leave a write that is only in the WAL, so that opening the store must replay it.
    let server = trilith_tests::server::ServerOptions::default().start(&node)?;
    server.connect()?.call(&["SET", "last", "written"])?;
    drop(server);

    let Some(output) = run_read_only(&node, &["verify", to_str(&node)])? else {
        return Ok(());
    };
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{stderr}");
    let rdb = root.path().join("dump.rdb");
    let export = ["export", "--from", to_str(&node), "--to", to_str(&rdb)];
    let output = run_read_only(&node, &export)?.expect("the first mount succeeded");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{stderr}");

    let into = root.path().join("into");
    run_ok(&["import", to_str(&rdb), "--into", to_str(&into)]);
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
    run_ok(&["import", to_str(&log), "--into", to_str(&node)]);
    let server = trilith_tests::server::ServerOptions::default().start(&node)?;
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
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{stderr}");
    let mut expected = pairs;
    expected.insert(b"last".to_vec(), (b"written".to_vec(), 0));
    assert_same(&read_store(&to)?, &expected);

    let output = copy(&node.join("copy"))?.expect("the first mount succeeded");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains("Read-only file system"), "{stderr}");
    assert!(!stderr.contains("--data"), "{stderr}");
    Ok(())
}
