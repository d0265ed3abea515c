//! Shuts down redis-server, and runs Redis's file checkers.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use trilith_tests::Client;
use trilith_tests::cluster::poll_for;
use trilith_tests::redis::RedisServer;

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// Shuts redis-server down gracefully, so that it flushes its pending writes.
pub fn stop(redis: &RedisServer) -> io::Result<()> {
    // The server closes the connection instead of replying.
    let _ = redis.connect()?.call(&["SHUTDOWN", "NOSAVE"]);
    poll_for("redis-server's exit", SHUTDOWN_TIMEOUT, || {
        Client::connect(redis.address()).is_err().then_some(())
    })
}

/// Asserts that redis-check-aof accepts a manifest or a file.
pub fn assert_valid_aof(args: &[&str], path: &Path) -> io::Result<String> {
    run_checker(Command::new("redis-check-aof").args(args).arg(path))
}

pub fn assert_valid_rdb(path: &Path) -> io::Result<String> {
    run_checker(Command::new("redis-check-rdb").arg(path))
}

/// Asserts that a checker succeeds, and returns its stdout.
fn run_checker(command: &mut Command) -> io::Result<String> {
    let output = command.stdin(Stdio::null()).output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{command:?}: {text}");
    Ok(text)
}
