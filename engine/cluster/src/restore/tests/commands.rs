//! Tests of replaying the commands in Redis's AOFs.

use crate::restore::testing::{Pairs, expect_error, load_file};
use trilith_redis::archive::aof::encode;
use trilith_store::ErrorKind;

const NOW_MS: u64 = 1_700_000_000_000;
const NEAR_DEADLINE_MS: u64 = NOW_MS + 60_000;
const FAR_DEADLINE_MS: u64 = NOW_MS + 86_400_000;

fn encode_aof(lines: &[String]) -> Vec<u8> {
    let mut out = Vec::new();
    for line in lines {
        let args: Vec<&str> = line.split(' ').collect();
        encode::command(&mut out, &args);
    }
    out
}

/// Loads the commands and returns the resulting keys.
fn replay(lines: &[&str]) -> Pairs {
    load_file(&encode_aof(&expand_times(lines)), false, NOW_MS)
        .unwrap()
        .0
}

/// Replaces `PAST`, `SOON` and `FAR` with timestamps.
fn expand_times(lines: &[&str]) -> Vec<String> {
    let expand = |line: &&str| {
        line.replace("PAST", &(NOW_MS - 5000).to_string())
            .replace("SOON", &NEAR_DEADLINE_MS.to_string())
            .replace("FAR", &FAR_DEADLINE_MS.to_string())
    };
    lines.iter().map(expand).collect()
}

fn pairs(expected: &[(&str, &str, u64)]) -> Pairs {
    let pair =
        |&(key, value, deadline_ms): &(&str, &str, u64)| (key.into(), (value.into(), deadline_ms));
    expected.iter().map(pair).collect()
}

#[test]
fn string_and_key_commands_replay_as_in_redis() {
    let lines = [
        "SELECT 0",
        "MULTI",
        "SET a 1",
        "APPEND a 23",
        "EXEC",
        "INCRBY a 7",
        "MSET b x c y",
        "DEL c",
        "SETRANGE b 3 abc",
        "SET d old KEEPTTL",
        "GETSET d new",
        "RENAME d e",
        "COPY e f",
        "SETNX e other",
        "msetnx g 1 h 2",
        "GETDEL h",
        "SETBIT i 1 1",
        "SET j v NX",
        "SET k v XX",
        "UNLINK nothing",
        "GET a",
    ];
    let expected = [
        ("a", "130", 0),
        ("b", "x\0\0abc", 0),
        ("e", "new", 0),
        ("f", "new", 0),
        ("g", "1", 0),
        ("i", "@", 0),
        ("j", "v", 0),
    ];
    assert_eq!(replay(&lines), pairs(&expected));
}

#[test]
fn deadlines_are_set_kept_moved_and_cleared() {
    for deadline in ["SOON", "FAR"] {
        let ms = if deadline == "SOON" {
            NEAR_DEADLINE_MS
        } else {
            FAR_DEADLINE_MS
        };
        let run = |lines: &[&str]| {
            let lines: Vec<String> = lines
                .iter()
                .map(|line| line.replace('@', deadline))
                .collect();
            replay(&lines.iter().map(String::as_str).collect::<Vec<_>>())
        };
        assert_eq!(run(&["SET k v PXAT @"]), pairs(&[("k", "v", ms)]));
        assert_eq!(run(&["SET k v", "PEXPIREAT k @"]), pairs(&[("k", "v", ms)]));
        assert_eq!(
            run(&["SET k v PXAT @", "APPEND k w"]),
            pairs(&[("k", "vw", ms)])
        );
        assert_eq!(
            run(&["SET k v PXAT @", "SET k w KEEPTTL"]),
            pairs(&[("k", "w", ms)])
        );
        assert_eq!(
            run(&["SET k v PXAT @", "SETRANGE k 0 w"]),
            pairs(&[("k", "w", ms)])
        );
        assert_eq!(
            run(&["SET k v PXAT @", "RENAME k l"]),
            pairs(&[("l", "v", ms)])
        );
        assert_eq!(run(&["SET k v PXAT @", "SET k w"]), pairs(&[("k", "w", 0)]));
        assert_eq!(
            run(&["SET k v PXAT @", "GETSET k w"]),
            pairs(&[("k", "w", 0)])
        );
        assert_eq!(
            run(&["SET k v PXAT @", "MSET k w"]),
            pairs(&[("k", "w", 0)])
        );
        assert_eq!(
            run(&["SET k v PXAT @", "PERSIST k"]),
            pairs(&[("k", "v", 0)])
        );
        assert_eq!(
            run(&["SET k v PXAT @", "DEL k", "APPEND k w"]),
            pairs(&[("k", "w", 0)])
        );
        assert_eq!(
            run(&["SET k v PXAT @", "FLUSHALL", "APPEND k w"]),
            pairs(&[("k", "w", 0)])
        );
        assert_eq!(
            run(&["SET k v", "SET l w PXAT @", "RENAME k l"]),
            pairs(&[("l", "v", 0)])
        );
        assert_eq!(run(&["PEXPIREAT k @"]), pairs(&[]));
        assert_eq!(
            run(&["SET k v PXAT @", "PEXPIREAT k 99 GT"]),
            pairs(&[("k", "v", ms)])
        );
    }
    assert_eq!(
        replay(&["SET k v PXAT FAR", "PEXPIREAT k SOON LT"]),
        pairs(&[("k", "v", NEAR_DEADLINE_MS)])
    );
    assert_eq!(
        replay(&["SET k v PXAT SOON", "PEXPIREAT k FAR"]),
        pairs(&[("k", "v", FAR_DEADLINE_MS)])
    );
    assert_eq!(
        replay(&["SET k v", "SET k w NX PXAT SOON"]),
        pairs(&[("k", "v", 0)])
    );
}

#[test]
fn keys_do_not_expire_during_replay() {
    // Each command was logged before the key expired.
    for (lines, expected) in [
        (
            &["SET k v PXAT PAST", "PERSIST k"][..],
            pairs(&[("k", "v", 0)]),
        ),
        (
            &["SET k v PXAT PAST", "PEXPIREAT k FAR"],
            pairs(&[("k", "v", FAR_DEADLINE_MS)]),
        ),
        (&["SET k v PXAT PAST", "SET k w KEEPTTL"], pairs(&[])),
        (&["SET k 1 PXAT PAST", "INCRBY k 5"], pairs(&[])),
        (
            &["SET k v PXAT PAST", "RENAME k l", "PERSIST l"],
            pairs(&[("l", "v", 0)]),
        ),
        (
            &["SET k v PXAT PAST", "DEL k", "INCRBY k 5"],
            pairs(&[("k", "5", 0)]),
        ),
        (
            &["SET k v PXAT PAST", "SETRANGE k 1 w", "PERSIST k"],
            pairs(&[("k", "vw", 0)]),
        ),
    ] {
        assert_eq!(replay(lines), expected, "{lines:?}");
    }
    let (_, report) = load_file(
        &encode_aof(&expand_times(&["SET k v PXAT PAST", "SET l v"])),
        false,
        NOW_MS,
    )
    .unwrap();
    assert_eq!((report.expired, report.items()), (1, 2));
}

#[test]
fn relative_times_count_from_when_they_were_written() {
    let mut out = Vec::new();
    encode::timestamp(&mut out, NOW_MS / 1000 - 50);
    encode::command(&mut out, &["SET", "k", "v", "EX", "100"]);
    encode::command(&mut out, &["SET", "l", "v", "EX", "10"]);
    let (found, report) = load_file(&out, false, NOW_MS).unwrap();
    assert_eq!(found, pairs(&[("k", "v", NOW_MS + 50_000)]));
    assert_eq!(
        (report.expired, report.last_timestamp),
        (1, Some(NOW_MS / 1000 - 50))
    );
    assert_eq!(
        replay(&["SET k v EX 100"]),
        pairs(&[("k", "v", NOW_MS + 100_000)])
    );
}

#[test]
fn unsupported_commands_fail_with_their_name_and_offset() {
    for line in [
        "JSON.SET j . 1",
        "ARSET h 0 f",
        "SETRANGE k",
        "SET k v FOO",
        "MOVE a 16",
        "SELECT x",
        "PUBLISH c m",
        "PING",
        "SWAPDB 0 x",
    ] {
        let before = encode_aof(&expand_times(&["SET a 1"]));
        let bytes = [before.clone(), encode_aof(&[line.to_owned()])].concat();
        let error = expect_error(load_file(&bytes, false, NOW_MS));
        assert_eq!(error.kind(), ErrorKind::Invalid, "{line}: {error}");
        assert_eq!(error.offset(), Some(before.len() as u64));
        let name = line.split(' ').next().unwrap();
        let is_named = error.to_string().contains(name) || error.to_string().contains("database");
        assert!(is_named, "{error}");
    }
}

#[test]
fn unsupported_commands_can_be_skipped_and_are_counted() {
    let lines = expand_times(&[
        "SET a 1",
        "JSON.SET h . 1",
        "json.set h . 2",
        "BF.ADD s 1",
        "SELECT 16",
        "SET a 2",
        "DEL a",
        "SELECT 0",
        "APPEND a 0",
        "RENAME h b",
        "EXPIRE s 100",
    ]);
    let (found, report) = load_file(&encode_aof(&lines), true, NOW_MS).unwrap();
    assert_eq!(found, pairs(&[("a", "10", 0)]));
    let skipped: Vec<(String, u64)> = report.skipped().into_iter().collect();
    let expected = [
        ("command BF.ADD", 1),
        ("command JSON.SET", 2),
        ("command on a key that was skipped", 1),
        ("database 16", 2),
    ];
    assert_eq!(
        skipped,
        expected.map(|(description, count)| (description.to_owned(), count))
    );
}

#[test]
fn a_failed_command_stops_the_load_and_reports_its_offset() {
    let before = encode_aof(&expand_times(&["SET a x"]));
    let bytes = [before.clone(), encode_aof(&expand_times(&["INCRBY a 1"]))].concat();
    let error = expect_error(load_file(&bytes, true, NOW_MS));
    assert_eq!(
        (error.kind(), error.offset()),
        (ErrorKind::Failed, Some(before.len() as u64))
    );
}

#[test]
fn a_long_string_in_a_trilith_aof_survives_until_a_later_persist() {
    let long = "x".repeat(2000);
    let set = format!("SET k {long} PXAT PAST");
    let commands = encode_aof(&expand_times(&[&set, "APPEND k y", "PERSIST k"]));
    let log = [b"#ATALL:1;0=1\r\n", &commands[..]].concat();
    let (loaded, _) = load_file(&log, false, NOW_MS).unwrap();
    assert_eq!(loaded, pairs(&[("k", &(long + "y"), 0)]));
}
