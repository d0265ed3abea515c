//! Clusters that grow and shrink while clients use them.

use super::super::growth::Change;
use super::*;
use trilith_cluster::ring::META;
use trilith_cluster::ring::meta::{MoveSettings, Proposal};
use trilith_store::storage::faulty::CrashMode;

fn growth_setup(seed: u64, faults: &[FaultKind]) -> Setup {
    Setup {
        scenario: Scenario::Grow,
        nodes: 4,
        range_count: 64,
        duration_ms: 4_000,
        ..setup(seed, (3, 2, 2), faults)
    }
}

fn phase<'a>(report: &'a Report, name: &str) -> &'a Phase {
    let mut phases = report.phases.iter();
    phases.find(|phase| phase.name.starts_with(name)).unwrap()
}

/// Starts a run with 16 ranges and no faults.
fn start(seed: u64) -> Simulation {
    Simulation::new(Setup {
        range_count: 16,
        ..growth_setup(seed, &[])
    })
}

/// Runs until the first node is joining.
fn run_to_join(simulation: &mut Simulation) {
    while simulation.growth.as_ref().unwrap().current_change() != Some(Change::Join) {
        assert!(simulation.cluster.now_ms() + 10 < 60_000, "no node joins");
        simulation.run_for(10);
    }
}

fn run_to_end(mut simulation: Simulation) -> Report {
    while simulation.is_growing() {
        simulation.run_for(100);
    }
    simulation.finish()
}

fn propose(simulation: &mut Simulation, settings: MoveSettings) {
    let proposal = Proposal::MoveSettings(settings);
    simulation.cluster.proposals.add(proposal);
}

#[test]
fn a_fifth_node_takes_a_fifth_of_the_replicas_without_failed_requests() {
    let report = assert_guarantees(growth_setup(1, &[]));
    let join = phase(&report, "join: 4 to 5");
    assert!((join.share - 0.2).abs() <= 0.01, "{join:#?}");
    assert_eq!(
        (join.created_replicas, join.failed),
        (join.moved, 0),
        "{join:#?}"
    );
    assert!(join.naive_share > join.share, "{join:#?}");
}

#[test]
fn draining_a_node_fails_no_request() {
    let report = run(growth_setup(2, &[]));
    assert_clean(&report);
    let drain = phase(&report, "drain: 5 to 4");
    assert!((drain.share - 0.2).abs() <= 0.01, "{drain:#?}");
    assert_eq!(
        (drain.created_replicas, drain.failed),
        (drain.moved, 0),
        "{drain:#?}"
    );
}

#[test]
fn a_cluster_of_one_grows_to_five() {
    let report = assert_guarantees(Setup {
        nodes: 1,
        range_count: 16,
        ..growth_setup(3, &[])
    });
    assert_eq!(report.phases.len(), 7);
}

#[test]
fn growth_continues_through_crashes_and_packet_loss() {
    for seed in 1..4 {
        let report = assert_guarantees(Setup {
            range_count: 16,
            duration_ms: 10_000,
            ..growth_setup(seed, &[Crash, Loss])
        });
        assert_eq!(report.phases.len(), 3);
    }
}

#[test]
fn a_move_survives_a_crash_of_the_meta_leader() {
    let mut simulation = start(5);
    run_to_join(&mut simulation);
    simulation.run_for(300);
    let index = simulation.cluster.leader_of(META).unwrap().machine;
    simulation.kill_and_restart(index, CrashMode::PowerLoss, 1_500);
    let report = run_to_end(simulation);
    assert_clean(&report);
    assert_eq!(report.linearizable, Some(true));
}

#[test]
fn nothing_moves_while_moving_is_paused() {
    let mut simulation = start(6);
    run_to_join(&mut simulation);
    let paused = MoveSettings {
        paused: true,
        ..MoveSettings::default()
    };
    propose(&mut simulation, paused);
    while !(simulation.cluster.newest_map()).is_some_and(|map| map.rebalancing.paused) {
        simulation.run_for(50);
    }
    // Wait until every node has the cluster map that pauses moves.
    simulation.run_for(2_000);
    let moved = |simulation: &Simulation| (simulation.created_replicas, simulation.snapshot_bytes);
    let before = moved(&simulation);
    simulation.run_for(3_000);
    assert_eq!(moved(&simulation), before);
    assert!(simulation.check_all_placed().is_err());
    propose(&mut simulation, MoveSettings::default());
    let report = run_to_end(simulation);
    assert_clean(&report);
    assert_eq!(report.phases.len(), 4);
}

#[test]
fn snapshots_obey_the_rate_limit_in_the_cluster_map() {
    let slow = MoveSettings {
        bytes_per_second: 50,
        ..MoveSettings::default()
    };
    let mut simulation = start(7);
    simulation.run_to(1_500);
    propose(&mut simulation, slow);
    run_to_join(&mut simulation);
    simulation.run_for(6_000);
    // Without the limit, the moves take two or three seconds.
    assert!(simulation.check_all_placed().is_err());
    let sent = simulation.snapshot_bytes;
    simulation.run_for(6_000);
    let later = simulation.snapshot_bytes - sent;
    let limit = 5 * 6 * 50 + MAX_BURST_BYTES;
    assert!(later <= limit, "{later} bytes in six seconds");
    propose(&mut simulation, MoveSettings::default());
    assert_clean(&run_to_end(simulation));
}

/// The allowance for the rate limiter's initial burst, in bytes of snapshot parts.
const MAX_BURST_BYTES: u64 = 5 * 1024;

#[test]
fn ranges_move_while_flushes_are_starved() {
    assert_guarantees(growth_setup(1, &[FaultKind::Starve]));
}

#[test]
fn planned_changes_fail_no_request_in_standalone_mode() {
    let report = run(Setup {
        mode: trilith_redis::Mode::Standalone,
        nodes: 3,
        ..growth_setup(6, &[])
    });
    assert_clean(&report);
    assert_eq!(phase(&report, "restart").failed, 0);
}
