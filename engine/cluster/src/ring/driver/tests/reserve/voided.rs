//! Writes that are voided, because the storage turns out to be full after they were logged.

use super::*;

/// Runs a pipeline for which the log has no space. Returns its replies, and then those of `reads`, which must be the
/// same after a crash.
fn run_voided(pipeline: &[&str], reads: &[&str]) -> (Vec<Reply>, Vec<Reply>) {
    let mut site = Site::new(0);
    site.accept("MSET n 0 m 0");
    site.accept("RPUSH l a b c d");
    site.pass(100);
    assert_eq!(site.access(), Access::ReadWrite);
    // An injected fault could hit an earlier sync that writes nothing, and the pipeline would never be logged.
    site.storage.set_capacity(Some(site.used_bytes()));
    let began = site.runtime.monotonic();
    let replies = site.run(pipeline);
    // Only a write that was logged waits for the log's repair.
    assert!(
        site.runtime.monotonic() > began,
        "{pipeline:?}: {replies:?}"
    );
    let state = site.run(reads);

    site.storage.set_capacity(Some(CAPACITY));
    site.await_writable();
    site.accept("SET later 1");
    site.kill(CrashMode::PowerLoss);
    site.open().unwrap();
    assert_eq!(site.run(reads), state, "{pipeline:?}");
    assert_eq!(site.ask("GET later"), bulk("1"));
    (replies, state)
}

#[test]
fn a_voided_write_that_adds_data_is_rejected_and_has_no_effect() {
    for text in [
        "INCR n",
        "MSET n 1 m 1",
        "INCR n; INCR m",
        "INCR n; KEYS x*; INCR m",
        "EVAL INCR n; INCR m",
        "EVAL INCR n; SLOW; INCR m",
    ] {
        let (replies, state) = run_voided(&[text], &["GET n", "GET m"]);
        assert_eq!(replies, [STORAGE_FULL], "{text}");
        assert_eq!(state, [bulk("0"), bulk("0")], "{text}");
    }
}

#[test]
fn a_voided_removal_is_retried_and_takes_effect_once() {
    for text in [
        "LPOP l",
        "LPOP l; DEL n",
        "LPOP l; KEYS x*",
        "EVAL LPOP l",
        "EVAL LPOP l; SLOW",
    ] {
        let (replies, state) = run_voided(&[text], &["LINDEX l 0"]);
        assert!(!replies[0].is_error(), "{text}: {replies:?}");
        assert_eq!(state, [bulk("b")], "{text}");
    }
}

#[test]
fn the_reads_of_a_voided_pipeline_see_only_the_writes_that_took_effect() {
    let pipeline = ["LPOP l", "INCR n", "GET n", "LLEN l", "LPOP l", "LLEN l"];
    let (replies, state) = run_voided(&pipeline, &["GET n", "LLEN l"]);
    let (three, two) = (Reply::Int(3), Reply::Int(2));
    assert_eq!(state, [bulk("0"), two.clone()]);
    assert_eq!(
        replies,
        [bulk("a"), STORAGE_FULL, bulk("0"), three, bulk("b"), two]
    );
}
