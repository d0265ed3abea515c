//! Tests of when hot keys are saved, and which keys.

use super::*;
use crate::storage::faulty::{OpKind, Plan};

#[test]
fn periodic_saves_let_a_killed_process_restart_warm() {
    let process = Process::with_hot_keys(0..100);
    process.wait(SAVE_INTERVAL + Duration::from_secs(1));
    assert_eq!(process.db.stats().warm.keys_noted, 100);
    process.read(100..200);
    process.wait(SAVE_INTERVAL + Duration::from_secs(1));
    // These are read after the last save.
    process.read(200..300);
    let process = Process::start(&process.kill()).await_preload();
    assert_eq!(process.count_in_memory(0..200), 200);
    assert_eq!(process.count_in_memory(200..300), 0);
}

#[test]
fn a_dropped_store_is_released_without_saving() {
    let process = Process::with_hot_keys(0..100);
    let runtime = process.runtime.clone();
    let storage = process.storage.clone();
    drop(process);
    runtime.advance(Duration::from_secs(2));
    assert_eq!(runtime.task_count(), 0);
    assert!(saved_keys(&storage).is_none());
}

#[test]
fn an_unchanged_list_is_not_rewritten() {
    let process = Process::start_filled(options());
    process.wait(2 * SAVE_INTERVAL + SAVE_INTERVAL / 2);
    assert!(saved_keys(&process.storage).is_none(), "no key is hot yet");
    process.read(0..100);
    process.wait(SAVE_INTERVAL);
    let creates = process.storage.count(OpKind::Create);
    process.read(0..100);
    process.wait(5 * SAVE_INTERVAL);
    assert_eq!(process.storage.count(OpKind::Create), creates);
    process.read(100..101);
    process.wait(SAVE_INTERVAL);
    assert_eq!(process.storage.count(OpKind::Create), creates + 1);
}

#[test]
fn the_list_is_not_synced() {
    let process = Process::start_filled(options());
    process.wait(Duration::from_secs(10));
    process.read(0..100);
    let before = process.storage.syncs();
    process.wait(SAVE_INTERVAL);
    assert!(saved_keys(&process.storage).is_some());
    assert_eq!(process.storage.syncs(), before);
}

#[test]
fn tombstones_large_values_and_expired_keys_are_not_saved() {
    let process = Process::start_filled(options());
    process.block_on(async {
        let db = &process.db;
        db.delete(&key(0)).await.unwrap();
        db.put(&key(1), &vec![1; 20_000]).await.unwrap();
        let (short, long) = (Duration::from_millis(5), Duration::from_secs(3600));
        db.put_for(&key(2), b"short", short).await.unwrap();
        db.put_for(&key(3), b"long", long).await.unwrap();
        for n in 0..4 {
            db.get(&key(n)).await.unwrap();
        }
    });
    process.wait(Duration::from_millis(10));
    assert_saved(&process.close(), 3..4);
}

#[test]
fn only_about_as_many_keys_are_saved_as_can_be_loaded() {
    let small = with_memory(1 << 20);
    let process = Process::start_filled(small.clone());
    process.read(0..KEYS);
    process.read(0..KEYS);
    let storage = process.close();
    let saved = saved_keys(&storage).unwrap().unwrap().len();
    let process = Process::start_with(&storage, small).await_preload();
    let loaded = process.db.stats().warm.keys_loaded as usize;
    assert!(saved > 1000, "{saved}");
    assert!(loaded * 10 >= saved * 9, "{loaded} of {saved}");
    assert_eq!(process.db.stats().memory.evicted, 0);
}

#[test]
fn the_previous_list_is_kept_when_space_is_low() {
    let process = Process::with_hot_keys(0..100);
    process.wait(SAVE_INTERVAL + SAVE_INTERVAL / 2);
    process.read(100..200);
    let objects = process.storage.objects().into_iter();
    let used_bytes: u64 = objects.map(|(_, bytes)| bytes).sum();
    process.storage.set_capacity(Some(used_bytes + (100 << 10)));
    process.wait(2 * SAVE_INTERVAL);
    assert_saved(&process.storage, 0..100);
    process.storage.set_capacity(None);
    process.wait(SAVE_INTERVAL);
    assert_saved(&process.storage, 0..200);
}

#[test]
fn closing_waits_only_briefly_for_a_slow_save() {
    let process = Process::with_hot_keys(0..100);
    process.wait(SAVE_INTERVAL);
    process.read(100..KEYS);
    // Simulate a slow disk: each operation stays pending for many polls.
    process.storage.set_plan(Plan::slow(1, 5));
    let before = process.runtime.monotonic();
    process.block_on(process.db.close()).unwrap();
    assert!(process.runtime.monotonic() - before < Duration::from_secs(2));
    let storage = process.exit();
    let found = saved_keys(&storage).unwrap().unwrap();
    assert!(found == key_set(0..100) || found == key_set(0..KEYS));
}
