//! Lists used as queues, and locks acquired by scripts. Most other runs include and check these workloads too.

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
        let report = assert_guarantees(only_queues(seed, &[Members, DiskSwap]));
        assert!(report.popped > 50 && report.snapshots > 0, "{report:#?}");
    }
}

#[test]
fn a_missed_wake_up_is_detected() {
    assert_guarantees(only_queues(1, &[]));
    let broken = |seed| {
        run(Setup {
            mutation: parse_mutation_name("skip-wake-up"),
            ..only_queues(seed, &[])
        })
    };
    let is_stuck = |violation: &String| violation.ends_with("although an element is available");
    assert!((1..=10).any(|seed| broken(seed).violations.iter().any(is_stuck)));
}

#[test]
fn scripts_are_atomic_in_a_cluster_and_across_the_ranges_of_one_node() {
    let faults = [Crash, Power, Partition, Delay];
    // A single node runs scripts only while it owns all 256 ranges.
    for (nodes, range_count, quorum) in [(5, 8, (3, 2, 2)), (1, 256, (1, 1, 1))] {
        for seed in [1, 2] {
            let report = assert_guarantees(Setup {
                nodes,
                range_count,
                clients: 0,
                queues: 0,
                locks: 8,
                ..setup(seed, quorum, &faults)
            });
            assert!(report.lock_acquisitions > 10, "{report:#?}");
        }
    }
}
