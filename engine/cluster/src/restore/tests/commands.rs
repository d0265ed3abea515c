//! Tests of replaying the commands in Redis's AOFs.

use crate::restore::testing::{Pairs, encode_aof, expect_error, load_file};
use trilith_redis::archive::aof::encode;
use trilith_store::ErrorKind;

const NOW_MS: u64 = 1_700_000_000_000;
const NEAR_DEADLINE_MS: u64 = NOW_MS + 60_000;
const FAR_DEADLINE_MS: u64 = NOW_MS + 86_400_000;

/// Loads the commands and returns the resulting keys.
fn replay(lines: &[&str]) -> Pairs {
    load_file(&aof(lines), false, NOW_MS).unwrap().0
}

/// Encodes the commands, replacing `PAST`, `SOON` and `FAR` with timestamps.
fn aof(lines: &[&str]) -> Vec<u8> {
    encode_aof(lines.iter().map(|line| {
        line.replace("PAST", &(NOW_MS - 5000).to_string())
            .replace("SOON", &NEAR_DEADLINE_MS.to_string())
            .replace("FAR", &FAR_DEADLINE_MS.to_string())
    }))
}

/// Checks the keys that result from commands separated by semicolons.
#[track_caller]
fn assert_replays_to(script: &str, expected: &[(&str, &str, u64)]) {
    let lines = Vec::from_iter(script.split("; "));
    assert_eq!(replay(&lines), pairs(expected), "{script}");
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
    for (deadline, ms) in [("SOON", NEAR_DEADLINE_MS), ("FAR", FAR_DEADLINE_MS)] {
        for (script, expected) in [
            ("SET k v PXAT @", ("k", "v", ms)),
            ("SET k v; PEXPIREAT k @", ("k", "v", ms)),
            ("SET k v PXAT @; APPEND k w", ("k", "vw", ms)),
            ("SET k v PXAT @; SET k w KEEPTTL", ("k", "w", ms)),
            ("SET k v PXAT @; SETRANGE k 0 w", ("k", "w", ms)),
            ("SET k v PXAT @; RENAME k l", ("l", "v", ms)),
            ("SET k v PXAT @; SET k w", ("k", "w", 0)),
            ("SET k v PXAT @; GETSET k w", ("k", "w", 0)),
            ("SET k v PXAT @; MSET k w", ("k", "w", 0)),
            ("SET k v PXAT @; PERSIST k", ("k", "v", 0)),
            ("SET k v PXAT @; DEL k; APPEND k w", ("k", "w", 0)),
            ("SET k v PXAT @; FLUSHALL; APPEND k w", ("k", "w", 0)),
            ("SET k v; SET l w PXAT @; RENAME k l", ("l", "v", 0)),
            ("SET k v PXAT @; PEXPIREAT k 99 GT", ("k", "v", ms)),
        ] {
            assert_replays_to(&script.replace('@', deadline), &[expected]);
        }
        assert_replays_to(&format!("PEXPIREAT k {deadline}"), &[]);
    }
    let (soon, far) = (NEAR_DEADLINE_MS, FAR_DEADLINE_MS);
    assert_replays_to("SET k v PXAT FAR; PEXPIREAT k SOON LT", &[("k", "v", soon)]);
    assert_replays_to("SET k v PXAT SOON; PEXPIREAT k FAR", &[("k", "v", far)]);
    assert_replays_to("SET k v; SET k w NX PXAT SOON", &[("k", "v", 0)]);
}

#[test]
fn keys_do_not_expire_during_replay() {
    // Each command was logged before the key expired.
    let far = FAR_DEADLINE_MS;
    assert_replays_to("SET k v PXAT PAST; PERSIST k", &[("k", "v", 0)]);
    assert_replays_to("SET k v PXAT PAST; PEXPIREAT k FAR", &[("k", "v", far)]);
    assert_replays_to("SET k v PXAT PAST; SET k w KEEPTTL", &[]);
    assert_replays_to("SET k 1 PXAT PAST; INCRBY k 5", &[]);
    assert_replays_to("SET k v PXAT PAST; RENAME k l; PERSIST l", &[("l", "v", 0)]);
    assert_replays_to("SET k v PXAT PAST; DEL k; INCRBY k 5", &[("k", "5", 0)]);
    assert_replays_to(
        "SET k v PXAT PAST; SETRANGE k 1 w; PERSIST k",
        &[("k", "vw", 0)],
    );
    let (_, report) = load_file(&aof(&["SET k v PXAT PAST", "SET l v"]), false, NOW_MS).unwrap();
    assert_eq!((report.expired, report.items()), (1, 2));
}

#[test]
fn relative_ttls_start_at_the_aof_timestamp() {
    let mut out = Vec::new();
    encode::timestamp(&mut out, NOW_MS / 1000 - 50);
    encode::command(&mut out, &["SET", "k", "v", "EX", "100"]);
    encode::command(&mut out, &["SET", "l", "v", "EX", "10"]);
    let (found, report) = load_file(&out, false, NOW_MS).unwrap();
    assert_eq!(found, pairs(&[("k", "v", NOW_MS + 50_000)]));
    assert_eq!(report.expired, 1);
    assert_eq!(report.last_timestamp, Some(NOW_MS / 1000 - 50));
    assert_replays_to("SET k v EX 100", &[("k", "v", NOW_MS + 100_000)]);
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
        let error = expect_error(load_file(&aof(&["SET a 1", line]), false, NOW_MS));
        assert_eq!(error.kind(), ErrorKind::Invalid, "{line}: {error}");
        assert_eq!(error.offset(), Some(aof(&["SET a 1"]).len() as u64));
        let name = line.split(' ').next().unwrap();
        let is_named = error.to_string().contains(name) || error.to_string().contains("database");
        assert!(is_named, "{error}");
    }
}

#[test]
fn unsupported_commands_can_be_skipped_and_are_counted() {
    let file = aof(&[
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
    let (found, report) = load_file(&file, true, NOW_MS).unwrap();
    assert_eq!(found, pairs(&[("a", "10", 0)]));
    let skipped: Vec<(String, u64)> = report.skipped().into_iter().collect();
    let expected = [
        ("command BF.ADD", 1),
        ("command JSON.SET", 2),
        ("command on a key that was skipped", 1),
        ("database 16", 2),
    ];
    let expected = expected.map(|(item, count)| (item.to_owned(), count));
    assert_eq!(skipped, expected);
}

#[test]
fn a_failed_command_stops_the_load_and_reports_its_offset() {
    let error = expect_error(load_file(&aof(&["SET a x", "INCRBY a 1"]), true, NOW_MS));
    assert_eq!(error.kind(), ErrorKind::Failed);
    assert_eq!(error.offset(), Some(aof(&["SET a x"]).len() as u64));
}

#[test]
fn a_long_string_in_a_trilith_aof_survives_until_a_later_persist() {
    let long = "x".repeat(2000);
    let set = format!("SET k {long} PXAT PAST");
    let commands = aof(&[&set, "APPEND k y", "PERSIST k"]);
    let log = [b"#ATALL:1;0=1\r\n", &commands[..]].concat();
    let (loaded, _) = load_file(&log, false, NOW_MS).unwrap();
    assert_eq!(loaded, pairs(&[("k", &(long + "y"), 0)]));
}
