//! Model test: applies the same operations to a store and a map, in memory and in virtual time.

use std::cell::RefCell;

use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use trilith::storage::faulty::{CrashMode, Plan};
use trilith::{Db, FaultyStorage, Options, Sync};
use trilith_store::ranges::{Ranges, WriteOp};
use trilith_store::sim::TestRuntime;

use crate::support::SimulatedWorld;
use crate::support::model::{Coverage, Subject, World, Write, key, operations, run, run_on, value};
use crate::support::ranged::{BOUNDARIES, PlainMachine, RangedStore, put};
use crate::support::store::{Kind, test_both_kinds};

/// Runs `cases` test cases in environments created by `world`, and returns their combined coverage.
fn check(kind: Kind, cases: u32, sync: Sync, world: impl Fn(u64) -> SimulatedWorld) -> Coverage {
    let coverage = RefCell::new(Coverage::default());
    let config = Config {
        cases,
        failure_persistence: None,
        max_shrink_iters: 400,
        ..Config::default()
    };
    let mut runner = TestRunner::new(config);
    let result = runner.run(&(any::<u64>(), operations(150)), |(seed, operations)| {
        let world = world(seed);
        let runtime = world.runtime();
        let case_coverage = match kind {
            Kind::Embedded => runtime.block_on(run(world, sync, &operations)),
            Kind::Ranged => runtime.block_on(run_on::<_, RangedStore>(world, sync, &operations)),
        };
        runtime.kill_all();
        coverage.borrow_mut().add(&case_coverage);
        Ok(())
    });
    if let Err(failure) = result {
        panic!("{failure}");
    }
    coverage.into_inner()
}

fn store_matches_the_model(kind: Kind) {
    let coverage = check(kind, 300, Sync::Always, SimulatedWorld::new);
    let exceeds = |count: u64, min| assert!(count > min, "{coverage:?}");
    exceeds(coverage.flushes, 1000);
    exceeds(coverage.compactions, 300);
    exceeds(coverage.moves, 0);
    exceeds(coverage.evicted, 1000);
    exceeds(coverage.cold_reads, 1000);
    exceeds(coverage.large_values, 100);
    exceeds(coverage.reopenings, 50);
    exceeds(coverage.checkpoints, 20);
    exceeds(coverage.snapshot_reads, 50);
    exceeds(coverage.range_deletes, 100);
    exceeds(coverage.expired, 100);
    exceeds(coverage.dropped_writes, 5);
}

fn store_matches_the_model_on_slow_storage(kind: Kind) {
    check(kind, 200, Sync::EverySecond, |seed| {
        let mut world = SimulatedWorld::new(seed);
        world.plan = Plan::slow(seed, 3);
        world.cold_reads = true;
        world
    });
}

fn store_matches_the_model_across_power_failures(kind: Kind) {
    check(kind, 200, Sync::Always, |seed| {
        let mut world = SimulatedWorld::new(seed);
        world.plan = Plan::slow(seed, 1);
        world.crash_mode = CrashMode::PowerLoss;
        world
    });
}

test_both_kinds!(
    store_matches_the_model,
    store_matches_the_model_on_slow_storage,
    store_matches_the_model_across_power_failures,
);

impl Subject<FaultyStorage, TestRuntime> for RangedStore {
    type Layer = Ranges<PlainMachine>;

    async fn open(storage: FaultyStorage, runtime: TestRuntime, options: Options) -> Self {
        RangedStore::open(storage, runtime, options).await.unwrap()
    }

    fn db(&self) -> &Db<FaultyStorage, TestRuntime, Self::Layer> {
        &self.db
    }

    async fn put(&self, key: &[u8], value: &[u8]) {
        let actions = [(key.to_vec(), put(value, 0))];
        RangedStore::write(self, &actions).await.unwrap();
    }

    async fn write(&self, write: &Write, now_ms: u64) {
        let actions = actions(write, now_ms);
        RangedStore::write(self, &actions).await.unwrap();
    }
}

fn actions(write: &Write, now_ms: u64) -> Vec<(Vec<u8>, WriteOp)> {
    let (key_id, action) = match *write {
        Write::Put { key_id, len, seed } => (key_id, put(&value(len, seed), 0)),
        Write::PutWithTtl {
            key_id,
            len,
            seed,
            ttl_ms,
        } => (key_id, put(&value(len, seed), now_ms + ttl_ms)),
        Write::Delete { key_id } => (key_id, WriteOp::Delete),
        Write::DeleteRange { start, end } => {
            let end = end.map_or_else(|| BOUNDARIES[3].to_vec(), key);
            (start, WriteOp::DeleteRange(end.into()))
        }
        Write::Batch(ref writes) => {
            let actions = writes.iter().flat_map(|write| actions(write, now_ms));
            return actions.collect();
        }
    };
    vec![(key(key_id), action)]
}
