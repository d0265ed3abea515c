//! Resetting a lost password through access to a node's data directory.

use std::io::Write;
use std::path::Path;
use std::process::{Output, Stdio};

use trilith_tests::Reply;

use super::fixture::{Fixture, PASSWORD, TIMEOUT, accepts_password, log_in};
use crate::support::{TextExt, to_str, tool, wait_until};

/// Runs `trilith cluster password` with `line` on its standard input.
fn reset_password(data: &Path, arguments: &[&str], line: &str) -> Output {
    let mut child = tool(&["cluster", "password", "--data", to_str(data)])
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A command that does not read its input may already have exited.
    let _written = child.stdin.take().unwrap().write_all(line.as_bytes());
    child.wait_with_output().unwrap()
}

#[test]
fn a_reset_through_one_data_directory_applies_to_all_nodes() {
    let fixture = Fixture::with_password(3);
    let output = reset_password(&fixture.data_dir(1), &[], "");
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{stdout}");
    let first = stdout.lines().next().unwrap();
    let (_, password) = first.rsplit_once(": ").unwrap();
    for node in 0..3 {
        fixture.await_password(node, password);
        assert!(!accepts_password(fixture.cluster.address(node), PASSWORD));
    }
    let file = fixture.data_dir(1).join("password.reset");
    wait_until("the removal of the reset file", TIMEOUT, || !file.exists());
    let log = fixture.cluster.output(1);
    log.assert_contains(&["was reset on all nodes"]);
    log.assert_lacks(&[password]);
}

#[test]
fn a_password_can_be_reset_without_a_quorum() {
    let mut fixture = Fixture::with_password(3);
    fixture.cluster.kill_all().unwrap();
    // An operator may reset the password before starting the node.
    let output = reset_password(&fixture.data_dir(2), &["--stdin"], "porpoise\n");
    assert!(output.status.success(), "{output:?}");
    fixture.cluster.restart(2).unwrap();
    fixture.await_password(2, "porpoise");
    let mut client = log_in(fixture.cluster.address(2), "porpoise");
    let status = client.call(&["RING", "STATUS"]).unwrap();
    assert!(matches!(status, Reply::Bulk(_)), "{status:?}");
    // The new password survives a crash before the other nodes return, and they then adopt it.
    fixture.cluster.kill(2).unwrap();
    fixture.cluster.restart_all().unwrap();
    for node in 0..3 {
        fixture.await_password(node, "porpoise");
        assert!(!accepts_password(fixture.cluster.address(node), PASSWORD));
    }
}

#[test]
fn a_reset_fails_without_a_data_directory() {
    let directory = tempfile::tempdir().unwrap();
    let output = reset_password(directory.path(), &[], "");
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1));
    stderr.assert_contains(&["not a Trilith data directory", "--data"]);
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    let output = reset_password(directory.path(), &["--stdin"], "\n");
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}
