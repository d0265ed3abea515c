//! Tests of loading hot keys after a restart.

use super::*;
use crate::storage::faulty::{Fault, Op, OpKind, Plan, When};

fn disabled_options() -> Options {
    Options {
        warm_restart_every: None,
        ..options()
    }
}

#[test]
fn only_hot_keys_are_in_memory_after_a_restart() {
    let process = Process::with_hot_keys(500..700);
    let process = Process::start(&process.close()).await_preload();
    let stats = process.db.stats();
    assert_eq!((stats.warm.keys_noted, stats.warm.keys_loaded), (200, 200));
    // No client has read anything yet.
    assert_eq!(stats.cold_reads, 0);
    assert_eq!(process.count_in_memory(500..700), 200);
    assert_eq!(process.count_in_memory(0..200), 0);
}

#[test]
fn a_store_restarts_cold_without_a_hot_key_list() {
    let process = Process::start_filled(disabled_options());
    process.read(500..700);
    let storage = process.close();
    assert!(saved_keys(&storage).is_none());
    let process = Process::start(&storage).await_preload();
    assert_eq!(process.count_in_memory(500..700), 0);
    // A key that was read only once from an SSTable is not hot yet.
    process.read(500..700);
    let storage = process.close();
    assert_saved(&storage, 500..700);
    // A store without the option ignores the file.
    let process = Process::start_with(&storage, disabled_options());
    process.wait(SAVE_INTERVAL);
    assert_eq!(process.count_in_memory(500..700), 0);
}

#[test]
fn loaded_keys_stay_hot_for_the_next_restart() {
    let process = Process::with_hot_keys(0..100);
    let process = Process::start(&process.close()).await_preload();
    let process = Process::start(&process.close()).await_preload();
    assert_eq!(process.count_in_memory(0..100), 100);
}

#[test]
fn keys_changed_after_the_save_return_their_current_values() {
    let process = Process::with_hot_keys(0..500);
    let process = Process::start(&process.close()).await_preload();
    process.block_on(async {
        let db = &process.db;
        db.delete(&key(1)).await.unwrap();
        db.delete_range(&key(100), Some(&key(200))).await.unwrap();
        db.put(&key(2), b"new").await.unwrap();
        let (short, long) = (Duration::from_millis(5), Duration::from_secs(3600));
        db.put_for(&key(3), b"short", short).await.unwrap();
        db.put_for(&key(4), b"long", long).await.unwrap();
        db.flush().await.unwrap();
    });
    let storage = process.kill();
    assert_saved(&storage, 0..500);

    let process = Process::try_start(&storage, options(), 10_000).unwrap();
    let process = process.await_preload();
    let get = |n| process.get(n);
    assert_eq!((get(1), get(150), get(3)), (None, None, None));
    assert_eq!(get(2).as_deref(), Some(&b"new"[..]));
    assert_eq!(get(4).as_deref(), Some(&b"long"[..]));
    process.read(5..100);
    process.read(200..KEYS);
    // Keys 0, 2, 4 to 99 and 200 to 499. Keys in SSTables above a range delete may be left for their first read.
    let loaded = process.db.stats().warm.keys_loaded;
    assert_eq!(loaded, 398);
}

#[test]
fn loading_does_not_overwrite_concurrent_writes() {
    let process = Process::start(&Process::with_hot_keys(0..KEYS).close());
    let mut n = 0;
    while process.db.stats().warm.is_loading {
        process.wait(Duration::from_micros(300));
        process
            .block_on(process.db.put(&key(KEYS - 1 - n), b"written meanwhile"))
            .unwrap();
        n += 1;
    }
    assert!(n > 10, "{n} writes during loading");
    for n in KEYS - n..KEYS {
        assert_eq!(process.get(n).as_deref(), Some(&b"written meanwhile"[..]));
    }
    process.read(0..KEYS - n);
}

#[test]
fn closing_during_loading_keeps_the_saved_list() {
    let storage = Process::with_hot_keys(0..KEYS).close();
    let process = Process::start(&storage);
    let before = process.runtime.monotonic();
    assert!(process.db.stats().warm.is_loading);
    let runtime = process.runtime.clone();
    let storage = process.close();
    assert!(runtime.monotonic() - before < Duration::from_secs(1));
    assert_saved(&storage, 0..KEYS);
    let process = Process::start(&storage).await_preload();
    assert_eq!(process.count_in_memory(0..KEYS), KEYS);
}

#[test]
fn a_smaller_budget_loads_a_subset_without_eviction() {
    let process = Process::start_filled(with_memory(32 << 20));
    process.fill(KEYS..20_000);
    process.read(0..20_000);
    let process = Process::start_with(&process.close(), with_memory(1 << 20)).await_preload();
    let stats = process.db.stats();
    assert!((500..10_000).contains(&stats.warm.keys_loaded), "{stats:?}");
    assert_eq!(stats.memory.evicted, 0);
    assert!(stats.memory.free_chunks >= stats.memory.chunks / 4);
    assert_eq!(process.count_in_memory(0..500), 500);
    process.read(0..20_000);
}

#[test]
fn corruption_anywhere_in_the_list_is_tolerated() {
    let storage = Process::with_hot_keys(0..300).close();
    let bytes = storage.bytes_of(&format::object()).unwrap();
    for offset in (0..bytes.len()).step_by(31).chain([0, 8, 12, 16, 17]) {
        let process = Process::start(&storage.restart(CrashMode::ProcessKilled));
        let storage = process.close();
        assert!(storage.flip(&format::object(), offset as u64, 3));
        let process = Process::start(&storage).await_preload();
        let loaded = process.db.stats().warm.keys_loaded;
        // All keys are in one section.
        let is_in_end_section = offset > bytes.len() - 20;
        assert!(loaded == 0 || is_in_end_section, "{offset}: {loaded}");
        process.read(0..KEYS);
        process.read(0..KEYS);
        // The next saved list is valid again.
        assert_saved(&process.close(), 0..KEYS);
    }
}

#[test]
fn an_empty_truncated_or_newer_list_is_ignored() {
    let storage = Process::with_hot_keys(0..300).close();
    let changes: [fn(&mut Vec<u8>); 4] = [
        |bytes| bytes.clear(),
        |bytes| bytes.truncate(bytes.len() / 2),
        |bytes| bytes[8] = 9,
        |bytes| bytes.fill(0),
    ];
    for change in changes {
        let storage = storage.restart(CrashMode::ProcessKilled);
        assert!(storage.tamper(&format::object(), change));
        let process = Process::start(&storage).await_preload();
        assert_eq!(process.db.stats().warm.keys_loaded, 0);
        assert_eq!(process.count_in_memory(0..300), 0);
        assert!(process.db.stats().background_errors.is_empty());
    }
}

#[test]
fn an_sstable_read_error_during_loading_is_tolerated() {
    let storage = Process::with_hot_keys(0..300).close();
    storage.set_cold_reads(true);
    let is_table_op = |op: &Op| matches!(op.objects[..], [Object::Table(_)]);
    // Count the reads of the SSTable's footer, index and filter when it is opened.
    let reads_on_open = {
        let storage = storage.after_crash(CrashMode::ProcessKilled);
        drop(Process::start_with(&storage, disabled_options()));
        let is_table_read = |op: &&Op| op.kind == OpKind::Read && is_table_op(op);
        storage.log().iter().filter(is_table_read).count()
    };
    let when = When::kind(OpKind::Read)
        .matching(is_table_op)
        .after(reads_on_open as u64);
    storage.set_plan(Plan::new().once(when, Fault::Fail));
    let process = Process::start(&storage).await_preload();
    assert_eq!(process.db.stats().warm.keys_loaded, 0);
    process.read(0..300);
}
