//! Clusters with one range, whose clients combine keys of different hash slots.

use super::*;
use trilith_redis::Mode;

fn standalone(seed: u64, quorum: (u8, u8, u8), faults: &[FaultKind]) -> Setup {
    Setup {
        mode: Mode::Standalone,
        ..setup(seed, quorum, faults)
    }
}

#[test]
fn every_node_serves_transactions_across_slots() {
    for (nodes, quorum) in [(1, (1, 1, 1)), (3, (3, 2, 2))] {
        let report = assert_guarantees(Setup {
            nodes,
            ..standalone(1, quorum, &[])
        });
        let counts = &report.transactions;
        let commits = [counts.multi, counts.watched, counts.scripts];
        assert!(!commits.contains(&0), "{counts:?}");
        assert_eq!((counts.rejected, counts.unknown), (0, 0), "{nodes} nodes");
    }
}

#[test]
fn each_quorum_keeps_its_guarantees_under_all_faults() {
    for (seed, quorum) in (1..).zip([(3, 2, 2), (3, 3, 1), (3, 1, 3)]) {
        assert_guarantees(standalone(seed, quorum, &FaultKind::ALL));
    }
    assert_clean(&run(standalone(4, (3, 1, 1), &FaultKind::ALL)));
}

#[test]
fn a_cluster_of_one_grows_to_five() {
    assert_guarantees(Setup {
        scenario: Scenario::Grow,
        nodes: 1,
        ..standalone(1, (3, 2, 2), &[])
    });
}
