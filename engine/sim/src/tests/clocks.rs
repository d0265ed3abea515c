//! Steps of the clocks by minutes to years, both ways: of a lone node, of a minority and of a majority.

use super::*;

/// Steps in quick succession, each of which most clients' keys live to see.
fn stepping(seed: u64, nodes: usize, row: (u8, u8, u8)) -> Setup {
    let step = |number: u64| Fault {
        at_ms: 1_500 + number * 2_000,
        for_ms: 1_000,
        kind: FaultKind::ClockStep,
        seed: seed * 100 + number,
    };
    Setup {
        nodes,
        millis: 9_500,
        queues: 0,
        locks: 0,
        schedule: Some((0..4).map(step).collect()),
        ..setup(seed, row, &[])
    }
}

#[test]
fn keys_expire_by_the_clock_of_the_majority() {
    for (nodes, row) in [
        (1, (1, 1, 1)),
        (3, (3, 2, 2)),
        (5, (3, 1, 3)),
        (5, (5, 3, 3)),
    ] {
        for seed in 1..3 {
            let report = keeps_its_promise(stepping(seed, nodes, row));
            assert_eq!(report.faults.get("clock-step"), Some(&4), "{report:#?}");
            // Leaders whose clocks are off hand over, which may leave a write's outcome unknown.
            assert!(report.acknowledged + 2 >= report.operations, "{report:#?}");
        }
    }
}

#[test]
fn clocks_step_while_nodes_crash_and_the_network_fails() {
    let faults = [
        FaultKind::ClockStep,
        FaultKind::Crash,
        FaultKind::Pause,
        FaultKind::Partition,
        FaultKind::Clog,
    ];
    for (seed, nodes, row) in [(1, 1, (1, 1, 1)), (2, 3, (3, 2, 2)), (3, 5, (3, 2, 2))] {
        let report = keeps_its_promise(Setup {
            nodes,
            millis: 10_000,
            ..setup(seed, row, &faults)
        });
        assert!(report.faults.contains_key("clock-step"), "{report:#?}");
    }
}

#[test]
fn each_broken_rule_of_the_clock_is_noticed() {
    for (mutation, fault) in [
        ("ignore-clock-steps", "Overdue"),
        ("follow-own-clock", "Vanished"),
        ("step-back-unswept", "AliveAgain"),
    ] {
        let is_noticed = |seed| {
            let report = run(Setup {
                mutation: mutation_named(mutation),
                ..stepping(seed, 3, (3, 2, 2))
            });
            report.violations.iter().any(|what| what.contains(fault))
        };
        let seed = (1..200).find(|&seed| is_noticed(seed));
        println!("{mutation}: seed {seed:?}");
        keeps_its_promise(stepping(seed.expect(mutation), 3, (3, 2, 2)));
    }
}

#[test]
fn fields_expire_by_the_same_clock() {
    for (seed, nodes, row) in [(1, 1, (1, 1, 1)), (2, 3, (3, 2, 2)), (3, 3, (3, 2, 2))] {
        let report = keeps_its_promise(Setup {
            field_ttls: true,
            ..stepping(seed, nodes, row)
        });
        assert!(report.expired_fields > 0, "{report:#?}");
    }
}
