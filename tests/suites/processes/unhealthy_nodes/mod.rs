//! Nodes that fail without exiting: disks hang, processes freeze, single links drop, and volumes are restored empty or
//! stale.
//!
//! A test waits for conditions and asserts no durations, so a busy machine only slows it down. The variations that take
//! longest run only with `TRILITH_LONG=1`.
#![cfg(target_os = "linux")]

mod disks;
mod fixture;
mod late_writes;
mod leases;
mod load;
mod pipelines;
mod readiness;
mod replacement;
mod stale_copies;
mod stalls;

use std::thread;
use std::time::Duration;

use trilith_tests::cluster::poll_for;
use trilith_tests::{Client, Reply};

use crate::support::{is_long, wait_until};

const TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Standalone,
    Cluster,
}

/// Runs a scenario in both modes at once, since it mostly waits.
fn in_both_modes(scenario: impl Fn(Mode) + Sync) {
    thread::scope(|scope| {
        for mode in [Mode::Standalone, Mode::Cluster] {
            let (thread, scenario) = (thread::Builder::new().name(format!("{mode:?}")), &scenario);
            thread.spawn_scoped(scope, move || scenario(mode)).unwrap();
        }
    });
}

/// Runs a scenario in standalone mode, and in a long run also in cluster mode.
fn in_standalone_or_both(scenario: impl Fn(Mode) + Sync) {
    match is_long() {
        true => in_both_modes(scenario),
        false => scenario(Mode::Standalone),
    }
}

#[track_caller]
fn wait_for(description: &str, condition: impl FnMut() -> bool) {
    wait_until(description, TIMEOUT, condition);
}

/// Asserts that the condition holds throughout the period.
#[track_caller]
fn assert_throughout(description: &str, period: Duration, mut condition: impl FnMut() -> bool) {
    let violation = poll_for(description, period, || (!condition()).then_some(()));
    assert!(violation.is_err(), "it does not hold that {description}");
}

#[track_caller]
fn text(reply: Reply) -> String {
    match reply {
        Reply::Simple(text) | Reply::Error(text) => text,
        Reply::Bulk(bytes) => String::from_utf8(bytes).unwrap(),
        other => panic!("{other:?}"),
    }
}
