//! Data directories of single nodes, archives and backups, written by released versions.

use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use trilith_tests::{Reply, Server, ServerOptions};

use crate::released::fixtures::{assert_has_exact_data, assert_has_user, unpack, versions};
use crate::released::replies::has_types;
use crate::support::{CommandExt, cli, to_str, tool};

/// Opens and verifies a directory twice, so that the second run reads files that the current version has written.
fn assert_opens(data: &Path, version: &Path, name: &str) -> io::Result<()> {
    for _ in 0..2 {
        let server = Server::start(data)?;
        assert_has_exact_data(&mut server.connect()?, version, name)?;
        assert!(server.terminate(Duration::from_secs(30))?.success());
    }
    tool(&["verify", to_str(data)]).succeeds();
    Ok(())
}

#[test]
fn a_node_that_was_stopped_has_every_key_user_and_setting() -> io::Result<()> {
    for version in versions() {
        let root = tempfile::tempdir()?;
        let data = unpack(&version, "node", root.path());
        assert_opens(&data, &version, "node")?;

        let settings = version.join("settings.toml");
        let options = ServerOptions::default().arguments(["--config", to_str(&settings)]);
        let server = options.start(&data)?;
        let mut client = server.connect()?;
        let length = client.call(&["CONFIG", "GET", "slowlog-max-len"])?;
        let expected = ["slowlog-max-len", "64"].map(Reply::bulk);
        assert_eq!(length, Reply::Array(expected.into()));
        assert_has_user(&mut client)?;
    }
    Ok(())
}

#[test]
fn a_node_that_was_killed_has_every_acknowledged_write() -> io::Result<()> {
    for version in versions() {
        let root = tempfile::tempdir()?;
        let data = unpack(&version, "killed", root.path());
        assert_opens(&data, &version, "killed")?;
        if has_types(&version) {
            assert_has_user(&mut Server::start(&data)?.connect()?)?;
        }
    }
    Ok(())
}

#[test]
fn a_standalone_node_replays_its_log() -> io::Result<()> {
    let mut versions = versions();
    versions.retain(|version| version.join("standalone.jsonl").exists());
    assert!(!versions.is_empty());
    for version in versions {
        let root = tempfile::tempdir()?;
        let data = unpack(&version, "standalone", root.path());
        assert_opens(&data, &version, "standalone")?;
    }
    Ok(())
}

#[test]
fn an_archive_and_a_backup_are_restored() -> io::Result<()> {
    for version in versions() {
        let root = tempfile::tempdir()?;
        for (name, contents) in [("node", "node"), ("backup", "cluster")] {
            let from = unpack(&version, name, root.path());
            // Give all files the same old modification time, as some unpacking tools do. Restore must rely on their
            // contents.
            let touch = ["-exec", "touch", "-t", "202001010000", "{}", "+"];
            Command::new("find").arg(&from).args(touch).succeeds();
            let into = root.path().join(format!("restored-{name}"));
            tool(&["check-archive", to_str(&from)]).succeeds();
            cli::restore(&from, &into).succeeds();
            assert_opens(&into, &version, contents)?;
            if name == "backup" && has_types(&version) {
                assert_has_user(&mut Server::start(&into)?.connect()?)?;
            }
        }
    }
    Ok(())
}
