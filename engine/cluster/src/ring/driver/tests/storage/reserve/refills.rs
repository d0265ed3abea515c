//! The minimum size of the reserve, including on storage that allocates like Chromium's origin private file system.

use super::*;

fn chromium_fixture(seed: u64) -> Fixture {
    let mut fixture = Fixture::unopened(seed);
    fixture.storage.set_allocation_bytes(1 << 20);
    let capacity = (7 << 20) + Random::new(seed).below(5 << 20);
    fixture.storage.set_capacity(Some(capacity));
    fixture.open().unwrap();
    fixture
}

/// Writes until the first rejection. Returns an upper bound on the number of keys.
fn write_until_rejected(fixture: &Fixture, len: usize) -> u64 {
    let is_rejected = |&n: &u64| fixture.run(&[&expand("SET k# $", n, len)])[0].is_error();
    (0..).find(is_rejected).unwrap() + 1
}

#[test]
fn writes_resume_each_time_all_keys_are_deleted() {
    for seed in 0..8 {
        let (mut fixture, mut rng) = (chromium_fixture(seed), Random::new(seed));
        for _ in 0..4 {
            let len = [20_000, 65_536, 300_000][rng.index(3)];
            let mut count = write_until_rejected(&fixture, len);
            // Each restart begins with the reserve released, and writes immediately.
            for _ in 0..rng.below(4) {
                fixture.kill(CrashMode::ProcessKilled);
                fixture.open().unwrap();
                count = count.max(write_until_rejected(&fixture, len));
            }
            match rng.coin_flip() {
                true => fixture.run_ok("FLUSHALL"),
                false => (0..count).for_each(|number| fixture.run_ok(&expand("DEL k#", number, 0))),
            }
            fixture.sleep_ms(2_000);
            fixture.await_writable();
            fixture.run_ok("SET first 1");
        }
    }
}

#[test]
fn new_node_without_space_fails_to_start_instead_of_waiting() {
    // Sweep the capacity upwards from zero, from the reserve's minimum size, and in large increments.
    let sweeps = [
        (0, 0, 40),
        (0, 256 << 10, 60),
        (0, 0, 30_000),
        (1 << 20, 0, 300_000),
    ];
    for (allocation, base_bytes, stride_bytes) in sweeps {
        for seed in 0..24 {
            let mut fixture = Fixture::unopened(seed);
            fixture.storage.set_allocation_bytes(allocation);
            let capacity = base_bytes + seed * stride_bytes;
            fixture.storage.set_capacity(Some(capacity));
            match fixture.open() {
                Ok(()) => fixture.runtime.block_on(fixture.node().catch_up()),
                Err(error) => assert_eq!(error.kind(), ErrorKind::Full),
            }
            fixture.kill(CrashMode::ProcessKilled);
            fixture.storage.set_capacity(None);
            fixture.open().unwrap();
            fixture.await_writable();
            fixture.run_ok("SET a 1");
        }
    }
}
