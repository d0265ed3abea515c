//! Tests of collections and databases in Redis's AOFs.

use crate::restore::testing::{MapSink, encode_aof, load_into};

const NOW_MS: u64 = 1_700_000_000_000;

/// Loads the `; `-separated commands in `log`, and returns the reply to `read` in `database`.
fn read_after_replay(log: &str, database: u8, read: &str) -> String {
    let mut sink = MapSink::at(NOW_MS);
    load_into(&mut sink, &encode_aof(log.split("; ")), false).unwrap();
    sink.store.database = database;
    sink.store.run(read)
}

#[test]
fn collections_do_not_expire_during_replay() {
    for (rest, expected) in [
        ("RPUSH l b", "[[] :-2]"),
        ("RPUSH l b; PERSIST l", "[[$a $b] :-1]"),
        ("RPUSH l b; PEXPIRE l 700", "[[$a $b] :700]"),
        // Popping the last element removed the deadline.
        ("LPOP l; RPUSH l b", "[[$b] :-1]"),
        ("SORT l ALPHA STORE l", "[[$a] :-1]"),
        ("RENAME l m; RENAME m l", "[[] :-2]"),
        ("RENAME l {l}2; RENAME {l}2 l", "[[] :-2]"),
        ("MOVE l 3; SELECT 3; PERSIST l; COPY l l DB 0", "[[$a] :-1]"),
        (
            "RPUSH {l}2 b; EXPIRE {l}2 9000; RENAME {l}2 l",
            "[[$b] :9000000]",
        ),
    ] {
        let log = format!("RPUSH l a; PEXPIREAT l 5; {rest}");
        let reply = read_after_replay(&log, 0, "LRANGE l 0 -1; PTTL l");
        assert_eq!(reply, expected, "{rest}");
    }
}

#[test]
fn keys_are_loaded_into_their_databases_after_swapdb() {
    let log = "RPUSH l a; SWAPDB 0 1; RPUSH l b; SELECT 1; RPUSH l c; SWAPDB 1 2; RPUSH l d; FLUSHDB; \
               SELECT 20; RPUSH l e; SWAPDB 20 3; SELECT 0; COPY l l DB 4; SWAPDB 4 5";
    let lists =
        [0, 1, 2, 3, 4, 5].map(|database| read_after_replay(log, database, "LRANGE l 0 -1"));
    assert_eq!(lists, ["[$b]", "[]", "[$a $c]", "[$e]", "[]", "[$b]"]);
}

#[test]
fn limit_in_a_logged_exact_trim_is_ignored() {
    let log = "XADD s 1-1 a 1; XADD s 2-1 a 2; XADD s 3-1 a 3; XTRIM s LIMIT 1 MINID = 3-1; \
               XADD s NOMKSTREAM MAXLEN = 1 LIMIT 9 4-1 LIMIT 4";
    let reply = read_after_replay(log, 0, "XRANGE s - +");
    assert_eq!(reply, "[[$4-1 [$LIMIT $4]]]");
}
