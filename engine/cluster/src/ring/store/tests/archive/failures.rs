//! Archive files that cannot be written or read. The store continues, reports the error, and later rewrites the files.

use super::*;
use trilith_redis::archive::aof::{AnnotationKind, File, Item, Kind, Manifest, Reader, names};
use trilith_store::storage::Reader as _;
use trilith_store::storage::faulty::Op;
use trilith_store::{Storage, Work};

pub(super) fn is_archive_op(op: &Op) -> bool {
    (op.objects.iter()).any(|object| matches!(object, Object::Archive(_)))
}

pub(super) fn is_incr_file_op(op: &Op) -> bool {
    (op.objects.iter()).any(|object| object.to_string().ends_with(".incr.aof"))
}

pub(super) fn is_op_on_file(name: &'static str) -> impl Fn(&Op) -> bool {
    move |op| (op.objects.iter()).any(|object| object.to_string().contains(name))
}

/// Waits until the archive has recovered, and asserts that it is complete.
#[track_caller]
pub(super) fn check_recovered(store: &ArchivedStore) {
    store.wait_until(|stats| stats.aof.write_error.is_none() && stats.aof.gap_s.is_none());
    store.check();
    assert!(!store.files().has_gap);
}

#[test]
fn the_store_continues_while_the_archive_is_full_and_the_archive_recovers() {
    let mut store = ArchivedStore::new();
    store.set(0, 1, b"before");
    store.await_sync();
    let last = store.files().manifest.incrementals.pop().unwrap().name;
    let full = Plan::new().always(When::any().matching(is_archive_op), Fault::Full);
    store.set_plan(full);
    store.set(0, 2, b"without room");
    store.wait_until(|stats| stats.aof.write_error.is_some());
    store.set_many(50, &[7; 900]);
    // Flushes are not blocked either.
    store.process.flush();
    assert_eq!(store.stats().aof.waiting_bytes, 0);
    assert!(store.stats().aof.rewrites.failures > 0);
    store.set_plan(Plan::new());
    check_recovered(&store);
    let last_file = Object::Archive(format!("{}/{last}", names::DIRECTORY).into());
    assert!(
        ends_with_gap(&store.process.storage, &last_file),
        "the old chain must end with a gap annotation"
    );
    let history = store.files().manifest.history;
    let is_last = |file: &File| file.name == last && file.kind == Kind::History;
    assert!(history.iter().any(is_last));
    let store = store.restart(CrashMode::PowerLoss);
    store.await_sync();
    assert_eq!(store.files().model, contents(&store.process));
}

pub(super) fn ends_with_gap(storage: &FaultyStorage, object: &Object) -> bool {
    futures_lite::future::block_on(async {
        let storage = storage.after_crash(CrashMode::ProcessKilled);
        let reader = storage.open(object.clone()).await.unwrap();
        assert!(!reader.is_empty());
        let mut reader = Reader::new(reader, object.clone());
        let mut has_gap = false;
        while let Some(item) = reader.next().await.unwrap() {
            match item {
                Item::Annotation {
                    kind: AnnotationKind::Gap(_),
                    ..
                } => has_gap = true,
                Item::Command(_) => has_gap = false,
                Item::Annotation { .. } => {}
            }
        }
        has_gap
    })
}

#[test]
fn a_failed_sync_abandons_the_file_and_starts_a_new_chain() {
    let mut store = ArchivedStore::new();
    store.set(0, 1, b"before");
    store.await_sync();
    let base = store.files().manifest.base.unwrap();
    let failing = When::kind(OpKind::SettleSynced).matching(is_incr_file_op);
    store.set_plan(Plan::new().once(failing, Fault::Fail));
    store.set(0, 2, b"not synced");
    store.wait_until(|stats| stats.aof.rewrites.successes == 2);
    store.set(1, 3, b"meanwhile");
    check_recovered(&store);
    let chains = store.files().manifest.chains().unwrap();
    // No restorable sequence of files starts from the old base file.
    for chain in &chains {
        assert_ne!(chain.base.as_ref().unwrap().name, base.name);
    }
}

#[test]
fn no_failed_archive_operation_affects_the_store() {
    for fault in [Fault::Fail, Fault::Full] {
        let mut nth = 0;
        loop {
            let mut store = ArchivedStore::new();
            let failing = When::any().matching(is_archive_op).after(nth);
            store.set_plan(Plan::new().once(failing, fault.clone()));
            for n in 0..12 {
                store.set(n as usize % 3, n, &[n as u8; 1200]);
            }
            store.sleep(Duration::from_millis(1_200));
            let _busy = store.archiver().rewrite_aof();
            store.set(1, 2, b"beside");
            store.process.flush();
            store.clear(2);
            store.wait_until(|stats| stats.aof.rewrites.running_ms.is_none());
            let _failed = store.save();
            let log = store.process.storage.log();
            let has_failed = log.iter().any(|op| op.failed.is_some());
            eprintln!("{fault:?}, {nth}: {:?}", store.stats().aof.write_error);
            check_recovered(&store);
            let store = store.restart(CrashMode::PowerLoss);
            store.wait_until(|stats| stats.aof.gap_s.is_none() && stats.aof.write_error.is_none());
            store.await_sync();
            assert_eq!(store.files().model, contents(&store.process));
            if !has_failed {
                break;
            }
            nth += 1;
        }
        assert!(nth > 20, "{nth} operations");
    }
}

#[test]
fn the_archive_recovers_after_the_whole_disk_was_full() {
    let mut store = ArchivedStore::new();
    for n in 0..10 {
        store.set(0, n, &[1; 500]);
    }
    store.process.storage.set_full(true);
    store.sleep(Duration::from_secs(5));
    let replies = Submission::default();
    let entry = store.next_entry(0, &set(RANGES[0], 50, b"waits"));
    let ranges = store.process.store.ranges();
    let _append_end = ranges.append_local([entry].into_iter(), &replies).unwrap();
    store.sleep(Duration::from_secs(5));
    store.process.storage.set_full(false);
    store.sleep(Duration::from_secs(5));
    let key = key(RANGES[0], 50).to_vec();
    store.model.insert(key, (b"waits".to_vec(), 0));
    store.set(1, 1, b"after");
    check_recovered(&store);
}

#[test]
fn an_unreadable_aof_is_set_aside_and_rewritten() {
    type Corruption = fn(&FaultyStorage, &Manifest);
    let corruptions: [Corruption; 4] = [
        |storage, _| {
            storage.tamper(&names::manifest(), |bytes| bytes.truncate(7));
        },
        |storage, manifest| {
            let object = names::in_directory(&manifest.incrementals[0].name);
            storage.tamper(&object, |bytes| bytes[3] = b'!');
        },
        |storage, manifest| {
            let object = names::in_directory(&manifest.base.as_ref().unwrap().name);
            futures_lite::future::block_on(storage.remove(vec![object])).unwrap();
            futures_lite::future::block_on(storage.commit(storage.meta().unwrap())).unwrap();
        },
        |storage, manifest| {
            let object = names::in_directory(&manifest.incrementals[0].name);
            storage.tamper(&object, Vec::clear);
        },
    ];
    for (number, corrupt) in corruptions.into_iter().enumerate() {
        let mut store = ArchivedStore::new();
        store.set_many(9, b"v");
        store.process.flush();
        store.process.block_on(store.process.store.close()).unwrap();
        let manifest = store.files().manifest;
        let before = store.process.storage.objects().len();
        corrupt(&store.process.storage, &manifest);
        let mut store = store.restart(CrashMode::ProcessKilled);
        store.set(0, 70, b"goes on");
        eprintln!("{number}");
        check_recovered(&store);
        assert!(store.process.storage.objects().len() > before - 2);
        // A second restart needs no rewrite.
        let store = store.restart(CrashMode::ProcessKilled);
        store.check();
        assert_eq!(store.stats().aof.rewrites.successes, 0);
    }
}

#[test]
fn the_aof_is_truncated_at_corruption_in_mid_file() {
    let mut store = ArchivedStore::new();
    for n in 0..4 {
        store.set(0, n, b"some value");
        store.sleep(Duration::from_millis(1_100));
    }
    let object = names::in_directory(&store.files().manifest.incrementals[0].name);
    // Flip a bit in a value, which only a checksum can detect.
    let text = store.process.storage.bytes_of(&object).unwrap();
    let at = text.windows(10).position(|window| window == b"some value");
    store.process.storage.flip(&object, at.unwrap() as u64, 1);
    let store = store.restart(CrashMode::ProcessKilled);
    store.check();
    assert!(!store.files().has_gap);
}

#[test]
fn a_failed_snapshot_keeps_the_previous_one() {
    let mut store = ArchivedStore::new();
    store.set(0, 1, b"v");
    store.save().unwrap().unwrap();
    let before = store.model.clone();
    store.set(0, 2, b"v");
    store
        .set_plan(Plan::new().always(When::any().matching(is_op_on_file("dump.rdb")), Fault::Full));
    assert_eq!(store.save().unwrap().unwrap_err().kind(), ErrorKind::Full);
    assert!(store.stats().rdb.saves.error.is_some());
    assert_eq!(store.stats().rdb.changes, 1);
    let saved =
        || files::read_dump_rdb(&store.process.storage.after_crash(CrashMode::ProcessKilled));
    assert_eq!(saved(), before);
    store.set_plan(Plan::new());
    // The snapshot is retried automatically.
    store.wait_until(|stats| stats.rdb.saves.error.is_none());
    assert_eq!(saved(), store.model);
}

#[test]
fn a_snapshot_does_not_start_if_it_would_leave_no_space_for_writes() {
    let mut store = ArchivedStore::new();
    let mut rng = Random::new(1);
    for n in 0..40 {
        let value: Vec<u8> = (0..4000).map(|_| rng.next() as u8).collect();
        store.set(0, n, &value);
    }
    store.process.flush();
    let objects = store.process.storage.objects();
    let used: u64 = objects.iter().map(|(_, bytes)| bytes).sum();
    store.process.storage.set_capacity(Some(used + (300 << 10)));
    assert_eq!(store.save().unwrap().unwrap_err().kind(), ErrorKind::Full);
    store.set(0, 50, b"there is room for this");
    store.process.storage.set_capacity(None);
    store.save().unwrap().unwrap();
    store.check();
}

#[test]
fn a_shutdown_while_the_aof_is_created_keeps_its_writes() {
    for seed in 0..8 {
        let (storage, runtime) = (FaultyStorage::new(), TestRuntime::new(seed));
        runtime.starve(Work::Ring);
        let opening = RangeStore::open(storage.clone(), runtime.clone(), archive_options(Sync::No));
        let (store, recovered) = runtime.block_on(opening).unwrap();
        // Commands start to be buffered for the AOF, but the task that would create its file does not run.
        runtime.block_on(runtime.sleep(Duration::from_millis(10)));
        runtime.starve(Work::Archive);
        runtime.unstarve(Work::Ring);
        runtime.block_on(runtime.sleep(Duration::from_millis(10)));
        let process = Process {
            storage,
            runtime: runtime.clone(),
            store,
            recovered,
        };
        process.create_replicas(&RANGES, &single_voter()).unwrap();
        let mut store = ArchivedStore::from_empty(process);
        store.set(0, 1, b"v");
        runtime.clone().spawn(Work::Ring, async move {
            runtime.sleep(Duration::from_secs(1)).await;
            runtime.unstarve(Work::Archive);
        });
        store.process.block_on(store.process.store.close()).unwrap();
        assert_eq!(store.files().model, store.model);
    }
}
