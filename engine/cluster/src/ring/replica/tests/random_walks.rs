//! Seeded random walks without mutations.

use super::*;

const QUORUMS: [(u8, u8, u8); 5] = [(3, 2, 2), (3, 3, 1), (3, 1, 3), (3, 1, 1), (5, 3, 3)];

#[track_caller]
fn assert_walk_passes(walk: RandomWalk) {
    let cluster = walk.run();
    let violations = cluster.violations();
    assert!(violations.is_empty(), "{walk:?}: {violations:#?}");
}

fn run_walks(nwr: (u8, u8, u8), seeds: std::ops::Range<u64>) {
    for seed in seeds {
        for policy in [FsyncPolicy::Always, FsyncPolicy::EverySecond] {
            let mut walk = RandomWalk::new(nwr, seed);
            walk.policy = policy;
            if nwr == (3, 1, 1) {
                // Entries committed by a single replica may be lost, including membership changes.
                walk.faults.config_change = 0;
            }
            assert_walk_passes(walk);
        }
    }
}

#[test]
fn walks_with_quorums_3_2_2_converge() {
    run_walks((3, 2, 2), 0..60);
}

#[test]
fn walks_with_quorums_3_3_1_converge() {
    run_walks((3, 3, 1), 0..60);
}

#[test]
fn walks_with_quorums_3_1_3_converge() {
    run_walks((3, 1, 3), 0..60);
}

#[test]
fn walks_with_quorums_3_1_1_converge() {
    run_walks((3, 1, 1), 0..60);
}

#[test]
fn walks_with_five_replicas_converge() {
    run_walks((5, 3, 3), 0..40);
}

#[test]
fn walks_with_full_disks_converge() {
    for nwr in QUORUMS {
        for seed in 0..40 {
            let mut walk = RandomWalk::new(nwr, seed);
            walk.faults.disk_full = 30;
            // Few entries are committed here, so a configuration may be lost. The replicas that it added would remain,
            // because the multiplexer, which removes such orphans, is not part of this harness.
            walk.faults.config_change = 0;
            assert_walk_passes(walk);
            // If acknowledged writes may be lost, the guarantees for membership changes do not hold either.
            walk.faults.config_change = if nwr == (3, 1, 1) { 0 } else { 40 };
            let cluster = walk.run();
            assert!(cluster.is_safe(), "{walk:?}: {:#?}", cluster.violations());
        }
    }
}

fn env_or(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap_or(default))
}

/// Runs many seeds, and lists the violations by kind. Configured by `WALK_FROM`, `WALK_TO`, `WALK_STEPS` and `WALK_ROW`.
#[test]
#[ignore = "an open-ended search for failing seeds"]
fn search_for_failing_seeds() {
    let mut kinds = std::collections::BTreeMap::<_, Vec<_>>::new();
    let selected = env_or("WALK_ROW", 99) as usize;
    for seed in env_or("WALK_FROM", 0)..env_or("WALK_TO", 100) {
        let rows = QUORUMS.iter().enumerate();
        for (_, &nwr) in rows.filter(|&(row, _)| selected == 99 || selected == row) {
            for policy in [FsyncPolicy::Always, FsyncPolicy::EverySecond] {
                let mut walk = RandomWalk::new(nwr, seed);
                walk.policy = policy;
                walk.actions = env_or("WALK_STEPS", 4_000);
                walk.traced = env_or("WALK_TRACED", 0) > 0;
                walk.faults.config_change = env_or("WALK_CHANGE", walk.faults.config_change);
                walk.faults.power_loss = env_or("WALK_POWER", walk.faults.power_loss);
                let cluster = std::panic::catch_unwind(|| walk.run());
                let first = match &cluster {
                    Ok(cluster) => cluster.violations().first().cloned(),
                    Err(_) => Some("panic:".to_owned()),
                };
                if let Some(violation) = first {
                    let name = violation.split(':').next().unwrap_or_default();
                    if let Ok(cluster) = &cluster
                        && walk.traced
                    {
                        println!("{}{}", cluster.last_events(60), cluster.describe());
                    }
                    let kind = format!("{nwr:?} {policy:?} {name}");
                    kinds.entry(kind).or_default().push((seed, violation));
                }
            }
        }
    }
    for (kind, failures) in kinds {
        let (seed, violation) = &failures[0];
        let count = failures.len();
        println!("{count} x {kind}, first by seed {seed}: {violation}");
    }
}
