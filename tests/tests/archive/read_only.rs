//! A node's directory on a file system that cannot be written to.

use std::io;
use std::path::Path;
use std::process::{Command, Output};

use trilith::random::Random;
use trilith_tests::server::binary;
use trilith_tests::skip;

use crate::archive::files::{encoded, folder_of, served, succeeds, text};
use crate::archive::keys::{assert_same, random_pairs};

/// Runs the program where `directory` is read-only; `None`, which is said, where the system does not let a test have that.
fn trilith_over(directory: &Path, arguments: &[&str]) -> io::Result<Option<Output>> {
    let mount =
        r#"mount --bind "$1" "$1" && mount -o remount,bind,ro "$1" || exit 99; shift; exec "$@""#;
    let unshare = || {
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-root-user", "--mount"]);
        unshare
    };
    let works = unshare().arg("true").status();
    let output = unshare()
        .args(["sh", "-c", mount, "sh"])
        .arg(directory)
        .arg(binary()?)
        .args(arguments)
        .output();
    match output {
        Ok(output)
            if works.is_ok_and(|status| status.success()) && output.status.code() != Some(99) =>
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
fn a_directory_that_cannot_be_written_to_is_verified_and_exported() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(61);
    let pairs = random_pairs(&mut random, 3000);
    let (log, node) = (root.path().join("log"), root.path().join("node"));
    folder_of(&log, &encoded(&mut random, &pairs))?;
    succeeds(&["import", text(&log), "--into", text(&node)]);
    // What is in the log only has to be applied when the store is opened.
    let server = trilith_tests::server::ServerOptions::default().start(&node)?;
    server.connect()?.call(&["SET", "last", "written"])?;
    drop(server);

    let Some(output) = trilith_over(&node, &["verify", text(&node)])? else {
        return Ok(());
    };
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{said}");
    let rdb = root.path().join("dump.rdb");
    let export = ["export", "--from", text(&node), "--to", text(&rdb)];
    let output = trilith_over(&node, &export)?.expect("it could be mounted before");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{said}");

    let into = root.path().join("into");
    succeeds(&["import", text(&rdb), "--into", text(&into)]);
    let mut expected = pairs;
    expected.insert(b"last".to_vec(), (b"written".to_vec(), 0));
    assert_same(&served(&into)?, &expected);
    // And it is as it was.
    assert_same(&served(&node)?, &expected);
    Ok(())
}

#[test]
fn a_directory_that_cannot_be_written_to_is_copied_to_one_that_can() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let node = root.path().join("node");
    let pairs = random_pairs(&mut Random::new(62), 2000);
    let log = root.path().join("log");
    folder_of(&log, &encoded(&mut Random::new(63), &pairs))?;
    succeeds(&["import", text(&log), "--into", text(&node)]);
    let server = trilith_tests::server::ServerOptions::default().start(&node)?;
    server.connect()?.call(&["SET", "last", "written"])?;
    drop(server);
    let copy = |to: &Path| {
        let arguments = ["checkpoint", "--data", text(&node), "--to", text(to)];
        trilith_over(&node, &arguments)
    };
    let to = root.path().join("copy");
    let Some(output) = copy(&to)? else {
        return Ok(());
    };
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{said}");
    let mut expected = pairs;
    expected.insert(b"last".to_vec(), (b"written".to_vec(), 0));
    assert_same(&served(&to)?, &expected);

    let output = copy(&node.join("copy"))?.expect("it could be mounted before");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("Read-only file system"), "{said}");
    assert!(!said.contains("--data"), "{said}");
    Ok(())
}
