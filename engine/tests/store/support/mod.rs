//! Shared helpers for the store's integration tests.

pub mod model;
pub mod node;
pub mod ranged;
pub mod store;
pub mod workload;

use std::time::Duration;

use trilith::storage::faulty::{CrashMode, Plan};
use trilith::{FaultyStorage, Runtime};
use trilith_store::sim::TestRuntime;

use model::World;

/// A [`World`] with in-memory, fault-injecting storage and virtual time.
pub struct SimulatedWorld {
    storage: FaultyStorage,
    runtime: TestRuntime,
    /// Determines which data survives when the process ends.
    pub crash_mode: CrashMode,
    pub plan: Plan,
    pub cold_reads: bool,
}

impl SimulatedWorld {
    pub fn new(seed: u64) -> Self {
        Self {
            storage: FaultyStorage::new(),
            runtime: TestRuntime::new(seed),
            crash_mode: CrashMode::ProcessKilled,
            plan: Plan::new(),
            cold_reads: false,
        }
    }

    pub fn test_runtime(&self) -> TestRuntime {
        self.runtime.clone()
    }
}

impl World for SimulatedWorld {
    type Storage = FaultyStorage;
    type Runtime = TestRuntime;

    fn storage(&self) -> FaultyStorage {
        self.storage.set_plan(self.plan.clone());
        self.storage.set_cold_reads(self.cold_reads);
        self.storage.clone()
    }

    fn runtime(&self) -> TestRuntime {
        self.runtime.clone()
    }

    fn next_process(&mut self) {
        self.storage = self.storage.restart(self.crash_mode);
        self.runtime.kill_all();
    }

    fn checkpoint_target(&mut self) -> (FaultyStorage, FaultyStorage) {
        let destination = FaultyStorage::new();
        (destination.clone(), destination)
    }

    async fn advance_time(&self, time: Duration) {
        self.runtime.sleep(time).await;
    }
}
