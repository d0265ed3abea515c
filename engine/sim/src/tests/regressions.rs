//! Regression tests for bugs in the simulator itself. Each test forces its situation, and asserts that it occurred.

use super::*;
use crate::cluster::Controller;
use crate::replicas::ReplicaStatus;
use trilith_store::Work;
use trilith_store::storage::faulty::{CrashMode, Fault as DiskFault, OpKind, Plan, When};

/// Returns a setup without queues, locks and transactions, whose clients would change the course of these runs.
fn setup(seed: u64, quorum: (u8, u8, u8), faults: &[FaultKind]) -> Setup {
    Setup {
        queues: 0,
        locks: 0,
        transactions: 0,
        ..super::setup(seed, quorum, faults)
    }
}

/// A leader had committed a write that no replica had applied yet. The replicas were equal and the clients idle, so the
/// final check reported the write as lost.
#[test]
fn a_range_has_not_converged_until_its_last_write_is_applied() {
    let mut simulation = Simulation::new(setup(3, (3, 2, 2), &[]));
    let (mut converged, mut unapplied) = (0, 0);
    for now_ms in 1_000..2_000 {
        simulation.run_to(now_ms);
        for range in simulation.ranges() {
            let replicas = simulation.cluster.replicas(range);
            let applied = replicas[0].applied;
            let are_equal = replicas.iter().all(|replica| replica.applied == applied);
            let is_ahead = |replica: &ReplicaStatus| replica.is_leader && replica.last != applied;
            unapplied += u32::from(are_equal && replicas.iter().any(is_ahead));
            if simulation.check_converged(range).is_ok() {
                let leader = simulation.cluster.leader_of(range).unwrap();
                assert_eq!(leader.applied, leader.last, "range {range} at {now_ms} ms");
                converged += 1;
            }
        }
    }
    assert!(converged > 1_000, "{converged}");
    assert!(unapplied > 10, "{unapplied}");
}

/// A client got both a reply and a disconnect, retried twice, and mistook the second reply for that of its next request.
#[test]
fn a_client_retries_once_when_its_connection_breaks() {
    let mut simulation = Simulation::new(setup(1, (3, 2, 2), &[]));
    for now_ms in (500..2_000).step_by(3) {
        simulation.run_to(now_ms);
        for index in [0, 1, 0, 1] {
            let cluster = &mut simulation.cluster;
            simulation.clients.disconnect(index, cluster);
        }
    }
    let failures = &simulation.clients.failures;
    let broken = failures
        .iter()
        .filter(|failure| failure.contains("Disconnected"));
    assert!(broken.count() > 5, "{failures:#?}");
    assert_clean(&simulation.finish());
}

/// A disk was replaced while another machine was still repairing its WAL. That machine then crashed, so two of three
/// replicas had lost entries, which is more than the quorums tolerate.
#[test]
fn a_log_under_repair_counts_as_a_fault() {
    let mut simulation = Simulation::new(setup(1, (3, 2, 2), &[]));
    simulation.run_to(1_000);
    assert!(simulation.is_fully_redundant());
    let machine = &simulation.cluster.machines[0];
    machine.process.starve(Work::Flush);
    let failed_sync = Plan::new().once(When::kind(OpKind::SettleSynced), DiskFault::Fail);
    machine.disk.set_plan(failed_sync);
    simulation.run_to(2_000);
    assert!(!simulation.is_fully_redundant());
    simulation.cluster.machines[0].unstarve();
    simulation.run_to(5_000);
    assert!(simulation.is_fully_redundant());
}

/// After a dead node is removed from three, each range has one voter until its replacement has caught up. No quorum
/// survives the loss of that disk, so the simulator must inject no such fault.
#[test]
fn a_range_with_one_voter_counts_as_a_fault() {
    let mut simulation = Simulation::new(Setup {
        nodes: 3,
        clients: 2,
        ..setup(1, (3, 2, 2), &[])
    });
    simulation.run_to(1_000);
    simulation.swap_disk(2, 4_000);
    let mut exposed_ms = 0;
    for now_ms in 5_000..8_000 {
        simulation.run_to(now_ms);
        let cluster = &simulation.cluster;
        let is_replaced = cluster.nodes().count() == 3 && simulation.operator.dead_nodes.is_empty();
        let ranges = simulation.ranges().into_iter();
        let mut leaders = ranges.filter_map(|range| cluster.leader_of(range));
        if is_replaced && leaders.any(|leader| leader.configuration.voters.members.len() == 1) {
            assert!(!simulation.is_fully_redundant(), "at {now_ms} ms");
            exposed_ms += 1;
        }
    }
    assert!(exposed_ms > 0);
    assert_clean(&simulation.finish());
}

/// A range's only voter had restarted and was not yet its leader. The cluster appeared fully redundant, so the simulator
/// wiped that voter's disk.
#[test]
fn a_sole_voter_that_is_not_the_leader_counts_as_a_fault() {
    let mut simulation = Simulation::new(Setup {
        nodes: 3,
        ..setup(1, (3, 2, 2), &[])
    });
    simulation.run_to(500);
    simulation.swap_disk(1, 3_000);
    simulation.run_to(3_400);
    assert_eq!(simulation.operator.dead_nodes, []);
    for machine in [0, 2] {
        simulation.kill_and_restart(machine, CrashMode::ProcessKilled, 100);
    }
    let mut leaderless = 0;
    for now_ms in 3_401..4_000 {
        simulation.run_to(now_ms);
        let mut voters = simulation.all_replicas();
        if simulation.cluster.nodes().count() == 3
            && voters.any(|replica| replica.is_sole_voter() && !replica.is_leader)
        {
            assert!(!simulation.is_fully_redundant(), "at {now_ms} ms");
            leaderless += 1;
        }
    }
    assert!(leaderless > 0);
}

/// The scrubber had detected a corrupt replica, but not yet notified it. The cluster appeared fully redundant, so the
/// simulator destroyed a second replica.
#[test]
fn a_corrupt_replica_counts_as_a_fault_until_it_is_replaced() {
    let mut not_notified = 0;
    for seed in 1..=4 {
        let mut simulation = Simulation::new(Setup {
            range_count: 1,
            clients: 2,
            schedule: Some(vec![format!("state-rot@1500+50:{seed}").parse().unwrap()]),
            ..setup(1, (3, 2, 2), &[])
        });
        while simulation.cluster.invariants.mismatches == 0 {
            assert!(simulation.cluster.now_ms() < 15_000);
            simulation.run_until(simulation.cluster.now_us + Simulation::TICK_US);
        }
        assert!(!simulation.is_fully_redundant());
        // A leader needs no notification if it is the corrupt replica itself.
        let replicas = simulation.cluster.replicas(0);
        not_notified += u32::from(!replicas.iter().any(ReplicaStatus::may_lack_data));
        simulation.run_for(5_000);
        assert!(simulation.is_fully_redundant());
    }
    assert!(not_notified > 0);
}
