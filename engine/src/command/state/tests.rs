//! What the state adds to commands: databases, the bound on an entry, and the commands for the AOF.

use crate::collection::Limits;
use crate::command::testing::Store;

const TINY: Limits = Limits {
    packed_bytes: 0,
    node_bytes: 64,
};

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
    assert_eq!(
        store.run("SET {a}k zero; COPY {a}list {a}list DB 3; MOVE {a}k 3; DBSIZE"),
        "[+OK :1 :1 :1]"
    );
    store.database = 3;
    assert_eq!(
        store.run("MOVE {a}list 0; DBSIZE; LINDEX {a}list 50"),
        "[:0 :2 $element-50]"
    );
    assert_eq!(store.run("FLUSHDB; DBSIZE; GET {a}k"), "[+OK :0 $-1]");
    store.database = 0;
    assert_eq!(store.run("DBSIZE; LINDEX {a}list 50"), "[:1 $element-50]");
}

#[test]
fn a_command_beyond_the_bound_writes_nothing() {
    let mut store = with_list("{a}from");
    store.entry_bytes = 1024;
    let refused = store.run("RENAME {a}from {b}to");
    assert!(refused.contains("more than 1 KiB"), "{refused}");
    assert_eq!(
        (store.events(), store.journal()),
        (String::new(), String::new())
    );
    // Within a slot only the header moves.
    assert_eq!(
        store.run("RENAME {a}from {a}to; LLEN {a}to; DBSIZE"),
        "[+OK :100 :1]"
    );
}

#[test]
fn the_aof_gets_commands_that_name_one_key_and_end_in_database_0() {
    let mut store = Store::at(1_000);
    for (now_ms, database, line, expected) in [
        (
            1_000,
            0,
            "RPUSH l a; PEXPIRE l 5",
            "RPUSH l a; PEXPIREAT l 1005",
        ),
        (1_000, 0, "COPY l m", "RPUSH m a; PEXPIREAT m 1005"),
        (2_000, 0, "RPUSH l b", "DEL l; RPUSH l b"),
        (
            2_000,
            0,
            "RPOPLPUSH l n; FLUSHDB; SET k v",
            "DEL l; SET k v",
        ),
        (2_000, 7, "INCR k", "SELECT 7; SET k 1; SELECT 0"),
    ] {
        (store.now_ms, store.database) = (now_ms, database);
        store.run(line);
        assert_eq!(store.journal(), expected, "{line}");
    }
}
