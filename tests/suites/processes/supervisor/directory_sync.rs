//! Directory syncs, which a preloaded library reports or fails.

use std::fs;
use std::path::Path;
use std::process::Command;

use rustix::io::Errno;
use trilith_tests::{Reply, ServerOptions, skip};

use crate::support::{ClientExt, TextExt, cli, start_error, to_str};

const WARNING: &str = "cannot sync directories";

/// Prints the inode of each directory that is synced, and fails with `ERROR` unless that is 0.
const LIBRARY: &str = r#"
#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int file) {
    struct stat status;
    if (fstat(file, &status) == 0 && S_ISDIR(status.st_mode)) {
        dprintf(2, "[directory %llu]\n", (unsigned long long)status.st_ino);
        if (ERROR != 0) {
            errno = ERROR;
            return -1;
        }
    }
    return syscall(SYS_fsync, file);
}
"#;

/// Builds the library and returns its path, or skips the test.
fn build_library(root: &Path, error: Option<Errno>) -> Option<String> {
    let (source, library) = (root.join("fsync.c"), root.join("fsync.so"));
    fs::write(&source, LIBRARY).unwrap();
    let error = format!("-DERROR={}", error.map_or(0, Errno::raw_os_error));
    let arguments = ["-shared", "-fPIC", &error, to_str(&source), "-o"];
    let Ok(status) = Command::new("cc").args(arguments).arg(&library).status() else {
        skip("cc is not installed");
        return None;
    };
    assert!(status.success());
    Some(to_str(&library).to_owned())
}

fn with_preload(library: &str) -> ServerOptions {
    ServerOptions::default().env("LD_PRELOAD", library)
}

#[test]
fn acl_save_and_config_rewrite_sync_their_directory() {
    let root = tempfile::tempdir().unwrap();
    let Some(library) = build_library(root.path(), None) else {
        return;
    };
    let (config, users) = (root.path().join("config"), root.path().join("users"));
    fs::write(&config, "timeout = 1000\n").unwrap();
    fs::write(&users, "").unwrap();
    let files = ["--config", to_str(&config), "--aclfile", to_str(&users)];
    let options = with_preload(&library).arguments(files);
    let server = options.start(&root.path().join("data")).unwrap();
    let inode = rustix::fs::stat(root.path()).unwrap().st_ino;
    let line = format!("[directory {inode}]");
    let syncs = || server.output().matches(&line).count();
    let mut client = server.connect().unwrap();
    client.call(&["CONFIG", "SET", "timeout", "2000"]).unwrap();
    for command in [["ACL", "SAVE"], ["CONFIG", "REWRITE"]] {
        let before = syncs();
        assert_eq!(client.call(&command).unwrap(), Reply::ok());
        assert_eq!(syncs(), before + 1, "{command:?}");
    }
}

#[test]
fn an_unsupported_sync_causes_one_warning() {
    for error in [Errno::INVAL, Errno::NOTSUP] {
        let root = tempfile::tempdir().unwrap();
        let Some(library) = build_library(root.path(), Some(error)) else {
            return;
        };
        let server = with_preload(&library).start(&root.path().join("data"));
        let server = server.unwrap();
        server.connect().unwrap().assert_ok("SET key value");
        assert_eq!(server.output().matches(WARNING).count(), 1);

        let mut backup = cli::backup(server.address(), &root.path().join("backup"));
        let output = backup.env("LD_PRELOAD", &library).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{printed}");
        assert_eq!(printed.matches(WARNING).count(), 1, "{printed}");
    }
}

#[test]
fn an_io_error_in_a_sync_prevents_startup() {
    let root = tempfile::tempdir().unwrap();
    let Some(library) = build_library(root.path(), Some(Errno::IO)) else {
        return;
    };
    let error = start_error(&with_preload(&library), &root.path().join("data"));
    error.assert_contains(&["Input/output error"]);
}
