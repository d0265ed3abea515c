//! Security settings at startup: a setting that cannot be applied never leaves the node unprotected.

use std::fs;
use std::path::Path;

use trilith_tests::ServerOptions;

use crate::connections::fixture::start;
use crate::support::{ClientExt, TextExt, start_error};

const NOAUTH: &str = "NOAUTH Authentication required.";

/// Returns the error of a node that must fail to start with these arguments.
fn startup_error(directory: &Path, arguments: &[&str]) -> String {
    let options = ServerOptions::default().arguments(["--memory", "64mb"]);
    let options = options.arguments(arguments.iter().copied());
    start_error(&options, &directory.join("store"))
}

#[test]
fn an_invalid_acl_file_prevents_the_start_and_is_named_with_its_line() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("users.acl");
    let aclfile = ["--aclfile", path.to_str().unwrap()];
    fs::write(&path, "user default on >pw ~* +@all\nuser app +@raed\n").unwrap();
    let error = startup_error(directory.path(), &aclfile);
    error.assert_contains(&["users.acl:2: ", "+@raed"]);

    fs::write(&path, "user default on >pw ~* +@all\nuser app +hexpire\n").unwrap();
    let server = start(directory.path(), &aclfile);
    let mut client = server.connect().unwrap();
    client.assert_reply("PING", NOAUTH);
    client.assert_ok("AUTH pw");
    client.assert_reply("ACL USERS", "[app default]");
    // If the file has no line for the default user, that user keeps its password.
    fs::write(&path, "user other\n").unwrap();
    client.assert_ok("ACL LOAD");
    client.assert_reply("ACL USERS", "[default other]");
    server.connect().unwrap().assert_reply("PING", NOAUTH);
}

#[test]
fn a_missing_acl_file_needs_stored_users_or_a_password() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("users.acl");
    let aclfile = ["--aclfile", path.to_str().unwrap()];
    let assert_start_fails = || {
        let error = startup_error(directory.path(), &aclfile);
        error.assert_contains(&["users.acl does not exist"]);
    };
    assert_start_fails();
    assert!(!directory.path().join("store").exists());
    drop(start(directory.path(), &[]));
    assert_start_fails();
    // The first start stores the password, and an empty one does not remove it.
    for extra_args in [&["--requirepass", "pw"][..], &[], &["--requirepass", ""]] {
        let server = start(directory.path(), &[&aclfile[..], extra_args].concat());
        let mut client = server.connect().unwrap();
        client.assert_reply("PING", NOAUTH);
        client.assert_ok("AUTH pw");
    }
}

#[test]
fn an_empty_password_does_not_override_the_config_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("redis.conf");
    fs::write(&path, "requirepass pw\n").unwrap();
    let arguments = ["--config", path.to_str().unwrap(), "--requirepass", ""];
    let error = startup_error(directory.path(), &arguments);
    error.assert_contains(&["would override the password"]);
}

#[test]
fn the_redaction_placeholder_is_rejected_as_a_password() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path(), &[]);
    let mut client = server.connect().unwrap();
    let reply = client.query("CONFIG SET requirepass (hidden)");
    reply.assert_contains(&["placeholder shown by CONFIG GET"]);
}
