//! Reruns a test in its own Linux namespaces. Its mounts and network are private, and are removed however the test ends.

use std::env;
use std::io;
use std::process::{Command, Stdio};
use std::thread;

use crate::server::binary;

/// The environment variable that marks the rerun inside the namespaces.
const INSIDE_VAR: &str = "TRILITH_TEST_INSIDE";

/// The environment variable that makes tests behave as if namespaces were unavailable.
const NO_NAMESPACES_VAR: &str = "TRILITH_TEST_NO_NAMESPACES";

/// The result of [`enter`], which determines whether the test continues.
pub enum NamespaceStatus {
    /// The test is running in its own namespaces, and should continue.
    Inside,
    /// The test has already passed in a child process with its own namespaces, and should return.
    Done,
    /// Namespaces are unavailable. Pass the reason to [`skip`](crate::skip).
    Unavailable(String),
}

/// Reruns the current test in new namespaces, unless it is already inside them. Returns an error if the rerun fails.
///
/// Call it on the test's own thread, which has the test's name.
pub fn enter() -> io::Result<NamespaceStatus> {
    if env::var_os(INSIDE_VAR).is_some() {
        set_up()?;
        return Ok(NamespaceStatus::Inside);
    }
    if env::var_os(NO_NAMESPACES_VAR).is_some() {
        let reason = format!("{NO_NAMESPACES_VAR} is set");
        return Ok(NamespaceStatus::Unavailable(reason));
    }
    let Some(mut unshare) = unshare_command() else {
        let reason = "unshare cannot create namespaces here";
        return Ok(NamespaceStatus::Unavailable(reason.into()));
    };
    let thread = thread::current();
    let test = thread.name().unwrap_or("unnamed");
    let output = unshare
        .arg(env::current_exe()?)
        .args(["--exact", test, "--include-ignored", "--nocapture"])
        .env(INSIDE_VAR, "1")
        .env("TRILITH_BIN", binary()?)
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()?;
    // Indent the child's output, or `tests/all` would count the test twice.
    let stdout = String::from_utf8_lossy(&output.stdout);
    stdout.lines().for_each(|line| println!("    {line}"));
    let text = match output.status {
        status if !status.success() => format!("{test} in namespaces ended with {status}"),
        _ if stdout.contains("running 0 tests") => format!("there is no test named {test}"),
        _ => return Ok(NamespaceStatus::Done),
    };
    Err(io::Error::other(text))
}

/// Returns a working `unshare` command, either as root or with a user namespace, or `None` if both fail.
fn unshare_command() -> Option<Command> {
    let root_flags = "--net --mount --pid --mount-proc --fork --kill-child";
    let user_flags = format!("--user --map-root-user {root_flags}");
    let with_flags = |flags: &str| {
        let mut unshare = Command::new("unshare");
        unshare.args(flags.split(' '));
        unshare
    };
    let works = |flags: &&str| {
        let probe = with_flags(flags)
            .args(["ip", "link", "set", "lo", "up"])
            .stdin(Stdio::null())
            .output();
        probe.is_ok_and(|output| output.status.success())
    };
    let flags = [root_flags, &user_flags].into_iter().find(works)?;
    Some(with_flags(flags))
}

fn set_up() -> io::Result<()> {
    // `ip netns` keeps its namespace files under /run.
    run("mount -t tmpfs tmpfs /run")?;
    run("ip link set lo up")
}

/// Runs a command line that is split at spaces, and returns an error if it fails.
pub fn run(command: &str) -> io::Result<()> {
    let mut args = command.split(' ');
    let program = args.next().unwrap_or_default();
    let output = Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .output()?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{command}: {stderr}")))
}
