//! The tools name the real cause of a failure.

use std::io;
use std::process::Command;

use trilith::archive::aof::encode;
use trilith_tests::server::{ServerOptions, binary};

use crate::archive::files::{folder_of, text};

/// Runs a command, which must fail; what it said.
fn failure_of(command: &mut Command) -> io::Result<String> {
    let output = command.output()?;
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{said}");
    Ok(said)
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
    folder_of(&log, &bytes)?;
    for tool in [&["import"][..], &["restore", "--from"]] {
        // A file that may not grow is as full as a disk.
        let mut limited = Command::new("sh");
        limited.args(["-c", "trap '' XFSZ; ulimit -f 64; exec \"$@\"", "sh"]);
        limited.arg(binary()?).args(tool);
        let said = failure_of(limited.args([text(&log), "--into", text(&node)]))?;
        assert!(
            said.contains("disk space") && !said.contains("UNKNOWN"),
            "{said}"
        );
        assert!(!node.exists());
    }
    Ok(())
}

#[test]
fn a_wrong_missing_or_empty_password_gets_advice_on_passwords() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let log = root.path().join("log");
    folder_of(&log, &[])?;
    let server = ServerOptions::default().start(&root.path().join("node"))?;
    let mut client = server.connect()?;
    client.call(&["CONFIG", "SET", "requirepass", "secret"])?;
    let at = server.address().to_string();
    for (password, code) in [("wrong", "WRONGPASS"), ("", "NOAUTH")] {
        for tool in [["import", text(&log)], ["cluster", "status"]] {
            let mut command = Command::new(binary()?);
            command.args(tool).args(["--at", &at]);
            command.env_remove("REDISCLI_AUTH");
            let said = failure_of(command.env("TRILITH_PASSWORD", password))?;
            assert!(
                said.contains(code) && said.contains("set TRILITH_PASSWORD"),
                "{said}"
            );
        }
    }
    Ok(())
}
