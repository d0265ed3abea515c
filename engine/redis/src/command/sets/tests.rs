//! Set command tests. The expected replies and events are those of Redis 7.0.

use crate::command::testing::{Store, assert_replies_and_events};

#[test]
fn members_are_added_moved_and_removed() {
    assert_replies_and_events(&[
        "SADD a x y x => :2 | s sadd a",
        "SADD a x => :0",
        "SMISMEMBER a x z => [:1 :0]",
        "SMOVE a a x => :1",
        "SMOVE a b z => :0",
        "SMOVE a b x => :1 | s srem a, s sadd b",
        "SET s v => +OK | $ set s",
        "SMOVE none s y => :0",
        "SMOVE a s y => -WRONGTYPE",
        "SADD b y => :1 | s sadd b",
        "SMOVE a b y => :1 | s srem a, g del a",
        "SREM b x z => :1 | s srem b",
        "SMEMBERS b => [$y]",
        "SSCAN b 0 => [$0 [$y]]",
        "SCARD a => :0",
    ]);
}

#[test]
fn random_members_are_read_and_popped() {
    assert_replies_and_events(&[
        "SPOP a => $-1",
        "SPOP a 2 => []",
        "SADD a x => :1 | s sadd a",
        "SRANDMEMBER a -2 => [$x $x]",
        "SRANDMEMBER a x y => -ERR syntax error",
        "SPOP a -1 => -ERR value is out of range, must be positive",
        "SPOP a 0 => []",
        "SPOP a 5 => [$x] | s spop a, g del a",
    ]);
}

#[test]
fn sets_are_combined() {
    assert_replies_and_events(&[
        "SADD a 1 2 3 => :3 | s sadd a",
        "SADD b 2 3 4 5 => :4 | s sadd b",
        "SADD c 3 => :1 | s sadd c",
        "SINTER a b c => [$3]",
        "SINTER a none => []",
        "SDIFF a c b => [$1]",
        "SUNION a none b => [$1 $2 $3 $4 $5]",
        "SINTERCARD 2 a b => :2",
        "SINTERCARD 2 a b LIMIT 1 => :1",
        "SINTERCARD 2 a b LIMIT 9 => :2",
        "SINTERCARD 3 a b => -ERR Number of keys can't be greater than number of args",
        "SDIFFSTORE a a c => :2 | s sdiffstore a",
        "SISMEMBER a 3 => :0",
    ]);
}

#[test]
fn a_stored_result_replaces_any_value_and_its_deadline() {
    assert_replies_and_events(&[
        "SADD a 1 => :1 | s sadd a",
        "SET s v EX 99 => +OK | $ set s, g expire s",
        "SINTER none s => -WRONGTYPE",
        "SUNIONSTORE s a => :1 | s sunionstore s",
        "TTL s => :-1",
        "SINTERSTORE s a none => :0 | g del s",
        "SINTERSTORE s a none => :0",
    ]);
}

#[test]
fn large_sets_are_counted_up_to_a_limit_and_popped_without_repetition() {
    let mut store = Store::at(1_000_000);
    for (key, step) in [("a", 2), ("b", 3)] {
        let members: Vec<_> = (0..6000).step_by(step).map(|n| n.to_string()).collect();
        store.run(&format!("SADD {key} {}", members.join(" ")));
    }
    assert_eq!(store.run("SINTERCARD 2 a b LIMIT 700"), ":700");
    assert_eq!(store.run("SINTERCARD 2 a b LIMIT 1001"), ":1000");
    assert_eq!(store.run("SDIFFSTORE c a b"), ":2000");
    assert_eq!(store.run("SDIFFSTORE c b a"), ":1000");
    store.run("SPOP a 2990");
    assert_eq!(store.run("SCARD a"), ":10");
}

#[test]
fn unlike_in_redis_repetitions_are_limited() {
    let mut store = Store::at(1_000_000);
    store.run(&format!("SADD short x; SADD long {}", "x".repeat(9000)));
    for line in ["SRANDMEMBER short -1048577", "SRANDMEMBER long -100000"] {
        store.assert_reply_starts_with(line, "-ERR value is out of range");
    }
}
