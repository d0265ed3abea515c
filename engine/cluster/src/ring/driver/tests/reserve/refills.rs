//! The minimum of the reserve, also on a storage that allocates as Chromium's private file system does.

use super::*;

fn chromium_site(seed: u64) -> Site {
    let mut site = Site::unopened(seed);
    site.storage.set_allocation_bytes(1 << 20);
    let capacity = (7 << 20) + Random::new(seed).below(5 << 20);
    site.storage.set_capacity(Some(capacity));
    site.open().unwrap();
    site
}

/// Writes until the first rejection. Returns how many keys may exist.
fn burst(site: &Site, len: usize) -> u64 {
    let is_rejected = |&number: &u64| site.run(&[&line("SET k# $", number, len)])[0].is_error();
    (0..).find(is_rejected).unwrap() + 1
}

#[test]
fn writes_resume_after_every_emptying() {
    for seed in 0..8 {
        let (mut site, mut random) = (chromium_site(seed), Random::new(seed));
        for _ in 0..4 {
            let len = [20_000, 65_536, 300_000][random.index(3)];
            let mut count = burst(&site, len);
            // Each restart finds the reserve released, and writes at once.
            for _ in 0..random.below(4) {
                site.kill(CrashMode::ProcessKilled);
                site.open().unwrap();
                count = count.max(burst(&site, len));
            }
            match random.coin_flip() {
                true => site.accept("FLUSHALL"),
                false => (0..count).for_each(|number| site.accept(&line("DEL k#", number, 0))),
            }
            site.pass(2_000);
            site.await_writable();
            site.accept("SET first 1");
        }
    }
}

#[test]
fn new_node_without_space_fails_to_start_instead_of_waiting() {
    // From nothing, from the minimum of the reserve, and in large steps.
    let sweeps = [
        (0, 0, 40),
        (0, 256 << 10, 60),
        (0, 0, 30_000),
        (1 << 20, 0, 300_000),
    ];
    for (allocation, first, step) in sweeps {
        for seed in 0..24 {
            let mut site = Site::unopened(seed);
            site.storage.set_allocation_bytes(allocation);
            site.storage.set_capacity(Some(first + seed * step));
            match site.open() {
                Ok(()) => site.runtime.block_on(site.node().catch_up()),
                Err(error) => assert_eq!(error.kind(), ErrorKind::Full),
            }
            site.kill(CrashMode::ProcessKilled);
            site.storage.set_capacity(None);
            site.open().unwrap();
            site.await_writable();
            site.accept("SET a 1");
        }
    }
}
