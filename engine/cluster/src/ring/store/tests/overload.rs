//! Tests of creating, replacing and destroying replicas while flushes and compactions are starved of CPU time.

use parking_lot::Mutex;

use super::replace::{snapshot_header, snapshot_parts, snapshot_source, stage_snapshot};
use super::*;
use trilith_store::{MaybeSend, Work};

/// The number of entries that [`Process::write_base`] writes to each range.
const BASE_ENTRIES: u64 = 40;

/// The result of a background task; `None` while it runs.
pub(super) type TaskResult = Arc<Mutex<Option<Result<()>>>>;

impl Process {
    pub(super) fn spawn_task<F>(&self, task: impl FnOnce(Store) -> F) -> TaskResult
    where
        F: Future<Output = Result<()>> + MaybeSend + 'static,
    {
        let handle = TaskResult::default();
        let (result, task) = (Arc::clone(&handle), task(self.store.clone()));
        self.runtime.spawn(Work::Ring, async move {
            let outcome = task.await;
            *result.lock() = Some(outcome);
        });
        handle
    }

    /// Spawns a task and advances the clock past the delay for which destroy requests are batched.
    fn start_task<F>(&self, task: impl FnOnce(Store) -> F) -> TaskResult
    where
        F: Future<Output = Result<()>> + MaybeSend + 'static,
    {
        let handle = self.spawn_task(task);
        self.runtime.advance(Duration::from_secs(3));
        handle
    }

    /// Fills two ranges with enough data that small level 0 SSTables spanning them are first merged within level 0.
    fn write_base(&self, ranges: [RangeId; 2]) {
        let mut rng = Random::new(1);
        for index in 1..=BASE_ENTRIES {
            let noise: Vec<u8> = (0..3_000).map(|_| rng.next() as u8).collect();
            for range in ranges {
                self.commit(range, &[put(range, 1, index, &noise)]);
            }
        }
        self.compact();
    }

    /// Starts installing a snapshot of [`snapshot_source`] as range 8.
    fn start_install(&self) -> TaskResult {
        let (last_id, parts) = snapshot_parts(&snapshot_source(), 8, 1 << 20);
        stage_snapshot(self, 8, 77, &parts);
        let (head, state) = (snapshot_header(77, last_id), state(6, Some(2)));
        self.start_task(|store| async move { store.install_snapshot(8, &head, state).await })
    }

    fn join_tasks(&self, tasks: &[TaskResult]) {
        self.runtime.advance(Duration::from_secs(3));
        for task in tasks {
            let result = task.lock().take();
            result.expect("the task should have finished").unwrap();
        }
    }
}

#[test]
fn a_range_is_installed_between_two_that_are_destroyed_in_the_same_batch() {
    let ranges = [5, 7, 8, 9];
    let process = Process::with_ranges(&ranges);
    for range in ranges {
        process.commit(range, &[put(range, 1, 1, b"old")]);
    }
    // The first request waits for its flush, so the others form one batch.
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
    process.compact();
    check(&process);
}

#[test]
fn intra_l0_compaction_does_not_span_an_unflushed_memtable() {
    let process = Process::with_ranges(&[7, 8, 9]);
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

async fn pause(store: &Store, rng: &mut Random, max_ms: u64) {
    let time = Duration::from_millis(rng.below(max_ms));
    store.db().runtime().sleep(time).await;
}

/// Repeatedly writes to a range and flushes.
async fn write_and_flush(store: Store, range: RangeId, mut rng: Random) -> Result<()> {
    for index in BASE_ENTRIES + 1..=2 * BASE_ENTRIES {
        pause(&store, &mut rng, 2_000).await;
        commit(&store, range, &[put(range, 1, index, b"small")]).await?;
        store.db().flush().await?;
    }
    Ok(())
}

/// Runs three incarnations of a replica: each is created, installs two snapshots and is destroyed.
async fn churn_replica(
    store: Store,
    range: RangeId,
    snapshot: (LogId, Bytes),
    mut rng: Random,
) -> Result<()> {
    let (last_id, part) = snapshot;
    for term in 1..=3 {
        let (me, unknown) = (member(LogId { term, index: 1 }), Configuration::unknown());
        store.create_replica(range, me, &unknown).await?;
        for id in 1..=2 {
            pause(&store, &mut rng, 8_000).await;
            store
                .store_snapshot_part(range, (id, 0), part.clone(), true)
                .await?;
            let head = snapshot_header(id, last_id);
            store.install_snapshot(range, &head, state(6, None)).await?;
        }
        pause(&store, &mut rng, 4_000).await;
        store.destroy(range).await?;
    }
    Ok(())
}

/// A simulated cluster holds so little data that it hardly ever runs an intra-L0 compaction, and rarely replaces several
/// ranges in one batch. This simulates one store in which both are common.
#[test]
fn replicas_are_created_and_destroyed_while_background_work_is_starved() {
    let (last_id, parts) = snapshot_parts(&snapshot_source(), 8, 1 << 20);
    let seeds: Vec<u64> = match std::env::var_os("TRILITH_LONG") {
        Some(_) => (0..200).collect(),
        // Seed 0 installs a range between two that are destroyed in the same batch. Seed 42 reaches the race between an
        // intra-L0 compaction and an unflushed memtable.
        None => vec![0, 1, 2, 3, 42],
    };
    for seed in seeds {
        println!("seed {seed}");
        let (mut rng, process) = (Random::new(seed), Process::with_ranges(&[0, 11]));
        process.write_base([0, 11]);
        let mut tasks = Vec::new();
        for range in 0..=11 {
            let (rng, snapshot) = (rng.fork(), (last_id, parts[0].clone()));
            tasks.push(match range {
                0 | 11 => process.spawn_task(|store| write_and_flush(store, range, rng)),
                _ => process.spawn_task(|store| churn_replica(store, range, snapshot, rng)),
            });
        }
        for _ in 0..40 {
            for work in [Work::Flush, Work::Compaction] {
                match rng.coin_flip() {
                    true => process.runtime.starve(work),
                    false => process.runtime.unstarve(work),
                }
            }
            let duration = Duration::from_millis(rng.below(4_000));
            process.runtime.advance(duration);
        }
        process.runtime.unstarve(Work::Flush);
        process.runtime.unstarve(Work::Compaction);
        process.runtime.advance(Duration::from_secs(120));
        process.join_tasks(&tasks);
        assert_eq!(process.store.dbsize(), 4 * BASE_ENTRIES);
        let process = process.restart(CrashMode::PowerLoss);
        process.assert_intact();
        assert_eq!(process.get(11, 2 * BASE_ENTRIES).unwrap(), b"small");
    }
}
