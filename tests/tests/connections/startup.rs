//! Security settings at the start of a node: one that cannot be applied never leaves the node open.

use std::fs;
use std::path::Path;

use trilith_tests::ServerOptions;

use crate::connections::trial::{converse, say, start};

const NOAUTH: &str = "NOAUTH Authentication required.";

/// What a node prints when it does not start with these arguments.
fn refusal(directory: &Path, arguments: &[&str]) -> String {
    let options = ServerOptions::default().arguments(["--memory", "64mb"]);
    let options = options.arguments(arguments.iter().copied());
    match options.start(&directory.join("store")) {
        Ok(_) => panic!("it started with {arguments:?}"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn an_invalid_acl_file_prevents_the_start_and_is_named_with_its_line() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("users.acl");
    let aclfile = ["--aclfile", path.to_str().unwrap()];
    fs::write(&path, "user default on >pw ~* +@all\nuser app +@raed\n").unwrap();
    let said = refusal(directory.path(), &aclfile);
    assert!(
        said.contains("users.acl:2: ") && said.contains("+@raed"),
        "{said}"
    );

    fs::write(&path, "user default on >pw ~* +@all\nuser app +hexpire\n").unwrap();
    let server = start(directory.path(), &aclfile);
    let mut client = server.connect().unwrap();
    let lines = [
        ("PING", NOAUTH),
        ("AUTH pw", "OK"),
        ("ACL USERS", "[app default]"),
    ];
    converse(&mut client, &lines);
    // Without a line for it, the default user keeps its password.
    fs::write(&path, "user other\n").unwrap();
    converse(
        &mut client,
        &[("ACL LOAD", "OK"), ("ACL USERS", "[default other]")],
    );
    assert_eq!(say(&mut server.connect().unwrap(), "PING"), NOAUTH);
}

#[test]
fn a_missing_acl_file_needs_stored_users_or_a_password() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("users.acl");
    let aclfile = ["--aclfile", path.to_str().unwrap()];
    let assert_refused = || {
        let said = refusal(directory.path(), &aclfile);
        assert!(said.contains("users.acl does not exist"), "{said}");
    };
    assert_refused();
    assert!(!directory.path().join("store").exists());
    drop(start(directory.path(), &[]));
    assert_refused();
    // The first start stores the password, and an empty one does not remove it.
    for more in [&["--requirepass", "pw"][..], &[], &["--requirepass", ""]] {
        let server = start(directory.path(), &[&aclfile[..], more].concat());
        converse(
            &mut server.connect().unwrap(),
            &[("PING", NOAUTH), ("AUTH pw", "OK")],
        );
    }
}

#[test]
fn an_empty_password_does_not_override_that_in_the_file_of_settings() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("redis.conf");
    fs::write(&path, "requirepass pw\n").unwrap();
    let arguments = ["--config", path.to_str().unwrap(), "--requirepass", ""];
    let said = refusal(directory.path(), &arguments);
    assert!(said.contains("would override the password"), "{said}");
}

#[test]
fn the_placeholder_for_a_password_does_not_pass_for_one() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path(), &[]);
    let said = say(
        &mut server.connect().unwrap(),
        "CONFIG SET requirepass (hidden)",
    );
    assert!(said.contains("placeholder shown by CONFIG GET"), "{said}");
}
