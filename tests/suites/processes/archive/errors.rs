//! The tools report the root cause of a failure.

use std::io;
use std::process::Command;

use trilith_redis::archive::aof::encode;
use trilith_tests::server::{ServerOptions, binary};

use crate::archive::files::{to_str, write_aof};

/// Runs a command, asserts that it exits with code 1, and returns its stderr.
fn expect_failure(command: &mut Command) -> io::Result<String> {
    let output = command.output()?;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    Ok(stderr)
}

#[test]
#[cfg(unix)]
fn a_full_disk_is_reported_as_such() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (log, node) = (root.path().join("log"), root.path().join("node"));
    let (mut bytes, value) = (Vec::new(), "v".repeat(1000));
    for key in 0..4000 {
        encode::command(&mut bytes, &["SET", &key.to_string(), &value]);
    }
    write_aof(&log, &bytes)?;
    for tool in [&["import"][..], &["restore", "--from"]] {
        // A file size limit simulates a full disk.
        let mut limited = Command::new("sh");
        limited.args(["-c", "trap '' XFSZ; ulimit -f 64; exec \"$@\"", "sh"]);
        limited.arg(binary()?).args(tool);
        let stderr = expect_failure(limited.args([to_str(&log), "--into", to_str(&node)]))?;
        assert!(
            stderr.contains("disk space") && !stderr.contains("UNKNOWN"),
            "{stderr}"
        );
        assert!(!node.exists());
    }
    Ok(())
}

#[test]
fn a_wrong_missing_or_empty_password_gets_advice_on_passwords() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let log = root.path().join("log");
    write_aof(&log, &[])?;
    let server = ServerOptions::default().start(&root.path().join("node"))?;
    let mut client = server.connect()?;
    client.call(&["CONFIG", "SET", "requirepass", "secret"])?;
    let address = server.address().to_string();
    for (password, code) in [("wrong", "WRONGPASS"), ("", "NOAUTH")] {
        for tool in [["import", to_str(&log)], ["cluster", "status"]] {
            let mut command = Command::new(binary()?);
            command.args(tool).args(["--at", &address]);
            command.env_remove("REDISCLI_AUTH");
            let stderr = expect_failure(command.env("TRILITH_PASSWORD", password))?;
            assert!(
                stderr.contains(code) && stderr.contains("set TRILITH_PASSWORD"),
                "{stderr}"
            );
        }
    }
    Ok(())
}
