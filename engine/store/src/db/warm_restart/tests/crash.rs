//! Crashes at every storage operation while one hot-key file replaces another.

use super::*;
use crate::storage::faulty::Plan;

/// Saves a list of 100 hot keys, then replaces it with one of 200.
fn workload(storage: &FaultyStorage) -> Result<()> {
    let process = Process::try_start(storage, options(), 0)?;
    let get = |keys: Range<usize>| async {
        for n in keys {
            process.db.get(&key(n)).await?;
        }
        Ok(())
    };
    process.block_on(async {
        for n in 0..300 {
            process.db.put(&key(n), &value(n)).await?;
        }
        process.db.flush().await?;
        get(0..100).await?;
        process.runtime.sleep(SAVE_INTERVAL * 3 / 2).await;
        get(100..200).await?;
        process.db.close().await
    })?;
    process.exit();
    Ok(())
}

fn check(survivor: &FaultyStorage, mode: CrashMode) {
    match saved_keys(survivor) {
        None => {}
        Some(Ok(keys)) => assert!(
            keys == key_set(0..100) || keys == key_set(0..200),
            "{} keys",
            keys.len()
        ),
        // The file is never synced, so a power loss may corrupt it.
        Some(Err(error)) => assert!(mode.loses_power(), "{error}"),
    }
    let process = Process::start(survivor).await_preload();
    let verified = process.block_on(process.db.verify()).unwrap();
    assert!(verified.is_sound(), "{:?}", verified.problems);
    // The keys that survived must form a prefix.
    let surviving = (0..300).take_while(|&n| process.get(n).is_some()).count();
    process.read(0..surviving);
    for n in surviving..300 {
        assert_eq!(process.get(n), None);
    }
    // The next save replaces whatever the crash left.
    let storage = process.close();
    assert_eq!(
        saved_keys(&storage).map(|keys| keys.unwrap()),
        (surviving > 0).then(|| key_set(0..surviving))
    );
    let objects = storage.objects();
    let is_draft = |(object, _): &(Object, u64)| *object == format::temp_object();
    assert!(!objects.iter().any(is_draft));
}

#[test]
fn any_crash_leaves_the_store_intact_with_the_old_the_new_or_no_list() {
    let baseline = FaultyStorage::new();
    workload(&baseline).unwrap();
    let is_hot_key_file = |object: &Object| matches!(object, Object::Archive(_));
    let touches_hot_key_file = |index: u64| {
        let op = &baseline.log()[index as usize];
        op.objects.iter().any(is_hot_key_file)
    };
    let mut crashes = 0;
    for point in Plan::every_crash(baseline.operations()) {
        // `engine/tests/store/crash.rs` covers crashes at other operations.
        if !touches_hot_key_file(point.index) {
            continue;
        }
        let storage = FaultyStorage::with_plan(point.plan());
        let _result = workload(&storage);
        assert!(storage.is_crashed(), "{point:?}");
        crashes += 1;
        for mode in CrashMode::all(0..4) {
            check(&storage.restart(mode), mode);
        }
    }
    assert!(crashes >= 2 * 3 * 4, "{crashes}");
}
