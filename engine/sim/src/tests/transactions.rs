//! Multi-key transactions through sessions. Most other runs have them too, and check them.

use super::*;

fn only_transactions(seed: u64, quorum: (u8, u8, u8), faults: &[FaultKind]) -> Setup {
    Setup {
        clients: 0,
        queues: 0,
        locks: 0,
        transactions: 6,
        ..setup(seed, quorum, faults)
    }
}

fn assert_all_methods_commit(report: &Report) {
    let counts = &report.transactions;
    let commits = [counts.plain, counts.multi, counts.watched, counts.scripts];
    assert!(commits.iter().all(|&count| count >= 10), "{counts:?}");
    assert!(counts.audits >= 30 && counts.aborted >= 10, "{counts:?}");
    assert_eq!(counts.anomalies, 0);
}

/// Asserts that a mutation causes each of these findings with one of the first seeds, and that those runs are clean
/// without it.
fn assert_detected(mutation: &str, setup: &Setup, findings: &[&str]) {
    let mut missing = findings.to_vec();
    for seed in 1..=100 {
        let setup = Setup {
            seed,
            ..setup.clone()
        };
        let report = run(Setup {
            mutation: Some(parse_mutation_name(mutation).unwrap()),
            ..setup.clone()
        });
        let before = missing.len();
        missing.retain(|finding| !has_violation(&report, finding));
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
    for (seed, quorum) in (1..).zip([(3, 2, 2), (3, 3, 1), (3, 1, 3)]) {
        let setup = only_transactions(seed, quorum, &FaultKind::ALL);
        assert_all_methods_commit(&assert_guarantees(setup));
    }
}

#[test]
fn a_single_node_runs_transactions_across_ranges() {
    let single = |faults| Setup {
        nodes: 1,
        range_count: 256,
        ..only_transactions(1, (1, 1, 1), faults)
    };
    let report = assert_guarantees(single(&[]));
    assert_all_methods_commit(&report);
    assert_eq!(report.transactions.rejected, 0);
    assert_guarantees(single(&[Crash, Power]));
}

#[test]
fn quorum_3_1_1_is_atomic_but_not_serializable() {
    let mut anomalies = 0;
    for seed in 1..4 {
        let faults = [Partition, OneWay, Crash];
        let report = run(only_transactions(seed, (3, 1, 1), &faults));
        assert_clean(&report);
        anomalies += report.transactions.anomalies;
    }
    assert!(anomalies > 0);
}

#[test]
fn torn_transactions_are_detected_with_any_quorum() {
    for quorum in [(3, 2, 2), (3, 1, 1)] {
        let findings = [": torn transaction: ", ": wrong total: "];
        let setup = only_transactions(0, quorum, &[]);
        assert_detected("split-transactions", &setup, &findings);
    }
}

#[test]
fn stale_reads_are_detected() {
    let faults = [Pause, Partition];
    let setup = only_transactions(0, (3, 2, 2), &faults);
    assert_detected("read-unconfirmed", &setup, &[": stale read: "]);
}

#[test]
fn ignored_watches_are_detected() {
    // A long history also contains a torn transaction, which hides the cycles, so this uses many short ones.
    let setup = Setup {
        duration_ms: 1_000,
        transactions: 24,
        ..only_transactions(0, (3, 2, 2), &[])
    };
    let findings = [": dependency cycle: ", ": wrong balance: "];
    assert_detected("ignore-watches", &setup, &findings);
}

#[test]
fn writes_that_are_wrongly_reported_as_not_written_are_detected() {
    let faults = [OneWay, Partition, Clog];
    let setup = only_transactions(0, (3, 2, 2), &faults);
    assert_detected("call-it-not-written", &setup, &[": duplicate write: "]);
}
