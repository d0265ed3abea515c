//! Users and settings in backups: they go into new clusters, and neither lock anybody out nor let anybody in.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;

use trilith_tests::server::binary;
use trilith_tests::{Client, Cluster, Reply};

use super::{back_up, cluster_of, manifest};
use crate::archive::files::{succeeds, text};

const PASSWORD: &str = "the password of before";

fn call(cluster: &Cluster, command: &[&str]) -> io::Result<Reply> {
    cluster.connect(0)?.call(command)
}

/// Runs the program with the cluster's password, which must succeed; what it printed.
fn with_password(arguments: &[&str]) -> io::Result<String> {
    let output = Command::new(binary()?)
        .args(arguments)
        .env("TRILITH_PASSWORD", PASSWORD)
        .output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {error}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Whether a user and a password are let in.
fn is_let_in(cluster: &Cluster, user: &str, password: &str) -> io::Result<bool> {
    let mut client: Client = cluster.connect(0)?;
    Ok(client.call(&["AUTH", user, password])? == Reply::ok())
}

/// A backup of a cluster with a user and settings of its own.
fn made(root: &Path) -> io::Result<std::path::PathBuf> {
    let source = cluster_of(3, root, "source")?;
    let user = [
        "ACL", "SETUSER", "app", "on", ">secret", "~app:*", "+get", "+set",
    ];
    assert_eq!(call(&source, &user)?, Reply::ok());
    for node in source.running() {
        let set = ["CONFIG", "SET", "slowlog-max-len", "256"];
        assert_eq!(source.connect(node)?.call(&set)?, Reply::ok());
    }
    // This is one node's alone.
    call(&source, &["CONFIG", "SET", "timeout", "99"])?;
    let set = source.trilith(0, &["set", "--w", "3", "--r", "1"])?;
    assert!(set.status.success(), "{set:?}");
    assert_eq!(call(&source, &["SET", "app:1", "v"])?, Reply::ok());
    let to = root.join("backup");
    assert_eq!(back_up(&source, &to, &[])?["users"], 2);
    Ok(to)
}

#[test]
fn a_new_cluster_gets_the_users_and_settings_of_the_backup() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let backup = made(root.path())?;
    let written = manifest(&backup)?;
    assert_eq!(written["format"], 2);
    assert_eq!(
        written["config"],
        // The tests' nodes write no snapshots by themselves.
        serde_json::json!({"save": "", "slowlog-max-len": "256"})
    );
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        let mode = fs::metadata(backup.join("users.acl"))?.permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
    let users = fs::read_to_string(backup.join("users.acl"))?;
    let hash = users
        .split('#')
        .nth(1)
        .and_then(|rest| rest.split(' ').next());
    let hash = hash.expect("a password's hash");
    let shown = succeeds(&["check-archive", text(&backup)]);
    assert!(
        shown.contains("User app: on") && !shown.contains(hash),
        "{shown}"
    );
    assert!(shown.contains("N=3, W=3, R=1."), "{shown}");
    let shown = succeeds(&["check-archive", text(&backup), "--json"]);
    assert!(shown.contains("app") && !shown.contains(hash), "{shown}");

    let into = cluster_of(1, root.path(), "into")?;
    let port = into.address(0).port().to_string();
    let said = succeeds(&["import", text(&backup), "--port", &port]);
    for words in ["app", "N=3, W=3, R=1", "slowlog-max-len \"256\""] {
        assert!(said.contains(words), "{words}: {said}");
    }
    assert!(is_let_in(&into, "app", "secret")? && !is_let_in(&into, "app", "other")?);
    assert_eq!(into.status(0)?["quorum"]["w"], 3);

    // And none where they are not wanted, or where there is something already.
    let bare = cluster_of(1, root.path(), "bare")?;
    let port = bare.address(0).port().to_string();
    let import = ["import", text(&backup), "--port", &port];
    succeeds(&[&import[..], &["--users", "no", "--settings", "no"]].concat());
    assert!(!is_let_in(&bare, "app", "secret")?);
    assert_eq!(bare.status(0)?["quorum"]["w"], 2);
    let said = succeeds(&import);
    assert!(said.contains("--users yes"), "{said}");
    assert!(!is_let_in(&bare, "app", "secret")?);
    succeeds(&[&import[..], &["--users", "yes"]].concat());
    assert!(is_let_in(&bare, "app", "secret")?);
    Ok(())
}

#[test]
fn a_password_comes_back_only_with_a_client_that_knows_it() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = cluster_of(1, root.path(), "source")?;
    call(&source, &["SET", "k", "v"])?;
    let set = ["CONFIG", "SET", "requirepass", PASSWORD];
    assert_eq!(call(&source, &set)?, Reply::ok());
    let to = root.path().join("backup");
    let port = source.address(0).port().to_string();
    with_password(&["backup", "--port", &port, "--to", text(&to)])?;

    let into = cluster_of(1, root.path(), "into")?;
    let port = into.address(0).port().to_string();
    let said = succeeds(&["import", text(&to), "--port", &port]);
    assert!(said.contains("NO PASSWORD"), "{said}");
    assert_eq!(call(&into, &["GET", "k"])?, Reply::bulk("v"));

    let closed = cluster_of(1, root.path(), "closed")?;
    let port = closed.address(0).port().to_string();
    with_password(&["import", text(&to), "--port", &port])?;
    assert!(matches!(call(&closed, &["GET", "k"])?, Reply::Error(_)));
    assert!(is_let_in(&closed, "default", PASSWORD)?);

    // A directory gets them as they were: access to its files is a way in.
    let alone = root.path().join("alone");
    let said = succeeds(&["restore", "--from", text(&to), "--into", text(&alone)]);
    assert!(
        said.contains("users and their passwords: default"),
        "{said}"
    );
    let server = trilith_tests::ServerOptions::default().start(&alone);
    // It does not answer PING before a password.
    let refused = server.map(|server| server.connect()?.call(&["GET", "k"]));
    assert!(!matches!(refused, Ok(Ok(Reply::Bulk(_)))));
    Ok(())
}
