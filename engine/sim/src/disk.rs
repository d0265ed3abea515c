//! Simulated delays of disks, by the clock of the process that uses them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use super::TestRuntime;
use trilith_store::random::Random;
use trilith_store::{Durability, FaultyStorage, Runtime};

/// The shortest sync, and how much longer it may take, in microseconds.
const SYNC_US: (u64, u64) = (300, 1_500);
/// The same for a write without a sync.
const WRITE_US: (u64, u64) = (20, 100);

/// A disk with the delays of a process; `slowness` multiplies them.
pub(super) fn paced(
    disk: &FaultyStorage,
    process: &TestRuntime,
    slowness: &Arc<AtomicU64>,
    seed: u64,
) -> FaultyStorage {
    let (process, dice) = (process.clone(), Mutex::new(Random::new(seed)));
    let slowness = Arc::clone(slowness);
    disk.set_pace(move |to| {
        let (least_us, spread_us) = match to {
            Durability::Synced => SYNC_US,
            Durability::Written => WRITE_US,
        };
        let takes_us = (least_us + dice.lock().below(spread_us)) * slowness.load(Relaxed);
        let process = process.clone();
        async move { process.sleep(Duration::from_micros(takes_us)).await }
    });
    disk.clone()
}
