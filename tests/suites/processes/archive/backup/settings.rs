//! Users and settings in backups: new clusters get them, without locking out clients or granting unintended access.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;

use trilith_tests::{Cluster, Reply, Server};

use super::{back_up, import_command, manifest, start_cluster};
use crate::support::{ClientExt, CommandExt, TextExt, cli, to_str, tool};

const PASSWORD: &str = "the password of before";

fn call(cluster: &Cluster, command: &[&str]) -> io::Result<Reply> {
    cluster.connect(0)?.call(command)
}

fn run_with_password(mut command: Command) {
    command.env("TRILITH_PASSWORD", PASSWORD).succeeds();
}

fn can_log_in(cluster: &Cluster, user: &str, password: &str) -> io::Result<bool> {
    Ok(call(cluster, &["AUTH", user, password])? == Reply::ok())
}

/// Backs up a cluster that has a custom user and custom settings.
fn create_backup(root: &Path) -> io::Result<std::path::PathBuf> {
    let source = start_cluster(3, root, "source")?;
    let user = "ACL SETUSER app on >secret ~app:* +get +set";
    source.connect(0)?.assert_ok(user);
    for node in source.running() {
        let mut client = source.connect(node)?;
        client.assert_ok("CONFIG SET slowlog-max-len 256");
    }
    // Set on one node only.
    call(&source, &["CONFIG", "SET", "timeout", "99"])?;
    let set = source.run_cli(0, &["set", "--w", "3", "--r", "1"])?;
    assert!(set.status.success(), "{set:?}");
    assert_eq!(call(&source, &["SET", "app:1", "v"])?, Reply::ok());
    let to = root.join("backup");
    assert_eq!(back_up(&source, &to, &[])["users"], 2);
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
    let (_, rest) = users.split_once('#').expect("a password's hash");
    let hash = rest.split(['#', ' ']).next().unwrap();
    let report = tool(&["check-archive", to_str(&backup)]).succeeds();
    report.assert_contains(&["User app: on"]);
    report.assert_lacks(&[hash]);
    report.assert_contains(&["N=3, W=3, R=1."]);
    let report = tool(&["check-archive", to_str(&backup), "--json"]).succeeds();
    report.assert_contains(&["app"]);
    report.assert_lacks(&[hash]);

    let target = start_cluster(1, root.path(), "into")?;
    let output = import_command(&target, &backup).succeeds();
    output.assert_contains(&["app", "N=3, W=3, R=1", "slowlog-max-len \"256\""]);
    assert!(can_log_in(&target, "app", "secret")? && !can_log_in(&target, "app", "other")?);
    assert_eq!(target.status(0)?["quorum"]["w"], 3);

    // Users and settings are skipped on request, and by default if the target is not empty.
    let bare = start_cluster(1, root.path(), "bare")?;
    let import = |args: &[&str]| import_command(&bare, &backup).args(args).succeeds();
    import(&["--users", "no", "--settings", "no"]);
    assert!(!can_log_in(&bare, "app", "secret")?);
    assert_eq!(bare.status(0)?["quorum"]["w"], 2);
    import(&[]).assert_contains(&["--users yes"]);
    assert!(!can_log_in(&bare, "app", "secret")?);
    import(&["--users", "yes"]);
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
    run_with_password(tool(&["backup", "--port", &port, "--to", to_str(&to)]));

    let target = start_cluster(1, root.path(), "into")?;
    let output = import_command(&target, &to).succeeds();
    output.assert_contains(&["NO PASSWORD"]);
    assert_eq!(call(&target, &["GET", "k"])?, Reply::bulk("v"));

    let protected = start_cluster(1, root.path(), "closed")?;
    run_with_password(import_command(&protected, &to));
    assert!(matches!(call(&protected, &["GET", "k"])?, Reply::Error(_)));
    assert!(can_log_in(&protected, "default", PASSWORD)?);

    // A restore into a directory always keeps the passwords: with access to its files, nobody is locked out.
    let single_node = root.path().join("alone");
    let output = cli::restore(&to, &single_node).succeeds();
    output.assert_contains(&["users and their passwords: default"]);
    let server = Server::start(&single_node)?;
    let mut client = server.connect()?;
    client.assert_reply("GET k", "NOAUTH Authentication required.");
    assert_eq!(client.call(&["AUTH", PASSWORD])?, Reply::ok());
    Ok(())
}
