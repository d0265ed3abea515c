//! Hash fields with deadlines, in the forms that Redis 8 and Valkey 9 write.

use futures_lite::future::block_on;

use crate::restore::testing::{MapSink, encode_aof, load_into, write_file};
use crate::restore::{Options, load_rdb};
use trilith_redis::archive::aof::encode;
use trilith_redis::archive::rdb::with_footer;
use trilith_store::storage::{MemoryStorage, Object, Storage};

const NOW_MS: u64 = 100;

/// A hash in which `a` expires at 50, `b` at 200, and `c` never.
const ENCODED_HASH: &[u8] = b"\x32\0\0\0\0\0\0\0\x03\x01\x01a\x011\x40\x97\x01b\x011\0\x01c\x011";

fn snapshot() -> Vec<u8> {
    [b"REDIS0012\x18\x01h", ENCODED_HASH, b"\xff", &[0; 8]].concat()
}

/// Returns the fields from `a` to `d` that exist in the hash `h`.
fn existing_fields(sink: &mut MapSink) -> String {
    let exists = |field: &char| sink.store.run(&format!("HEXISTS h {field}")) == ":1";
    ('a'..='d').filter(exists).collect()
}

fn fields_after_replay(mut file: Vec<u8>, lines: &str) -> String {
    file.extend(encode_aof(lines.split_terminator("; ")));
    let mut sink = MapSink::at(NOW_MS);
    load_into(&mut sink, &file, false).unwrap();
    let deadlines = sink.store.run("HPEXPIRETIME h FIELDS 4 a b c d");
    assert!(
        !deadlines.contains(":7036") || lines.contains("9999"),
        "a placeholder is left: {deadlines}"
    );
    existing_fields(&mut sink)
}

#[test]
fn an_expired_field_of_a_snapshot_is_not_loaded() {
    let (storage, object) = (MemoryStorage::new(), Object::Archive("dump.rdb".into()));
    write_file(&storage, object.clone(), &snapshot());
    let options = Options {
        skip_unsupported: false,
        until: None,
        now_ms: NOW_MS,
    };
    let mut sink = MapSink::at(NOW_MS);
    let reader = block_on(storage.open(object.clone())).unwrap();
    let report = block_on(load_rdb(reader, object, options, &mut sink, |_| {})).unwrap();
    assert_eq!(
        (existing_fields(&mut sink).as_str(), report.lost),
        ("bc", 0)
    );
    assert_eq!(sink.store.run("HPEXPIRETIME h FIELDS 2 b c"), "[:200 :-1]");
}

#[test]
fn an_expired_field_of_a_logged_restore_is_not_loaded() {
    let mut file = Vec::new();
    let payload = with_footer([b"\x18", ENCODED_HASH].concat(), 12);
    encode::command(&mut file, &[&b"RESTORE"[..], b"h", b"0", &payload]);
    assert_eq!(fields_after_replay(file.clone(), ""), "bc");
    assert_eq!(fields_after_replay(file, "HPERSIST h FIELDS 1 a"), "abc");
}

#[test]
fn the_last_logged_field_deadline_wins() {
    for (lines, expected) in [
        ("", "bc"),
        ("HPEXPIREAT h 100 FIELDS 2 b c", ""),
        ("HPEXPIREAT h 101 FIELDS 1 a", "abc"),
        ("HPEXPIREAT h 60 NX FIELDS 2 b c", "b"),
        ("HPEXPIREAT h 150 GT FIELDS 2 a c", "abc"),
        ("HPERSIST h FIELDS 1 a", "abc"),
        ("HSET h a 2", "abc"),
        ("HINCRBY h a 1; PEXPIREAT h 900; PERSIST h", "bc"),
        ("HDEL h a; HINCRBY h a 1", "abc"),
        ("HGETDEL h FIELDS 1 b", "c"),
        ("HSETEX h FNX PXAT 60 FIELDS 1 d 1", "bc"),
        ("HSETEX h PXAT 200 FIELDS 2 a 1 d 1", "abcd"),
        ("HSETEX h KEEPTTL FIELDS 1 a 2", "bc"),
        ("HSETEX h FIELDS 1 a 2", "abc"),
        (
            "HPEXPIREAT h 60 FIELDS 2 c d; HINCRBY h c 1; HINCRBY h d 1",
            "bd",
        ),
        ("DEL h; HINCRBY h a 1", "a"),
        ("FLUSHDB; HINCRBY h a 1", "a"),
        ("RENAME h {h}2; RENAME {h}2 g; COPY g h", "bc"),
        ("MOVE h 1; HINCRBY h a 1", "a"),
        ("HSET g a 1; RENAME g h", "a"),
        ("HSETEX h EX 5 FIELDS 1 d 1", "bcd"),
        ("HPEXPIREAT h 999999999999999999 FIELDS 1 a", "abc"),
    ] {
        assert_eq!(fields_after_replay(snapshot(), lines), expected, "{lines}");
    }
}

#[test]
fn field_deadlines_beyond_the_deferral_limit_survive_replay() {
    // A real deadline that could be mistaken for a shifted one.
    const FAR_FUTURE_FIELD_DEADLINE_MS: u64 = (1 << 46) - (1 << 43) + 50;
    let mut lines = Vec::from_iter(
        (0..3000).map(|n| format!("HSETEX g PXAT {} FIELDS 1 {n} 1", 50 + n % 2 * 150)),
    );
    lines.extend([
        "HPEXPIREAT g 300 GT FIELDS 1 2000".to_owned(),
        "HPEXPIREAT g 40 GT FIELDS 1 2001".to_owned(),
        "HPERSIST g FIELDS 1 2002".to_owned(),
        format!("HPEXPIREAT g {FAR_FUTURE_FIELD_DEADLINE_MS} FIELDS 1 2004"),
        "COPY g h".to_owned(),
    ]);
    let mut sink = MapSink::at(NOW_MS);
    load_into(&mut sink, &encode_aof(lines), false).unwrap();
    for key in ["g", "h"] {
        let reads =
            format!("HLEN {key}; HPEXPIRETIME {key} FIELDS 8 0 1 2000 2001 2002 2004 2998 2999");
        let expected =
            format!("[:1503 [:-2 :200 :300 :200 :-1 :{FAR_FUTURE_FIELD_DEADLINE_MS} :-2 :200]]");
        assert_eq!(sink.store.run(&reads), expected);
    }
}
