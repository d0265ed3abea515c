//! SORT tests. The expected replies and events are those of Redis 7.0.

use crate::command::testing::{Store, assert_replies_and_events, parse};
use crate::command::{Command, Quota};

#[test]
fn elements_are_sorted_as_numbers_or_as_text() {
    assert_replies_and_events(&[
        "RPUSH l 10 9 1e1 -1 => :4 | l rpush l",
        "SORT l => [$-1 $9 $10 $1e1]",
        "SORT l DESC LIMIT 1 2 => [$10 $9]",
        "SORT l LIMIT -1 -1 => [$-1 $9 $10 $1e1]",
        "SORT l LIMIT 9 1 => []",
        "SORT l BY nosort DESC LIMIT 0 3 => [$-1 $1e1 $9]",
        "SADD s b c a => :3 | s sadd s",
        "SORT s => -ERR One or more scores can't be converted into double",
        "SORT_RO s ALPHA => [$a $b $c]",
    ]);
}

#[test]
fn patterns_look_up_strings_and_hash_fields() {
    assert_replies_and_events(&[
        "RPUSH l a b c => :3 | l rpush l",
        "MSET w:a 2 w:b 1 => +OK | $ set w:a, $ set w:b",
        "HSET w:c f 7 => :1 | h hset w:c",
        "SORT l BY w:* => [$c $b $a]",
        "SORT l BY w:*->f DESC => [$c $b $a]",
        "SORT l BY w:* ALPHA GET w:* => [$-1 $1 $2]",
        "SORT l ALPHA LIMIT 1 2 GET # GET w:*->f GET w:*-> => [$b $-1 $-1 $c $7 $-1]",
        "SORT w:c => -WRONGTYPE",
    ]);
}

#[test]
fn a_result_is_stored_as_a_list() {
    assert_replies_and_events(&[
        "SADD s b c a => :3 | s sadd s",
        "SORT s BY nosort GET # GET x STORE l => :6 | l sortstore l",
        "LRANGE l 0 -1 => [$a $ $b $ $c $]",
        "SORT none STORE l => :0 | g del l",
        "SORT_RO s STORE l => -ERR syntax error",
    ]);
}

#[test]
fn options_determine_whether_sort_writes_or_reads_undeclared_keys() {
    for (line, expected) in [
        ("SORT l* BY nosort GET #", (false, false)),
        ("SORT l GET store GET w*", (false, true)),
        ("SORT l STORE by STORE m*", (true, false)),
    ] {
        let Ok(Command::Call(call)) = parse(line) else {
            panic!("{line} is not a call");
        };
        let actual = (call.is_write(), call.reads_unnamed_keys());
        assert_eq!(actual, expected, "{line}");
    }
}

#[test]
fn an_empty_string_is_a_number_only_in_older_entries() {
    let mut store = Store::at(1);
    store.run("RPUSH {k}a 1; SORT {k}a GET none STORE {k}a");
    let reply = store.run("SORT {k}a STORE {k}b");
    assert!(reply.contains("converted into double"));
    store.quota = Quota::SavedBytes(1 << 20);
    assert_eq!(store.run("SORT {k}a STORE {k}b"), ":1");
}
