//! Crashes the store at every storage operation, and checks the recovered state.
//!
//! The default run crashes each operation at one `Moment`, with randomly chosen crash modes. `TRILITH_FULL=1` crashes at
//! every moment and adds schedules of background work. `TRILITH_LONG=1` also tries every crash mode, in 30 schedules.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use trilith::storage::faulty::{CrashMode, CrashPoint, Fault, Moment, OpKind, Plan, When};
use trilith::{FaultyStorage, Result, Runtime, Storage, Sync};
use trilith_store::random::Random;
use trilith_store::sim::TestRuntime;

use crate::support::created_segments;
use crate::support::store::{Kind, Store, test_both_kinds};
use crate::support::workload::{
    Action, CaseLabel, Change, Progress, State, contents, expected_states, generate_actions,
    is_full_run, is_long_run, key, open, run_workload,
};

/// A workload, and its expected state after each number of writes.
struct Workload {
    kind: Kind,
    sync: Sync,
    actions: Vec<Action>,
    states: Vec<State>,
    interval: Duration,
    /// Seed for random storage delays, which make background work overlap with writes.
    delay_seed: Option<u64>,
    /// Recovered states, cached by [`digest`]. Recovery is deterministic, and many crashes leave identical disks.
    recovered: RefCell<BTreeMap<u64, State>>,
}

impl Workload {
    fn new(kind: Kind, sync: Sync, delay_seed: Option<u64>) -> Self {
        let actions = generate_actions(delay_seed.unwrap_or(11), 6);
        let states = expected_states(&actions);
        let interval = Duration::from_millis(if sync == Sync::Always { 0 } else { 40 });
        Self {
            kind,
            sync,
            actions,
            states,
            interval,
            delay_seed,
            recovered: RefCell::default(),
        }
    }

    fn plan(&self) -> Plan {
        (self.delay_seed).map_or_else(Plan::new, |seed| Plan::slow(seed, 5))
    }

    async fn open(&self, storage: &FaultyStorage, runtime: &TestRuntime) -> Result<Store> {
        open(self.kind, storage, runtime, self.sync).await
    }

    /// Runs the workload until it completes or `storage` fails. Returns its progress, the end time and the result.
    fn run(&self, storage: &FaultyStorage) -> (Progress, Duration, Result<()>) {
        let runtime = TestRuntime::new(5);
        runtime.set_time_limit(Duration::from_secs(600));
        let progress = Progress::default();
        let (kind, sync, actions, interval) = (self.kind, self.sync, &self.actions, self.interval);
        let run = run_workload(kind, storage, &runtime, sync, actions, interval, &progress);
        let result = runtime.block_on(async { run.await?.close().await });
        runtime.kill_all();
        (progress, runtime.monotonic(), result)
    }

    /// Returns the number of writes that must survive the crash.
    fn min_surviving_writes(&self, progress: &Progress, mode: CrashMode, now: Duration) -> usize {
        let acked = progress.ack_times.borrow();
        match self.sync {
            Sync::EverySecond if mode.loses_power() => {
                let last_second = now.saturating_sub(Duration::from_secs(1));
                acked.partition_point(|&at| at < last_second)
            }
            _ => acked.len(),
        }
    }

    /// Checks that the crashed storage recovers to a prefix of `min_writes` to `max_writes` writes. Returns its length.
    fn check(&self, survivor: &FaultyStorage, min_writes: usize, max_writes: usize) -> usize {
        let mut recovered = self.recovered.borrow_mut();
        let entry = recovered.entry(digest(survivor));
        let found = &*entry.or_insert_with(|| self.recover(survivor));
        let prefix = (min_writes..=max_writes).find(|&writes| self.states[writes] == *found);
        prefix.unwrap_or_else(|| {
            let actual_writes = self.states.iter().rposition(|state| state == found);
            panic!("expected the state after {min_writes} to {max_writes} writes; found the state after {actual_writes:?}")
        })
    }

    /// Opens the store and returns its contents. Checks that it is intact, survives a power failure and accepts writes.
    fn recover(&self, survivor: &FaultyStorage) -> State {
        let runtime = TestRuntime::new(9);
        let found = runtime.block_on(async {
            let db = self.open(survivor, &runtime).await.unwrap();
            let found = contents(&db).await.unwrap();
            db.assert_intact().await;
            found
        });
        // Data that was served must be durable, even without further writes.
        runtime.kill_all();
        let restarted = survivor.restart(CrashMode::PowerLoss);
        let runtime = TestRuntime::new(9);
        runtime.block_on(async {
            let db = self.open(&restarted, &runtime).await.unwrap();
            let after = contents(&db).await.unwrap();
            assert_eq!(after, found, "data that was served has been lost");
            assert_writable(&db).await;
            db.close().await.unwrap();
        });
        runtime.kill_all();
        found
    }

    fn check_checkpoints(&self, progress: &Progress) {
        for (checkpoint, writes) in progress.checkpoints.borrow().iter() {
            // A checkpoint without a manifest was interrupted, and is not a valid store.
            if checkpoint.meta().is_some() {
                self.check(&checkpoint.restart(CrashMode::PowerLoss), *writes, *writes);
            }
        }
    }
}

/// A hash of everything that a process can read from a storage, now and after a power loss.
fn digest(storage: &FaultyStorage) -> u64 {
    let mut hasher = DefaultHasher::new();
    for mode in [CrashMode::ProcessKilled, CrashMode::PowerLoss] {
        let copy = storage.after_crash(mode);
        let contents = TestRuntime::new(0).block_on(copy.load()).unwrap();
        (contents.meta, contents.host_epoch, &contents.objects).hash(&mut hasher);
        for (object, _) in &contents.objects {
            copy.bytes_of(object).hash(&mut hasher);
        }
    }
    hasher.finish()
}

/// Checks that puts, deletes, range deletes and a flush all work.
async fn assert_writable(db: &Store) {
    let mut expected = contents(db).await.unwrap();
    let changes = [
        Change::Put(b"after".to_vec(), b"the crash".to_vec()),
        Change::Put(key(3), vec![7; 900]),
        Change::DeleteRange(key(10), key(20)),
        Change::Delete(key(30)),
    ];
    for change in &changes {
        db.write(std::slice::from_ref(change)).await.unwrap();
        change.apply(&mut expected);
    }
    assert_eq!(contents(db).await.unwrap(), expected);
    db.flush().await.unwrap();
    assert_eq!(contents(db).await.unwrap(), expected);
    db.assert_intact().await;
}

/// Returns the crash modes to test at one crash point.
fn crash_modes(seed: u64) -> Vec<CrashMode> {
    let all = |seeds| CrashMode::all(seeds).collect::<Vec<_>>();
    if is_long_run() {
        return all(seed * 4..seed * 4 + 4);
    }
    let modes = all(seed..seed + 1);
    // One process crash and one power failure, each either exact or torn.
    let pick = Random::new(seed).next();
    vec![
        modes[if pick & 1 == 0 { 0 } else { 2 }],
        modes[if pick & 2 == 0 { 1 } else { 3 }],
    ]
}

/// Crashes at every operation: at all moments in an exhaustive run, and otherwise cycling through them.
fn crash_at_every_operation(workload: &Workload) {
    let is_exhaustive = is_long_run() || (is_full_run() && workload.delay_seed.is_none());
    if !is_exhaustive {
        let round_robin = |index| Moment::ALL[index as usize % Moment::ALL.len()];
        return crash_at_operations(workload, round_robin, 0..u64::MAX);
    }
    for moment in Moment::ALL {
        crash_at_operations(workload, |_| moment, 0..u64::MAX);
    }
}

/// Crashes at each operation in `indexes` that the workload reaches.
fn crash_at_operations(
    workload: &Workload,
    moment_of: impl Fn(u64) -> Moment,
    indexes: std::ops::Range<u64>,
) {
    let dry_run = FaultyStorage::with_plan(workload.plan());
    let (_, _, result) = workload.run(&dry_run);
    result.unwrap();
    let ops = dry_run.log();
    for index in indexes.start..indexes.end.min(dry_run.operations()) {
        let moment = moment_of(index);
        let point = CrashPoint { index, moment };
        let (when, crash) = (When::index(index), Fault::Crash(moment));
        let storage = FaultyStorage::with_plan(workload.plan().once(when, crash));
        let mut case = CaseLabel(format!("{point:?}, {:?}", ops[index as usize]));
        let (progress, now, result) = workload.run(&storage);
        if !storage.is_crashed() {
            // The operation was cancelled before it completed.
            continue;
        }
        result.unwrap_err();
        for mode in crash_modes(index * 3 + moment as u64) {
            case.0 = format!("{point:?}, {:?}, {mode:?}", ops[index as usize]);
            let min_writes = workload.min_surviving_writes(&progress, mode, now);
            workload.check(
                &storage.restart(mode),
                min_writes,
                progress.writes_started.get(),
            );
        }
        workload.check_checkpoints(&progress);
    }
}

fn the_workload_covers_all_storage_activity(kind: Kind) {
    for (sync, delay_seed) in [
        (Sync::Always, None),
        (Sync::EverySecond, None),
        (Sync::Always, Some(1)),
        (Sync::EverySecond, Some(2)),
    ] {
        let workload = Workload::new(kind, sync, delay_seed);
        let storage = FaultyStorage::with_plan(workload.plan());
        let (progress, _, result) = workload.run(&storage);
        result.unwrap();
        let stats = progress.stats.borrow();
        let flushes: u64 = stats.iter().map(|stats| stats.flushes).sum();
        let compactions: u64 = stats.iter().map(|stats| stats.compactions).sum();
        let segments = created_segments(&storage).len();
        let commits = storage.count(OpKind::Commit);
        let count = |predicate: fn(&Change) -> bool| {
            let writes = workload.actions.iter().filter_map(|action| match action {
                Action::Write(changes) => Some(changes),
                _ => None,
            });
            writes.flatten().filter(|change| predicate(change)).count()
        };
        let range_deletes = count(|change| matches!(change, Change::DeleteRange(..)));
        let large_values =
            count(|change| matches!(change, Change::Put(_, value) if value.len() >= 500));
        let operations = storage.operations();
        let summary = format!(
            "{sync:?}: {operations} operations, {flushes} flushes, {compactions} compactions, {segments} segments, \
             {commits} commits, {range_deletes} range deletes, {large_values} large values"
        );
        println!("{summary}");
        assert!(flushes >= 3 && compactions >= 2, "{summary}");
        assert!(segments >= 4 && commits >= 10, "{summary}");
        assert!(range_deletes >= 3 && large_values >= 5, "{summary}");
        assert_eq!(storage.count(OpKind::Checkpoint), 1, "{summary}");
        for stats in stats.iter() {
            assert!(stats.background_errors.is_empty() && stats.trouble.is_none());
        }
        let has_value_files = stats.iter().any(|stats| stats.values_bytes > 0);
        assert!(has_value_files, "{summary}");
        let writes = workload.states.len() - 1;
        workload.check(&storage.restart(CrashMode::PowerLoss), writes, writes);
        workload.check_checkpoints(&progress);
    }
}

/// Tests crashes in one schedule of background work, or in 30 in a long run. A full run also crashes during every operation
/// of `torn_schedules` schedules.
fn crash_in_schedules(kind: Kind, sync: Sync, torn_schedules: u64) {
    for seed in 1..=if is_long_run() { 30 } else { 1 } {
        let _case = CaseLabel(format!("schedule {seed}"));
        crash_at_every_operation(&Workload::new(kind, sync, Some(seed)));
    }
    if is_full_run() && !is_long_run() {
        for seed in 1..=torn_schedules {
            let _case = CaseLabel(format!("schedule {seed}"));
            let workload = Workload::new(kind, sync, Some(seed));
            crash_at_operations(&workload, |_| Moment::During, 0..u64::MAX);
        }
    }
}

fn sync_always_loses_no_writes_in_any_crash(kind: Kind) {
    crash_at_every_operation(&Workload::new(kind, Sync::Always, None));
}

fn sync_always_loses_no_writes_with_background_work(kind: Kind) {
    crash_in_schedules(kind, Sync::Always, 3);
}

/// `close` used to hang if a WAL rotation failed while the store was closing.
#[test]
fn close_returns_when_wal_rotation_fails() {
    let workload = Workload::new(Kind::Embedded, Sync::Always, Some(5));
    crash_at_operations(&workload, |_| Moment::Before, 515..530);
}

fn everysec_loses_nothing_on_kill_and_at_most_a_second_on_power_loss(kind: Kind) {
    crash_at_every_operation(&Workload::new(kind, Sync::EverySecond, None));
}

fn everysec_guarantees_hold_with_background_work(kind: Kind) {
    crash_in_schedules(kind, Sync::EverySecond, 2);
}

/// Crashes at each operation of the recovery from an earlier crash, and then recovers again.
fn a_crash_during_recovery_loses_no_writes(kind: Kind) {
    let workload = Workload::new(kind, Sync::Always, None);
    let dry_run = FaultyStorage::new();
    workload.run(&dry_run).2.unwrap();
    let stride = if is_long_run() { 11 } else { 53 };
    let mut crashes_tested = 0;
    for (nth, index) in (0..dry_run.operations()).step_by(stride).enumerate() {
        let moment = Moment::ALL[nth % 3];
        let point = CrashPoint { index, moment };
        let storage = FaultyStorage::with_plan(point.plan());
        let (progress, now, _) = workload.run(&storage);
        let first_mode = CrashMode::all([index]).nth(nth % 4).unwrap();
        let min_writes = workload.min_surviving_writes(&progress, first_mode, now);
        let max_writes = progress.writes_started.get();
        let opened = storage.restart(first_mode);
        try_to_open(&opened, &workload).unwrap();
        for index in 0..opened.operations() {
            let moments = match is_long_run() {
                true => Moment::ALL.to_vec(),
                false => vec![Moment::ALL[(index % 3) as usize]],
            };
            for moment in moments {
                let second = CrashPoint { index, moment };
                let restarted = storage.restart(first_mode);
                restarted.set_plan(second.plan());
                let op = &opened.log()[index as usize];
                let label = format!("{point:?}, {first_mode:?}, then {second:?} ({op:?})");
                let mut case = CaseLabel(label.clone());
                let _ = try_to_open(&restarted, &workload);
                for mode in crash_modes(index) {
                    case.0 = format!("{label}, {mode:?}");
                    workload.check(&restarted.restart(mode), min_writes, max_writes);
                    crashes_tested += 1;
                }
            }
        }
    }
    assert!(crashes_tested > 400, "{crashes_tested}");
}

fn try_to_open(storage: &FaultyStorage, workload: &Workload) -> Result<()> {
    let runtime = TestRuntime::new(3);
    let opened = runtime.block_on(workload.open(storage, &runtime)).map(drop);
    runtime.kill_all();
    opened
}

test_both_kinds!(
    the_workload_covers_all_storage_activity,
    sync_always_loses_no_writes_in_any_crash,
    sync_always_loses_no_writes_with_background_work,
    everysec_loses_nothing_on_kill_and_at_most_a_second_on_power_loss,
    everysec_guarantees_hold_with_background_work,
    a_crash_during_recovery_loses_no_writes,
);
