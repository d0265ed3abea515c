//! The way back in for an operator who has lost the password, and has a node's files.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use trilith_tests::Reply;
use trilith_tests::cluster::await_some;
use trilith_tests::server::binary;

use super::trial::{PASSWORD, PATIENCE, Trial, enter, is_taken};

/// Runs `trilith cluster password`, and gives it a line to read.
fn replace(data: &Path, arguments: &[&str], line: &str) -> Output {
    let mut child = Command::new(binary().unwrap())
        .args(["cluster", "password", "--data"])
        .arg(data)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A command that does not read it may have ended by now.
    let _written = child.stdin.take().unwrap().write_all(line.as_bytes());
    child.wait_with_output().unwrap()
}

#[test]
fn a_lost_password_is_replaced_on_all_nodes_by_an_operator_with_the_files_of_one() {
    let trial = Trial::guarded(3);
    let output = replace(&trial.data(1), &[], "");
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{said}");
    let first = said.lines().next().unwrap();
    let (_, password) = first.rsplit_once(": ").unwrap();
    for node in 0..3 {
        trial.await_password(node, password);
        assert!(!is_taken(trial.cluster.address(node), PASSWORD));
    }
    let file = trial.data(1).join("password.reset");
    await_some("the end of the file", PATIENCE, || {
        (!file.exists()).then_some(())
    })
    .unwrap();
    let log = trial.cluster.output(1);
    assert!(log.contains("was reset on all nodes"), "{log}");
    assert!(!log.contains(password), "{log}");
}

#[test]
fn an_operator_that_has_lost_the_password_and_most_nodes_gets_in_where_one_is_left() {
    let mut trial = Trial::guarded(3);
    trial.cluster.kill_all().unwrap();
    // Before it is started, which is what an operator may do first.
    let output = replace(&trial.data(2), &["--stdin"], "porpoise\n");
    assert!(output.status.success(), "{output:?}");
    trial.cluster.restart(2).unwrap();
    trial.await_password(2, "porpoise");
    let mut client = enter(trial.cluster.address(2), "porpoise");
    let status = client.call(&["RING", "STATUS"]).unwrap();
    assert!(matches!(status, Reply::Bulk(_)), "{status:?}");
    // It outlives the node before the others are back, and they take it when they are.
    trial.cluster.kill(2).unwrap();
    trial.cluster.restart_all().unwrap();
    for node in 0..3 {
        trial.await_password(node, "porpoise");
        assert!(!is_taken(trial.cluster.address(node), PASSWORD));
    }
}

#[test]
fn where_no_node_has_its_data_no_password_is_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let output = replace(directory.path(), &[], "");
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(
        said.contains("not a Trilith data directory") && said.contains("--data"),
        "{said}"
    );
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    let output = replace(directory.path(), &["--stdin"], "\n");
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}
