//! Lists as queues, and locks that scripts take. Every other run has them too, and checks them.

use super::*;

fn only_queues(seed: u64, faults: &[FaultKind]) -> Setup {
    Setup {
        clients: 0,
        queues: 9,
        locks: 0,
        ..setup(seed, (3, 2, 2), faults)
    }
}

#[test]
fn packed_and_large_queues_deliver_while_their_ranges_move() {
    for seed in [1, 2] {
        let report = keeps_its_promise(only_queues(
            seed,
            &[FaultKind::Members, FaultKind::DiskSwap],
        ));
        assert!(report.popped > 50 && report.snapshots > 0, "{report:#?}");
    }
}

#[test]
fn a_broken_wake_up_is_noticed() {
    keeps_its_promise(only_queues(1, &[]));
    let broken = |seed| {
        run(Setup {
            mutation: mutation_named("skip-wake-up"),
            ..only_queues(seed, &[])
        })
    };
    let is_stuck = |what: &String| what.ends_with("although an element is available");
    assert!((1..=10).any(|seed| broken(seed).violations.iter().any(is_stuck)));
}

#[test]
fn scripts_are_atomic_in_a_cluster_and_across_the_ranges_of_one_node() {
    let faults = [
        FaultKind::Crash,
        FaultKind::Power,
        FaultKind::Partition,
        FaultKind::Delay,
    ];
    // A node that is the whole cluster runs scripts only while it owns all 256 ranges.
    for (nodes, arcs, row) in [(5, 8, (3, 2, 2)), (1, 256, (1, 1, 1))] {
        for seed in [1, 2] {
            let report = keeps_its_promise(Setup {
                nodes,
                arcs,
                clients: 0,
                queues: 0,
                locks: 8,
                ..setup(seed, row, &faults)
            });
            assert!(report.locked > 10, "{report:#?}");
        }
    }
}
