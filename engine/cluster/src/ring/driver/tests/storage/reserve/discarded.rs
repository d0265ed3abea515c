//! Writes that are discarded from the WAL, because the storage turns out to be full after they were appended.

use super::*;

/// Runs a pipeline for which the WAL has no space. Returns its replies and the replies to `reads`, which must be the same
/// after a crash.
fn run_with_full_wal(pipeline: &[&str], reads: &[&str]) -> (Vec<Reply>, Vec<Reply>) {
    let mut fixture = Fixture::new(0);
    fixture.run_ok("MSET n 0 m 0");
    fixture.run_ok("RPUSH l a b c d");
    fixture.sleep_ms(100);
    assert_eq!(fixture.access(), Access::ReadWrite);
    // Limit the capacity instead of injecting a fault. A fault could hit an earlier sync that writes nothing, and the
    // pipeline would then never be logged.
    fixture.leave_free(0);
    let start = fixture.runtime.monotonic();
    let replies = fixture.run(pipeline);
    // Only a write that was logged waits for the WAL repair, so any elapsed time proves that the pipeline was logged.
    let has_waited = fixture.runtime.monotonic() > start;
    assert!(has_waited, "{pipeline:?}: {replies:?}");
    let state = fixture.run(reads);

    fixture.storage.set_capacity(Some(CAPACITY_BYTES));
    fixture.await_writable();
    fixture.run_ok("SET later 1");
    fixture.kill(CrashMode::PowerLoss);
    fixture.open().unwrap();
    assert_eq!(fixture.run(reads), state, "{pipeline:?}");
    assert_eq!(fixture.query("GET later"), bulk("1"));
    (replies, state)
}

#[test]
fn a_discarded_write_that_adds_data_is_rejected_and_has_no_effect() {
    for text in [
        "INCR n",
        "MSET n 1 m 1",
        "INCR n; INCR m",
        "INCR n; KEYS x*; INCR m",
        "EVAL INCR n; INCR m",
        "EVAL INCR n; SLOW; INCR m",
    ] {
        let (replies, state) = run_with_full_wal(&[text], &["GET n", "GET m"]);
        assert_eq!(replies, [STORAGE_FULL], "{text}");
        assert_eq!(state, [bulk("0"), bulk("0")], "{text}");
    }
}

#[test]
fn a_discarded_removal_is_retried_and_takes_effect_once() {
    for text in [
        "LPOP l",
        "LPOP l; DEL n",
        "LPOP l; KEYS x*",
        "EVAL LPOP l",
        "EVAL LPOP l; SLOW",
    ] {
        let (replies, state) = run_with_full_wal(&[text], &["LINDEX l 0"]);
        assert!(!replies[0].is_error(), "{text}: {replies:?}");
        assert_eq!(state, [bulk("b")], "{text}");
    }
}

#[test]
fn the_reads_of_a_discarded_pipeline_see_only_the_writes_that_took_effect() {
    let pipeline = ["LPOP l", "INCR n", "GET n", "LLEN l", "LPOP l", "LLEN l"];
    let (replies, state) = run_with_full_wal(&pipeline, &["GET n", "LLEN l"]);
    let (three, two) = (Reply::Int(3), Reply::Int(2));
    assert_eq!(state, [bulk("0"), two.clone()]);
    let expected = [bulk("a"), STORAGE_FULL, bulk("0"), three, bulk("b"), two];
    assert_eq!(replies, expected);
}
