//! Lease reads, with monotonic clocks that drift apart (rule 21).

use super::*;
use trilith_cluster::ring::meta::ReadMode;
use trilith_cluster::ring::replica::Mutation;
use trilith_redis::Mode;

fn leased(seed: u64, faults: &[FaultKind]) -> Setup {
    Setup {
        reads: ReadMode::Lease,
        mode: Mode::ALL[seed as usize % 2],
        nodes: 3,
        ..setup(seed, (3, 2, 2), faults)
    }
}

#[test]
fn lease_reads_are_linearizable_through_pauses_restarts_and_transfers() {
    for seed in 1..=6 {
        assert_guarantees(leased(seed, &[Pause, Crash, Members, Partition, Clog]));
    }
}

#[test]
fn a_lease_that_is_too_long_is_detected() {
    let is_detected = |&seed: &u64| {
        let mutant = Setup {
            mutation: Some(Mutation::LengthenLease),
            ..leased(seed, &[Pause])
        };
        run(mutant).stale > 0
    };
    let seed = (1..=50).find(is_detected).expect("no stale read");
    assert_guarantees(leased(seed, &[Pause]));
}
