//! Operations on the archive that hang: the store continues, the gap is recorded, and a new base closes it.

use super::super::replace::{head, lay_aside, parts};
use super::failures::{check_healed, ends_with_gap, is_of_archive, is_of_increment};
use super::*;
use crate::restore::{Depth, Log};
use trilith_redis::archive::aof::names;
use trilith_store::storage::faulty::{Fault, Op, OpKind, When};

const TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout, and the second before the AOF's next write.
const MAX_DELAY: Duration = Duration::from_millis(6_100);

fn timed() -> Options {
    let mut options = archived(Sync::EverySecond);
    options.archive.stall_timeout = Some(TIMEOUT);
    options.warm_restart_every = Some(Duration::from_secs(3600));
    options
}

fn hold(when: When) -> Plan {
    Plan::new().always(when, Fault::Hold)
}

fn is_of(part: &'static str) -> impl Fn(&Op) -> bool {
    move |op| (op.objects.iter()).any(|object| object.to_string().contains(part))
}

impl Archiving {
    /// A store with the stall timeout and one archived key.
    fn timed() -> Self {
        let mut this = Self::with(timed());
        this.set(0, 1, b"before");
        this.settle();
        this
    }

    fn hang(&self, when: When) {
        self.process.storage.set_plan(hold(when));
    }

    fn respond(&self) {
        self.process.storage.set_plan(Plan::new());
        self.process.storage.release_all();
    }

    fn now(&self) -> Duration {
        self.process.runtime.monotonic()
    }

    fn now_s(&self) -> u64 {
        self.process.runtime.wall_ms() / 1000
    }

    /// Writes more than the feed holds, and flushes. Returns how long that took.
    fn fill(&mut self) -> Duration {
        let start = self.now();
        for n in 0..40 {
            self.set(n as usize % 3, n, &[n as u8; 16 << 10]);
        }
        self.process.flush();
        self.now() - start
    }

    /// Whether a restore accepts each of these seconds.
    fn covers<const N: usize>(&self, seconds: [u64; N]) -> [bool; N] {
        let storage = self.process.storage.survivor(CrashMode::ProcessKilled);
        let log = self.process.do_(Log::open(storage, names::manifest()));
        let survey = self
            .process
            .do_(log.unwrap().survey(Depth::Whole, None, |_| {}));
        let covered = survey.unwrap().covered();
        seconds.map(|second| covered.iter().any(|span| span.contains(second)))
    }

    fn last_increment(&self) -> Object {
        names::in_directory(&self.files().manifest.incrementals.last().unwrap().name)
    }
}

#[test]
fn writes_continue_during_a_stall_and_a_new_base_closes_the_gap() {
    for kind in [OpKind::SettleWritten, OpKind::SettleSynced] {
        let mut store = Archiving::timed();
        let last = store.last_increment();
        store.sleep(Duration::from_secs(20));
        store.hang(When::kind(kind).matching(is_of_archive));
        let first_s = store.now_s();
        store.set(1, 50, b"first");
        store.sleep(Duration::from_secs(2));
        let missing_s = store.now_s();
        let took = store.fill();
        assert!((TIMEOUT / 2..TIMEOUT).contains(&took), "{took:?}");
        store.sleep(Duration::from_secs(600));
        assert!(store.fill() < Duration::from_secs(1));
        let stats = store.stats();
        assert!(stats.is_stalled && stats.aof.write_error.is_some());
        assert!((first_s..=missing_s).contains(&stats.aof.gap_s.unwrap()));
        assert_eq!(stats.aof.waiting_bytes, 0);
        store.respond();
        store.sleep(Duration::from_secs(3));
        let stats = store.stats();
        assert!(!stats.is_stalled && stats.aof.gap_s.is_none(), "{stats:?}");
        check_healed(&store);
        assert!(ends_with_gap(&store.process.storage, &last));
        assert_eq!(store.covers([first_s - 1, missing_s]), [true, false]);
    }
}

#[test]
fn a_slow_archive_applies_backpressure_and_gets_no_gap() {
    for fsync in [400, 3_000, 4_900].map(Duration::from_millis) {
        let mut store = Archiving::timed();
        store.hang(When::kind(OpKind::SettleSynced).matching(is_of_archive));
        let Process {
            storage, runtime, ..
        } = &store.process;
        let (storage, clock) = (storage.clone(), runtime.clone());
        runtime.spawn(trilith_store::Work::Upkeep, async move {
            loop {
                clock.sleep(fsync).await;
                storage.release_all();
            }
        });
        store.process.store.archiver().rewrite_aof().unwrap();
        let took: Duration = (0..8).map(|_| store.fill()).sum();
        assert!(took >= 8 * fsync, "{took:?}");
        store.until(|stats| stats.aof.rewrites.successes == 2);
        store.respond();
        store.check();
        let stats = store.stats();
        assert_eq!((stats.aof.rewrites.successes, stats.aof.gap_s), (2, None));
        assert!(stats.aof.write_error.is_none());
    }
}

#[test]
fn a_suspension_does_not_count_as_a_stall() {
    let mut store = Archiving::timed();
    store.hang(When::any().matching(is_of_increment));
    store.set(1, 2, b"in flight");
    store.sleep(Duration::from_secs(2));
    assert!(!store.process.storage.held().is_empty());
    let runtime = &store.process.runtime;
    runtime.pause();
    runtime.advance(Duration::from_secs(60));
    runtime.resume();
    store.sleep(Duration::from_secs(1));
    store.respond();
    store.check();
    assert_eq!(store.stats().aof.rewrites.successes, 1);
}

#[test]
fn a_stop_waits_for_a_hung_disk_no_longer_than_the_timeout() {
    for hung_for in [Duration::ZERO, 4 * TIMEOUT] {
        let mut store = Archiving::timed();
        store.process.flush();
        store.process.get(RANGES[0], 1);
        store.hang(When::any().matching(is_of_archive));
        store.set(1, 2, b"only in the WAL");
        store
            .process
            .store
            .archiver()
            .save_in_background(false)
            .unwrap();
        store.sleep(hung_for);
        let start = store.now();
        store.process.do_(store.process.store.close()).unwrap();
        assert!(store.now() - start < MAX_DELAY);
        assert!(store.process.storage.log().iter().any(is_of("hot.keys")));
        let store = store.restart(CrashMode::PowerLoss);
        check_healed(&store);
    }
}

#[test]
fn after_a_crash_during_a_stall_the_gap_starts_where_the_file_ends() {
    let mut store = Archiving::timed();
    store.sleep(Duration::from_secs(20));
    store.hang(When::any().matching(is_of_archive));
    let missing_s = store.now_s();
    store.fill();
    store.sleep(Duration::from_secs(20));
    store.fill();
    let last = store.last_increment();
    let store = store.restart(CrashMode::PowerLoss);
    check_healed(&store);
    assert!(ends_with_gap(&store.process.storage, &last));
    assert_eq!(store.covers([missing_s]), [false]);
}

#[test]
fn any_operation_may_hang_and_complete_late() {
    for nth in 0.. {
        let mut options = timed();
        options.archive.retain_bytes = 0;
        let mut store = Archiving::with(options);
        let is_timed = |op: &Op| is_of_archive(op) && op.kind != OpKind::Append;
        let once = Plan::new().once(When::any().matching(is_timed).after(nth), Fault::Hold);
        store.process.storage.set_plan(once);
        let start = store.now();
        store.set(0, 1, b"v");
        let _busy = store.process.store.archiver().rewrite_aof();
        store.clear(0);
        store.fill();
        let _failed = store.process.do_(store.process.store.archiver().save());
        assert!(store.now() - start < MAX_DELAY, "{nth}");
        store.sleep(2 * MAX_DELAY);
        if store.process.storage.held().is_empty() {
            return assert!(nth > 20, "{nth} operations");
        }
        assert!(store.stats().is_stalled, "{nth}");
        assert!(store.fill() < Duration::from_secs(1), "{nth}");
        store.set(1, 60, b"during the stall");
        store.respond();
        check_healed(&store);
    }
}

#[test]
fn a_manifest_that_is_renamed_late_never_lists_a_file_that_is_replaced_or_removed() {
    for crash_at in 0.. {
        let mut store = Archiving::timed();
        store.set(0, 0, b"v");
        store.hang(When::any().matching(is_of("base.rdb")));
        store.process.store.archiver().rewrite_aof().unwrap();
        store.sleep(Duration::from_secs(1));
        // Applied twice if a later base takes the place of the listed one.
        store.run(0, &super::lists::line(0, 0, "APPEND KEY +"));
        let value = (b"v+".to_vec(), 0);
        store.model.insert(key(RANGES[0], 0).to_vec(), value);
        store.settle();
        store.respond();
        store.hang(When::kind(OpKind::Replace).of(names::manifest()));
        store.until(|stats| stats.is_stalled);
        store.process.flush();
        store.respond();
        store.hang(
            When::any()
                .matching(|op| is_of_archive(op) && op.kind != OpKind::Append)
                .after(crash_at),
        );
        store.sleep(Duration::from_secs(20));
        let is_last = store.process.storage.held().is_empty();
        assert_eq!(files::read_torn(&store.process.storage).model, store.model);
        check_healed(&store.restart(CrashMode::ProcessKilled));
        if is_last {
            return assert!(crash_at > 10, "{crash_at} operations");
        }
    }
}

#[test]
fn a_stalled_snapshot_or_base_fails_and_causes_no_gap() {
    let mut store = Archiving::timed();
    store.hang(When::any().matching(is_of(".rdb")));
    let archiver = store.process.store.archiver();
    archiver.rewrite_aof().unwrap();
    let start = store.now();
    assert!(store.process.do_(archiver.save()).unwrap().is_err());
    assert!(store.now() - start < MAX_DELAY);
    let stats = store.stats();
    assert!(stats.is_stalled && stats.aof.rewrites.running_ms.is_none());
    assert!(store.fill() < Duration::from_secs(1));
    store.check();
    assert!(store.stats().aof.write_error.is_none());
    store.respond();
    store.rewrite();
    check_healed(&store);
}

#[test]
fn a_stall_at_startup_keeps_the_old_files_and_ends_them_with_a_gap() {
    let store = Archiving::timed();
    let (last, base) = (store.last_increment(), store.files().manifest.base.unwrap());
    store.process.runtime.kill_all();
    let storage = store.process.storage.restart(CrashMode::ProcessKilled);
    storage.set_plan(hold(When::kind(OpKind::Open).matching(is_of_archive)));
    let process = Process::start_with(&storage, timed()).unwrap();
    let index = replay(&process);
    let mut store = Archiving {
        process,
        index,
        model: store.model,
    };
    store.fill();
    assert!(store.now() < MAX_DELAY && store.stats().is_stalled);
    store.respond();
    check_healed(&store);
    assert!(ends_with_gap(&storage, &last));
    let history = store.files().manifest.history;
    assert!(history.iter().any(|file| file.name == base.name));
}

#[test]
fn a_stall_does_not_hold_up_a_snapshot_install() {
    let store = Archiving::timed();
    let process = &store.process;
    let (_, parts) = parts(process, RANGES[0], 1 << 20);
    lay_aside(process, RANGES[0], 5, &parts);
    store.hang(When::any().matching(is_of_archive));
    let (head, start) = (head(5, LogId { term: 8, index: 50 }), store.now());
    let install = (process.store).snapshot_install(RANGES[0], &head, state(9, None));
    process.do_(install).unwrap();
    assert!(store.now() - start < 2 * TIMEOUT && store.stats().is_stalled);
    store.respond();
    check_healed(&store);
}

#[test]
fn lost_writes_wait_in_memory_during_a_stall() {
    let store = Archiving::timed();
    let (process, start) = (&store.process, store.now());
    store.hang(When::any().matching(is_of("lost-writes")));
    let write = |index| {
        let entries = [put(3, 1, index, b"lost")];
        (process.do_(process.store.write_lost(3, &entries, LogId::default()))).unwrap();
    };
    (1..=3).for_each(write);
    assert_eq!(store.now() - start, TIMEOUT);
    store.respond();
    store.settle();
    write(4);
    let lines = process.do_(process.store.lost()).unwrap();
    assert_eq!(lines.len(), 4);
    for (line, index) in lines.iter().zip(1..) {
        assert!(
            line.starts_with(&format!("range 3 index {index} ")),
            "{line}"
        );
    }
}
