//! Ranges that come and go while flushes and compactions get no processor time.

use std::time::Duration;

use parking_lot::Mutex;

use super::replace::{head, lay_aside, parts, source};
use super::*;
use trilith_store::{MaybeSend, Runtime, Work};

type Store = RangeStore<FaultyStorage, TestRuntime>;

/// Entries of each range in [`Process::write_base`].
const BASE_ENTRIES: u64 = 40;

/// The result of a task, once it has one.
type Spawned = Arc<Mutex<Option<Result<()>>>>;

impl Process {
    fn spawn_task<F>(&self, task: impl FnOnce(Store) -> F) -> Spawned
    where
        F: Future<Output = Result<()>> + MaybeSend + 'static,
    {
        let spawned = Spawned::default();
        let (result, task) = (Arc::clone(&spawned), task(self.store.clone()));
        self.runtime.spawn(Work::Ring, async move {
            let done = task.await;
            *result.lock() = Some(done);
        });
        spawned
    }

    /// Starts a task, and gives it more time than requests to destroy ranges gather.
    fn start_task<F>(&self, task: impl FnOnce(Store) -> F) -> Spawned
    where
        F: Future<Output = Result<()>> + MaybeSend + 'static,
    {
        let spawned = self.spawn_task(task);
        self.runtime.advance(Duration::from_secs(3));
        spawned
    }

    /// Fills two ranges with so much that small tables of level 0 between them are merged with each other first.
    fn write_base(&self, ranges: [RangeId; 2]) {
        let mut random = Random::new(1);
        for index in 1..=BASE_ENTRIES {
            let noise: Vec<u8> = (0..3_000).map(|_| random.next() as u8).collect();
            for range in ranges {
                self.commit(range, &[put(range, 1, index, &noise)]);
            }
        }
        self.do_(self.store.db().compact()).unwrap();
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
    process.write_base([7, 9]);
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

async fn pause(store: &Store, random: &mut Random, max_ms: u64) {
    let time = Duration::from_millis(random.below(max_ms));
    store.db().runtime().sleep(time).await;
}

/// Writes to a range and flushes, again and again.
async fn write_and_flush(store: Store, range: RangeId, mut random: Random) -> Result<()> {
    for index in BASE_ENTRIES + 1..=2 * BASE_ENTRIES {
        pause(&store, &mut random, 2_000).await;
        let entries = [put(range, 1, index, b"small")];
        let ticket = store.append(range, LogId::default(), &as_records(&entries))?;
        store
            .ranges()
            .await_durable(ticket, Durability::Written)
            .await?;
        store.apply(range, &entries).await?;
        store.db().flush().await?;
    }
    Ok(())
}

/// Takes a range through three lives: each is filled, replaced and destroyed.
async fn come_and_go(
    store: Store,
    range: RangeId,
    snapshot: (LogId, Bytes),
    mut random: Random,
) -> Result<()> {
    let (at, part) = snapshot;
    for term in 1..=3 {
        let me = Member {
            incarnation: LogId { term, index: 1 },
            ..founder()
        };
        store.found(range, me, &Configuration::unknown()).await?;
        for id in 1..=2 {
            pause(&store, &mut random, 8_000).await;
            store
                .chunk_store(range, (id, 0), part.clone(), true)
                .await?;
            let head = head(id, at);
            store.snapshot_install(range, &head, state(6, None)).await?;
        }
        pause(&store, &mut random, 4_000).await;
        store.destroy(range).await?;
    }
    Ok(())
}

/// A simulated cluster holds so little data that it hardly ever merges level 0 with itself, and rarely has several
/// replacements in one batch. This simulates one store in which both are common.
#[test]
fn ranges_come_and_go_in_any_order_while_background_work_is_starved() {
    let (at, parts) = parts(&source(), 8, 1 << 20);
    let seeds: Vec<u64> = match std::env::var_os("TRILITH_LONG") {
        Some(_) => (0..200).collect(),
        // Seed 0 reaches the race of the first test above, and seed 42 that of the second.
        None => vec![0, 1, 2, 3, 42],
    };
    for seed in seeds {
        println!("seed {seed}");
        let (mut random, process) = (Random::new(seed), Process::with(&[0, 11]));
        process.write_base([0, 11]);
        let mut tasks = Vec::new();
        for range in 0..=11 {
            let (random, snapshot) = (random.fork(), (at, parts[0].clone()));
            tasks.push(match range {
                0 | 11 => process.spawn_task(|store| write_and_flush(store, range, random)),
                _ => process.spawn_task(|store| come_and_go(store, range, snapshot, random)),
            });
        }
        for _ in 0..40 {
            for work in [Work::Flush, Work::Compaction] {
                match random.coin_flip() {
                    true => process.runtime.starve(work),
                    false => process.runtime.unstarve(work),
                }
            }
            process
                .runtime
                .advance(Duration::from_millis(random.below(4_000)));
        }
        process.runtime.unstarve(Work::Flush);
        process.runtime.unstarve(Work::Compaction);
        process.runtime.advance(Duration::from_secs(120));
        process.join_tasks(&tasks);
        assert_eq!(process.store.dbsize(), 4 * BASE_ENTRIES);
        let process = process.restart(CrashMode::PowerLoss);
        let verified = process.do_(process.store.db().verify()).unwrap();
        assert!(verified.is_sound(), "{:?}", verified.problems);
        assert_eq!(process.get(11, 2 * BASE_ENTRIES).unwrap(), b"small");
    }
}
