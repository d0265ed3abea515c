//! The effects of a transaction outside the store appear after its commit, or never.

use trilith_tests::{Client, Reply};

use crate::connections::fixture::{Fixture, wait_for};
use crate::support::{ClientExt, is_error, render};

/// The reply to EXEC after these inline commands.
fn exec(client: &mut Client, commands: &[&str]) -> String {
    let lines = [&["MULTI"], commands, &["EXEC"]].concat();
    client.pipe(&lines, lines.len()).pop().unwrap()
}

fn load_command(option: &str, version: u8) -> String {
    let code = format!("redis.register_function('f', function() return {version} end)");
    format!(r##"FUNCTION LOAD {option} "#!lua name=lib\n{code}""##)
}

#[test]
fn a_message_follows_the_commit_of_its_transaction() {
    let fixture = Fixture::new(&["--notify-keyspace-events", "K$"]);
    let (mut client, mut subscriber) = (fixture.connect(), fixture.connect());
    subscriber.query("SUBSCRIBE __keyspace@0__:k");
    subscriber.query("SSUBSCRIBE shard");
    let commands = [
        "SET k v",
        "PUBLISH __keyspace@0__:k first",
        r#"EVAL "return redis.call('publish', '__keyspace@0__:k', 'second')" 0"#,
        "SPUBLISH shard third",
    ];
    assert_eq!(exec(&mut client, &commands), "[OK 1 1 1]");
    // The event is sent once the write is visible.
    for message in ["set", "first", "second"] {
        let expected = format!("[message __keyspace@0__:k {message}]");
        assert_eq!(subscriber.receive_text(), expected);
    }
    assert_eq!(subscriber.receive_text(), "[smessage shard third]");
}

#[test]
fn a_transaction_that_does_not_commit_has_no_effect() {
    let fixture = Fixture::new(&["--script-time-limit", "20"]);
    let (mut client, mut subscriber) = (fixture.connect(), fixture.connect());
    subscriber.query("SUBSCRIBE c");
    let (load, kill) = (load_command("", 1), "CLIENT KILL TYPE pubsub");
    let effects = [
        "SET k v",
        "PUBLISH c plain",
        r#"EVAL "return redis.call('publish', 'c', 'script')" 0"#,
        "CONFIG SET timeout 77",
        "ACL SETUSER nobody",
        "CLIENT SETNAME named",
        "CLIENT TRACKING ON",
        "SELECT 1",
        &load,
        kill,
    ];
    // With active expiry off, only the store detects that a watched key has expired.
    client.query("DEBUG SET-ACTIVE-EXPIRE 0");
    wait_for("a watch on a live key", || {
        let lines = ["UNWATCH", "SET w v PX 200", "WATCH w", "EXISTS w"];
        client.pipe(&lines, 4)[3] == "1"
    });
    wait_for("the expiry", || client.query("EXISTS w") == "0");
    assert_eq!(exec(&mut client, &effects), "(nil)");
    let with_endless_script = [&effects[..], &[r#"EVAL "while true do end" 0"#]].concat();
    assert!(exec(&mut client, &with_endless_script).contains("script-time-limit"));

    assert!(client.query("CLIENT INFO").contains(" db=0 "));
    client.assert_reply("EXISTS k", "0");
    client.assert_reply("CONFIG GET timeout", "[timeout 0]");
    client.assert_reply("ACL USERS", "[default]");
    client.assert_reply("CLIENT GETNAME", "(nil)");
    client.assert_reply("CLIENT GETREDIR", "-1");
    client.assert_reply("FUNCTION LIST", "[]");
    client.assert_reply("PUBLISH c end", "1");
    assert_eq!(subscriber.receive_text(), "[message c end]");
}

#[test]
fn watch_detects_concurrent_writes_that_restore_the_original_state() {
    let fixture = Fixture::new(&["--threads", "3"]);
    fixture.connect().query("SET {k}count 0");
    let increment = |mut client: Client| {
        let mut commits = 0;
        while commits < 100 {
            let read = client.pipe(&["WATCH k", "GET {k}count"], 2);
            let set = format!("SET {{k}}count {}", read[1].parse::<u32>().unwrap() + 1);
            commits += u32::from(exec(&mut client, &["SET k 1", "DEL k", &set]) != "(nil)");
        }
    };
    std::thread::scope(|scope| {
        for client in [(); 6].map(|()| fixture.connect()) {
            scope.spawn(move || increment(client));
        }
    });
    fixture.connect().assert_reply("GET {k}count", "600");
}

#[test]
fn scripts_functions_and_tracking_take_effect_within_their_transaction() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    let by_digest = "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0";
    let reply = exec(&mut client, &[r#"SCRIPT LOAD "return 1""#, by_digest]);
    assert!(reply.ends_with(" 1]"), "{reply}");
    let (first, second) = (load_command("", 1), load_command("REPLACE", 2));
    let commands = [&first, "FCALL f 0", &second, "FCALL f 0"];
    assert_eq!(exec(&mut client, &commands), "[lib 1 lib 2]");
    client.assert_reply("FCALL f 0", "2");

    let mut reader = fixture.raw_resp3();
    reader.send("MULTI\r\nCLIENT TRACKING ON\r\nGET k\r\nEXEC\r\n");
    reader.expect("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n_\r\n");
    client.query("SET k v");
    reader.expect(">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n");
}

#[test]
fn a_client_that_does_not_read_delays_no_committed_message() {
    let fixture = Fixture::new(&[]);
    let (mut client, mut subscriber) = (fixture.connect(), fixture.connect());
    subscriber.query("SUBSCRIBE c");
    // The LRANGE reply is streamed, so the script joins the same batch and commits before any reply is sent.
    let element = "x".repeat(16 << 10);
    let push = [vec!["RPUSH", "list"], vec![&element; 2_048]].concat();
    assert_eq!(client.call(&push).unwrap(), Reply::Integer(2_048));
    let lines = [
        "LRANGE list 0 -1",
        r#"EVAL "return redis.call('publish', 'c', 'm')" 0"#,
    ];
    client.pipe(&lines, 0);
    assert_eq!(subscriber.receive_text(), "[message c m]");
}

#[test]
fn publishing_an_oversized_message_from_a_script_fails() {
    let fixture = Fixture::new(&[]);
    let script = "return redis.call('publish', 'c', ('x'):rep(2^24))";
    let reply = fixture.connect().call(&["EVAL", script, "0"]).unwrap();
    assert!(is_error(&reply), "{reply:?}");
    assert!(render(reply).contains("too long"));
}
