//! Multi-key transactions through sessions. Most other runs have them too, and check them.

use super::*;

fn only_transactions(seed: u64, row: (u8, u8, u8), faults: &[FaultKind]) -> Setup {
    Setup {
        clients: 0,
        queues: 0,
        locks: 0,
        transactions: 6,
        ..setup(seed, row, faults)
    }
}

fn assert_all_methods_commit(report: &Report) {
    let counts = &report.transactions;
    let least = [counts.plain, counts.multi, counts.watched, counts.scripts];
    assert!(least.iter().all(|&count| count >= 10), "{counts:?}");
    assert!(counts.audits >= 30 && counts.aborted >= 10, "{counts:?}");
    assert_eq!(counts.anomalies, 0);
}

/// Asserts that a mutation causes each of these findings with one of the first seeds, and that those runs are clean
/// without it.
fn assert_noticed(mutation: &str, setup: &Setup, findings: &[&str]) {
    let mut missing = findings.to_vec();
    for seed in 1..=100 {
        let setup = Setup {
            seed,
            ..setup.clone()
        };
        let report = run(Setup {
            mutation: Some(mutation_named(mutation).unwrap()),
            ..setup.clone()
        });
        let before = missing.len();
        missing.retain(|finding| !report.violations.iter().any(|what| what.contains(finding)));
        if missing.len() < before {
            println!("{mutation}, seed {seed}:\n{}", report.violations.join("\n"));
            assert_eq!(run(setup).violations, [""; 0]);
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("{mutation} never caused {missing:?}");
}

#[test]
fn transactions_are_strictly_serializable_under_all_faults() {
    for (seed, row) in (1..).zip([(3, 2, 2), (3, 3, 1), (3, 1, 3)]) {
        let setup = only_transactions(seed, row, &FaultKind::ALL);
        assert_all_methods_commit(&keeps_its_promise(setup));
    }
}

#[test]
fn a_single_node_runs_transactions_across_ranges() {
    let single = |faults| Setup {
        nodes: 1,
        arcs: 256,
        ..only_transactions(1, (1, 1, 1), faults)
    };
    let report = keeps_its_promise(single(&[]));
    assert_all_methods_commit(&report);
    assert_eq!(report.transactions.rejected, 0);
    keeps_its_promise(single(&[FaultKind::Crash, FaultKind::Power]));
}

#[test]
fn the_asynchronous_row_is_atomic_but_not_serializable() {
    let mut anomalies = 0;
    for seed in 1..4 {
        let faults = [FaultKind::Partition, FaultKind::OneWay, FaultKind::Crash];
        let report = run(only_transactions(seed, (3, 1, 1), &faults));
        assert!(report.is_clean(), "{report:#?}");
        anomalies += report.transactions.anomalies;
    }
    assert!(anomalies > 0);
}

#[test]
fn torn_transactions_are_noticed_with_any_quorum() {
    for row in [(3, 2, 2), (3, 1, 1)] {
        let findings = [": torn transaction: ", ": wrong total: "];
        assert_noticed(
            "split-transactions",
            &only_transactions(0, row, &[]),
            &findings,
        );
    }
}

#[test]
fn stale_reads_are_noticed() {
    let faults = [FaultKind::Pause, FaultKind::Partition];
    let setup = only_transactions(0, (3, 2, 2), &faults);
    assert_noticed("read-unconfirmed", &setup, &[": stale read: "]);
}

#[test]
fn ignored_watches_are_noticed() {
    // In a long history some transaction is torn too, which hides its cycles. Many short ones are used instead.
    let setup = Setup {
        millis: 1_000,
        transactions: 24,
        ..only_transactions(0, (3, 2, 2), &[])
    };
    let findings = [": dependency cycle: ", ": wrong balance: "];
    assert_noticed("ignore-watches", &setup, &findings);
}

#[test]
fn writes_that_are_wrongly_reported_as_not_written_are_noticed() {
    let faults = [FaultKind::OneWay, FaultKind::Partition, FaultKind::Clog];
    let setup = only_transactions(0, (3, 2, 2), &faults);
    assert_noticed("call-it-not-written", &setup, &[": duplicate write: "]);
}
