//! Sixteen databases, of which each connection has selected one.

use crate::connections::trial::{Trial, converse, hear, pipe, say};

#[test]
fn each_database_has_keys_of_its_own() {
    let trial = Trial::new(&[]);
    let mut client = trial.connect();
    let lines = [
        "SET k zero",
        "SELECT 15",
        "GET k",
        "SET k last EX 1000",
        "SADD s m",
        "DBSIZE",
    ];
    assert_eq!(
        pipe(&mut client, &lines, 6),
        ["OK", "OK", "(nil)", "OK", "1", "2"]
    );
    let keyspace = "# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0,subexpiry=0\r\ndb15:keys=2,expires=1,avg_ttl=0,subexpiry=0\r\n";
    converse(
        &mut client,
        &[
            ("SELECT 16", "ERR DB index is out of range"),
            ("GET k", "last"),
            ("INFO keyspace", keyspace),
            ("CONFIG GET databases", "[databases 16]"),
            ("MOVE s 0", "1"),
            ("MEMORY USAGE s", "(nil)"),
            ("FLUSHDB", "OK"),
            ("KEYS *", "[]"),
            ("RESET", "RESET"),
            ("GET k", "zero"),
            ("SMEMBERS s", "[m]"),
        ],
    );
    assert!(say(&mut client, "CLIENT INFO").contains(" db=0 "));
    assert!(
        say(&mut client, "SWAPDB 0 1").starts_with("ERR SWAPDB is not supported in cluster mode: ")
    );
}

#[test]
fn a_select_in_a_transaction_counts_only_if_that_is_run() {
    let trial = Trial::new(&[]);
    let (mut client, mut other) = (trial.connect(), trial.connect());
    let lines = [
        "MULTI",
        "SET k zero",
        "SELECT 1",
        "SET k one",
        "EXEC",
        "GET k",
    ];
    assert_eq!(pipe(&mut client, &lines, 6)[4..], ["[OK OK OK]", "one"]);
    converse(&mut other, &[("GET k", "zero"), ("SELECT 1", "OK")]);
    assert_eq!(say(&mut client, "WATCH k"), "OK");
    assert_eq!(say(&mut other, "FLUSHDB"), "OK");
    let lines = ["MULTI", "SELECT 0", "GET k", "EXEC", "EXISTS k"];
    assert_eq!(pipe(&mut client, &lines, 5)[3..], ["(nil)", "0"]);
}

#[test]
fn a_key_is_watched_in_the_database_that_was_selected_then() {
    let trial = Trial::new(&[]);
    let (mut client, mut other) = (trial.connect(), trial.connect());
    for (select, outcome) in [("SELECT 0", "[PONG]"), ("SELECT 3", "(nil)")] {
        pipe(&mut client, &["SELECT 3", "WATCH k", "SELECT 0"], 3);
        pipe(&mut other, &[select, "LPUSH k v", "LPOP k"], 3);
        assert_eq!(pipe(&mut client, &["MULTI", "PING", "EXEC"], 3)[2], outcome);
    }
}

#[test]
fn events_and_monitors_name_the_database() {
    let trial = Trial::new(&["--notify-keyspace-events", "KEh"]);
    let [mut client, mut subscriber, mut monitor] = [(); 3].map(|()| trial.connect());
    say(&mut subscriber, "PSUBSCRIBE *");
    pipe(&mut client, &["SELECT 7", "SADD of-another-class m"], 2);
    say(&mut monitor, "MONITOR");
    say(&mut client, "HSET h f v");
    assert_eq!(hear(&mut subscriber), "[pmessage * __keyspace@7__:h hset]");
    assert_eq!(hear(&mut subscriber), "[pmessage * __keyevent@7__:hset h]");
    assert!(hear(&mut monitor).contains(" [7 127.0.0.1:"));
}
