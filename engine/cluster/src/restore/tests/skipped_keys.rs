//! Tests of string keys that collide with other types or are affected by skipped commands.

use crate::restore::testing::{encode_aof, load_file};
use trilith_redis::archive::rdb::{EncodeOptions, Encoder, KeyCounts};
use trilith_redis::command::MAX_KEY_BYTES;

const NOW_MS: u64 = 1_700_000_000_000;

/// Loads an AOF and returns the resulting strings as `key=value`.
fn loaded_strings(bytes: &[u8]) -> Vec<String> {
    let (found, _) = load_file(bytes, true, NOW_MS).unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let pairs = found.iter();
    pairs
        .map(|(key, (value, _))| format!("{}={}", text(key), text(value)))
        .collect()
}

#[test]
fn strings_moved_or_changed_by_skipped_commands_are_removed() {
    for (lines, expected) in [
        (&["SET a 1", "MOVE a 2"][..], &[][..]),
        (&["SET a 1", "MOVE a 2", "SETNX a 3"], &["a=3"]),
        (&["SET a 1", "SWAPDB 0 1", "SET b 2"], &["b=2"]),
        (&["SET a 1", "SWAPDB 1 2"], &["a=1"]),
        (&["SET a 1", "COPY a b DB 2"], &["a=1"]),
        (&["SET a 1", "SUNIONSTORE a s t"], &[]),
        (&["SET a 1", "SORT l STORE a"], &[]),
        (&["SET a 1", "SORT a"], &["a=1"]),
        (&["SET a 1", "SET b 2", "EVAL code 1 a b"], &["b=2"]),
        (&["SET a 1", "SET a 2 IFGT 1"], &[]),
        (&["SET a 1", "SET b 2", "MSETEX 1 a 7 NEWER"], &["b=2"]),
        (&["SET a 1", "SELECT 20", "COPY c a DB 0 REPLACE"], &[]),
        (&["SET a 1", "MOVE a 20"], &[]),
        (&["SET a 1", "EVAL code 1 a", "APPEND a 2"], &[]),
        (
            &["SET a 1", "EVAL code 1 a", "RENAME a b", "INCR a", "INCR b"],
            &["a=1"],
        ),
        (
            &["MSET a 1 b 2 c 3", "EVAL code 1 a", "BITOP OR b a c"],
            &["c=3"],
        ),
        (&["EVAL code 1 a", "SET a 1 XX", "APPEND a 2"], &["a=12"]),
        (&["EVAL code 1 a", "FLUSHDB", "APPEND a 2"], &["a=2"]),
        (&["SET h text", "PFADD h x"], &["h=text"]),
    ] {
        assert_eq!(loaded_strings(&encode_aof(lines)), expected, "{lines:?}");
    }
}

#[test]
fn string_commands_respect_keys_of_other_types() {
    for (lines, expected) in [
        (&["SADD s x", "SETNX s 5"][..], &[][..]),
        (&["SADD s x", "SET s 5 NX"], &[]),
        (&["SADD s x", "MSETNX r 1 s 5"], &[]),
        (&["SADD s x", "APPEND s 5"], &[]),
        (&["SADD s x", "INCR s"], &[]),
        (&["SADD s x", "GETSET s 5"], &[]),
        (&["SADD s x", "SET a 1", "RENAMENX a s"], &["a=1"]),
        (&["SADD s x", "SET a 1", "COPY a s"], &["a=1"]),
        (&["SADD s x", "SET s 5"], &["s=5"]),
        (&["SADD s x", "SET s 5 XX"], &["s=5"]),
        (&["SADD s x", "DEL s", "SETNX s 5"], &["s=5"]),
        (&["SADD s x", "SREM s x", "SETNX s 5"], &["s=5"]),
        (&["SADD s x", "SET t 1", "RENAME s t", "SETNX t 2"], &[]),
        (&["SADD s x", "RENAME s t", "SETNX s 2"], &["s=2"]),
        (&["SADD s x", "FLUSHALL", "SETNX s 5"], &["s=5"]),
        (&["PFADD h x", "GETSET h 5"], &["h=5"]),
        (
            &["SELECT 2", "SADD a x", "MOVE a 0", "SELECT 0", "SETNX a 5"],
            &[],
        ),
        // The key was a string, so SADD failed.
        (&["SET a 1", "SADD a x", "APPEND a 2"], &["a=12"]),
    ] {
        assert_eq!(loaded_strings(&encode_aof(lines)), expected, "{lines:?}");
    }
}

#[test]
fn setnx_respects_keys_from_the_rdb_preamble() {
    let mut encoder = Encoder::new(EncodeOptions::default()).unwrap();
    let mut out = Vec::new();
    encoder.header(&mut out, &[], KeyCounts::default());
    out.extend(b"\x02\x01s\x01\x01x");
    encoder.entry(&mut out, b"a", b"1", 0);
    out.extend(b"\xff\0\0\0\0\0\0\0\0");
    out.extend(encode_aof(["SETNX s 5", "SETNX a 5", "SETNX b 5"]));
    assert_eq!(loaded_strings(&out), ["a=1", "b=5"]);
}

#[test]
fn overlong_keys_are_skipped_and_counted_regardless_of_options() {
    let longest = "k".repeat(MAX_KEY_BYTES);
    let longer = "k".repeat(MAX_KEY_BYTES + 1);
    let lines = [
        format!("SET {longest} 1"),
        format!("SET {longer} 2"),
        format!("MSET {longer} 3 a 4 b 5 c 6 d 7"),
        format!("DEL {longer} b"),
        format!("RENAME {longer} c"),
        format!("RENAME d {longer}"),
    ];
    for skip_unsupported in [false, true] {
        let (found, report) = load_file(&encode_aof(&lines), skip_unsupported, NOW_MS).unwrap();
        let keys: Vec<&[u8]> = found.keys().map(Vec::as_slice).collect();
        assert_eq!(keys, [b"a".as_slice(), longest.as_bytes()]);
        let skipped: Vec<(String, u64)> = report.skipped().into_iter().collect();
        assert_eq!(skipped, [("key of more than 65524 bytes".to_owned(), 4)]);
    }
}
