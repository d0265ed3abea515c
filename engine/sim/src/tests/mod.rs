mod apps;
mod clocks;
#[cfg(not(target_family = "wasm"))]
mod combined;
mod eviction;
mod growth;
mod health;
mod leases;
mod quorums;
mod regressions;
mod single_node;
mod standalone;
mod transactions;

use super::FaultKind::{
    BitRot, ClockJump, ClockSkew, ClockStep, Clog, Crash, Delay, DiskSwap, Duplicate, Eio, Enospc,
    Loss, Members, OneWay, Partition, Pause, Power, Reorder, SlowDisk,
};
use super::*;
use trilith_cluster::ring::Quorum;
use trilith_store::db::Sync;

/// Returns the setup of a short run with the given N, W and R.
fn setup(seed: u64, quorum: (u8, u8, u8), faults: &[FaultKind]) -> Setup {
    Setup {
        seed,
        duration_ms: 5_000,
        quorum: Quorum::new(quorum.0, quorum.1, quorum.2).unwrap(),
        faults: faults.to_vec(),
        ..Setup::default()
    }
}

fn run(setup: Setup) -> Report {
    Simulation::new(setup).run(|_| {})
}

#[track_caller]
fn assert_clean(report: &Report) {
    assert!(report.is_clean(), "{report:#?}");
}

fn has_violation(report: &Report, text: &str) -> bool {
    let mut violations = report.violations.iter();
    violations.any(|violation| violation.contains(text))
}

/// Runs a simulation, and asserts that it is linearizable and has no violations.
fn assert_guarantees(setup: Setup) -> Report {
    let line = setup.command_line();
    let report = run(setup);
    assert!(report.is_clean(), "{line}\n{report:#?}");
    assert_eq!(report.linearizable, Some(true), "{line}");
    report
}
