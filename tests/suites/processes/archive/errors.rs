//! The tools report the root cause of a failure.

use std::io;
use std::process::Command;

use trilith_redis::archive::aof::encode;
use trilith_tests::server::{ServerOptions, binary};

use crate::archive::files::write_aof;
use crate::support::{CommandExt, TextExt, to_str, tool};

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
        limited.args([to_str(&log), "--into", to_str(&node)]);
        let error = limited.fails_with(&["disk space"]);
        error.assert_lacks(&["UNKNOWN"]);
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
        for args in [["import", to_str(&log)], ["cluster", "status"]] {
            tool(&args)
                .args(["--at", &address])
                .env_remove("REDISCLI_AUTH")
                .env("TRILITH_PASSWORD", password)
                .fails_with(&[code, "set TRILITH_PASSWORD"]);
        }
    }
    Ok(())
}
