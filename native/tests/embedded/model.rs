//! Model-based test: runs the same operations on a file-backed store and on a map, with real threads and real time.

#[path = "../../../engine/tests/store/support/model/mod.rs"]
mod harness;

use std::cell::RefCell;
use std::time::Duration;

use harness::{Coverage, World, operations, run};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use tempfile::TempDir;
use trilith::{Runtime, Sync};
use trilith_server::{FileStorage, NativeRuntime, block_on};

/// The test environment: a directory, and the runtime of the simulated process that has it open.
struct FileWorld {
    dir: TempDir,
    runtime: NativeRuntime,
    checkpoint_count: u32,
}

impl World for FileWorld {
    type Storage = FileStorage;
    type Runtime = NativeRuntime;

    fn storage(&self) -> FileStorage {
        FileStorage::new(self.dir.path().join("store"))
    }

    fn runtime(&self) -> NativeRuntime {
        self.runtime.clone()
    }

    fn simulate_restart(&mut self) {
        self.runtime.shutdown();
        self.runtime = NativeRuntime::new();
    }

    fn checkpoint_target(&mut self) -> (std::path::PathBuf, FileStorage) {
        self.checkpoint_count += 1;
        let name = format!("copy {}", self.checkpoint_count);
        let path = self.dir.path().join(name);
        (path.clone(), FileStorage::new(path))
    }

    async fn advance_time(&self, time: Duration) {
        self.runtime.sleep(time / 50).await;
    }
}

#[test]
fn a_file_backed_store_behaves_like_a_map() {
    let coverage = RefCell::new(Coverage::default());
    let config = Config {
        cases: 25,
        failure_persistence: None,
        max_shrink_iters: 100,
        ..Config::default()
    };
    let cases = (any::<bool>(), operations(100));
    let result = TestRunner::new(config).run(&cases, |(sync_always, operations)| {
        let world = FileWorld {
            dir: tempfile::tempdir().unwrap(),
            runtime: NativeRuntime::new(),
            checkpoint_count: 0,
        };
        let sync = match sync_always {
            true => Sync::Always,
            false => Sync::EverySecond,
        };
        let covered = block_on(run(world, sync, &operations));
        coverage.borrow_mut().add(&covered);
        Ok(())
    });
    if let Err(failure) = result {
        panic!("{failure}");
    }
    let coverage = coverage.into_inner();
    assert!(
        coverage.flushes > 50 && coverage.compactions > 10 && coverage.reopenings > 5,
        "{coverage:?}"
    );
}
