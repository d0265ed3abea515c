//! The server and the tools under a supervisor or in a container: signals, the environment and volumes.
#![cfg(target_os = "linux")]

mod directory_sync;
mod signals;
mod variables;
mod volumes;

use std::process::Command;
use std::time::Duration;

use trilith_tests::skip;

const TIMEOUT: Duration = Duration::from_secs(60);

/// `unshare` with these flags, in a user namespace. Skips the test if that is not permitted.
fn unshare(flags: &[&str]) -> Option<Command> {
    let command = || {
        let mut command = Command::new("unshare");
        command.arg("--map-root-user").args(flags);
        command
    };
    let probe = command().arg("true").output();
    if probe.is_ok_and(|probe| probe.status.success()) {
        return Some(command());
    }
    skip("unshare cannot create namespaces here");
    None
}
