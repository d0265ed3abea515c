//! Injects I/O errors and full disks at every operation. The store must report a clear error, never misreport a write's
//! outcome, and recover.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use trilith::storage::faulty::{CrashMode, Fault, Op, OpKind, Plan, When};
use trilith::{Error, ErrorKind, FaultyStorage, Runtime, Sync};
use trilith_store::sim::TestRuntime;

use crate::support::store::{Kind, Store, test_both_kinds};
use crate::support::workload::{
    Action, CaseLabel, Change, State, contents, generate_actions, is_full_run, is_long_run,
    label_action, open,
};

/// The values that each key may have. `None` means that the key is absent.
#[derive(Clone, Default)]
struct PossibleValues(BTreeMap<Vec<u8>, BTreeSet<Option<Vec<u8>>>>);

impl PossibleValues {
    fn values_of(&mut self, key: &[u8]) -> &mut BTreeSet<Option<Vec<u8>>> {
        let entry = self.0.entry(key.to_vec());
        entry.or_insert_with(|| BTreeSet::from([None]))
    }

    /// Records a change. Unless `is_certain`, the key's earlier values remain possible.
    fn record(&mut self, change: &Change, is_certain: bool) {
        let set = |values: &mut BTreeSet<Option<Vec<u8>>>, value: Option<Vec<u8>>| {
            if is_certain {
                values.clear();
            }
            values.insert(value);
        };
        match change {
            Change::Put(key, value) => set(self.values_of(key), Some(value.clone())),
            Change::Delete(key) => set(self.values_of(key), None),
            Change::DeleteRange(start, end) => {
                for (_, values) in self.0.range_mut(start.clone()..end.clone()) {
                    set(values, None);
                }
            }
        }
    }

    fn check(&self, found: &State, context: &str) {
        for (key, values) in &self.0 {
            let value = found.get(key).cloned();
            let name = String::from_utf8_lossy(key);
            let abbreviate = |value: &Option<Vec<u8>>| {
                let value = value.as_ref()?;
                Some(String::from_utf8_lossy(&value[..value.len().min(9)]).into_owned())
            };
            let allowed: Vec<_> = values.iter().map(abbreviate).collect();
            assert!(
                values.contains(&value),
                "{context}: {name} is {:?}, may be {allowed:?}",
                abbreviate(&value)
            );
        }
        let unknown = found.keys().find(|key| !self.0.contains_key(*key));
        assert_eq!(unknown, None, "{context}: never written");
    }
}

/// A run of the workload that continues after errors.
struct Run {
    kind: Kind,
    storage: FaultyStorage,
    runtime: TestRuntime,
    sync: Sync,
    db: Option<Store>,
    possible_values: PossibleValues,
    rejected_count: u64,
    unknown_count: u64,
    failed_count: u64,
}

impl Run {
    fn new(kind: Kind, storage: FaultyStorage, sync: Sync) -> Self {
        let runtime = TestRuntime::new(5);
        runtime.set_time_limit(Duration::from_secs(3600));
        Self {
            kind,
            storage,
            runtime,
            sync,
            db: None,
            possible_values: PossibleValues::default(),
            rejected_count: 0,
            unknown_count: 0,
            failed_count: 0,
        }
    }

    async fn open(&mut self) {
        if let Some(db) = self.db.take() {
            drop(db);
            self.runtime.kill_all();
        }
        for _ in 0..3 {
            self.storage.unlock();
            match open(self.kind, &self.storage, &self.runtime, self.sync).await {
                Ok(db) => {
                    self.db = Some(db);
                    return;
                }
                Err(error) => {
                    self.record_error(&error);
                    self.runtime.kill_all();
                }
            }
        }
    }

    /// Counts an error, and checks that its kind is one that a storage failure may cause.
    fn record_error(&mut self, error: &Error) {
        use ErrorKind::{Failed, Full, ReadOnly, Unknown};
        self.failed_count += 1;
        let is_expected = matches!(error.kind(), Failed | Full | ReadOnly | Unknown);
        assert!(is_expected, "unexpected error kind: {error}");
    }

    /// Performs one action, and keeps `possible_values` accurate whatever the outcome.
    async fn perform(&mut self, action: &Action) {
        let Some(db) = self.db.clone() else {
            return self.open().await;
        };
        let result = match action {
            Action::Write(changes) => return self.write(&db, changes).await,
            Action::Flush => db.flush().await,
            Action::Compact => db.compact().await,
            Action::Checkpoint => db.checkpoint(FaultyStorage::new()).await,
            Action::Read => {
                let found = contents(&db).await;
                found.map(|found| self.possible_values.check(&found, "during the fault"))
            }
            Action::CloseAndOpen | Action::DropAndOpen => {
                let closed = match action {
                    Action::CloseAndOpen => db.close().await,
                    _ => Ok(()),
                };
                drop(db);
                self.open().await;
                closed
            }
        };
        if let Err(error) = result {
            self.record_error(&error);
        }
    }

    async fn write(&mut self, db: &Store, changes: &[Change]) {
        let is_certain = match db.write(changes).await {
            Ok(()) => true,
            Err(error) => match error.kind() {
                ErrorKind::Full | ErrorKind::ReadOnly => {
                    self.rejected_count += 1;
                    // The write was rejected, so only register its keys.
                    for change in changes {
                        if let Change::Put(key, _) = change {
                            self.possible_values.values_of(key);
                        }
                    }
                    return;
                }
                ErrorKind::Unknown => {
                    self.unknown_count += 1;
                    false
                }
                _ => panic!("unexpected write error: {error}"),
            },
        };
        for change in changes {
            self.possible_values.record(change, is_certain);
        }
    }

    /// Clears all faults, and checks that the store soon accepts writes and is intact. If `without_reopen`, it must recover
    /// without being reopened.
    async fn assert_recovers(&mut self, without_reopen: bool) {
        self.storage.set_plan(Plan::new());
        self.storage.set_full(false);
        if self.db.is_none() {
            self.open().await;
        }
        let db = self.db.clone();
        let mut db = db.expect("the store opens once the faults are cleared");
        let probe = [Change::Put(b"probe".to_vec(), b"1".to_vec())];
        let mut rejection = None;
        for _ in 0..50 {
            rejection = db.write(&probe).await.err();
            if rejection.is_none() {
                break;
            }
            self.runtime.sleep(Duration::from_millis(100)).await;
        }
        if let Some(error) = &rejection {
            assert!(!without_reopen, "still no writes after 5 s: {error}");
            drop(db);
            self.open().await;
            db = self.db.clone().unwrap();
            db.write(&probe).await.unwrap();
        }
        self.possible_values.record(&probe[0], true);
        let found = contents(&db).await.unwrap();
        self.possible_values.check(&found, "after recovery");
        // Allow background work to recover from its errors.
        self.runtime.sleep(Duration::from_secs(3)).await;
        db.flush().await.unwrap();
        db.compact().await.unwrap();
        db.assert_intact().await;
        let stats = db.stats();
        assert!(
            stats.background_errors.is_empty() && stats.trouble.is_none(),
            "{stats:?}"
        );
        assert_eq!(contents(&db).await.unwrap(), found, "after a compaction");
        let last = [Change::Put(b"last".to_vec(), b"1".to_vec())];
        db.write(&last).await.unwrap();
    }

    /// Checks that the current contents survive the worst crash that the sync mode protects against.
    fn assert_survives_crash(mut self) {
        let mode = match self.sync {
            Sync::Always => CrashMode::PowerLoss,
            _ => CrashMode::ProcessKilled,
        };
        let runtime = self.runtime.clone();
        let found = runtime.block_on(async { contents(self.db.as_ref().unwrap()).await.unwrap() });
        self.db = None;
        runtime.kill_all();
        self.storage = self.storage.restart(mode);
        runtime.block_on(async {
            self.open().await;
            let db = self.db.clone().expect("the store opens after the crash");
            assert_eq!(contents(&db).await.unwrap(), found, "after {mode:?}");
            db.assert_intact().await;
            db.close().await.unwrap();
        });
        self.db = None;
        runtime.kill_all();
    }
}

/// Runs the workload without failures, and returns its storage operations.
fn dry_run(kind: Kind, actions: &[Action], sync: Sync, delay_seed: Option<u64>) -> Vec<Op> {
    let mut run = Run::new(kind, FaultyStorage::with_plan(base_plan(delay_seed)), sync);
    let runtime = run.runtime.clone();
    runtime.block_on(async {
        run.open().await;
        for action in actions {
            run.perform(action).await;
        }
    });
    assert_eq!(
        (run.failed_count, run.rejected_count, run.unknown_count),
        (0, 0, 0)
    );
    let ops = run.storage.log();
    run.assert_survives_crash();
    ops
}

fn base_plan(delay_seed: Option<u64>) -> Plan {
    delay_seed.map_or_else(Plan::new, |seed| Plan::slow(seed, 4))
}

/// Runs the workload in each sync mode, with and without delays, once for every `stride`-th storage operation. `plan`
/// injects faults at that operation or from it onwards.
fn inject_faults(
    kind: Kind,
    stride: usize,
    without_reopen: bool,
    plan: impl Fn(Plan, u64) -> Plan,
) {
    let stride = if is_long_run() { 1 } else { stride };
    for (sync, delay_seed, seed) in [
        (Sync::Always, None, 11),
        (Sync::EverySecond, None, 12),
        (Sync::Always, Some(3), 13),
        (Sync::EverySecond, Some(4), 14),
    ] {
        let actions = generate_actions(seed, 5);
        let ops = dry_run(kind, &actions, sync, delay_seed);
        let mode = format!("{sync:?}, slow {delay_seed:?}");
        let (mut failures, mut unknown) = (0, 0);
        for op in ops.iter().step_by(stride) {
            let _case = CaseLabel(format!("{op:?}, {mode}, seed {seed}"));
            let storage = FaultyStorage::with_plan(plan(base_plan(delay_seed), op.index));
            let mut run = Run::new(kind, storage, sync);
            let runtime = run.runtime.clone();
            runtime.block_on(async {
                run.open().await;
                for (index, action) in actions.iter().enumerate() {
                    let _case = label_action(index, action);
                    run.perform(action).await;
                }
                run.assert_recovers(without_reopen).await;
            });
            failures += run.rejected_count + run.unknown_count + run.failed_count;
            unknown += run.unknown_count;
            run.assert_survives_crash();
        }
        println!("{mode}: {failures} failures, {unknown} of them of unknown outcome");
        assert!(failures > 0);
    }
}

fn recovers_from_a_single_fault(kind: Kind, fault: Fault) {
    let stride = if is_full_run() { 1 } else { 3 };
    let once = |plan: Plan, index| plan.once(When::index(index), fault.clone());
    inject_faults(kind, stride, true, once);
}

fn recovers_from_a_single_io_error(kind: Kind) {
    recovers_from_a_single_fault(kind, Fault::Fail);
}

fn recovers_from_a_single_disk_full_error(kind: Kind) {
    recovers_from_a_single_fault(kind, Fault::Full);
}

const ALLOCATING_OPS: [OpKind; 5] = [
    OpKind::Commit,
    OpKind::Create,
    OpKind::SettleWritten,
    OpKind::SettleSynced,
    OpKind::Checkpoint,
];

fn allocations_from(index: u64) -> When {
    When::any().matching(move |op| op.index >= index && ALLOCATING_OPS.contains(&op.kind))
}

fn recovers_from_a_temporarily_full_disk(kind: Kind) {
    let fill = |plan: Plan, index| plan.always(allocations_from(index), Fault::Full);
    inject_faults(kind, 7, true, fill);
}

/// No write is guaranteed while syncs fail. A store that has abandoned its WAL must be reopened.
fn a_temporary_disk_failure_needs_at_most_a_reopen(kind: Kind) {
    let fail = |plan: Plan, index| plan.always(allocations_from(index), Fault::Fail);
    inject_faults(kind, 11, false, fail);
}

/// The workload itself fills a disk of limited capacity, and the limit is then removed.
fn writes_resume_once_a_full_disk_has_free_space(kind: Kind) {
    for (seed, sync) in [(21, Sync::Always), (22, Sync::EverySecond)] {
        let actions = generate_actions(seed, 5);
        let mut rejected = 0;
        for capacity in (2_000..40_000).step_by(if is_long_run() { 250 } else { 1500 }) {
            let _case = CaseLabel(format!("{capacity} bytes, {sync:?}"));
            let storage = FaultyStorage::new();
            storage.set_capacity(Some(capacity));
            let mut run = Run::new(kind, storage, sync);
            let runtime = run.runtime.clone();
            runtime.block_on(async {
                run.open().await;
                for action in &actions {
                    run.perform(action).await;
                    run.runtime.sleep(Duration::from_millis(30)).await;
                }
                run.storage.set_capacity(None);
                run.assert_recovers(true).await;
            });
            rejected += run.rejected_count;
            run.assert_survives_crash();
        }
        assert!(rejected > 100, "{rejected}");
    }
}

test_both_kinds!(
    recovers_from_a_single_io_error,
    recovers_from_a_single_disk_full_error,
    recovers_from_a_temporarily_full_disk,
    a_temporary_disk_failure_needs_at_most_a_reopen,
    writes_resume_once_a_full_disk_has_free_space,
);
