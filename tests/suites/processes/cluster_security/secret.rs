//! A cluster bus that is protected by a shared secret.

use std::io::Write;
use std::path::Path;

use super::fixture::Fixture;
use super::mock_peer::{self, NO_SECRET, WRONG_PROOF, connect, handshake};
use crate::support::read_until_closed;
use crate::support::{ClientExt, TextExt, is_error, render};

pub const SECRET: &str = "5eb63bbbe01eeed093cb22bb8f5acdc3";
const WRONG_SECRET: &str = "2aae6c35c94fcfb415dbe95f408b9ce9";

/// Writes a secret to a file, and returns the command-line arguments for it.
pub fn secret_args(directory: &Path, secret: &str) -> Vec<String> {
    let file = directory.join(format!("secret-{}", &secret[..4]));
    std::fs::write(&file, secret).unwrap();
    vec!["--secret-file".into(), file.display().to_string()]
}

pub fn secret_cluster() -> Fixture {
    Fixture::start(|directory| secret_args(directory, SECRET))
}

#[test]
fn a_peer_with_a_missing_or_wrong_secret_is_rejected() {
    let fixture = secret_cluster();
    let status = handshake(&mut connect(fixture.bus_address(0)), None).unwrap();
    assert_eq!(status, NO_SECRET);
    fixture.await_rejection(0, &["missing cluster secret", "--secret-file"]);
    let status = handshake(&mut connect(fixture.bus_address(1)), Some(WRONG_SECRET)).unwrap();
    assert_eq!(status, WRONG_PROOF);
    fixture.await_rejection(1, &["secrets do not match", "--secret-file"]);
    let mut stream = connect(fixture.bus_address(2));
    stream.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    assert_eq!(read_until_closed(&mut stream), b"");
    fixture.await_rejection(2, &["invalid cluster bus handshake"]);
    fixture.assert_healthy();
}

#[test]
fn a_node_without_the_secret_fails_to_join_and_reports_why() {
    let fixture = secret_cluster();
    let output = fixture.join_error("without", &[]);
    output.assert_contains(&["missing cluster secret", "--secret-file"]);
    let output = fixture.join_error("other", &secret_args(&fixture.file(""), WRONG_SECRET));
    output.assert_contains(&["secrets do not match", "--secret-file"]);
    output.assert_lacks(&[WRONG_SECRET, SECRET]);
    fixture.assert_healthy();
}

#[test]
fn the_secret_never_appears_in_logs_or_replies() {
    let fixture = Fixture::start(|directory| {
        let mut args = secret_args(directory, SECRET);
        args.extend(["--log-level".into(), "trace".into()]);
        args
    });
    handshake(&mut connect(fixture.bus_address(0)), Some(WRONG_SECRET)).unwrap();
    fixture.await_log(0, &["rejected", "secrets do not match"]);
    let mut all_output = fixture.join_error("without", &[]);
    for node in 0..3 {
        let mut client = fixture.cluster.connect(node).unwrap();
        for line in [
            "INFO everything",
            "CONFIG GET *",
            "RING STATUS",
            "CLUSTER NODES",
        ] {
            let reply = client.execute(line);
            assert!(!is_error(&reply), "{line}: {reply:?}");
            all_output += &render(reply);
        }
        for command in [&["status"][..], &["nodes"], &["status", "--json"]] {
            let output = fixture.cluster.run_cli(node, command).unwrap();
            all_output += &String::from_utf8_lossy(&output.stdout);
        }
        all_output += &fixture.cluster.output(node);
    }
    all_output.assert_contains(&["bus_refused:", "maxmemory", "DEBUG"]);
    let bytes = |secret: &str| format!("{:?}", secret.as_bytes());
    for secret in [SECRET, WRONG_SECRET] {
        assert!(!all_output.contains(secret));
        assert!(!all_output.contains(bytes(secret).trim_matches(['[', ']'])));
    }
    fixture.assert_healthy();
}

#[test]
fn a_peer_with_the_secret_is_accepted() {
    // Control case: shows that the other tests' peers are rejected because of their secrets.
    let mut fixture = secret_cluster();
    let status = handshake(&mut connect(fixture.bus_address(0)), Some(SECRET)).unwrap();
    assert_eq!(status, 0);
    let hello = mock_peer::hello(mock_peer::VERSION, true);
    assert_eq!(hello.len(), 53);
    fixture.add_node();
    fixture.assert_healthy();
}
