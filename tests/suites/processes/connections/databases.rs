//! The sixteen databases, and each connection's selected database.

use crate::connections::fixture::{Fixture, assert_replies, pipe, query, receive_text};

#[test]
fn each_database_has_keys_of_its_own() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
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
    assert_replies(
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
    assert!(query(&mut client, "CLIENT INFO").contains(" db=0 "));
    assert!(
        query(&mut client, "SWAPDB 0 1")
            .starts_with("ERR SWAPDB is not supported in cluster mode: ")
    );
}

#[test]
fn select_in_a_transaction_takes_effect_only_if_exec_runs() {
    let fixture = Fixture::new(&[]);
    let (mut client, mut other) = (fixture.connect(), fixture.connect());
    let lines = [
        "MULTI",
        "SET k zero",
        "SELECT 1",
        "SET k one",
        "EXEC",
        "GET k",
    ];
    assert_eq!(pipe(&mut client, &lines, 6)[4..], ["[OK OK OK]", "one"]);
    assert_replies(&mut other, &[("GET k", "zero"), ("SELECT 1", "OK")]);
    assert_eq!(query(&mut client, "WATCH k"), "OK");
    assert_eq!(query(&mut other, "FLUSHDB"), "OK");
    let lines = ["MULTI", "SELECT 0", "GET k", "EXEC", "EXISTS k"];
    assert_eq!(pipe(&mut client, &lines, 5)[3..], ["(nil)", "0"]);
}

#[test]
fn watch_applies_to_the_database_selected_at_that_time() {
    let fixture = Fixture::new(&[]);
    let (mut client, mut other) = (fixture.connect(), fixture.connect());
    for (select, outcome) in [("SELECT 0", "[PONG]"), ("SELECT 3", "(nil)")] {
        pipe(&mut client, &["SELECT 3", "WATCH k", "SELECT 0"], 3);
        pipe(&mut other, &[select, "LPUSH k v", "LPOP k"], 3);
        assert_eq!(pipe(&mut client, &["MULTI", "PING", "EXEC"], 3)[2], outcome);
    }
}

#[test]
fn events_and_monitors_name_the_database() {
    let fixture = Fixture::new(&["--notify-keyspace-events", "KEh"]);
    let [mut client, mut subscriber, mut monitor] = [(); 3].map(|()| fixture.connect());
    query(&mut subscriber, "PSUBSCRIBE *");
    pipe(&mut client, &["SELECT 7", "SADD of-another-class m"], 2);
    query(&mut monitor, "MONITOR");
    query(&mut client, "HSET h f v");
    assert_eq!(
        receive_text(&mut subscriber),
        "[pmessage * __keyspace@7__:h hset]"
    );
    assert_eq!(
        receive_text(&mut subscriber),
        "[pmessage * __keyevent@7__:hset h]"
    );
    assert!(receive_text(&mut monitor).contains(" [7 127.0.0.1:"));
}
