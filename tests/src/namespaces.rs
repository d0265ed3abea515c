//! Namespaces of Linux: a test that runs again in some of its own has mounts and a network that nobody else sees, and
//! nothing of them is left when it ends, however it ends.

use std::env;
use std::io;
use std::process::{Command, Stdio};
use std::thread;

use crate::server::binary;

/// Set where a test has been run again.
const INSIDE: &str = "TRILITH_TEST_INSIDE";

/// Set in order to see what tests do where there are no namespaces.
const WITHOUT: &str = "TRILITH_TEST_NO_NAMESPACES";

/// Where a test finds itself.
pub enum Place {
    /// In namespaces of its own: go on.
    Inside,
    /// It has been run again in namespaces, to its end, and has passed: nothing is left to do.
    Done,
    /// There are none to be had here. The reason is for [`skip`](crate::skip).
    Outside(String),
}

/// Runs the current test again in namespaces, unless that is where it is. It is an error if it fails there.
///
/// Call it on the test's own thread, which has the test's name.
pub fn enter() -> io::Result<Place> {
    if env::var_os(INSIDE).is_some() {
        set_up()?;
        return Ok(Place::Inside);
    }
    if env::var_os(WITHOUT).is_some() {
        return Ok(Place::Outside(format!("{WITHOUT} is set")));
    }
    let Some(mut unshare) = namespaces() else {
        return Ok(Place::Outside(
            "unshare cannot create namespaces here".into(),
        ));
    };
    let thread = thread::current();
    let test = thread.name().unwrap_or("unnamed");
    let output = unshare
        .arg(env::current_exe()?)
        .args(["--exact", test, "--include-ignored", "--nocapture"])
        .env(INSIDE, "1")
        .env("TRILITH_BIN", binary()?)
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()?;
    // Indented, or `tests/all` would count the test twice.
    let printed = String::from_utf8_lossy(&output.stdout);
    printed.lines().for_each(|line| println!("    {line}"));
    let text = match output.status {
        status if !status.success() => format!("{test} in namespaces ended with {status}"),
        _ if printed.contains("running 0 tests") => format!("there is no test named {test}"),
        _ => return Ok(Place::Done),
    };
    Err(io::Error::other(text))
}

/// `unshare` with what works: as root, or as a user that may act as root.
fn namespaces() -> Option<Command> {
    let all = "--net --mount --pid --mount-proc --fork --kill-child";
    let user = format!("--user --map-root-user {all}");
    let of = |flags: &str| {
        let mut unshare = Command::new("unshare");
        unshare.args(flags.split(' '));
        unshare
    };
    let works = |flags: &&str| {
        let probe = of(flags)
            .args(["ip", "link", "set", "lo", "up"])
            .stdin(Stdio::null())
            .output();
        probe.is_ok_and(|output| output.status.success())
    };
    [all, &user].into_iter().find(works).map(of)
}

fn set_up() -> io::Result<()> {
    // `ip netns` keeps its names there.
    run("mount -t tmpfs tmpfs /run")?;
    run("ip link set lo up")
}

/// Runs a command of words without spaces, which has to succeed.
pub fn run(command: &str) -> io::Result<()> {
    let mut words = command.split(' ');
    let program = words.next().unwrap_or_default();
    let output = Command::new(program)
        .args(words)
        .stdin(Stdio::null())
        .output()?;
    if output.status.success() {
        return Ok(());
    }
    let told = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{command}: {told}")))
}
