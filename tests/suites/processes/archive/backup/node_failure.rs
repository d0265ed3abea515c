//! Node failures during a backup.

use std::fs;
use std::io;
use std::path::Path;
use std::process::{Child, Stdio};

use trilith_store::random::Random;
use trilith_tests::Cluster;
use trilith_tests::cluster::poll_for;

use super::{RANGE_COUNT, TIMEOUT, back_up, backup_command, start_cluster};
use crate::archive::files::read_store;
use crate::archive::keys::{Pairs, assert_same, set_all};
use crate::support::{CommandExt, TextExt, cli, to_str, tool};

/// The number of ranges to back up before a node is killed.
const RANGES_BEFORE_KILL: usize = 30;

/// Starts and fills a cluster with a low transfer rate limit. Returns it with its data.
fn throttled_cluster(root: &Path) -> io::Result<(Cluster, Pairs)> {
    let cluster = start_cluster(3, root, "source")?;
    let mut random = Random::new(73);
    let value =
        |random: &mut Random| -> Vec<u8> { (0..1_000).map(|_| random.below(256) as u8).collect() };
    let pairs: Pairs = (0..8_000)
        .map(|n| (format!("key:{n}").into_bytes(), (value(&mut random), 0)))
        .collect();
    set_all(&mut cluster.connect(0)?, &pairs)?;
    let rate = ["rate", "--bytes-per-second", "700kb"];
    assert!(cluster.run_cli(0, &rate)?.status.success());
    Ok((cluster, pairs))
}

/// Starts a backup and waits until it has transferred some ranges.
fn start_backup(cluster: &Cluster, to: &Path) -> io::Result<Child> {
    let mut child = backup_command(cluster, to)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let draft = to.join("manifest.json.draft");
    poll_for("some ranges", TIMEOUT, || {
        let lines = fs::read_to_string(&draft).unwrap_or_default();
        (lines.lines().count() > RANGES_BEFORE_KILL).then_some(())
    })?;
    assert!(child.try_wait()?.is_none(), "the backup is still running");
    Ok(child)
}

fn assert_restores(root: &Path, backup: &Path, pairs: &Pairs) -> io::Result<()> {
    tool(&["check-archive", to_str(backup)]).succeeds();
    let into = root.join("into");
    cli::restore(backup, &into).succeeds();
    assert_same(&read_store(&into)?, pairs);
    Ok(())
}

#[test]
fn a_backup_survives_the_failure_of_a_source_node() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (mut cluster, pairs) = throttled_cluster(root.path())?;
    let to = root.path().join("backup");
    let child = start_backup(&cluster, &to)?;
    cluster.kill(1)?;
    let output = child.wait_with_output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{error}");
    assert_restores(root.path(), &to, &pairs)
}

#[test]
fn a_backup_fails_without_a_majority_and_resumes_later() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (mut cluster, pairs) = throttled_cluster(root.path())?;
    let to = root.path().join("backup");
    let child = start_backup(&cluster, &to)?;
    cluster.kill(1)?;
    cluster.kill(2)?;
    let output = child.wait_with_output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{error}");
    error.assert_contains(&["from any node", "run the same command again"]);
    assert!(!to.join("manifest.json").exists());
    let into = root.path().join("into");
    cli::restore(&to, &into).fails_with(&["not a complete backup"]);

    cluster.restart(1)?;
    cluster.restart(2)?;
    cluster.await_converged(TIMEOUT)?;
    let report = back_up(&cluster, &to, &[]);
    let resumed = report["earlier"]["ranges"].as_u64().unwrap_or(0) as usize;
    assert!(resumed > 0 && resumed < RANGE_COUNT, "{report}");
    assert_restores(root.path(), &to, &pairs)
}
