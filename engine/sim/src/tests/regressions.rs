//! Runs that have failed once, each with its cause.

use super::*;
use trilith_store::Work;
use trilith_store::storage::faulty::{Fault as DiskFault, OpKind, Plan, When};

/// Without queues, locks and transactions, whose clients would change the course of these runs.
fn setup(seed: u64, row: (u8, u8, u8), faults: &[FaultKind]) -> Setup {
    Setup {
        queues: 0,
        locks: 0,
        transactions: 0,
        ..super::setup(seed, row, faults)
    }
}

fn with(schedule: &str, setup: Setup) -> Setup {
    let faults = schedule
        .split(',')
        .map(|fault| fault.parse().unwrap())
        .collect();
    Setup {
        schedule: Some(faults),
        ..setup
    }
}

/// The network duplicated a forwarded INCR, and the leader proposed it twice.
#[test]
fn a_forwarded_write_that_arrives_twice_counts_once() {
    for seed in 1..5 {
        let setup = Setup {
            think_ms: 10,
            ..setup(seed, (3, 2, 2), &[])
        };
        keeps_its_promise(with(
            "duplicate@700+4000:87b1a6a2,duplicate@900+4000:87b1a6a3",
            setup,
        ));
    }
}

/// A leader lost writes that it had applied alone and no longer held in memory, without listing them.
#[test]
fn what_a_lone_leader_loses_is_named() {
    let mut lost = 0;
    for seed in 1..13 {
        let setup = Setup {
            millis: 2_560,
            ..setup(seed, (3, 1, 1), &[])
        };
        let setup = with("crash@1487+586:592e9b60,partition@1768+500:dbeba33", setup);
        let report = run(setup);
        assert!(report.is_clean() && report.unnamed == 0, "{report:#?}");
        lost += report.lost;
    }
    assert!(lost > 0);
}

/// A leader had committed a write that no replica had applied yet: the replicas were equal, clients were idle, and the
/// judge called the write lost.
#[test]
fn a_range_has_not_settled_before_its_last_write_can_be_read() {
    let mut simulation = Simulation::new(setup(3, (3, 2, 2), &[]));
    let mut settled = 0;
    for now_ms in 1_000..2_000 {
        simulation.run_to(now_ms);
        for range in simulation.ranges() {
            if simulation.has_settled(range).is_ok() {
                let leader = simulation.cluster.leader_of(range).unwrap();
                assert_eq!(leader.applied, leader.last, "range {range} at {now_ms} ms");
                settled += 1;
            }
        }
    }
    assert!(settled > 1_000, "{settled}");
}

/// A client heard both a reply and the loss of its connection, retried twice, and took the second reply for that of its
/// next request.
#[test]
fn a_client_retries_once_when_its_connection_breaks() {
    let mut simulation = Simulation::new(setup(1, (3, 2, 2), &[]));
    for now_ms in (500..2_000).step_by(3) {
        simulation.run_to(now_ms);
        for place in [0, 1, 0, 1] {
            simulation
                .clients
                .disconnect(place, &mut simulation.cluster);
        }
    }
    let report = simulation.conclude();
    assert!(report.is_clean(), "{report:#?}");
}

/// A disk was replaced while another machine was still repairing its log. That machine then crashed, so two of three
/// replicas had lost entries, which is more than the quorums cover.
#[test]
fn a_log_under_repair_counts_as_a_fault() {
    let mut simulation = Simulation::new(setup(1, (3, 2, 2), &[]));
    simulation.run_to(1_000);
    assert!(simulation.is_whole());
    let machine = &simulation.cluster.machines[0];
    machine.process.starve(Work::Flush);
    let failed_sync = Plan::new().once(When::kind(OpKind::SettleSynced), DiskFault::Fail);
    machine.disk.set_plan(failed_sync);
    simulation.run_to(2_000);
    assert!(!simulation.is_whole());
    simulation.cluster.machines[0].unstarve();
    simulation.run_to(5_000);
    assert!(simulation.is_whole());
}

#[test]
fn three_nodes_lose_no_second_disk_while_they_have_one_voter() {
    for seed in 1..=3 {
        keeps_its_promise(Setup {
            nodes: 3,
            millis: 10_000,
            ..setup(seed, (3, 2, 2), &[FaultKind::DiskSwap, FaultKind::Crash])
        });
    }
}
