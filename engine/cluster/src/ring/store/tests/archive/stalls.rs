//! Operations on the archive that hang: the store continues, the gap is recorded, and a new base file closes it.

use super::super::replace::{snapshot_header, snapshot_parts, stage_snapshot};
use super::failures::{
    check_recovered, ends_with_gap, is_archive_op, is_incr_file_op, is_op_on_file,
};
use super::*;
use crate::restore::{AofDir, ScanDepth};
use trilith_redis::archive::aof::names;
use trilith_store::storage::faulty::Op;

const TIMEOUT: Duration = Duration::from_secs(5);
/// The stall timeout, plus the second until the AOF's next write.
const MAX_DELAY: Duration = Duration::from_millis(6_100);

fn stall_options() -> Options {
    let mut options = archive_options(Sync::EverySecond);
    options.archive.stall_timeout = Some(TIMEOUT);
    options.warm_restart_every = Some(Duration::from_secs(3600));
    options
}

fn hang_plan(when: When) -> Plan {
    Plan::new().always(when, Fault::Hold)
}

fn can_time_out(op: &Op) -> bool {
    is_archive_op(op) && op.kind != OpKind::Append
}

impl ArchivedStore {
    /// Creates a store with the stall timeout and one archived key.
    fn with_stall_timeout() -> Self {
        let mut store = Self::with_options(stall_options());
        store.set(0, 1, b"before");
        store.await_sync();
        store
    }

    fn hang(&self, when: When) {
        self.set_plan(hang_plan(when));
    }

    fn resume_io(&self) {
        self.set_plan(Plan::new());
        self.process.storage.release_all();
    }

    fn now(&self) -> Duration {
        self.process.runtime.monotonic()
    }

    fn now_s(&self) -> u64 {
        self.process.runtime.wall_ms() / 1000
    }

    /// Writes more than the AOF buffer can hold, and flushes. Returns the elapsed time.
    fn overflow_aof_buffer(&mut self) -> Duration {
        let start = self.now();
        for n in 0..40 {
            self.set(n as usize % 3, n, &[n as u8; 16 << 10]);
        }
        self.process.flush();
        self.now() - start
    }

    /// Whether a restore accepts each of these seconds.
    fn can_restore_to<const N: usize>(&self, seconds: [u64; N]) -> [bool; N] {
        let storage = self.process.storage.after_crash(CrashMode::ProcessKilled);
        let process = &self.process;
        let log = process.block_on(AofDir::open(storage, names::manifest()));
        let summary = process.block_on(log.unwrap().scan(ScanDepth::Full, None, |_| {}));
        let covered = summary.unwrap().covered();
        seconds.map(|second| covered.iter().any(|span| span.contains(second)))
    }

    pub(super) fn last_incremental(&self) -> Object {
        names::in_directory(&self.files().manifest.incrementals.last().unwrap().name)
    }
}

#[test]
fn writes_continue_during_a_stall_and_a_new_base_closes_the_gap() {
    for kind in [OpKind::SettleWritten, OpKind::SettleSynced] {
        let mut store = ArchivedStore::with_stall_timeout();
        let last = store.last_incremental();
        store.sleep(Duration::from_secs(20));
        store.hang(When::kind(kind).matching(is_archive_op));
        let first_s = store.now_s();
        store.set(1, 50, b"first");
        store.sleep(Duration::from_secs(2));
        let missing_s = store.now_s();
        let elapsed = store.overflow_aof_buffer();
        assert!((TIMEOUT / 2..TIMEOUT).contains(&elapsed), "{elapsed:?}");
        store.sleep(Duration::from_secs(600));
        assert!(store.overflow_aof_buffer() < Duration::from_secs(1));
        let stats = store.stats();
        assert!(stats.is_stalled && stats.aof.write_error.is_some());
        assert!((first_s..=missing_s).contains(&stats.aof.gap_s.unwrap()));
        assert_eq!(stats.aof.waiting_bytes, 0);
        store.resume_io();
        store.sleep(Duration::from_secs(3));
        let stats = store.stats();
        assert!(!stats.is_stalled && stats.aof.gap_s.is_none(), "{stats:?}");
        check_recovered(&store);
        assert!(ends_with_gap(&store.process.storage, &last));
        assert_eq!(
            store.can_restore_to([first_s - 1, missing_s]),
            [true, false]
        );
    }
}

#[test]
fn a_slow_archive_applies_backpressure_and_gets_no_gap() {
    for fsync in [400, 3_000, 4_900].map(Duration::from_millis) {
        let mut store = ArchivedStore::with_stall_timeout();
        store.hang(When::kind(OpKind::SettleSynced).matching(is_archive_op));
        let process = &store.process;
        let (storage, clock) = (process.storage.clone(), process.runtime.clone());
        process
            .runtime
            .spawn(trilith_store::Work::Upkeep, async move {
                loop {
                    clock.sleep(fsync).await;
                    storage.release_all();
                }
            });
        store.archiver().rewrite_aof().unwrap();
        let elapsed: Duration = (0..8).map(|_| store.overflow_aof_buffer()).sum();
        assert!(elapsed >= 8 * fsync, "{elapsed:?}");
        store.wait_until(|stats| stats.aof.rewrites.successes == 2);
        store.resume_io();
        store.check();
        let stats = store.stats();
        assert_eq!((stats.aof.rewrites.successes, stats.aof.gap_s), (2, None));
        assert!(stats.aof.write_error.is_none());
    }
}

#[test]
fn process_suspension_is_not_a_disk_stall() {
    let mut store = ArchivedStore::with_stall_timeout();
    store.hang(When::any().matching(is_incr_file_op));
    store.set(1, 2, b"in flight");
    store.sleep(Duration::from_secs(2));
    assert!(!store.process.storage.held().is_empty());
    let runtime = &store.process.runtime;
    runtime.pause();
    runtime.advance(Duration::from_secs(60));
    runtime.resume();
    store.sleep(Duration::from_secs(1));
    store.resume_io();
    store.check();
    assert_eq!(store.stats().aof.rewrites.successes, 1);
}

#[test]
fn shutdown_waits_for_a_hung_disk_no_longer_than_the_timeout() {
    for hung_for in [Duration::ZERO, 4 * TIMEOUT] {
        let mut store = ArchivedStore::with_stall_timeout();
        store.process.flush();
        store.process.get(RANGES[0], 1);
        store.hang(When::any().matching(is_archive_op));
        store.set(1, 2, b"only in the WAL");
        store.archiver().save_in_background(false).unwrap();
        store.sleep(hung_for);
        let start = store.now();
        store.process.block_on(store.process.store.close()).unwrap();
        assert!(store.now() - start < MAX_DELAY);
        assert!(
            store
                .process
                .storage
                .log()
                .iter()
                .any(is_op_on_file("hot.keys"))
        );
        let store = store.restart(CrashMode::PowerLoss);
        check_recovered(&store);
    }
}

#[test]
fn after_a_crash_during_a_stall_the_gap_starts_where_the_file_ends() {
    let mut store = ArchivedStore::with_stall_timeout();
    store.sleep(Duration::from_secs(20));
    store.hang(When::any().matching(is_archive_op));
    let missing_s = store.now_s();
    store.overflow_aof_buffer();
    store.sleep(Duration::from_secs(20));
    store.overflow_aof_buffer();
    let last = store.last_incremental();
    let store = store.restart(CrashMode::PowerLoss);
    check_recovered(&store);
    assert!(ends_with_gap(&store.process.storage, &last));
    assert_eq!(store.can_restore_to([missing_s]), [false]);
}

#[test]
fn any_operation_may_hang_and_complete_late() {
    for nth in 0.. {
        let mut options = stall_options();
        options.archive.retain_bytes = 0;
        let mut store = ArchivedStore::with_options(options);
        let once = Plan::new().once(When::any().matching(can_time_out).after(nth), Fault::Hold);
        store.set_plan(once);
        let start = store.now();
        store.set(0, 1, b"v");
        let _busy = store.archiver().rewrite_aof();
        store.clear(0);
        store.overflow_aof_buffer();
        let _failed = store.save();
        assert!(store.now() - start < MAX_DELAY, "{nth}");
        store.sleep(2 * MAX_DELAY);
        if store.process.storage.held().is_empty() {
            return assert!(nth > 20, "{nth} operations");
        }
        assert!(store.stats().is_stalled, "{nth}");
        assert!(
            store.overflow_aof_buffer() < Duration::from_secs(1),
            "{nth}"
        );
        store.set(1, 60, b"during the stall");
        store.resume_io();
        check_recovered(&store);
    }
}

#[test]
fn a_delayed_manifest_rename_never_references_replaced_or_deleted_files() {
    for crash_at in 0.. {
        let mut store = ArchivedStore::with_stall_timeout();
        store.set(0, 0, b"v");
        store.hang(When::any().matching(is_op_on_file("base.rdb")));
        store.archiver().rewrite_aof().unwrap();
        store.sleep(Duration::from_secs(1));
        // This command would be loaded twice if a later base file replaced the one in the manifest.
        store.run(0, &super::lists::parse_command(0, 0, "APPEND KEY +"));
        let value = (b"v+".to_vec(), 0);
        store.model.insert(key(RANGES[0], 0).to_vec(), value);
        store.await_sync();
        store.resume_io();
        store.hang(When::kind(OpKind::Replace).of(names::manifest()));
        store.wait_until(|stats| stats.is_stalled);
        store.process.flush();
        store.resume_io();
        store.hang(When::any().matching(can_time_out).after(crash_at));
        store.sleep(Duration::from_secs(20));
        let is_last = store.process.storage.held().is_empty();
        assert_eq!(
            files::read_allowing_torn_tail(&store.process.storage).model,
            store.model
        );
        check_recovered(&store.restart(CrashMode::ProcessKilled));
        if is_last {
            return assert!(crash_at > 10, "{crash_at} operations");
        }
    }
}

#[test]
fn a_stalled_snapshot_or_base_fails_and_causes_no_gap() {
    let mut store = ArchivedStore::with_stall_timeout();
    store.hang(When::any().matching(is_op_on_file(".rdb")));
    store.archiver().rewrite_aof().unwrap();
    let start = store.now();
    assert!(store.save().unwrap().is_err());
    assert!(store.now() - start < MAX_DELAY);
    let stats = store.stats();
    assert!(stats.is_stalled && stats.aof.rewrites.running_ms.is_none());
    assert!(store.overflow_aof_buffer() < Duration::from_secs(1));
    store.check();
    assert!(store.stats().aof.write_error.is_none());
    store.resume_io();
    store.rewrite();
    check_recovered(&store);
}

#[test]
fn a_stall_at_startup_keeps_the_old_files_and_ends_them_with_a_gap() {
    let store = ArchivedStore::with_stall_timeout();
    let (last, base) = (
        store.last_incremental(),
        store.files().manifest.base.unwrap(),
    );
    store.process.runtime.kill_all();
    let storage = store.process.storage.restart(CrashMode::ProcessKilled);
    storage.set_plan(hang_plan(When::kind(OpKind::Open).matching(is_archive_op)));
    let process = Process::start_with(&storage, stall_options()).unwrap();
    let mut store = ArchivedStore::replayed(process, store.model);
    store.overflow_aof_buffer();
    assert!(store.now() < MAX_DELAY && store.stats().is_stalled);
    store.resume_io();
    check_recovered(&store);
    assert!(ends_with_gap(&storage, &last));
    let history = store.files().manifest.history;
    assert!(history.iter().any(|file| file.name == base.name));
}

#[test]
fn a_stall_does_not_block_a_snapshot_install() {
    let store = ArchivedStore::with_stall_timeout();
    let process = &store.process;
    let (_, parts) = snapshot_parts(process, RANGES[0], 1 << 20);
    stage_snapshot(process, RANGES[0], 5, &parts);
    store.hang(When::any().matching(is_archive_op));
    let (head, start) = (
        snapshot_header(5, LogId { term: 8, index: 50 }),
        store.now(),
    );
    process.install(RANGES[0], &head, state(9, None)).unwrap();
    assert!(store.now() - start < 2 * TIMEOUT && store.stats().is_stalled);
    store.resume_io();
    check_recovered(&store);
}

#[test]
fn lost_writes_wait_in_memory_during_a_stall() {
    let store = ArchivedStore::with_stall_timeout();
    let (process, start) = (&store.process, store.now());
    store.hang(When::any().matching(is_op_on_file("lost-writes")));
    let write = |index| {
        let entries = [put(3, 1, index, b"lost")];
        (process.block_on(
            process
                .store
                .save_lost_writes(3, &entries, LogId::default()),
        ))
        .unwrap();
    };
    (1..=3).for_each(write);
    assert_eq!(store.now() - start, TIMEOUT);
    store.resume_io();
    store.await_sync();
    write(4);
    let lines = process.block_on(process.store.lost_writes()).unwrap();
    assert_eq!(lines.len(), 4);
    for (line, index) in lines.iter().zip(1..) {
        let prefix = format!("range 3 index {index} ");
        assert!(line.starts_with(&prefix), "{line}");
    }
}
