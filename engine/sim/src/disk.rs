//! Simulated disk latency, measured on the clock of the process that uses the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use super::TestRuntime;
use trilith_store::random::Random;
use trilith_store::{Durability, FaultyStorage, Runtime};

/// The minimum latency of a sync, and the maximum random addition.
const SYNC_LATENCY_US: (u64, u64) = (300, 1_500);
/// The minimum latency of an unsynced write, and the maximum random addition.
const WRITE_LATENCY_US: (u64, u64) = (20, 100);

/// Adds random latency to a disk, on the clock of `process`. `latency_factor` multiplies the latency.
pub(super) fn with_latency(
    disk: &FaultyStorage,
    process: &TestRuntime,
    latency_factor: &Arc<AtomicU64>,
    seed: u64,
) -> FaultyStorage {
    let (process, rng) = (process.clone(), Mutex::new(Random::new(seed)));
    let latency_factor = Arc::clone(latency_factor);
    disk.set_latency(move |durability| {
        let (min_us, jitter_us) = match durability {
            Durability::Synced => SYNC_LATENCY_US,
            Durability::Written => WRITE_LATENCY_US,
        };
        let latency_us = (min_us + rng.lock().below(jitter_us)) * latency_factor.load(Relaxed);
        let process = process.clone();
        async move { process.sleep(Duration::from_micros(latency_us)).await }
    });
    disk.clone()
}
