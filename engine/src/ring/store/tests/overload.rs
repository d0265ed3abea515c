//! Ranges that come and go while flushes and compactions get no processor time.

use std::time::Duration;

use parking_lot::Mutex;

use super::replace::{head, lay_aside, parts, source};
use super::*;
use crate::{MaybeSend, Runtime, Work};

type Store = RangeStore<FaultyStorage, TestRuntime>;

/// The result of a task, once it has one.
type Spawned = Arc<Mutex<Option<Result<()>>>>;

impl Process {
    /// Starts a task, and gives it more time than requests to destroy ranges gather.
    fn start_task<F>(&self, task: impl FnOnce(Store) -> F) -> Spawned
    where
        F: Future<Output = Result<()>> + MaybeSend + 'static,
    {
        let spawned = Spawned::default();
        let (result, task) = (Arc::clone(&spawned), task(self.store.clone()));
        self.runtime.spawn(Work::Ring, async move {
            let done = task.await;
            *result.lock() = Some(done);
        });
        self.runtime.advance(Duration::from_secs(3));
        spawned
    }

    /// Starts to install the state of [`source`] as range 8.
    fn start_install(&self) -> Spawned {
        let (at, parts) = parts(&source(), 8, 1 << 20);
        lay_aside(self, 8, 77, &parts);
        self.start_task(|store| async move {
            store
                .snapshot_install(8, &head(77, at), state(6, Some(2)))
                .await
        })
    }

    fn join_tasks(&self, tasks: &[Spawned]) {
        self.runtime.advance(Duration::from_secs(3));
        for task in tasks {
            task.lock().take().expect("the task has ended").unwrap();
        }
    }
}

#[test]
fn a_range_is_installed_between_two_that_are_destroyed_in_the_same_batch() {
    let ranges = [5, 7, 8, 9];
    let process = Process::with(&ranges);
    for range in ranges {
        process.commit(range, &[put(range, 1, 1, b"old")]);
    }
    // The first request waits for its flush, and the others gather meanwhile.
    process.runtime.starve(Work::Flush);
    let destroy = |range| process.start_task(|store| async move { store.destroy(range).await });
    let tasks = [destroy(5), destroy(7), destroy(9), process.start_install()];
    process.runtime.unstarve(Work::Flush);
    process.join_tasks(&tasks);
    let check = |process: &Process| {
        assert_eq!(process.get(8, 1).unwrap(), b"small");
        assert_eq!(process.store.dbsize(), 60);
    };
    check(&process);
    let process = process.restart(CrashMode::PowerLoss);
    check(&process);
    assert_eq!((process.get(7, 1), process.get(9, 1)), (None, None));
    process.do_(process.store.db().compact()).unwrap();
    check(&process);
}

#[test]
fn level_0_is_not_merged_across_a_memtable_that_waits_to_be_flushed() {
    let process = Process::with(&[7, 8, 9]);
    let write = |index, value: &[u8]| {
        for range in [7, 9] {
            process.commit(range, &[put(range, 1, index, value)]);
        }
    };
    // A base that is so much larger than level 0 that the tables of level 0 are merged with each other.
    let mut random = Random::new(1);
    for index in 1..=40 {
        let noise: Vec<u8> = (0..2_000).map(|_| random.next() as u8).collect();
        write(index, &noise);
    }
    process.do_(process.store.db().compact()).unwrap();
    process.runtime.starve(Work::Compaction);
    for index in 41..=43 {
        write(index, b"flushed");
        process.flush();
    }
    // The new range gets sequence numbers between those of two frozen memtables.
    process.runtime.starve(Work::Flush);
    let flush = || process.start_task(|store| async move { store.db().flush().await });
    write(44, b"first");
    let (first, install) = (flush(), process.start_install());
    write(45, b"second");
    let second = flush();
    let compactions = || process.store.db().stats().compactions;
    let before = compactions();
    process.runtime.unstarve(Work::Compaction);
    process.join_tasks(&[install]);
    assert!(compactions() > before);
    process.runtime.unstarve(Work::Flush);
    process.join_tasks(&[first, second]);
    let process = process.restart(CrashMode::PowerLoss);
    assert_eq!(process.get(7, 44).unwrap(), b"first");
    assert_eq!(process.get(8, 1).unwrap(), b"small");
}
