//! The four standard quorum configurations, each under the faults that it tolerates.

use super::*;

const NETWORK_FAULTS: [FaultKind; 7] = [Loss, Delay, Duplicate, Reorder, Clog, OneWay, Partition];
const MACHINE_FAULTS: [FaultKind; 5] = [Pause, Crash, Power, ClockJump, ClockSkew];
const DISK_FAULTS: [FaultKind; 6] = [BitRot, Eio, Enospc, SlowDisk, DiskSwap, Crash];

fn check_all_fault_groups(quorum: (u8, u8, u8), sync: Sync, first_seed: u64) {
    let kinds: [&[FaultKind]; 5] = [
        &NETWORK_FAULTS,
        &MACHINE_FAULTS,
        &DISK_FAULTS,
        &[Members, Crash],
        &FaultKind::ALL,
    ];
    for (seed, kinds) in (first_seed..).zip(kinds) {
        assert_guarantees(Setup {
            sync,
            ..setup(seed, quorum, kinds)
        });
    }
}

#[test]
fn without_faults_every_request_is_acknowledged() {
    let report = assert_guarantees(setup(1, (3, 2, 2), &[]));
    assert!(report.acknowledged > 500, "{report:#?}");
    assert_eq!(report.acknowledged, report.operations);
}

#[test]
fn quorum_3_2_2_keeps_its_guarantees() {
    check_all_fault_groups((3, 2, 2), Sync::Always, 100);
    check_all_fault_groups((3, 2, 2), Sync::EverySecond, 200);
}

#[test]
fn quorum_3_3_1_keeps_its_guarantees() {
    check_all_fault_groups((3, 3, 1), Sync::Always, 300);
    check_all_fault_groups((3, 3, 1), Sync::EverySecond, 400);
}

#[test]
fn quorum_3_1_3_keeps_its_guarantees() {
    check_all_fault_groups((3, 1, 3), Sync::Always, 500);
    check_all_fault_groups((3, 1, 3), Sync::EverySecond, 600);
}

#[test]
fn quorum_3_1_1_reports_lost_writes_and_stale_reads() {
    let faults = [Partition, OneWay];
    let reports: Vec<Report> = (1..8)
        .map(|seed| run(setup(seed, (3, 1, 1), &faults)))
        .collect();
    // Every run also checks that lost writes are listed in a file.
    reports.iter().for_each(assert_clean);
    assert!(reports.iter().any(|report| report.lost > 0));
    assert!(reports.iter().any(|report| report.stale > 0));
    let is_not_linearizable = |report: &Report| report.linearizable == Some(false);
    assert!(reports.iter().any(is_not_linearizable));
}

#[test]
fn a_seed_determines_the_run() {
    let run_seed = |seed| run(setup(seed, (3, 2, 2), &FaultKind::ALL));
    let (first, second) = (run_seed(77), run_seed(77));
    assert_eq!(first.trace_hash, second.trace_hash);
    assert_eq!(first.operations, second.operations);
    assert_eq!(first.faults, second.faults);
    assert_ne!(first.trace_hash, run_seed(78).trace_hash);
}

#[test]
fn warm_restarts_keep_the_guarantees_and_are_deterministic() {
    let warm = |seed, kinds: &[FaultKind], sync| Setup {
        warm_restarts: true,
        sync,
        ..setup(seed, (3, 2, 2), kinds)
    };
    for (seed, kinds) in (700..).zip([&MACHINE_FAULTS[..], &DISK_FAULTS, &FaultKind::ALL]) {
        assert_guarantees(warm(seed, kinds, Sync::Always));
        assert_guarantees(warm(seed + 50, kinds, Sync::EverySecond));
    }
    let hash_of = |seed| run(warm(seed, &FaultKind::ALL, Sync::Always)).trace_hash;
    assert_eq!(hash_of(77), hash_of(77));
}

#[test]
fn run_to_advances_to_the_given_time() {
    let mut simulation = Simulation::new(setup(5, (3, 2, 2), &[Crash]));
    simulation.run_to(1_000);
    assert_eq!(simulation.progress().now_ms, 1_000);
    assert!(simulation.progress().operations > 0);
}

#[test]
fn a_replica_that_violates_its_own_invariants_fails_the_run() {
    let report = run(Setup {
        mutation: parse_mutation_name("apply-uncommitted"),
        ..setup(1, (3, 2, 2), &[])
    });
    let is_detected = has_violation(&report, "violates the invariant");
    assert!(is_detected, "{report:#?}");
}

#[test]
fn a_failing_run_can_be_shrunk() {
    let broken = Setup {
        mutation: parse_mutation_name("elect-by-majority"),
        duration_ms: 8_000,
        ..setup(1, (3, 1, 3), &FaultKind::ALL)
    };
    let failing = (1..20)
        .map(|seed| Setup {
            seed,
            ..broken.clone()
        })
        .find(|setup| !run(setup.clone()).is_clean())
        .expect("elections with too few votes are detected");
    let (small, report) = shrink(&failing, |_| {}).expect("the failure is reproducible");
    assert!(!report.is_clean());
    assert!(small.schedule.unwrap().len() <= failing.fault_schedule().len());
}
