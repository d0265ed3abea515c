//! Tests of `State`: databases, quotas and AOF commands.

use crate::collection::Limits;
use crate::command::Quota;
use crate::command::testing::{Store, tiny_limits};

const TINY: Limits = tiny_limits(64);

/// A store with a large list of a hundred elements at `key`.
fn with_list(key: &str) -> Store {
    let mut store = Store::at(1_000).with_limits(TINY);
    for number in 0..100 {
        store.run(&format!("RPUSH {key} element-{number}"));
    }
    store
}

#[test]
fn each_database_has_its_own_keys_and_count() {
    let mut store = with_list("{a}list");
    store.assert_replies(&[
        "SET {a}k zero; COPY {a}list {a}list DB 3; MOVE {a}k 3; DBSIZE => [+OK :1 :1 :1]",
    ]);
    store.database = 3;
    store.assert_replies(&[
        "MOVE {a}list 0; DBSIZE; LINDEX {a}list 50 => [:0 :2 $element-50]",
        "FLUSHDB; DBSIZE; GET {a}k => [+OK :0 $-1]",
    ]);
    store.database = 0;
    assert_eq!(store.run("DBSIZE; LINDEX {a}list 50"), "[:1 $element-50]");
}

#[test]
fn a_command_over_its_quota_writes_nothing() {
    let mut store = with_list("{a}from");
    store.quota = Quota::SavedBytes(1024);
    let rejection = store.run("RENAME {a}from {b}to");
    assert!(rejection.contains("more than 1 KiB"), "{rejection}");
    assert_eq!(store.events() + &store.journal(), "");
    // Within a slot only the header moves.
    store.assert_replies(&["RENAME {a}from {a}to; LLEN {a}to; DBSIZE => [+OK :100 :1]"]);
}

#[test]
fn aof_commands_have_one_key_and_end_in_database_0() {
    let mut store = Store::at(1_000);
    store.assert_journals(&[
        "RPUSH l a; PEXPIRE l 5 => RPUSH l a; PEXPIREAT l 1005",
        "COPY l m => RPUSH m a; PEXPIREAT m 1005",
    ]);
    store.now_ms = 2_000;
    store.assert_journals(&[
        "RPUSH l b => DEL l; RPUSH l b",
        "RPOPLPUSH l n; FLUSHDB; SET k v => DEL l; SET k v",
    ]);
    store.database = 7;
    store.assert_journals(&["INCR k => SELECT 7; SET k 1; SELECT 0"]);
}

/// A transaction of `count` commands, with `#` in each replaced by its number.
fn repeated(line: &str, count: usize) -> String {
    let lines = (0..count).map(|number| line.replace('#', &number.to_string()));
    lines.collect::<Vec<_>>().join("; ")
}

#[test]
fn a_transaction_over_its_quota_writes_nothing() {
    let mut store = with_list("list");
    store.quota = Quota::Memory(64 << 10);
    let line = format!("FLUSHALL; {}", repeated("SETRANGE k# 999 x", 100));
    store.assert_reply_starts_with(&line, "-ERR request needs more than 64 KiB");
    assert_eq!(store.events() + &store.journal(), "");
    assert_eq!(store.run("DBSIZE; LLEN list"), "[:1 :100]");
}

#[test]
fn a_transaction_from_before_semantics_4_still_fails_in_part() {
    let mut store = Store::at(1_000);
    store.quota = Quota::SavedBytes(1024);
    store.run(&repeated("SADD set #", 10));
    assert_eq!(store.run("SCARD set"), ":7");
}

#[test]
fn a_record_is_charged_once_however_often_it_is_read_or_written() {
    let mut store = Store::at(1_000);
    store.run("SETBIT bits 800000 1");
    store.quota = Quota::Memory(100 << 10);
    for line in ["GETBIT bits #", "SETBIT bits # 1"] {
        store.assert_reply_starts_with(&repeated(line, 200), "[");
    }
    assert_eq!(store.run("BITCOUNT bits"), ":201");
}

#[test]
fn a_failed_command_restores_what_its_transaction_had_written() {
    let mut store = Store::at(1_000);
    store.database = 1;
    store.run("SET k there");
    store.database = 0;
    // MOVE removes the key before it finds that the destination exists.
    assert_eq!(store.run("SET k here; MOVE k 1; GET k"), "[+OK :0 $here]");
}

#[test]
fn referring_to_a_large_value_many_times_is_rejected() {
    let mut store = with_list("list");
    store.run(&format!("SET k {}", "x".repeat(100_000)));
    store.run("HSET h f v; SADD s a b c d e f g h i j k l m n o p");
    store.run("COPY s t");
    store.quota = Quota::Memory(64 << 10);
    for line in [
        format!("MGET{}", " k".repeat(10)),
        format!("BITOP OR to{}", " k".repeat(1000)),
        format!("ZUNIONSTORE to 100{}", " s t".repeat(50)),
        format!("SORT list ALPHA{} STORE to", " GET #".repeat(100)),
        "HRANDFIELD h -100000".to_owned(),
        "SETBIT new 4000000000 1; GET new".to_owned(),
    ] {
        let reply = store.run(&line);
        assert!(reply.contains("KiB of memory"), "{}", &line[..12]);
    }
    assert_eq!(store.run("STRLEN k; APPEND k y"), "[:100000 :100001]");
}

#[test]
fn strlen_is_not_charged_for_the_value() {
    let mut store = Store::at(1_000);
    store.run(&repeated(
        &format!("SET {{k}}# {}", "x".repeat(100_000)),
        20,
    ));
    store.quota = Quota::Memory(64 << 10);
    let rejection = store.run(&repeated("GETRANGE {k}# 0 0", 20));
    assert!(rejection.contains("KiB of memory"));
    let lengths = store.run(&repeated("STRLEN {k}#", 20));
    assert_eq!(lengths.matches(":100000").count(), 20, "{lengths}");
}

#[test]
fn the_aof_records_string_edits_without_the_value() {
    let mut store = Store::at(1_000);
    store.assert_journals(&[
        "SETBIT b 80000 1 => SETBIT b 80000 1",
        "SETRANGE b 5 xy; APPEND b z => SETRANGE b 5 xy; APPEND b z",
        "BITFIELD b INCRBY u8 0 3 => BITFIELD b INCRBY u8 0 3",
        "PEXPIRE b 5; APPEND b z => PEXPIREAT b 1005; APPEND b z",
    ]);
    store.now_ms = 2_000;
    store.assert_journals(&[
        "SETRANGE b 0 new => DEL b; SETRANGE b 0 new",
        // A loader drops a short string whose deadline has passed, so no later command may depend on one.
        "PEXPIRE b 5 => SET b new PXAT 2005",
        "APPEND b ! => SET b new! PXAT 2005",
        "SETRANGE b 2000 x => SET b new!; SETRANGE b 2000 x; PEXPIREAT b 2005",
    ]);
}

#[test]
fn overwriting_an_expired_key_reports_its_expiry_first() {
    for (line, event) in [
        ("SET k new NX", ", $ set k"),
        ("HSET k f v", ", h hset k"),
        ("SUNIONSTORE k absent", ""),
    ] {
        let mut store = Store::at(1_000);
        store.run("SET k old PX 5");
        store.now_ms += 5;
        store.run(line);
        assert_eq!(store.events(), format!("x expired k{event}"), "{line}");
    }
}
