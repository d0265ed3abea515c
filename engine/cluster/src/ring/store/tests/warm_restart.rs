//! Tests of warm restarts, in which a reopened range store reloads its hot keys.

use super::*;

const SAVE_INTERVAL: Duration = Duration::from_secs(60);
const RANGES: [RangeId; 3] = [1, 2, 200];
const KEYS: u64 = 300;

fn warm_options() -> Options {
    Options {
        warm_restart_every: Some(SAVE_INTERVAL),
        ..options(Sync::EverySecond)
    }
}

/// Returns a store whose keys have all been flushed to SSTables.
fn flushed_store() -> Process {
    let process = Process::bootstrap_with(&RANGES, &two_voters(), warm_options());
    for range in RANGES {
        let puts: Vec<_> = (1..=KEYS).map(|n| put(range, 1, n, b"value")).collect();
        process.commit(range, &puts);
    }
    process.flush();
    process
}

/// Reads the keys, and returns the number of reads that were served from memory.
fn count_hits(process: &Process, range: RangeId, keys: std::ops::RangeInclusive<u64>) -> u64 {
    let (count, misses_before) = (keys.clone().count() as u64, cold_reads(process));
    for n in keys {
        assert_eq!(process.get(range, n).as_deref(), Some(&b"value"[..]));
    }
    count - (cold_reads(process) - misses_before)
}

fn cold_reads(process: &Process) -> u64 {
    process.store.db().stats().cold_reads
}

fn await_warm(process: &Process) {
    while process.store.db().stats().warm.is_loading {
        process.sleep_ms(1);
    }
}

#[test]
fn hot_keys_of_every_range_are_reloaded_after_a_close_or_a_kill() {
    for is_killed in [true, false] {
        let process = flushed_store();
        for range in RANGES {
            count_hits(&process, range, 1..=100);
        }
        if is_killed {
            process.sleep(SAVE_INTERVAL + SAVE_INTERVAL / 2);
        } else {
            process.block_on(process.store.close()).unwrap();
        }
        let process = process.restart_with(CrashMode::ProcessKilled, warm_options());
        await_warm(&process);
        assert_eq!(process.store.db().stats().warm.keys_loaded, 300);
        for range in RANGES {
            assert_eq!(count_hits(&process, range, 1..=100), 100);
            assert_eq!(count_hits(&process, range, 200..=250), 0);
        }
    }
}

#[test]
fn entries_applied_after_opening_supersede_reloaded_values() {
    let process = flushed_store();
    count_hits(&process, 1, 1..=100);
    let newer = Vec::from_iter((1..=50).map(|n| command(1, KEYS + n, &set(1, n, b"newer"))));
    process.log(1, &as_records(&newer));
    process.block_on(process.store.close()).unwrap();
    let process = process.restart_with(CrashMode::ProcessKilled, warm_options());
    await_warm(&process);
    assert_eq!(process.get(1, 7).as_deref(), Some(&b"value"[..]));
    process.apply(1, &newer);
    assert_eq!(process.get(1, 7).as_deref(), Some(&b"newer"[..]));
    assert_eq!(process.get(1, 70).as_deref(), Some(&b"value"[..]));
}

#[test]
fn keys_of_a_destroyed_replica_are_not_reloaded() {
    let process = flushed_store();
    for range in RANGES {
        count_hits(&process, range, 1..=100);
    }
    process.sleep(SAVE_INTERVAL + SAVE_INTERVAL / 2);
    process.block_on(process.store.destroy(2)).unwrap();
    let process = process.restart_with(CrashMode::ProcessKilled, warm_options());
    await_warm(&process);
    assert_eq!(process.store.db().stats().warm.keys_loaded, 200);
    assert_eq!(process.get(2, 7), None);
}
