//! Clusters with one range, whose clients combine keys of different hash slots.

use super::*;
use trilith_redis::Mode;

fn standalone(seed: u64, row: (u8, u8, u8), faults: &[FaultKind]) -> Setup {
    Setup {
        mode: Mode::Standalone,
        ..setup(seed, row, faults)
    }
}

#[test]
fn every_node_serves_transactions_across_slots() {
    for (nodes, row) in [(1, (1, 1, 1)), (3, (3, 2, 2))] {
        let report = keeps_its_promise(Setup {
            nodes,
            ..standalone(1, row, &[])
        });
        let counts = &report.transactions;
        assert!(
            counts.multi > 0 && counts.watched > 0 && counts.scripts > 0,
            "{counts:?}"
        );
        assert_eq!((counts.rejected, counts.unknown), (0, 0), "{nodes} nodes");
    }
}

#[test]
fn each_row_keeps_its_promise_under_all_faults() {
    for (seed, row) in (1..).zip([(3, 2, 2), (3, 3, 1), (3, 1, 3)]) {
        keeps_its_promise(standalone(seed, row, &FaultKind::ALL));
    }
    let report = run(standalone(4, (3, 1, 1), &FaultKind::ALL));
    assert!(report.is_clean(), "{report:#?}");
}

#[test]
fn a_cluster_of_one_grows_to_five() {
    keeps_its_promise(Setup {
        scenario: Scenario::Grow,
        nodes: 1,
        ..standalone(1, (3, 2, 2), &[])
    });
}
