//! Crashes at every storage operation, and checks the recovered state.
//!
//! The workload records what was acknowledged as durable. Recovery must return all of that, and nothing that was neither
//! acknowledged nor in progress. `TRILITH_LONG=1` tries every crash mode at every point.

use futures_lite::future::zip;

use super::*;
use trilith_store::storage::faulty::Moment;

const A: RangeId = 10;
const B: RangeId = 11;
const C: RangeId = 12;

/// A summary of a range's persistent state. The recovered state must be one of the workload's states, no older than the
/// last acknowledged state and no newer than the last started one.
#[derive(Clone, Debug, Default, PartialEq)]
struct RangeState {
    /// `None` until the replica is created, and `Some(true)` once it is destroyed.
    destroyed: Option<bool>,
    term: u64,
    /// The (term, index) of every entry, whether applied or only logged.
    log: Vec<(u64, u64)>,
    /// Whether a snapshot of the other range was installed.
    installed: bool,
}

impl RangeState {
    fn destroyed() -> Self {
        Self {
            destroyed: Some(true),
            ..Self::default()
        }
    }
}

/// The successive states of both ranges, and how many of them are durable.
#[derive(Default)]
struct History {
    states: BTreeMap<RangeId, Vec<RangeState>>,
    /// For each range, the position of the oldest state that a process crash may leave.
    written: BTreeMap<RangeId, usize>,
    /// As `written`, for a power loss.
    synced: BTreeMap<RangeId, usize>,
}

impl History {
    fn new() -> Self {
        let states = [A, B].map(|range| (range, vec![RangeState::default()]));
        Self {
            states: states.into(),
            ..Self::default()
        }
    }

    fn begin(&mut self, range: RangeId, change: impl FnOnce(&mut RangeState)) {
        let states = self.states.get_mut(&range).unwrap();
        let mut next = states.last().unwrap().clone();
        change(&mut next);
        states.push(next);
    }

    /// Marks all states so far as durable, because the ranges share one WAL.
    fn mark_durable(&mut self, durability: Durability) {
        for (&range, states) in &self.states {
            self.written.insert(range, states.len() - 1);
            if durability == Durability::Synced {
                self.synced.insert(range, states.len() - 1);
            }
        }
    }
}

struct Workload<'a> {
    store: &'a Store,
    history: &'a mut History,
}

impl Workload<'_> {
    async fn log(
        &mut self,
        range: RangeId,
        records: &[Record],
        durability: Durability,
    ) -> Result<()> {
        for record in records {
            if let Record::Entry(entry) = record {
                // Overwritten entries are truncated first.
                let index = entry.index;
                self.history
                    .begin(range, |model| model.log.retain(|(_, other)| *other < index));
            }
            self.history.begin(range, |model| match record {
                Record::Entry(entry) => {
                    model.log.retain(|&(_, index)| index < entry.index);
                    model.log.push((entry.term, entry.index));
                }
                Record::HardState(state) => model.term = state.term,
                Record::Truncate(from) => model.log.retain(|(_, index)| index < from),
            });
        }
        let append_end = self.store.append(range, LogId::default(), records)?;
        let ranges = self.store.ranges();
        ranges.await_durable(append_end, durability).await?;
        self.history.mark_durable(durability);
        Ok(())
    }

    async fn create_replica(&mut self, range: RangeId) -> Result<()> {
        self.history
            .begin(range, |model| model.destroyed = Some(false));
        self.store
            .create_replica(range, initial_member(), &two_voters())
            .await?;
        self.history.mark_durable(Durability::Synced);
        Ok(())
    }

    async fn run(&mut self) -> Result<()> {
        let (written, synced) = (Durability::Written, Durability::Synced);
        self.create_replica(A).await?;
        self.create_replica(B).await?;
        let hard_state = |term| [Record::HardState(state(term, Some(7)))];
        self.log(A, &hard_state(1), synced).await?;
        self.log(B, &hard_state(2), synced).await?;
        let entries: Vec<_> = (1..=6).map(|n| put(A, 1, n, &[n as u8; 400])).collect();
        for entry in &entries {
            self.log(A, &as_records(std::slice::from_ref(entry)), written)
                .await?;
            let entry_b = put(B, 2, entry.index, &[entry.index as u8; 3000]);
            self.log(B, &as_records(&[entry_b]), written).await?;
        }
        self.store.apply(A, &entries[..4]).await?;
        self.store.db().flush().await?;
        self.history.mark_durable(synced);
        self.log(A, &[Record::Truncate(6)], written).await?;
        self.log(A, &as_records(&[put(A, 3, 5, b"replaced")]), synced)
            .await?;
        self.store.apply(A, &[put(A, 3, 5, b"replaced")]).await?;
        self.install().await?;
        self.log(B, &as_records(&[put(B, 9, 6, b"behind")]), written)
            .await?;
        self.history
            .begin(A, |model| *model = RangeState::destroyed());
        self.store.destroy(A).await?;
        self.history.mark_durable(synced);
        self.log(B, &as_records(&[put(B, 9, 7, b"last")]), synced)
            .await
    }

    /// Replaces `B`'s keys by `A`'s.
    async fn install(&mut self) -> Result<()> {
        let store = self.store;
        let snapshot = store.open_snapshot(A).await?;
        for number in 0.. {
            let (part, last) = store.read_snapshot_part(&snapshot, number, 900).await?;
            let stored = store.store_snapshot_part(B, (5, number), part, last);
            stored.await?;
            if last {
                break;
            }
        }
        self.history.begin(B, |model| {
            model.installed = true;
            model.term = 9;
            model.log = (1..=5).map(|index| (8, index)).collect();
        });
        let head = SnapshotHeader {
            id: 5,
            at: LogId { term: 8, index: 5 },
            time_ms: NOW_MS,
            configuration: two_voters(),
            config_index: 0,
        };
        store.install_snapshot(B, &head, state(9, None)).await?;
        self.history.mark_durable(Durability::Synced);
        Ok(())
    }
}

fn run(storage: &FaultyStorage, sync: Sync, busy: bool, history: &mut History) -> Result<()> {
    let runtime = TestRuntime::new(4);
    let result = runtime.block_on(async {
        let (store, _) = Store::open(storage.clone(), runtime.clone(), crash_options(sync)).await?;
        let mut workload = Workload {
            store: &store,
            history,
        };
        if !busy {
            return workload.run().await;
        }
        let (result, background) = zip(workload.run(), write_background_load(&store)).await;
        result.and(background)
    });
    runtime.kill_all();
    result
}

/// Writes to a third range, so that flushes, WAL rotations and trims overlap with the workload.
async fn write_background_load(store: &Store) -> Result<()> {
    store
        .create_replica(C, initial_member(), &two_voters())
        .await?;
    for index in 1..=40 {
        commit(store, C, &[put(C, 1, index, &[index as u8; 1500])]).await?;
        if index % 6 == 0 {
            store.db().flush().await?;
        }
    }
    Ok(())
}

/// Returns a range's recovered state. The terms of applied entries are not stored, so they are inferred from the workload.
fn recovered_state(process: &Process, range: RangeId) -> RangeState {
    let destroyed = process.store.destroyed();
    if destroyed.iter().any(|(other, _)| *other == range) {
        return RangeState::destroyed();
    }
    let Some(recovered) = process.find_range(range) else {
        return RangeState::default();
    };
    let installed = recovered.applied.term == 8;
    let applied_term = |index| match installed || index < 5 {
        true => recovered.applied.term,
        false => 3,
    };
    let applied = (1..=recovered.applied.index).map(|index| (applied_term(index), index));
    let mut log = match recovered.applied.term {
        3 => vec![(1, 1), (1, 2), (1, 3), (1, 4), (3, 5)],
        _ => applied.collect(),
    };
    log.extend(process.entry_ids(range));
    RangeState {
        destroyed: Some(false),
        term: recovered.state.term,
        log,
        installed,
    }
}

/// Checks that the keys reflect the applied entries only.
fn check_keys(process: &Process, range: RangeId, recovered: &RangeState) {
    let replica = process.find_range(range);
    let applied = replica.map_or(0, |replica| replica.applied.index);
    for n in 1..=6 {
        let value = process.get(range, n);
        if recovered.installed {
            assert_eq!(value, None, "a key survived the snapshot");
        } else {
            assert_eq!(value.is_some(), n <= applied, "key {n} of range {range}");
        }
    }
}

fn check(storage: &FaultyStorage, sync: Sync, history: &History, loses_power: bool, torn: bool) {
    let process = Process::start_with(storage, crash_options(sync)).unwrap();
    let may_lose = loses_power && sync != Sync::Always;
    let durable = match may_lose {
        true => &history.synced,
        false => &history.written,
    };
    for range in [A, B] {
        let actual = recovered_state(&process, range);
        let from = durable.get(&range).copied().unwrap_or(0);
        let allowed = &history.states[&range][from..];
        assert!(
            allowed.contains(&actual),
            "range {range}: {actual:?} is not one of {allowed:#?}"
        );
        check_keys(&process, range, &actual);
        match process
            .find_range(range)
            .map(|replica| replica.state.may_have_lost_entries)
        {
            Some(true) => assert!(may_lose || torn, "the replica should not be marked lossy"),
            Some(false) => assert!(!may_lose, "the replica should be marked lossy"),
            None => {}
        }
    }
    let counted = process.store.dbsize();
    let keys = |range| process.keys(range, NOW_MS);
    // B's snapshot contains A's keys, which a scan of B finds but a lookup by key does not.
    let scanned = [A, B, C].map(|range| keys(range).len());
    assert_eq!(counted as usize, scanned.iter().sum::<usize>());
    process.assert_intact();
    // The recovered state must survive a second crash unchanged.
    let states = |process: &Process| [A, B].map(|range| recovered_state(process, range));
    let before = states(&process);
    let restarted = process.restart_with(CrashMode::PowerLoss, crash_options(sync));
    assert_eq!(states(&restarted), before);
    restarted.runtime.kill_all();
}

/// Checks recovery in a sample of crash modes, or in all of them if `TRILITH_LONG` is set.
fn check_crash_modes(
    storage: &FaultyStorage,
    sync: Sync,
    history: &History,
    rng: &mut Random,
    torn: bool,
) {
    for mode in crash_modes_to_check(rng) {
        eprintln!("{mode:?}, {sync:?}");
        let survivor = storage.restart(mode);
        let torn = torn || mode.is_torn();
        check(&survivor, sync, history, mode.loses_power(), torn);
    }
}

fn check_every_crash_point(sync: Sync, latency_seed: Option<u64>) {
    let busy = latency_seed.is_some();
    let plan = || latency_seed.map_or_else(Plan::new, |seed| Plan::slow(seed, 4));
    let baseline = FaultyStorage::with_plan(plan());
    run(&baseline, sync, busy, &mut History::new()).unwrap();
    let mut rng = Random::new(latency_seed.unwrap_or(99));
    let long = std::env::var("TRILITH_LONG").is_ok();
    for point in Plan::every_crash(baseline.operations()) {
        if busy && !long && rng.index(4) > 0 {
            continue;
        }
        let crash = Fault::Crash(point.moment);
        let storage = FaultyStorage::with_plan(plan().once(When::index(point.index), crash));
        let mut history = History::new();
        let result = run(&storage, sync, busy, &mut history);
        assert!(result.is_err() || busy);
        eprintln!("{point:?}, {latency_seed:?}");
        // A crash during an operation may leave a torn tail.
        let may_be_torn = point.moment == Moment::During;
        check_crash_modes(&storage, sync, &history, &mut rng, may_be_torn);
    }
}

/// Fails each operation in turn, once, and crashes after the workload.
fn check_every_failure(sync: Sync, latency_seed: Option<u64>, fault: &Fault) {
    let busy = latency_seed.is_some();
    let plan = || latency_seed.map_or_else(Plan::new, |seed| Plan::slow(seed, 4));
    let baseline = FaultyStorage::with_plan(plan());
    run(&baseline, sync, busy, &mut History::new()).unwrap();
    let mut rng = Random::new(latency_seed.unwrap_or(98));
    let long = std::env::var("TRILITH_LONG").is_ok();
    for index in 1..baseline.operations() {
        if busy && !long && rng.index(3) > 0 {
            continue;
        }
        let plan = plan().once(When::index(index), fault.clone());
        let storage = FaultyStorage::with_plan(plan);
        let mut history = History::new();
        let result = run(&storage, sync, busy, &mut history);
        eprintln!("operation {index}, {latency_seed:?}: {result:?}");
        check_crash_modes(&storage, sync, &history, &mut rng, true);
    }
}

#[test]
fn a_crash_at_any_operation_loses_nothing_that_was_synced() {
    check_every_crash_point(Sync::Always, None);
}

#[test]
fn a_crash_at_any_operation_keeps_written_entries_or_marks_the_replica_lossy() {
    check_every_crash_point(Sync::EverySecond, None);
}

#[test]
fn a_crash_during_concurrent_flushes_loses_nothing_durable() {
    for (seed, sync) in (0..4).zip([Sync::Always, Sync::No].into_iter().cycle()) {
        check_every_crash_point(sync, Some(seed));
    }
}

#[test]
fn a_failure_of_any_operation_loses_nothing_durable() {
    for fault in [Fault::Fail, Fault::Full] {
        check_every_failure(Sync::Always, None, &fault);
        check_every_failure(Sync::EverySecond, None, &fault);
        check_every_failure(Sync::No, Some(7), &fault);
    }
}

#[test]
fn a_crash_during_wal_repair_loses_nothing_durable() {
    let long = std::env::var("TRILITH_LONG").is_ok();
    let mut rng = Random::new(96);
    for (fault, kind) in [
        (Fault::Fail, OpKind::SettleSynced),
        (Fault::Fail, OpKind::SettleWritten),
        (Fault::Full, OpKind::SettleWritten),
        (Fault::Full, OpKind::SettleSynced),
    ] {
        // The sixth sync is that of the flush.
        for nth in (4..24).filter(|nth| long || nth % 5 == 4 || *nth == 5) {
            let failing = || Plan::new().once(When::kind(kind).after(nth), fault.clone());
            let baseline = FaultyStorage::with_plan(failing());
            if run(&baseline, Sync::EverySecond, false, &mut History::new()).is_err() {
                // The failed operation was not on the WAL.
                continue;
            }
            let log = baseline.log();
            let Some(failed) = log.iter().position(|op| op.failed.is_some()) else {
                continue;
            };
            // A WAL repair takes about a dozen operations.
            for index in failed as u64 + 1..(failed as u64 + 20).min(baseline.operations()) {
                for moment in Moment::ALL {
                    let crash = Fault::Crash(moment);
                    let plan = failing().once(When::index(index), crash);
                    let storage = FaultyStorage::with_plan(plan);
                    let mut history = History::new();
                    assert!(run(&storage, Sync::EverySecond, false, &mut history).is_err());
                    eprintln!("{kind:?} {nth}, {index}, {moment:?}");
                    check_crash_modes(&storage, Sync::EverySecond, &history, &mut rng, true);
                }
            }
        }
    }
}
