//! The tools write to a directory that they cannot replace: a mount point, or a symbolic link.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use trilith_tests::server::binary;
use trilith_tests::{Reply, Server, ServerOptions};

use super::{TIMEOUT, unshare};
use crate::support::{CommandExt, TextExt, cli, start_error, to_str, tool};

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
    let to = volume(root, "backup");
    cli::backup(server.address(), &to).succeeds();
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
    tool(&["restore", "--from", to_str(&backup), "--into", restored]).succeeds();
    tool(&["checkpoint", "--data", restored, "--to", copy]).succeeds();
    tool(&["export", "--from", copy, "--to", export]).succeeds();
    tool(&["import", export, "--into", imported]).succeeds();
    assert!(volumes.iter().all(|path| path.is_symlink()));
    assert_restored(imported.as_ref());
    tool(&["import", export, "--into", imported]).fails_with(&["not an empty directory"]);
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
    command.args([&parent, &volume, &backup]).succeeds();
    assert_restored(&volume);
}

#[test]
fn an_interrupted_restore_does_not_start_and_can_be_repeated() {
    let root = tempfile::tempdir().unwrap();
    let (backup, data) = (backup(root.path()), volume(root.path(), "data"));
    for point in ["exchange:3", "commit:1", "exchange:1"] {
        let mut restore = cli::restore(&backup, &data);
        let output = restore.env("TRILITH_KILL_AT", point).run();
        assert!(output.stderr.starts_with(b"killed at"), "{output:?}");
        assert!(!data.join("META").exists());
        start_error(&ServerOptions::default(), &data).assert_contains(&["was interrupted"]);
    }
    cli::restore(&backup, &data).succeeds();
    assert_restored(&data);
}
