//! Users and settings in backups: new clusters get them, without locking out clients or granting unintended access.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;

use trilith_tests::server::binary;
use trilith_tests::{Client, Cluster, Reply};

use super::{back_up, manifest, start_cluster};
use crate::archive::files::{run_ok, to_str};

const PASSWORD: &str = "the password of before";

fn call(cluster: &Cluster, command: &[&str]) -> io::Result<Reply> {
    cluster.connect(0)?.call(command)
}

/// Runs `trilith` with the cluster's password, asserts that it succeeds, and returns its stdout.
fn run_with_password(args: &[&str]) -> io::Result<String> {
    let output = Command::new(binary()?)
        .args(args)
        .env("TRILITH_PASSWORD", PASSWORD)
        .output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{args:?}: {error}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn can_log_in(cluster: &Cluster, user: &str, password: &str) -> io::Result<bool> {
    let mut client: Client = cluster.connect(0)?;
    Ok(client.call(&["AUTH", user, password])? == Reply::ok())
}

/// Backs up a cluster that has a custom user and custom settings.
fn create_backup(root: &Path) -> io::Result<std::path::PathBuf> {
    let source = start_cluster(3, root, "source")?;
    let user = [
        "ACL", "SETUSER", "app", "on", ">secret", "~app:*", "+get", "+set",
    ];
    assert_eq!(call(&source, &user)?, Reply::ok());
    for node in source.running() {
        let set = ["CONFIG", "SET", "slowlog-max-len", "256"];
        assert_eq!(source.connect(node)?.call(&set)?, Reply::ok());
    }
    // Set on one node only.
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
    let backup = create_backup(root.path())?;
    let written = manifest(&backup)?;
    assert_eq!(written["format"], 2);
    assert_eq!(
        written["config"],
        // Automatic snapshots are disabled on the test nodes.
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
    let report = run_ok(&["check-archive", to_str(&backup)]);
    assert!(
        report.contains("User app: on") && !report.contains(hash),
        "{report}"
    );
    assert!(report.contains("N=3, W=3, R=1."), "{report}");
    let report = run_ok(&["check-archive", to_str(&backup), "--json"]);
    assert!(report.contains("app") && !report.contains(hash), "{report}");

    let target = start_cluster(1, root.path(), "into")?;
    let port = target.address(0).port().to_string();
    let output = run_ok(&["import", to_str(&backup), "--port", &port]);
    for expected in ["app", "N=3, W=3, R=1", "slowlog-max-len \"256\""] {
        assert!(output.contains(expected), "{expected}: {output}");
    }
    assert!(can_log_in(&target, "app", "secret")? && !can_log_in(&target, "app", "other")?);
    assert_eq!(target.status(0)?["quorum"]["w"], 3);

    // Users and settings are skipped on request, and by default if the target is not empty.
    let bare = start_cluster(1, root.path(), "bare")?;
    let port = bare.address(0).port().to_string();
    let import = ["import", to_str(&backup), "--port", &port];
    run_ok(&[&import[..], &["--users", "no", "--settings", "no"]].concat());
    assert!(!can_log_in(&bare, "app", "secret")?);
    assert_eq!(bare.status(0)?["quorum"]["w"], 2);
    let output = run_ok(&import);
    assert!(output.contains("--users yes"), "{output}");
    assert!(!can_log_in(&bare, "app", "secret")?);
    run_ok(&[&import[..], &["--users", "yes"]].concat());
    assert!(can_log_in(&bare, "app", "secret")?);
    Ok(())
}

#[test]
fn a_password_is_imported_only_if_the_client_has_it() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = start_cluster(1, root.path(), "source")?;
    call(&source, &["SET", "k", "v"])?;
    let set = ["CONFIG", "SET", "requirepass", PASSWORD];
    assert_eq!(call(&source, &set)?, Reply::ok());
    let to = root.path().join("backup");
    let port = source.address(0).port().to_string();
    run_with_password(&["backup", "--port", &port, "--to", to_str(&to)])?;

    let target = start_cluster(1, root.path(), "into")?;
    let port = target.address(0).port().to_string();
    let output = run_ok(&["import", to_str(&to), "--port", &port]);
    assert!(output.contains("NO PASSWORD"), "{output}");
    assert_eq!(call(&target, &["GET", "k"])?, Reply::bulk("v"));

    let protected = start_cluster(1, root.path(), "closed")?;
    let port = protected.address(0).port().to_string();
    run_with_password(&["import", to_str(&to), "--port", &port])?;
    assert!(matches!(call(&protected, &["GET", "k"])?, Reply::Error(_)));
    assert!(can_log_in(&protected, "default", PASSWORD)?);

    // A restore into a directory always keeps the passwords: with access to its files, nobody is locked out.
    let single_node = root.path().join("alone");
    let output = run_ok(&[
        "restore",
        "--from",
        to_str(&to),
        "--into",
        to_str(&single_node),
    ]);
    assert!(
        output.contains("users and their passwords: default"),
        "{output}"
    );
    let server = trilith_tests::ServerOptions::default().start(&single_node);
    // The server rejects PING before authentication, so the start may fail.
    let result = server.map(|server| server.connect()?.call(&["GET", "k"]));
    assert!(!matches!(result, Ok(Ok(Reply::Bulk(_)))));
    Ok(())
}
