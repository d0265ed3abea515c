//! Shared helpers for the store's integration tests.

pub mod model;
pub mod node;
pub mod ranged;
pub mod store;
pub mod workload;

use std::time::Duration;

use trilith::storage::faulty::{CrashMode, Op, OpKind, Plan, When};
use trilith::{FaultyStorage, Object, Options, Runtime, Sync};
use trilith_store::sim::TestRuntime;

use model::World;

pub fn small_options(sync: Sync) -> Options {
    Options {
        sync,
        memory_bytes: 1 << 20,
        memtable_bytes: Some(16 << 10),
        segment_bytes: 64 << 10,
        large_value_bytes: 1024,
        ..Options::default()
    }
}

pub fn table_creations() -> When {
    When::kind(OpKind::Create).matching(|op| matches!(op.objects[..], [Object::Table(_)]))
}

/// Returns the IDs of the WAL segments that were created in `storage`, in order.
pub fn created_segments(storage: &FaultyStorage) -> Vec<u64> {
    let segment = |op: &Op| match (op.kind, &op.objects[..]) {
        (OpKind::Create, &[Object::Segment(id)]) => Some(id),
        _ => None,
    };
    storage.log().iter().filter_map(segment).collect()
}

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

    fn simulate_restart(&mut self) {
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
