//! Faulty machines (ring rules 16 to 19). Each test injects one fault, and shows that its check fails if a rule is broken.

use super::*;
use crate::cluster::Controller;
use crate::network::LinkFault;
use crate::simulation::driver_options;
use trilith_cluster::ring::lineage::{AdmissionVerdict, LineageClaim};
use trilith_cluster::ring::mux::PeerMessage;
use trilith_cluster::ring::replica::Mutation;
use trilith_redis::Mode;
use trilith_store::storage::Object;
use trilith_store::storage::faulty::CrashMode;

/// Returns a setup of three nodes with one fault, which begins at 1.5 s. The seed chooses the fault's machine and variant.
fn with_fault(kind: FaultKind, duration_ms: u64, seed: u64) -> Setup {
    let fault = Fault {
        at_ms: 1_500,
        duration_ms,
        kind,
        seed,
    };
    Setup {
        nodes: 3,
        range_count: 3,
        duration_ms: 3_500 + duration_ms,
        schedule: Some(vec![fault]),
        queues: 0,
        locks: 0,
        transactions: 0,
        ..setup(seed, (3, 2, 2), &[])
    }
}

/// Asserts that the fault occurs and causes no violation.
fn assert_survives(setup: &Setup) -> Report {
    let report = assert_guarantees(setup.clone());
    assert_eq!(report.faults.len(), 1, "{}", setup.command_line());
    report
}

fn detects(setup: &Setup, mutation: Mutation, text: &str) -> bool {
    let setup = Setup {
        mutation: Some(mutation),
        ..setup.clone()
    };
    has_violation(&run(setup), text)
}

const OVERTAKEN: &str = "took effect after a later one";

/// Holds back the packets to a leader from all machines except its voters, so that it remains the leader.
fn hold_forwarded_writes(mutation: Option<Mutation>) -> Report {
    let mut simulation = Simulation::new(Setup {
        nodes: 5,
        range_count: 1,
        clients: 30,
        think_ms: 200,
        schedule: None,
        mutation,
        ..with_fault(FaultKind::Link, 0, 1)
    });
    simulation.run_to(3_000);
    let cluster = &mut simulation.cluster;
    let leader = cluster.leader_of(0).unwrap();
    let voters = cluster.replicas(0).into_iter();
    let others = !voters.map(|replica| 1 << replica.machine).sum::<u64>();
    (cluster.network).begin(LinkFault::Clog, others, 1 << leader.machine);
    simulation.run_to(13_000);
    assert_eq!(simulation.cluster.leader_of(0).unwrap().term, leader.term);
    simulation.finish()
}

#[test]
fn a_forwarded_write_that_arrives_late_is_not_appended() {
    let report = hold_forwarded_writes(None);
    assert!(report.is_clean() && report.unknown > 5, "{report:#?}");
    let broken = hold_forwarded_writes(Some(Mutation::AppendLate));
    assert!(has_violation(&broken, OVERTAKEN), "{broken:#?}");
}

#[test]
fn a_frozen_node_drops_the_writes_of_disconnected_clients() {
    let setup = with_fault(FaultKind::Freeze, 9_000, 1);
    assert!(assert_survives(&setup).unknown > 5);
    assert!(detects(&setup, Mutation::IgnoreHangUp, OVERTAKEN));
}

#[test]
fn writes_continue_while_one_disk_is_stalled() {
    let stall = |seed| Setup {
        sync: [Sync::Always, Sync::EverySecond][seed as usize % 2],
        clients: 6,
        ..with_fault(FaultKind::Stall, 6_000, seed)
    };
    for seed in 0..4 {
        let mut simulation = Simulation::new(stall(seed));
        simulation.run_to(7_400);
        let cluster = &simulation.cluster;
        let is_stalled = cluster.nodes().any(|node| node.stall_error().is_some());
        assert!(is_stalled, "seed {seed}");
        assert!(simulation.health.progress.checked_ms > 5_000, "seed {seed}");
        assert_clean(&simulation.finish());
    }
    // The check fails if a leader tolerates its stalled disk for too long.
    let is_detected = |seed| {
        let mut options = driver_options(&stall(seed));
        options.health.stall_timeout *= 60;
        let report = Simulation::with_options(stall(seed), options).run(|_| {});
        has_violation(&report, "accepted no write")
    };
    assert!((0..16).any(is_detected));
}

#[test]
fn a_rolled_back_directory_marks_its_replicas_lossy() {
    for (seed, mode) in [(1, Mode::Cluster), (2, Mode::Standalone)] {
        let setup = Setup {
            mode,
            duration_ms: 6_000,
            ..with_fault(FaultKind::Rollback, 50, seed)
        };
        assert_survives(&setup);
        assert!(detects(&setup, Mutation::AdmitCopies, "without flagging"));
    }
}

/// Recovery treats a corrupt last record as a torn write and truncates it, although the peers have seen it synced.
#[test]
fn a_wal_tail_lost_to_bit_rot_is_detected_as_a_rollback() {
    let mut simulation = Simulation::new(Setup {
        clients: 0,
        schedule: None,
        ..with_fault(FaultKind::BitRot, 0, 1)
    });
    simulation.run_to(2_000);
    let disk = &simulation.cluster.machines[1].disk;
    let (segment, len) = (disk.objects().into_iter())
        .rfind(|(object, _)| matches!(object, Object::Segment(_)))
        .unwrap();
    assert!(disk.flip(&segment, len - 1, 0));
    simulation.operator.corrupt_disk = Some(1);
    simulation.kill_and_restart(1, CrashMode::ProcessKilled, 100);
    simulation.run_to(3_400);
    let node = simulation.cluster.machines[1].node.as_ref().unwrap();
    assert!(node.is_rolled_back());
    assert_eq!(simulation.finish().violations, [""; 0]);
}

/// Regression: the rolled-back replica elected itself in a term that the range had already used, and its followers assumed
/// that its log matched theirs.
#[test]
fn a_directory_copied_when_its_node_was_the_sole_voter_is_expelled() {
    let mut simulation = Simulation::new(Setup {
        scenario: Scenario::Grow,
        mode: Mode::Standalone,
        nodes: 1,
        clients: 2,
        schedule: None,
        ..with_fault(FaultKind::Rollback, 0, 1)
    });
    simulation.run_to(1_000);
    let machine = &simulation.cluster.machines[0];
    let disk = machine.disk.after_crash(CrashMode::ProcessKilled);
    let mut directory = machine.directory.copy();
    directory.map = simulation.cluster.newest_map();
    let voters = |simulation: &Simulation| {
        let leader = simulation.cluster.leader_of(0);
        leader.map_or(0, |leader| leader.configuration.voters.members.len())
    };
    while voters(&simulation) < 3 || simulation.check_all_placed().is_err() {
        simulation.run_for(250);
    }
    simulation.growth = None;
    simulation.kill_and_restart(0, CrashMode::ProcessKilled, 2_010);
    let machine = &mut simulation.cluster.machines[0];
    (machine.disk, machine.directory) = (disk, directory);
    let restored = (0..3_000).find_map(|_| {
        simulation.run_for(1);
        simulation.cluster.machines[0].node.clone()
    });
    simulation.run_for(100);
    assert_eq!(
        restored.unwrap().fatal_verdict(),
        Some(&AdmissionVerdict::RolledBack)
    );
    assert!(!simulation.are_connected(0, 1) && !simulation.are_connected(0, 2));
}

/// Regression: a peer with no last seen state for a member admitted its new process, then got a late health report from the
/// old one. It ignored the new process's reports from then on, and so lacked the clock reading needed to forward writes.
#[test]
fn a_late_report_from_an_old_process_is_ignored() {
    let mut simulation = Simulation::new(Setup {
        schedule: None,
        clients: 2,
        ..with_fault(FaultKind::Freeze, 0, 1)
    });
    simulation.run_to(100);
    simulation.cluster.machines[2].pause();
    simulation.run_to(4_000);
    simulation.kill_and_restart(0, CrashMode::ProcessKilled, 100);
    simulation.run_to(4_500);
    let machines = &simulation.cluster.machines;
    let [member, witness] = [0, 2].map(|index| machines[index].node.clone().unwrap());
    let backlog = machines[2].backlog.iter();
    let from_member = backlog.filter(|packet| packet.from == member.id());
    let mut messages = from_member.flat_map(|packet| &packet.messages);
    assert!(messages.any(|message| matches!(message, PeerMessage::Health(_))));
    simulation.cluster.machines[2].resume();
    simulation.dial();
    simulation.run_to(6_000);
    let seen = witness
        .last_seen_runs()
        .get(&member.id())
        .map(|seen| seen.run);
    assert_eq!(seen, Some(member.claim().lineage.current()));
}

/// Regression: the peer mistook the clone's address for the member's, and would have admitted the clone as a rolled-back
/// member.
#[test]
fn a_peer_without_a_map_does_not_mistake_a_clone_for_a_rollback() {
    let mut simulation = Simulation::new(Setup {
        nodes: 5,
        clients: 2,
        schedule: None,
        ..with_fault(FaultKind::Clone, 0, 1)
    });
    simulation.run_to(3_000);
    let member = simulation.cluster.machines[0].id.unwrap();
    simulation.swap_disk(4, 100);
    while simulation.cluster.machines[4].node.is_none() {
        simulation.run_until(simulation.cluster.now_us + Simulation::TICK_US);
    }
    let witness = simulation.cluster.machines[4].node.as_ref().unwrap();
    assert!(witness.last_seen_runs().contains_key(&member));
    assert!(witness.view().map.is_none());
    let mut claim = LineageClaim::default();
    claim.lineage.push(7, 0, false);
    let verdict = witness.verify_peer(member, "elsewhere:6379", &claim);
    assert_eq!(verdict, AdmissionVerdict::Undecided);
}

#[test]
fn a_clone_is_expelled_and_its_original_is_not() {
    for seed in 1..=3 {
        let setup = Setup {
            duration_ms: 6_000,
            ..with_fault(FaultKind::Clone, 50, seed)
        };
        assert_survives(&setup);
        assert!(detects(&setup, Mutation::AdmitCopies, "verdict Admitted"));
    }
}

#[test]
fn an_empty_node_replaces_its_predecessor_before_it_is_ready() {
    for mode in [Mode::Cluster, Mode::Standalone] {
        let setup = Setup {
            mode,
            ..with_fault(FaultKind::Wipe, 100, 1)
        };
        assert_eq!(assert_survives(&setup).replaced, 1);
    }
}

#[test]
fn a_dead_member_is_replaced_by_a_spare_and_expelled_when_it_returns() {
    let setup = Setup {
        nodes: 4,
        clients: 3,
        ..with_fault(FaultKind::ReplaceAfter, 6_000, 1)
    };
    assert_eq!(assert_survives(&setup).replaced, 1);
}
