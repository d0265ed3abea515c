//! Clock steps of minutes to years in either direction, on a single node, a minority and a majority.

use super::*;

/// Returns a setup with clock steps in quick succession, so that most of the clients' keys are live during each.
fn with_clock_steps(seed: u64, nodes: usize, quorum: (u8, u8, u8)) -> Setup {
    let step = |number: u64| Fault {
        at_ms: 1_500 + number * 2_000,
        duration_ms: 1_000,
        kind: ClockStep,
        seed: seed * 100 + number,
    };
    Setup {
        nodes,
        duration_ms: 9_500,
        queues: 0,
        locks: 0,
        schedule: Some((0..4).map(step).collect()),
        ..setup(seed, quorum, &[])
    }
}

#[test]
fn keys_expire_by_the_clock_of_the_majority() {
    for (nodes, quorum) in [
        (1, (1, 1, 1)),
        (3, (3, 2, 2)),
        (5, (3, 1, 3)),
        (5, (5, 3, 3)),
    ] {
        for seed in 1..3 {
            let report = assert_guarantees(with_clock_steps(seed, nodes, quorum));
            assert_eq!(report.faults.get("clock-step"), Some(&4), "{report:#?}");
            // A leader with a skewed clock hands over, which may leave a write's outcome unknown.
            assert!(report.acknowledged + 2 >= report.operations, "{report:#?}");
        }
    }
}

#[test]
fn clocks_step_while_nodes_crash_and_the_network_fails() {
    let faults = [ClockStep, Crash, Pause, Partition, Clog];
    for (seed, nodes, quorum) in [(1, 1, (1, 1, 1)), (2, 3, (3, 2, 2)), (3, 5, (3, 2, 2))] {
        let report = assert_guarantees(Setup {
            nodes,
            duration_ms: 10_000,
            ..setup(seed, quorum, &faults)
        });
        assert!(report.faults.contains_key("clock-step"), "{report:#?}");
    }
}

#[test]
fn each_clock_mutation_is_detected() {
    for (mutation, fault) in [
        ("ignore-clock-steps", "ExpiredLate"),
        ("follow-own-clock", "ExpiredEarly"),
        ("step-back-unswept", "Resurrected"),
    ] {
        let is_detected = |seed| {
            let report = run(Setup {
                mutation: parse_mutation_name(mutation),
                ..with_clock_steps(seed, 3, (3, 2, 2))
            });
            has_violation(&report, fault)
        };
        let seed = (1..200).find(|&seed| is_detected(seed));
        println!("{mutation}: seed {seed:?}");
        assert_guarantees(with_clock_steps(seed.expect(mutation), 3, (3, 2, 2)));
    }
}

#[test]
fn hash_fields_expire_by_the_clock_of_the_majority() {
    for (seed, nodes, quorum) in [(1, 1, (1, 1, 1)), (2, 3, (3, 2, 2)), (3, 3, (3, 2, 2))] {
        let report = assert_guarantees(Setup {
            field_ttls: true,
            ..with_clock_steps(seed, nodes, quorum)
        });
        assert!(report.expired_fields > 0, "{report:#?}");
    }
}
