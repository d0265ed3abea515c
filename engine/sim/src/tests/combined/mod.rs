//! All features together, on the same keys, with tiny thresholds and under faults.

mod client;
mod contents;
mod feed;
mod final_checks;
mod findings;
mod mutants;
mod records;
mod restores;
mod run;
mod templates;

use super::setup;
use crate::{FaultKind, Scenario, Setup};
use findings::Findings;
use run::{Run, options_of};
use trilith_redis::Mode;
use trilith_store::db::Sync;
use trilith_store::random::Random;

/// The mode, scenario, initial nodes and ranges of each test cluster. Consecutive seeds cycle through them.
const CLUSTERS: [(Mode, Scenario, usize, u32); 5] = [
    (Mode::Standalone, Scenario::Grow, 1, 1),
    (Mode::Standalone, Scenario::Storm, 3, 1),
    (Mode::Standalone, Scenario::Storm, 1, 1),
    (Mode::Cluster, Scenario::Storm, 4, 4),
    (Mode::Cluster, Scenario::Storm, 1, 256),
];

fn setup_of(seed: u64) -> Setup {
    let (mode, scenario, nodes, range_count) = CLUSTERS[seed as usize % CLUSTERS.len()];
    let mut random = Random::new(seed);
    let is_single = nodes == 1 && scenario == Scenario::Storm;
    let quorum = if is_single { (1, 1, 1) } else { (3, 2, 2) };
    // `StateRot` changes a replica without a log entry, so its data would not match its replication feed or archive.
    let mut faults = FaultKind::ALL.to_vec();
    faults.retain(|&kind| kind != FaultKind::StateRot);
    // A full disk would otherwise be too rare for short runs.
    faults.extend([FaultKind::Enospc; 3]);
    // Add more crashes on a single node, where most other faults have no effect.
    faults.extend([FaultKind::Crash; 4].repeat(is_single.into()));
    let other_workloads = u8::from(random.below(4) > 0);
    Setup {
        mode,
        scenario,
        nodes,
        range_count,
        duration_ms: 10_000,
        // A growing cluster starts with one voter, which would lose unsynced writes in a power loss.
        sync: match random.coin_flip() && scenario != Scenario::Grow {
            true => Sync::EverySecond,
            false => Sync::Always,
        },
        clients: 3 * u32::from(other_workloads),
        queues: other_workloads,
        locks: other_workloads,
        transactions: other_workloads,
        warm_restarts: random.coin_flip(),
        field_ttls: true,
        max_data: 1 << 30,
        ..setup(seed, quorum, &faults)
    }
}

fn run(setup: Setup) -> Findings {
    let mut run = Run::new(options_of(&setup), setup);
    run.run_workload();
    run.quiesce();
    run.final_checks()
}

/// The features, commands and faults that must occur in at least one run.
const REQUIRED_COVERAGE: &str = "transaction, script, slow script, paged reply, predicted reply, write in place, \
    large string, large list, large set, large zset, large hash, large stream, incremental build, incremental removal, \
    COPY, RENAME, MOVE, RESTORE, ZUNIONSTORE, SUNIONSTORE, SORT, BITOP, SPOP, ZPOPMAX, LREM, XTRIM, \
    expired field, eviction, streamed byte, key in replica, key in archive, key in AOF, key in feed, key in backup, \
    clock-step, crash, power, pause, partition, enospc, snapshot, join, drain";

/// Runs the seeds, and returns the sum of their counts.
fn check_seeds(seeds: impl IntoIterator<Item = u64>) -> Findings {
    let mut total = Findings::default();
    for seed in seeds {
        // Printed first, because a node may panic.
        println!("TRILITH_SIM_SEED={seed}");
        let findings = run(setup_of(seed));
        let violations = &findings.violations;
        assert!(violations.is_empty(), "seed {seed}: {violations:#?}");
        for (feature, &times) in &findings.counts {
            total.count(feature, times);
        }
    }
    total
}

#[test]
fn replicas_backups_archives_and_feeds_agree() {
    let first = std::env::var("TRILITH_SIM_SEED").map_or(0, |seed| seed.parse().unwrap());
    let is_long = std::env::var_os("TRILITH_LONG").is_some();
    let count = if is_long { 300 } else { CLUSTERS.len() };
    let counts = check_seeds((first..).take(count)).counts;
    // Skip the coverage check for a short run from a custom seed, which may lack a rare fault.
    if first != 0 && count == CLUSTERS.len() {
        return;
    }
    let features = REQUIRED_COVERAGE.split(", ");
    let missing = Vec::from_iter(features.filter(|&feature| !counts.contains_key(feature)));
    assert!(
        missing.is_empty(),
        "{missing:?} never occurred: {counts:#?}"
    );
}
