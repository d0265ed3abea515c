//! The sixteen databases, and each connection's selected database.

use crate::connections::fixture::Fixture;
use crate::support::ClientExt;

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
    let replies = client.pipe(&lines, 6);
    assert_eq!(replies, ["OK", "OK", "(nil)", "OK", "1", "2"]);
    let keyspace = "# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0,subexpiry=0\r\ndb15:keys=2,expires=1,avg_ttl=0,subexpiry=0\r\n";
    client.assert_reply("SELECT 16", "ERR DB index is out of range");
    client.assert_reply("GET k", "last");
    client.assert_reply("INFO keyspace", keyspace);
    client.assert_reply("CONFIG GET databases", "[databases 16]");
    client.assert_reply("MOVE s 0", "1");
    client.assert_reply("MEMORY USAGE s", "(nil)");
    client.assert_ok("FLUSHDB");
    client.assert_reply("KEYS *", "[]");
    client.assert_reply("RESET", "RESET");
    client.assert_reply("GET k", "zero");
    client.assert_reply("SMEMBERS s", "[m]");
    assert!(client.query("CLIENT INFO").contains(" db=0 "));
    let reply = client.query("SWAPDB 0 1");
    assert!(reply.starts_with("ERR SWAPDB is not supported in cluster mode: "));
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
    assert_eq!(client.pipe(&lines, 6)[4..], ["[OK OK OK]", "one"]);
    other.assert_reply("GET k", "zero");
    other.assert_ok("SELECT 1");
    client.assert_ok("WATCH k");
    other.assert_ok("FLUSHDB");
    let lines = ["MULTI", "SELECT 0", "GET k", "EXEC", "EXISTS k"];
    assert_eq!(client.pipe(&lines, 5)[3..], ["(nil)", "0"]);
}

#[test]
fn watch_applies_to_the_database_selected_at_that_time() {
    let fixture = Fixture::new(&[]);
    let (mut client, mut other) = (fixture.connect(), fixture.connect());
    for (select, outcome) in [("SELECT 0", "[PONG]"), ("SELECT 3", "(nil)")] {
        client.pipe(&["SELECT 3", "WATCH k", "SELECT 0"], 3);
        other.pipe(&[select, "LPUSH k v", "LPOP k"], 3);
        assert_eq!(client.pipe(&["MULTI", "PING", "EXEC"], 3)[2], outcome);
    }
}

#[test]
fn events_and_monitors_name_the_database() {
    let fixture = Fixture::new(&["--notify-keyspace-events", "KEh"]);
    let [mut client, mut subscriber, mut monitor] = [(); 3].map(|()| fixture.connect());
    subscriber.query("PSUBSCRIBE *");
    client.pipe(&["SELECT 7", "SADD of-another-class m"], 2);
    monitor.query("MONITOR");
    client.query("HSET h f v");
    for event in ["__keyspace@7__:h hset", "__keyevent@7__:hset h"] {
        assert_eq!(subscriber.receive_text(), format!("[pmessage * {event}]"));
    }
    assert!(monitor.receive_text().contains(" [7 127.0.0.1:"));
}
