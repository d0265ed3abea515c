//! Security settings at startup: a setting that cannot be applied never leaves the node unprotected.

use std::fs;
use std::path::Path;

use trilith_tests::ServerOptions;

use crate::connections::fixture::{assert_replies, query, start};

const NOAUTH: &str = "NOAUTH Authentication required.";

/// Returns the error of a node that must fail to start with these arguments.
fn startup_error(directory: &Path, arguments: &[&str]) -> String {
    let options = ServerOptions::default().arguments(["--memory", "64mb"]);
    let options = options.arguments(arguments.iter().copied());
    match options.start(&directory.join("store")) {
        Ok(_) => panic!("the node started with {arguments:?}"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn an_invalid_acl_file_prevents_the_start_and_is_named_with_its_line() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("users.acl");
    let aclfile = ["--aclfile", path.to_str().unwrap()];
    fs::write(&path, "user default on >pw ~* +@all\nuser app +@raed\n").unwrap();
    let error = startup_error(directory.path(), &aclfile);
    assert!(
        error.contains("users.acl:2: ") && error.contains("+@raed"),
        "{error}"
    );

    fs::write(&path, "user default on >pw ~* +@all\nuser app +hexpire\n").unwrap();
    let server = start(directory.path(), &aclfile);
    let mut client = server.connect().unwrap();
    let lines = [
        ("PING", NOAUTH),
        ("AUTH pw", "OK"),
        ("ACL USERS", "[app default]"),
    ];
    assert_replies(&mut client, &lines);
    // If the file has no line for the default user, that user keeps its password.
    fs::write(&path, "user other\n").unwrap();
    assert_replies(
        &mut client,
        &[("ACL LOAD", "OK"), ("ACL USERS", "[default other]")],
    );
    assert_eq!(query(&mut server.connect().unwrap(), "PING"), NOAUTH);
}

#[test]
fn a_missing_acl_file_needs_stored_users_or_a_password() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("users.acl");
    let aclfile = ["--aclfile", path.to_str().unwrap()];
    let assert_start_fails = || {
        let error = startup_error(directory.path(), &aclfile);
        assert!(error.contains("users.acl does not exist"), "{error}");
    };
    assert_start_fails();
    assert!(!directory.path().join("store").exists());
    drop(start(directory.path(), &[]));
    assert_start_fails();
    // The first start stores the password, and an empty one does not remove it.
    for extra_args in [&["--requirepass", "pw"][..], &[], &["--requirepass", ""]] {
        let server = start(directory.path(), &[&aclfile[..], extra_args].concat());
        assert_replies(
            &mut server.connect().unwrap(),
            &[("PING", NOAUTH), ("AUTH pw", "OK")],
        );
    }
}

#[test]
fn an_empty_password_does_not_override_the_config_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("redis.conf");
    fs::write(&path, "requirepass pw\n").unwrap();
    let arguments = ["--config", path.to_str().unwrap(), "--requirepass", ""];
    let error = startup_error(directory.path(), &arguments);
    assert!(error.contains("would override the password"), "{error}");
}

#[test]
fn the_redaction_placeholder_is_rejected_as_a_password() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path(), &[]);
    let reply = query(
        &mut server.connect().unwrap(),
        "CONFIG SET requirepass (hidden)",
    );
    assert!(reply.contains("placeholder shown by CONFIG GET"), "{reply}");
}
