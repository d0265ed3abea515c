//! A store and a map taken through the same steps, in memory and in virtual time.

use std::cell::RefCell;

use crate::support::Simulated;
use crate::support::model::{Met, Subject, Write, key, run, run_on, steps, value};
use crate::support::ranged::{BORDERS, Plain, RangedStore, put};
use crate::support::store::{Kind, test_both_kinds};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use trilith::ranges::{Action, Ranges};
use trilith::sim::TestRuntime;
use trilith::storage::faulty::{CrashMode, Plan};
use trilith::{Db, FaultyStorage, Options, Sync};

/// Runs `cases` cases in worlds made by `world` and gives what they met.
fn check(kind: Kind, cases: u32, sync: Sync, world: impl Fn(u64) -> Simulated) -> Met {
    let met = RefCell::new(Met::default());
    let config = Config {
        cases,
        failure_persistence: None,
        max_shrink_iters: 400,
        ..Config::default()
    };
    let mut runner = TestRunner::new(config);
    let result = runner.run(&(any::<u64>(), steps(150)), |(seed, steps)| {
        let world = world(seed);
        let host = world.host();
        let one = match kind {
            Kind::Embedded => host.block_on(run(world, sync, &steps)),
            Kind::Ranged => host.block_on(run_on::<_, RangedStore>(world, sync, &steps)),
        };
        host.kill_all();
        met.borrow_mut().add(&one);
        Ok(())
    });
    if let Err(failure) = result {
        panic!("{failure}");
    }
    met.into_inner()
}

fn a_store_in_memory_is_a_map(kind: Kind) {
    let met = check(kind, 300, Sync::Always, Simulated::new);
    assert!(
        met.flushes > 1000 && met.compactions > 300 && met.moves > 0,
        "{met:?}"
    );
    assert!(
        met.evicted > 1000 && met.cold_reads > 1000 && met.large_values > 100,
        "{met:?}"
    );
    assert!(
        met.reopenings > 50 && met.checkpoints > 20 && met.snapshot_reads > 50,
        "{met:?}"
    );
    assert!(
        met.range_deletes > 100 && met.expired > 100 && met.dropped_writes > 5,
        "{met:?}"
    );
}

fn a_store_whose_storage_is_slow_is_a_map(kind: Kind) {
    check(kind, 200, Sync::EverySecond, |seed| {
        let mut world = Simulated::new(seed);
        world.plan = Plan::slow(seed, 3);
        world.cold = true;
        world
    });
}

fn a_store_that_loses_power_is_a_map(kind: Kind) {
    check(kind, 200, Sync::Always, |seed| {
        let mut world = Simulated::new(seed);
        world.plan = Plan::slow(seed, 1);
        world.mode = CrashMode::PowerLoss;
        world
    });
}

test_both_kinds!(
    a_store_in_memory_is_a_map,
    a_store_whose_storage_is_slow_is_a_map,
    a_store_that_loses_power_is_a_map,
);

impl Subject<FaultyStorage, TestRuntime> for RangedStore {
    type Layer = Ranges<Plain>;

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

fn actions(write: &Write, now_ms: u64) -> Vec<(Vec<u8>, Action)> {
    let (at, action) = match *write {
        Write::Put { at, len, seed } => (at, put(&value(len, seed), 0)),
        Write::PutFor {
            at,
            len,
            seed,
            ttl_ms,
        } => (at, put(&value(len, seed), now_ms + ttl_ms)),
        Write::Delete { at } => (at, Action::Delete),
        Write::DeleteRange { start, end } => {
            let end = end.map_or_else(|| BORDERS[3].to_vec(), key);
            (start, Action::DeleteUpto(end.into()))
        }
        Write::Batch(ref writes) => {
            return writes
                .iter()
                .flat_map(|write| actions(write, now_ms))
                .collect();
        }
    };
    vec![(key(at), action)]
}
