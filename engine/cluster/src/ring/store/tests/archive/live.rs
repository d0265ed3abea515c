//! The archive's contents during normal operation and after a restart.

use super::*;
use crate::ring::store::SweepCursor;
use trilith_redis::archive::JobStart;
use trilith_redis::archive::aof::Kind;

#[test]
fn the_archive_matches_the_store() {
    let mut store = ArchivedStore::new();
    for n in 0..50 {
        store.set(n as usize % 3, n, &[n as u8; 30]);
    }
    store.del(0, 3);
    store.del(1, 777);
    store.set_with_deadline(2, 5, b"for a while", NOW_MS * 2);
    store.set(0, 6, b"again");
    store.check();
    let files = store.files();
    assert_eq!(files.model, contents(&store.process));
    // The DEL of a missing key is not archived.
    assert_eq!(files.commands.len(), 53);
}

#[test]
fn values_of_any_length_and_any_bytes_are_archived() {
    let mut store = ArchivedStore::new();
    let lens = [0, 1, 4095, 4096, 5000, 100_000, 400_000];
    for (n, len) in lens.into_iter().enumerate() {
        let value: Vec<u8> = (0..len).map(|n: usize| (n * 7 + n / 251) as u8).collect();
        store.set(n % 3, n as u64, &value);
    }
    store.set(1, 99, b"\r\n#CRC:00000000\r\n#ATALL:1;4=9\r\n#CRC:0\r\n#GAP:7\r\n#TS:99\r\n*1\r\n$8\r\nFLUSHALL\r\n");
    store.check();
    let store = store.restart(CrashMode::ProcessKilled);
    assert!(!store.files().has_gap);
    store.check();
}

#[test]
fn timestamps_are_monotonic_and_follow_the_entries() {
    let mut store = ArchivedStore::new();
    for n in 0..10 {
        store.set(0, n, b"v");
        store.sleep(Duration::from_millis(700));
    }
    store.await_sync();
    let timestamps_s = store.files().timestamps_s;
    assert!(timestamps_s.is_sorted_by(|a, b| a <= b), "{timestamps_s:?}");
    assert!(timestamps_s.len() >= 7, "{timestamps_s:?}");
    assert!(*timestamps_s.last().unwrap() * 1000 <= store.process.runtime.wall_ms());
}

#[test]
fn a_base_after_a_backward_clock_step_is_not_older_than_earlier_files() {
    let mut store = ArchivedStore::new();
    store.set(0, 1, b"before");
    store.await_sync();
    let newest_s = store.process.runtime.wall_ms() / 1000 - 3;
    store.process.runtime.step_wall_clock(-3_600_000);
    store.set(0, 2, b"after");
    store.rewrite();
    store.set(0, 3, b"after");
    store.check();
    let files = store.files();
    assert!(files.manifest.base.unwrap().time >= Some(newest_s));
    assert!(files.timestamps_s.iter().all(|&time_s| time_s >= newest_s));
}

#[test]
fn read_modify_write_commands_are_archived_by_their_effects() {
    let mut store = ArchivedStore::new();
    let counter = key(RANGES[0], 1);
    for by in [5, -2] {
        let key = counter.clone();
        store.run(0, &Command::IncrBy { key, by });
    }
    let appended = Command::call("append", [counter.clone(), "!".into()]);
    store.run(0, &appended);
    store.model.insert(counter.to_vec(), (b"3!".to_vec(), 0));
    store.run(0, &Command::Get(counter));
    store.check();
    assert_eq!(store.files().commands.len(), 3);
}

#[test]
fn expired_keys_are_deleted_in_the_archive() {
    let mut store = ArchivedStore::new();
    let deadline_ms = store.process.runtime.wall_ms() + 500;
    store.set_with_deadline(0, 1, b"soon gone", deadline_ms);
    store.set(0, 2, b"stays");
    store.sleep(Duration::from_millis(600));
    let now_ms = store.process.runtime.wall_ms();
    let (process, mut cursor) = (&store.process, SweepCursor::default());
    let removals = process.store.next_removals(RANGES[0], &mut cursor, now_ms);
    let (payloads, _) = process.block_on(removals).unwrap();
    let mut expiry = store.next_entry(0, &Command::DbSize);
    expiry.entry.content = Content::Command(payloads[0].clone());
    store.commit(vec![expiry]);
    store.model.remove(&key(RANGES[0], 1)[..]);
    store.check();
    let deleted = [b"DEL".to_vec(), key(RANGES[0], 1).to_vec()];
    assert_eq!(store.files().commands.last().unwrap(), &deleted);
}

#[test]
fn clearing_all_keys_is_archived_as_one_flushall() {
    let mut store = ArchivedStore::new();
    store.set_many(30, b"v");
    // One batch of entries, as a client's FLUSHALL produces.
    let entries = [0, 1, 2].map(|nth| store.next_entry(nth, &Command::FlushAll));
    store.commit(entries.into());
    store.model.clear();
    store.set(1, 5, b"after");
    store.check();
    let commands = store.files().commands;
    assert_eq!(commands.len(), 32);
    assert_eq!(commands[30], [b"FLUSHALL"]);
    let store = store.restart(CrashMode::ProcessKilled);
    store.check();
}

#[test]
fn clearing_one_range_is_archived_as_individual_deletes() {
    let mut store = ArchivedStore::new();
    for n in 0..1000 {
        store.set(n as usize % 2, n, b"v");
    }
    store.clear(0);
    // This write is archived only after the cleared keys have been listed.
    store.set(0, 4, b"after");
    store.set(1, 7, b"beside");
    store.clear(2);
    store.check();
    let commands = store.files().commands;
    let deletes = commands.iter().filter(|args| args[0] == b"DEL").count();
    assert_eq!(deletes, 500);
    assert!(commands.iter().all(|args| args[0] != b"FLUSHALL"));
}

#[test]
fn a_clear_is_archived_before_its_wal_is_released() {
    let mut store = ArchivedStore::new();
    store.set(0, 1, b"gone");
    store.set(1, 2, b"stays");
    store.await_sync();
    store.clear(0);
    store.process.flush();
    let (files, model) = (store.files().model, store.model.clone());
    assert_eq!(files, model);
    let store = store.restart(CrashMode::PowerLoss);
    assert!(!store.files().has_gap);
    store.check();
}

#[test]
fn a_flush_syncs_the_archive() {
    let mut store = ArchivedStore::new();
    store.set_many(20, b"flushed at once");
    store.process.flush();
    let durable = store.process.storage.after_crash(CrashMode::PowerLoss);
    assert_eq!(files::read(&durable).model, store.model);
}

#[test]
fn wal_entries_missing_from_the_archive_are_added_on_open() {
    let mut store = ArchivedStore::new();
    for n in 0..10 {
        store.set(0, n, b"before");
    }
    store.await_sync();
    let before = store.files().commands;
    for n in 10..20 {
        store.set(n as usize % 3, n, b"behind");
    }
    assert_eq!(store.files().commands.len(), before.len());
    let store = store.restart(CrashMode::ProcessKilled);
    store.check();
    let files = store.files();
    let count = files.commands.len();
    assert_eq!(count, 20, "each command must be archived exactly once");
    assert!(!files.has_gap);
    assert_eq!(store.stats().aof.rewrites.successes, 0);
}

#[test]
fn a_torn_tail_is_truncated_and_rewritten() {
    let mut store = ArchivedStore::new();
    for n in 0..10 {
        store.set(0, n, b"whole");
    }
    store.await_sync();
    store.set(0, 77, b"torn");
    store.set(1, 78, b"torn as well");
    store.sleep(Duration::from_millis(1_100));
    let object = store.last_incremental();
    let len = store.process.storage.bytes_of(&object).unwrap().len();
    for cut in [1, 6, 9, 20, 40] {
        let storage = &store.process.storage;
        storage.tamper(&object, |bytes| bytes.truncate(len - cut));
        store = store.restart(CrashMode::ProcessKilled);
        store.check();
        let files = store.files();
        assert_eq!(files.commands.len(), 12, "cut off {cut}");
        assert!(!files.has_gap);
        assert_eq!(store.process.storage.bytes_of(&object).unwrap().len(), len);
    }
}

#[test]
fn a_clean_shutdown_archives_everything() {
    let mut store = ArchivedStore::new();
    store.set_many(10, b"v");
    store.process.block_on(store.process.store.close()).unwrap();
    let durable = store.process.storage.after_crash(CrashMode::PowerLoss);
    assert_eq!(files::read(&durable).model, store.model);
}

#[test]
fn a_rewrite_replaces_the_files_and_keeps_them_as_history() {
    let mut store = ArchivedStore::new();
    for round in 0..3 {
        store.set_many(40, &[round; 100]);
        store.rewrite();
        store.set(0, 100 + u64::from(round), b"behind the base");
    }
    store.check();
    let manifest = store.files().manifest;
    let history = manifest.files().filter(|file| file.kind == Kind::History);
    assert_eq!(history.filter(|file| file.is_base()).count(), 3);
    let first = manifest.base.as_ref().unwrap().first_incremental.unwrap();
    for (seq, file) in (first..).zip(&manifest.incrementals) {
        assert_eq!(file.seq, seq);
    }
    assert_eq!(store.stats().aof.rewrites.successes, 3 + 1);
    let store = store.restart(CrashMode::ProcessKilled);
    store.check();
}

#[test]
fn a_rewrite_runs_concurrently_with_writes() {
    let mut store = ArchivedStore::new();
    store.set_many(900, &[1; 200]);
    // Delay every operation, so that operations overlap. Creating the files is slow under any schedule.
    let (polls, seed) = (200..=200, 0);
    let plan = Plan::slow(7, 4).always(When::kind(OpKind::Create), Fault::Delay { polls, seed });
    store.set_plan(plan);
    let before = store.stats().aof.rewrites.successes;
    store.archiver().rewrite_aof().unwrap();
    let mut n = 0;
    while store.stats().aof.rewrites.successes == before {
        store.set(n as usize % 3, n % 920, format!("beside {n}").as_bytes());
        n += 1;
    }
    assert!(n > 10, "{n}");
    store.check();
}

#[test]
fn history_is_removed_by_age_and_by_size() {
    let mut options = archive_options(Sync::EverySecond);
    options.archive.retain = Duration::from_secs(100);
    options.archive.retain_bytes = 20 << 10;
    let mut store = ArchivedStore::with_options(options);
    for round in 0..6 {
        for n in 0..40 {
            store.set(0, n, &[round; 100]);
        }
        store.rewrite();
        store.await_sync();
        let bytes = store.stats().aof.history_bytes;
        assert!(bytes > 0 && bytes <= 20 << 10, "{bytes}");
    }
    let assert_all_files_listed = || {
        let objects = store.process.storage.objects().into_iter();
        let files = objects.filter(|(object, _)| matches!(object, Object::Archive(_)));
        assert_eq!(files.count(), store.files().manifest.files().count() + 1);
    };
    assert_all_files_listed();
    store.sleep(Duration::from_secs(102));
    assert_eq!(store.stats().aof.history_bytes, 0);
    assert_all_files_listed();
    store.check();
}

#[test]
fn the_aof_is_rewritten_when_it_has_grown() {
    let mut options = archive_options(Sync::EverySecond);
    options.archive.rewrite_least_bytes = 20 << 10;
    let mut store = ArchivedStore::with_options(options);
    let mut rewrites = Vec::new();
    for n in 0..400 {
        store.set(0, n % 20, &[n as u8; 400]);
        store.sleep(Duration::from_millis(50));
        rewrites.push(store.stats().aof.rewrites.successes);
    }
    assert!(rewrites.last().unwrap() > &3, "{:?}", store.stats());
    store.check();
}

#[test]
fn a_snapshot_is_a_point_in_time_view() {
    let mut store = ArchivedStore::new();
    for n in 0..50 {
        store.set(n as usize % 3, n, &[n as u8; 5000]);
    }
    let model = store.model.clone();
    assert_eq!(store.stats().rdb.changes, 50);
    store.set_plan(Plan::slow(3, 4));
    let archiver = store.archiver();
    assert_eq!(archiver.save_in_background(false), Ok(JobStart::Now));
    assert_eq!(archiver.save_in_background(true), Err(JobConflict::Saving));
    assert_eq!(store.save().unwrap_err(), JobConflict::Saving);
    assert_eq!(archiver.rewrite_aof(), Ok(JobStart::Later));
    // The snapshot captures the state at the time it acquires the apply lock.
    store.sleep(Duration::from_millis(1));
    store.set(0, 3, b"later");
    store.wait_until(|stats| stats.rdb.saves.successes == 1);
    let saved = files::read_dump_rdb(&store.process.storage);
    assert!(saved == model || saved == store.model);
    store.wait_until(|stats| stats.aof.rewrites.successes == 2);
    store.save().unwrap().unwrap();
    assert_eq!(files::read_dump_rdb(&store.process.storage), store.model);
    assert_eq!(store.stats().rdb.changes, 0);
}

#[test]
fn a_requested_snapshot_waits_for_a_running_rewrite() {
    let mut store = ArchivedStore::new();
    for n in 0..50 {
        store.set(n as usize % 3, n, &[n as u8; 5000]);
    }
    store.wait_until(|stats| stats.aof.rewrites.successes == 1);
    store.set_plan(Plan::slow(3, 4));
    assert_eq!(store.archiver().rewrite_aof(), Ok(JobStart::Now));
    store.save().unwrap().unwrap();
    assert_eq!(store.stats().aof.rewrites.successes, 2);
    assert_eq!(files::read_dump_rdb(&store.process.storage), store.model);
}

#[test]
fn unsaved_changes_are_detected_after_a_restart() {
    let mut store = ArchivedStore::new();
    store.set(0, 1, b"v");
    store.await_sync();
    store.save().unwrap().unwrap();
    let mut store = store.restart(CrashMode::ProcessKilled);
    assert_eq!(store.stats().rdb.changes, 0);
    store.set(0, 2, b"v");
    let store = store.restart(CrashMode::ProcessKilled);
    assert!(store.stats().rdb.changes > 0);
}

#[test]
fn an_aof_enabled_later_starts_with_the_existing_data() {
    let mut aof_disabled = archive_options(Sync::EverySecond);
    aof_disabled.archive.aof = false;
    let process = Process::bootstrap_with(&RANGES, &single_voter(), aof_disabled.clone());
    let mut store = ArchivedStore::from_empty(process);
    store.set_many(20, b"v");
    store.process.flush();
    store.set(0, 100, b"in the log");
    assert!(store.files().is_missing);
    let mut store = store.restart(CrashMode::ProcessKilled);
    store.wait_until(|stats| stats.aof.base_bytes > 0);
    store.check();
    // Disable and enable the AOF again. A new base covers the writes in between.
    store.set(1, 50, b"v");
    store.await_sync();
    let process = (store.process).restart_with(CrashMode::ProcessKilled, aof_disabled);
    let mut store = ArchivedStore::replayed(process, store.model);
    store.set(1, 51, b"without the AOF");
    store.process.flush();
    let store = store.restart(CrashMode::ProcessKilled);
    store.wait_until(|stats| stats.aof.rewrites.successes > 0);
    store.check();
    assert!(!store.files().has_gap);
}

#[test]
fn fsync_always_syncs_the_aof_immediately() {
    let mut options = archive_options(Sync::Always);
    options.archive.fsync = Fsync::Always;
    let mut store = ArchivedStore::with_options(options);
    store.sleep(Duration::from_millis(100));
    for n in 0..5 {
        store.set(0, n, b"v");
        store.sleep(Duration::from_millis(1));
        let durable = store.process.storage.after_crash(CrashMode::PowerLoss);
        assert_eq!(files::read(&durable).model, store.model);
    }
}

#[test]
fn a_rewrite_waits_for_wal_replay() {
    let mut store = ArchivedStore::new();
    store.set_many(20, b"in the files, and in the log");
    store.await_sync();
    let (mode, options) = (CrashMode::ProcessKilled, archive_options(Sync::EverySecond));
    let process = store.process.restart_with(mode, options);
    process.store.archiver().rewrite_aof().unwrap();
    process.sleep_ms(500);
    let store = ArchivedStore::replayed(process, store.model);
    store.wait_until(|stats| stats.aof.rewrites.successes > 0);
    store.check();
}
