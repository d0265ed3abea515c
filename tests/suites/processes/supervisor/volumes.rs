//! The tools write to a directory that they cannot replace: a mount point, or a symbolic link.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use trilith_tests::server::binary;
use trilith_tests::{Reply, Server};

use super::{TIMEOUT, unshare};
use crate::archive::files::{run_err, run_ok, to_str};

/// Creates a link to a directory that contains only `lost+found`.
fn volume(root: &Path, name: &str) -> PathBuf {
    let (link, target) = (root.join(name), root.join(format!("{name}-volume")));
    fs::create_dir_all(target.join("lost+found")).unwrap();
    symlink(target, &link).unwrap();
    link
}

/// Backs up one key to a volume.
fn backup(root: &Path) -> PathBuf {
    let server = Server::start(&root.join("source")).unwrap();
    let mut client = server.connect().unwrap();
    client.call(&["SET", "key", "value"]).unwrap();
    let (to, address) = (volume(root, "backup"), server.address().to_string());
    run_ok(&["backup", "--at", &address, "--to", to_str(&to)]);
    to
}

fn assert_restored(data: &Path) {
    assert!(data.join("cluster.json").exists() && data.join("lost+found").exists());
    assert!(!data.join("trilith.unfinished").exists());
    let server = Server::start(data).unwrap();
    let reply = server.connect().unwrap().call(&["GET", "key"]);
    assert_eq!(reply.unwrap(), Reply::bulk("value"));
    assert!(server.terminate(TIMEOUT).unwrap().success());
}

#[test]
fn every_tool_writes_through_a_link_and_beside_lost_and_found() {
    let root = tempfile::tempdir().unwrap();
    let backup = backup(root.path());
    let volumes = ["restored", "copy", "export", "imported"].map(|name| volume(root.path(), name));
    let [restored, copy, export, imported] = volumes.each_ref().map(|path| to_str(path));
    run_ok(&["restore", "--from", to_str(&backup), "--into", restored]);
    run_ok(&["checkpoint", "--data", restored, "--to", copy]);
    run_ok(&["export", "--from", copy, "--to", export]);
    run_ok(&["import", export, "--into", imported]);
    assert!(volumes.iter().all(|path| path.is_symlink()));
    assert_restored(imported.as_ref());
    let error = run_err(&["import", export, "--into", imported]);
    assert!(error.contains("not an empty directory"), "{error}");
}

#[test]
fn a_restore_fills_a_mount_point_whose_parent_is_read_only() {
    let Some(mut command) = unshare(&["--mount"]) else {
        return;
    };
    let root = tempfile::tempdir().unwrap();
    let (backup, volume) = (backup(root.path()), volume(root.path(), "data"));
    let parent = root.path().join("parent");
    fs::create_dir_all(parent.join("data")).unwrap();
    let script = r#"mount --bind "$1" "$1" && mount -o remount,bind,ro "$1" && mount --bind "$2" "$1/data" &&
        exec "$0" restore --from "$3" --into "$1/data""#;
    command.args(["sh", "-c", script]).arg(binary().unwrap());
    let output = command.args([&parent, &volume, &backup]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_restored(&volume);
}

#[test]
fn an_interrupted_restore_does_not_start_and_can_be_repeated() {
    let root = tempfile::tempdir().unwrap();
    let (backup, data) = (backup(root.path()), volume(root.path(), "data"));
    let restore = [
        "restore",
        "--from",
        to_str(&backup),
        "--into",
        to_str(&data),
    ];
    for point in ["exchange:3", "commit:1", "exchange:1"] {
        let mut command = Command::new(binary().unwrap());
        command.args(restore).env("TRILITH_KILL_AT", point);
        let output = command.output().unwrap();
        assert!(output.stderr.starts_with(b"killed at"), "{output:?}");
        assert!(!data.join("META").exists());
        let error = Server::start(&data).err().unwrap();
        assert!(error.to_string().contains("was interrupted"), "{error}");
    }
    run_ok(&restore);
    assert_restored(&data);
}
