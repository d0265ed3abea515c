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

/// Runs until the given phase of the scenario is in progress.
fn run_to_phase(simulation: &mut Simulation, step: Change) {
    while simulation
        .growth
        .as_ref()
        .and_then(|growth| growth.current_change())
        != Some(step)
    {
        let next_ms = simulation.progress().now_ms + 10;
        assert!(next_ms < 60_000, "{step:?} never begins");
        simulation.run_to(next_ms);
    }
}

fn run_to_end(mut simulation: Simulation) -> Report {
    while simulation.is_growing() {
        let next_ms = simulation.progress().now_ms + 100;
        simulation.run_to(next_ms);
    }
    simulation.finish()
}

fn propose(simulation: &mut Simulation, proposal: Proposal) {
    simulation.cluster.proposals.add(proposal);
}

#[test]
fn a_fifth_node_takes_a_fifth_of_the_replicas_without_failed_requests() {
    let report = run(growth_setup(1, &[]));
    assert!(report.is_clean(), "{report:#?}");
    assert_eq!(report.linearizable, Some(true));
    let join = phase(&report, "join: 4 to 5");
    assert!((join.share - 0.2).abs() <= 0.01, "{join:#?}");
    assert_eq!((join.begun, join.failed), (join.moved, 0), "{join:#?}");
    assert!(join.naive_share > join.share, "{join:#?}");
}

#[test]
fn draining_a_node_fails_no_request() {
    let report = run(growth_setup(2, &[]));
    let drain = phase(&report, "drain: 5 to 4");
    assert!((drain.share - 0.2).abs() <= 0.01, "{drain:#?}");
    assert_eq!((drain.begun, drain.failed), (drain.moved, 0), "{drain:#?}");
}

#[test]
fn a_cluster_of_one_grows_to_five() {
    let report = run(Setup {
        nodes: 1,
        range_count: 16,
        ..growth_setup(3, &[])
    });
    assert!(report.is_clean(), "{report:#?}");
    assert_eq!(report.linearizable, Some(true));
    assert_eq!(report.phases.len(), 7);
}

#[test]
fn growth_continues_through_crashes_and_packet_loss() {
    for seed in 1..4 {
        let setup = Setup {
            range_count: 16,
            duration_ms: 10_000,
            ..growth_setup(seed, &[FaultKind::Crash, FaultKind::Loss])
        };
        let report = run(setup);
        assert!(report.is_clean(), "{report:#?}");
        assert_eq!(report.linearizable, Some(true));
        assert_eq!(report.phases.len(), 3);
    }
}

#[test]
fn a_move_survives_a_crash_of_the_meta_leader() {
    let mut simulation = Simulation::new(Setup {
        range_count: 16,
        ..growth_setup(5, &[])
    });
    run_to_phase(&mut simulation, Change::Join);
    let now_ms = simulation.progress().now_ms;
    simulation.run_to(now_ms + 300);
    let index = simulation.cluster.leader_of(META).unwrap().machine;
    simulation.kill_and_restart(index, CrashMode::PowerLoss, 1_500);
    let report = run_to_end(simulation);
    assert!(report.is_clean(), "{report:#?}");
    assert_eq!(report.linearizable, Some(true));
}

#[test]
fn nothing_moves_while_moving_is_paused() {
    let mut simulation = Simulation::new(Setup {
        range_count: 16,
        ..growth_setup(6, &[])
    });
    run_to_phase(&mut simulation, Change::Join);
    propose(
        &mut simulation,
        Proposal::MoveSettings(MoveSettings {
            paused: true,
            ..MoveSettings::default()
        }),
    );
    let is_paused = |simulation: &Simulation| {
        simulation
            .cluster
            .newest_map()
            .is_some_and(|map| map.moving.paused)
    };
    while !is_paused(&simulation) {
        let next_ms = simulation.progress().now_ms + 50;
        simulation.run_to(next_ms);
    }
    // By then every node has the cluster map that pauses moves.
    let paused_ms = simulation.progress().now_ms;
    simulation.run_to(paused_ms + 2_000);
    let before = (simulation.created_replicas, simulation.moved_bytes);
    simulation.run_to(paused_ms + 5_000);
    assert_eq!(
        (simulation.created_replicas, simulation.moved_bytes),
        before
    );
    assert!(simulation.check_all_placed().is_err());
    propose(
        &mut simulation,
        Proposal::MoveSettings(MoveSettings::default()),
    );
    let report = run_to_end(simulation);
    assert!(report.is_clean(), "{report:#?}");
    assert_eq!(report.phases.len(), 4);
}

#[test]
fn snapshots_obey_the_rate_limit_in_the_cluster_map() {
    let slow = MoveSettings {
        bytes_per_second: 50,
        ..MoveSettings::default()
    };
    let mut simulation = Simulation::new(Setup {
        range_count: 16,
        ..growth_setup(7, &[])
    });
    simulation.run_to(1_500);
    propose(&mut simulation, Proposal::MoveSettings(slow));
    run_to_phase(&mut simulation, Change::Join);
    let since_ms = simulation.progress().now_ms;
    simulation.run_to(since_ms + 6_000);
    // Without the limit, the moves take two or three seconds.
    assert!(simulation.check_all_placed().is_err());
    let sent = simulation.moved_bytes;
    simulation.run_to(since_ms + 12_000);
    let later = simulation.moved_bytes - sent;
    assert!(
        later <= 5 * 6 * 50 + MAX_BURST_BYTES,
        "{later} bytes in six seconds"
    );
    propose(
        &mut simulation,
        Proposal::MoveSettings(MoveSettings::default()),
    );
    let report = run_to_end(simulation);
    assert!(report.is_clean(), "{report:#?}");
}

/// The maximum bytes of snapshot parts that are read while the rate limiter's bucket drains.
const MAX_BURST_BYTES: u64 = 5 * 1024;

#[test]
fn ranges_move_while_flushes_are_starved() {
    let report = run(growth_setup(1, &[FaultKind::Starve]));
    assert!(report.is_clean(), "{report:#?}");
    assert_eq!(report.linearizable, Some(true));
}

#[test]
fn planned_changes_fail_no_request_in_standalone_mode() {
    let report = run(Setup {
        mode: trilith_redis::Mode::Standalone,
        nodes: 3,
        ..growth_setup(6, &[])
    });
    assert!(report.is_clean(), "{report:#?}");
    assert_eq!(phase(&report, "restart").failed, 0);
}
