//! Helpers that shut down redis-server and run redis-check-aof.

use std::io;
use std::path::Path;
use std::process::{Command, Output, Stdio};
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

/// Runs redis-check-aof on a manifest or a file.
pub fn check_aof(args: &[&str], path: &Path) -> io::Result<Output> {
    Command::new("redis-check-aof")
        .args(args)
        .arg(path)
        .stdin(Stdio::null())
        .output()
}
