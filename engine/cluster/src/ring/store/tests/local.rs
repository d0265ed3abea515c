//! Entries that are applied as soon as they are durable, with a crash at every operation. Several writers overlap, so that
//! memtables are frozen while entries are in progress.

use futures_lite::future::{yield_now, zip};

use super::*;
use crate::ring::store::{LocalEntry, Submission};
use trilith_redis::command::PipelineResult;

const RANGES: [RangeId; 3] = [3, 4, 5];
/// Each batch fills about half a segment.
const BATCH_LEN: u64 = 4;
const BATCHES: u64 = 8;
const FLUSHES: usize = 8;

/// The last acknowledged index of each range.
type AckedIndexes = RefCell<BTreeMap<RangeId, u64>>;

/// The entries of a range's `batch`th batch.
fn batch(range: RangeId, batch: u64) -> impl Iterator<Item = LocalEntry> {
    let indexes = batch * BATCH_LEN + 1..=(batch + 1) * BATCH_LEN;
    indexes.map(move |index| {
        let entry = put(range, 1, index, &[index as u8; 900]);
        LocalEntry::new(range, Entry::clone(&entry))
    })
}

async fn write(store: &Store, range: RangeId, acknowledged: &AckedIndexes) -> Result<()> {
    for number in 0..BATCHES {
        let replies = Submission::default();
        let append_end = loop {
            match store.ranges().append_local(batch(range, number), &replies) {
                // Nothing was logged, so retry.
                Err(error) if !store.ranges().has_stopped() => {
                    let kind = error.kind();
                    assert!(matches!(kind, ErrorKind::ReadOnly | ErrorKind::Full));
                    store.db().runtime().sleep(Duration::from_millis(90)).await;
                }
                appended => break appended?,
            }
        };
        store.ranges().await_applied(append_end).await?;
        let expected = vec![PipelineResult::Reply(Reply::OK); BATCH_LEN as usize];
        assert_eq!(replies.take().requests.results, expected);
        let last = (number + 1) * BATCH_LEN;
        acknowledged.borrow_mut().insert(range, last);
    }
    Ok(())
}

async fn flush(store: &Store) -> Result<()> {
    for _ in 0..FLUSHES {
        store.db().flush().await?;
        yield_now().await;
    }
    Ok(())
}

fn run(storage: &FaultyStorage, sync: Sync, acknowledged: &AckedIndexes) -> Result<()> {
    let runtime = TestRuntime::new(4);
    let result = runtime.block_on(async {
        let (store, _) = Store::open(storage.clone(), runtime.clone(), crash_options(sync)).await?;
        store
            .create_replicas(&RANGES, initial_member(), &single_voter())
            .await?;
        let [a, b, c] = RANGES.map(|range| write(&store, range, acknowledged));
        let (((a, b), c), flushed) = zip(zip(zip(a, b), c), flush(&store)).await;
        a.and(b).and(c).and(flushed)
    });
    runtime.kill_all();
    result
}

fn check(storage: &FaultyStorage, sync: Sync, acknowledged: &AckedIndexes, survives: bool) {
    let process = Process::start_with(storage, crash_options(sync)).unwrap();
    for recovered in &process.recovered {
        let range = recovered.range;
        let unapplied: Vec<u64> = recovered.entries.iter().map(|entry| entry.index).collect();
        let applied = recovered.applied.index;
        let last = applied + unapplied.len() as u64;
        assert_eq!(unapplied, (applied + 1..=last).collect::<Vec<_>>(), "a gap");
        let acked = acknowledged.borrow().get(&range).copied().unwrap_or(0);
        assert!(
            last >= acked || !survives,
            "{last} of {acked} acknowledged entries were recovered"
        );
        process.apply(range, &recovered.entries);
        for n in 1..=BATCH_LEN * BATCHES {
            let value = (n <= last).then(|| vec![n as u8; 900]);
            assert_eq!(process.get(range, n), value, "key {n}");
        }
    }
    let acked: u64 = acknowledged.borrow().values().sum();
    assert!(!process.recovered.is_empty() || acked == 0);
    process.assert_intact();
    process.runtime.kill_all();
}

/// Fails each operation in turn, once. The WAL is repaired, and the node crashes after the workload.
fn check_every_failure(sync: Sync, seed: u64, fault: &Fault) {
    let plan = || Plan::slow(seed, 4);
    let baseline = FaultyStorage::with_plan(plan());
    run(&baseline, sync, &AckedIndexes::default()).unwrap();
    let mut completed = 0;
    for index in 1..baseline.operations() {
        let plan = plan().once(When::index(index), fault.clone());
        let storage = FaultyStorage::with_plan(plan);
        let acknowledged = AckedIndexes::default();
        let result = run(&storage, sync, &acknowledged);
        completed += u64::from(result.is_ok());
        eprintln!("operation {index}, {fault:?}, {sync:?}, seed {seed}: {result:?}");
        for mode in [CrashMode::ProcessKilled, CrashMode::PowerLoss] {
            let survives = mode == CrashMode::ProcessKilled || sync == Sync::Always;
            check(&storage.restart(mode), sync, &acknowledged, survives);
        }
    }
    let runs = baseline.operations();
    assert!(completed > runs / 2, "{completed} runs completed");
}

fn check_every_crash_point(sync: Sync, seed: u64) {
    let plan = || Plan::slow(seed, 4);
    let baseline = FaultyStorage::with_plan(plan());
    run(&baseline, sync, &AckedIndexes::default()).unwrap();
    for point in Plan::every_crash(baseline.operations()) {
        let crash = Fault::Crash(point.moment);
        let storage = FaultyStorage::with_plan(plan().once(When::index(point.index), crash));
        let acknowledged = AckedIndexes::default();
        let _crashed = run(&storage, sync, &acknowledged);
        for mode in [CrashMode::ProcessKilled, CrashMode::PowerLoss] {
            let survives = mode == CrashMode::ProcessKilled || sync == Sync::Always;
            eprintln!("{point:?}, {mode:?}, {sync:?}, seed {seed}");
            check(&storage.restart(mode), sync, &acknowledged, survives);
        }
    }
}

#[test]
fn a_crash_at_any_operation_loses_nothing_that_was_acknowledged() {
    for (seed, sync) in [(0, Sync::Always), (1, Sync::EverySecond)] {
        check_every_crash_point(sync, seed);
    }
}

#[test]
fn a_flush_keeps_durable_but_unapplied_entries_in_the_wal() {
    let process = Process::bootstrap(&RANGES, &single_voter());
    let (ranges, replies) = (process.store.ranges(), Submission::default());
    let append = |range, number| ranges.append_local(batch(range, number), &replies);
    let append_end = append(3, 0).unwrap();
    process.block_on(ranges.await_applied(append_end)).unwrap();
    // More than a segment of entries that are not applied.
    for number in 0..3 {
        let _append_end = append(4, number).unwrap();
        let last_append_end = append(5, number).unwrap();
        let synced = ranges.await_durable(last_append_end, Durability::Synced);
        process.block_on(synced).unwrap();
    }
    process.flush();
    let process = process.kill();
    for (range, last) in [(3, BATCH_LEN), (4, 3 * BATCH_LEN), (5, 3 * BATCH_LEN)] {
        assert_eq!(process.range(range).applied.index, last);
        let value = process.get(range, last);
        assert_eq!(value.as_deref(), Some(&[last as u8; 900][..]));
    }
}

#[test]
fn a_failure_of_any_operation_loses_nothing_that_was_acknowledged() {
    for (seed, fault) in [(2, Fault::Full), (3, Fault::Fail)] {
        check_every_failure(Sync::EverySecond, seed, &fault);
        check_every_failure(Sync::Always, seed, &fault);
    }
}

/// An apply batch can span connections only if a writer also applies other writers' entries.
#[test]
fn the_first_writer_applies_all_entries_of_its_group_commit() {
    let process = Process::bootstrap(&RANGES, &single_voter());
    let (ranges, replies) = (process.store.ranges(), Submission::default());
    let append = |range| ranges.append_local(batch(range, 0).take(1), &replies);
    let append_ends = RANGES.map(|range| append(range).unwrap());
    process
        .block_on(ranges.await_applied(append_ends[0]))
        .unwrap();
    assert_eq!(replies.take().requests.results.len(), RANGES.len());
}
