//! Crashes at every storage operation: during appends, file creation, AOF rewrites and snapshots, and during recovery from
//! an earlier crash.
//!
//! The archive alone must yield a state that the store had at most a second before the crash. Once the store is reopened,
//! the archive must match it.

use super::*;
use trilith_store::Error;
use trilith_store::storage::faulty::Moment;

/// A record of the workload's changes and their times.
#[derive(Default)]
struct History {
    /// The empty state, and the state after each change. The last change may not have taken effect.
    states: Vec<Model>,
    /// The time at which each change completed.
    completed_at: Vec<Duration>,
    /// Whether the AOF has its first base, and so covers all data.
    has_base: bool,
    /// The position in `states` that the latest complete snapshot covers.
    saved: Option<usize>,
    ended_at: Duration,
}

impl History {
    fn new() -> RefCell<Self> {
        RefCell::new(Self {
            states: vec![Model::default()],
            ..Self::default()
        })
    }
}

struct Workload<'a> {
    storage: &'a FaultyStorage,
    store: &'a Store,
    runtime: &'a TestRuntime,
    history: &'a RefCell<History>,
    last_index: [u64; 3],
    writes: u64,
}

impl Workload<'_> {
    fn archiver(&self) -> &Archiver<FaultyStorage, TestRuntime> {
        self.store.archiver()
    }

    fn next_entry(&mut self, nth: usize, command: &Command) -> LocalEntry {
        next_entry(&mut self.last_index, nth, command, self.runtime)
    }

    fn begin_change(&self, change: impl FnOnce(&mut Model)) {
        let mut history = self.history.borrow_mut();
        let mut next = history.states[history.states.len() - 1].clone();
        change(&mut next);
        history.states.push(next);
    }

    /// Logs and applies the entries of the change that has begun.
    async fn commit(&self, entries: Vec<LocalEntry>) -> Result<()> {
        let (ranges, replies) = (self.store.ranges(), Submission::default());
        let append_end = ranges.append_local(entries.into_iter(), &replies)?;
        ranges.await_applied(append_end).await?;
        let now = self.runtime.monotonic();
        self.history.borrow_mut().completed_at.push(now);
        Ok(())
    }

    /// Sets a key to a unique value.
    async fn set(&mut self, nth: usize, n: u64, bytes: usize) -> Result<()> {
        self.writes += 1;
        let mut value = format!("{} ", self.writes).into_bytes();
        value.resize(bytes.max(value.len()), b'.');
        let entry = self.next_entry(nth, &set(RANGES[nth], n, &value));
        self.begin_change(|model| {
            model.insert(key(RANGES[nth], n).to_vec(), (value, 0));
        });
        self.commit(vec![entry]).await
    }

    async fn del(&mut self, nth: usize, n: u64) -> Result<()> {
        let key = key(RANGES[nth], n);
        let entry = self.next_entry(nth, &Command::Del(vec![key.clone()]));
        self.begin_change(|model| {
            model.remove(&key[..]);
        });
        self.commit(vec![entry]).await
    }

    async fn flush_all(&mut self) -> Result<()> {
        let entries = [0, 1, 2].map(|nth| self.next_entry(nth, &Command::FlushAll));
        self.begin_change(Model::clear);
        self.commit(entries.into()).await
    }

    async fn wait_until(&self, condition: impl Fn(&ArchiveStats) -> bool) -> Result<()> {
        for _ in 0..2_000 {
            if condition(&self.archiver().stats()) {
                return Ok(());
            }
            self.sleep(Duration::from_millis(10)).await?;
        }
        let stats = self.archiver().stats();
        panic!("timed out waiting for the archive: {stats:?}");
    }

    /// Sleeps, but not beyond the crash.
    async fn sleep(&self, duration: Duration) -> Result<()> {
        let end = self.runtime.monotonic() + duration;
        while self.runtime.monotonic() < end {
            if self.storage.is_crashed() {
                let detail = "the storage has crashed";
                return Err(Error::new(ErrorKind::Lost, "sleeping", detail));
            }
            self.runtime.sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    async fn rewrite(&mut self) -> Result<()> {
        let before = self.archiver().stats().aof.rewrites.successes;
        self.wait_until(|stats| stats.aof.rewrites.running_ms.is_none())
            .await?;
        self.archiver().rewrite_aof().unwrap();
        for n in 0..6 {
            self.set(n as usize % 3, n, 100).await?;
        }
        self.wait_until(|stats| stats.aof.rewrites.successes > before)
            .await
    }

    async fn save(&mut self) -> Result<()> {
        self.wait_until(|stats| stats.aof.rewrites.running_ms.is_none())
            .await?;
        let state = self.history.borrow().states.len() - 1;
        self.archiver().save().await.unwrap()?;
        self.history.borrow_mut().saved = Some(state);
        Ok(())
    }

    async fn run(&mut self) -> Result<()> {
        let second = Duration::from_millis(1_050);
        self.store
            .create_replicas(&RANGES, initial_member(), &single_voter())
            .await?;
        self.set(0, 1, 10).await?;
        self.wait_until(|stats| stats.aof.base_bytes > 0).await?;
        self.history.borrow_mut().has_base = true;
        for n in 0..8 {
            self.set(n as usize % 3, n, 700).await?;
        }
        self.sleep(second).await?;
        self.del(1, 4).await?;
        self.set(1, 5, 40).await?;
        self.store.db().flush().await?;
        self.save().await?;
        for n in 0..20 {
            self.set(n as usize % 3, n, 900).await?;
            if n % 7 == 0 {
                self.sleep(second).await?;
            }
        }
        self.rewrite().await?;
        self.set(2, 9, 10).await?;
        self.sleep(second).await?;
        self.flush_all().await?;
        self.set(0, 3, 50).await?;
        self.sleep(second).await?;
        self.save().await?;
        self.set(1, 4, 60).await?;
        self.rewrite().await?;
        self.set(1, 5, 60).await?;
        self.sleep(second / 2).await?;
        self.set(2, 2, 60).await
    }
}

fn run(storage: &FaultyStorage, sync: Sync, history: &RefCell<History>) -> Result<()> {
    let runtime = TestRuntime::new(4);
    let result = runtime.block_on(async {
        let opened = Store::open(storage.clone(), runtime.clone(), archive_options(sync)).await;
        let (store, _) = opened?;
        let mut workload = Workload {
            storage,
            store: &store,
            runtime: &runtime,
            history,
            last_index: [0; 3],
            writes: 0,
        };
        workload.run().await
    });
    history.borrow_mut().ended_at = runtime.monotonic();
    runtime.kill_all();
    result
}

/// Checks that the archive's files alone yield a state that the store had shortly before the crash.
fn check_files(storage: &FaultyStorage, history: &History, loses_power: bool, is_torn: bool) {
    let archive = files::read_allowing_torn_tail(storage);
    let position_of = |model: &Model| history.states.iter().rposition(|state| state == model);
    if let Some(saved) = history.saved {
        let position = position_of(&files::read_dump_rdb(storage));
        assert!(position >= Some(saved), "the snapshot is stale");
    }
    if !history.has_base {
        return;
    }
    assert!(!archive.is_missing, "there is no AOF");
    // Unsynced data is unreliable after a power loss. Reopening the store truncates it.
    if loses_power && is_torn {
        return;
    }
    let Some(position) = position_of(&archive.model) else {
        let last = archive.commands.last();
        panic!("the archive matches no state of the store: {last:?}");
    };
    let a_second_ago = (history.ended_at).saturating_sub(Duration::from_millis(1_100));
    let completed_at = history.completed_at.iter();
    let min_position = completed_at.filter(|&&at| at < a_second_ago).count();
    assert!(
        position >= min_position,
        "state {position} of {min_position} that were complete a second before the crash"
    );
}

fn check(storage: &FaultyStorage, sync: Sync, history: &History, loses_power: bool, is_torn: bool) {
    check_files(storage, history, loses_power, is_torn);
    let process = Process::start_with(storage, archive_options(sync)).unwrap();
    replay(&process);
    process.sleep_ms(2_200);
    let stats = process.store.archiver().stats();
    assert_eq!(stats.aof.gap_s, None, "{stats:?}");
    assert!(stats.aof.write_error.is_none(), "{stats:?}");
    let archive = files::read(storage);
    assert_eq!(archive.model, contents(&process));
    assert!(!archive.has_gap);
    if history.has_base && !loses_power {
        let rewrites = stats.aof.rewrites.successes;
        assert_eq!(rewrites, 0, "the AOF should have been resumed");
    }
    let mut sets = Vec::from_iter(archive.commands.iter().filter(|args| args[0] == b"SET"));
    let total = sets.len();
    sets.sort();
    sets.dedup();
    assert_eq!(sets.len(), total, "a command was archived twice");
    let orphans = storage.objects().into_iter();
    let orphans = orphans.filter(|(object, _)| object.to_string().ends_with(".draft"));
    assert_eq!(orphans.count(), 0);
    process.runtime.kill_all();
}

fn check_crash_modes(storage: &FaultyStorage, sync: Sync, history: &History, rng: &mut Random) {
    for mode in crash_modes_to_check(rng) {
        eprintln!("{mode:?}, {sync:?}");
        let survivor = storage.restart(mode);
        check(&survivor, sync, history, mode.loses_power(), mode.is_torn());
    }
}

/// Crashes at one in every `stride` crash points, or at all of them if `TRILITH_LONG` is set.
fn check_crash_points(sync: Sync, latency_seed: Option<u64>, stride: usize) {
    let plan = || latency_seed.map_or_else(Plan::new, |seed| Plan::slow(seed, 4));
    let baseline = FaultyStorage::with_plan(plan());
    let history = History::new();
    run(&baseline, sync, &history).unwrap();
    let long = std::env::var("TRILITH_LONG").is_ok();
    let mut rng = Random::new(latency_seed.unwrap_or(97));
    let first = rng.index(stride);
    for (number, point) in Plan::every_crash(baseline.operations()).enumerate() {
        if number % stride != first && !long {
            continue;
        }
        let crash = Fault::Crash(point.moment);
        let storage = FaultyStorage::with_plan(plan().once(When::index(point.index), crash));
        let history = History::new();
        let _crashed = run(&storage, sync, &history);
        eprintln!("{point:?} of {}, {latency_seed:?}", baseline.operations());
        check_crash_modes(&storage, sync, &history.into_inner(), &mut rng);
    }
}

#[test]
fn a_crash_at_any_operation_leaves_a_valid_archive() {
    check_crash_points(Sync::EverySecond, None, 1);
}

#[test]
fn a_crash_during_concurrent_io_leaves_a_valid_archive() {
    for seed in 0..3 {
        check_crash_points(Sync::Always, Some(seed), 5);
    }
    check_crash_points(Sync::No, Some(3), 5);
}

/// Crashes a second time while recovering from a crash.
#[test]
fn a_crash_during_recovery_leaves_a_valid_archive() {
    let baseline = FaultyStorage::new();
    run(&baseline, Sync::EverySecond, &History::new()).unwrap();
    let mut rng = Random::new(5);
    for index in (10..baseline.operations()).step_by(23) {
        let crash = Fault::Crash(Moment::During);
        let storage = FaultyStorage::with_plan(Plan::new().once(When::index(index), crash));
        let history = History::new();
        let _crashed = run(&storage, Sync::EverySecond, &history);
        let history = history.into_inner();
        let modes: Vec<CrashMode> = CrashMode::all(0..4).collect();
        let mode = modes[rng.index(modes.len())];
        let open = |storage: &FaultyStorage| {
            let runtime = TestRuntime::new(9);
            runtime.block_on(async {
                let options = archive_options(Sync::EverySecond);
                let opened = Store::open(storage.clone(), runtime.clone(), options).await;
                if opened.is_ok() {
                    runtime.sleep(Duration::from_millis(1_500)).await;
                }
            });
            runtime.kill_all();
        };
        let baseline = storage.restart(mode);
        open(&baseline);
        for point in Plan::every_crash(baseline.operations()).step_by(4) {
            let first_restart = storage.restart(mode);
            first_restart.set_plan(point.plan());
            open(&first_restart);
            eprintln!("operation {index}, {mode:?}, then {point:?}");
            let second_restart = first_restart.restart(CrashMode::PowerLoss);
            let is_torn = mode.loses_power() && mode.is_torn();
            // The second crash may lose more than the first.
            let history = History {
                has_base: history.has_base,
                states: history.states.clone(),
                saved: history.saved,
                ..History::default()
            };
            check(&second_restart, Sync::EverySecond, &history, true, is_torn);
        }
    }
}
