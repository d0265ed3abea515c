//! The effects of a transaction outside the store appear after its commit, or never.

use trilith_tests::{Client, Reply};

use crate::connections::trial::{Trial, await_that, converse, hear, pipe, say, shown};

/// The reply to EXEC after these inline commands.
fn exec(client: &mut Client, commands: &[&str]) -> String {
    let lines = [&["MULTI"], commands, &["EXEC"]].concat();
    pipe(client, &lines, lines.len()).pop().unwrap()
}

fn load(how: &str, version: u8) -> String {
    let code = format!("redis.register_function('f', function() return {version} end)");
    format!(r##"FUNCTION LOAD {how} "#!lua name=lib\n{code}""##)
}

#[test]
fn a_message_follows_the_commit_of_its_transaction() {
    let trial = Trial::new(&["--notify-keyspace-events", "K$"]);
    let (mut client, mut subscriber) = (trial.connect(), trial.connect());
    say(&mut subscriber, "SUBSCRIBE __keyspace@0__:k");
    say(&mut subscriber, "SSUBSCRIBE shard");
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
        assert_eq!(hear(&mut subscriber), expected);
    }
    assert_eq!(hear(&mut subscriber), "[smessage shard third]");
}

#[test]
fn a_transaction_that_does_not_commit_has_no_effect() {
    let trial = Trial::new(&["--script-time-limit", "20"]);
    let (mut client, mut subscriber) = (trial.connect(), trial.connect());
    say(&mut subscriber, "SUBSCRIBE c");
    let (load, kill) = (load("", 1), "CLIENT KILL TYPE pubsub");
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
    // Only the store notices that a watched key has expired.
    say(&mut client, "DEBUG SET-ACTIVE-EXPIRE 0");
    await_that("a watch on a live key", || {
        let lines = ["UNWATCH", "SET w v PX 200", "WATCH w", "EXISTS w"];
        pipe(&mut client, &lines, 4)[3] == "1"
    });
    await_that("the expiry", || say(&mut client, "EXISTS w") == "0");
    assert_eq!(exec(&mut client, &effects), "(nil)");
    let stopped = [&effects[..], &[r#"EVAL "while true do end" 0"#]].concat();
    assert!(exec(&mut client, &stopped).contains("script-time-limit"));

    assert!(say(&mut client, "CLIENT INFO").contains(" db=0 "));
    converse(
        &mut client,
        &[
            ("EXISTS k", "0"),
            ("CONFIG GET timeout", "[timeout 0]"),
            ("ACL USERS", "[default]"),
            ("CLIENT GETNAME", "(nil)"),
            ("CLIENT GETREDIR", "-1"),
            ("FUNCTION LIST", "[]"),
            ("PUBLISH c end", "1"),
        ],
    );
    assert_eq!(hear(&mut subscriber), "[message c end]");
}

#[test]
fn watch_sees_concurrent_writes_that_leave_the_key_as_it_was() {
    let trial = Trial::new(&["--threads", "3"]);
    say(&mut trial.connect(), "SET {k}count 0");
    let increment = |mut client: Client| {
        let mut commits = 0;
        while commits < 100 {
            let read = pipe(&mut client, &["WATCH k", "GET {k}count"], 2);
            let set = format!("SET {{k}}count {}", read[1].parse::<u32>().unwrap() + 1);
            commits += u32::from(exec(&mut client, &["SET k 1", "DEL k", &set]) != "(nil)");
        }
    };
    std::thread::scope(|scope| {
        for client in [(); 6].map(|()| trial.connect()) {
            scope.spawn(move || increment(client));
        }
    });
    assert_eq!(say(&mut trial.connect(), "GET {k}count"), "600");
}

#[test]
fn commands_use_what_their_own_transaction_defines() {
    let trial = Trial::new(&[]);
    let mut client = trial.connect();
    let by_digest = "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0";
    let reply = exec(&mut client, &[r#"SCRIPT LOAD "return 1""#, by_digest]);
    assert!(reply.ends_with(" 1]"), "{reply}");
    let commands = [&load("", 1), "FCALL f 0", &load("REPLACE", 2), "FCALL f 0"];
    assert_eq!(exec(&mut client, &commands), "[lib 1 lib 2]");
    assert_eq!(say(&mut client, "FCALL f 0"), "2");

    let mut reader = trial.raw_resp3();
    reader.send("MULTI\r\nCLIENT TRACKING ON\r\nGET k\r\nEXEC\r\n");
    reader.expect("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n_\r\n");
    say(&mut client, "SET k v");
    reader.expect(">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n");
}

#[test]
fn a_client_that_does_not_read_withholds_no_committed_message() {
    let trial = Trial::new(&[]);
    let (mut client, mut subscriber) = (trial.connect(), trial.connect());
    say(&mut subscriber, "SUBSCRIBE c");
    // This reply is read in pages, so it does not end the batch: the script commits before any of it is sent.
    let element = "x".repeat(16 << 10);
    let push = [vec!["RPUSH", "list"], vec![&element; 2_048]].concat();
    assert_eq!(client.call(&push).unwrap(), Reply::Integer(2_048));
    let lines = [
        "LRANGE list 0 -1",
        r#"EVAL "return redis.call('publish', 'c', 'm')" 0"#,
    ];
    pipe(&mut client, &lines, 0);
    assert_eq!(hear(&mut subscriber), "[message c m]");
}

#[test]
fn a_script_is_told_that_its_message_is_too_long() {
    let trial = Trial::new(&[]);
    let script = "return redis.call('publish', 'c', ('x'):rep(2^24))";
    let reply = trial.connect().call(&["EVAL", script, "0"]).unwrap();
    assert!(matches!(reply, Reply::Error(_)), "{reply:?}");
    assert!(shown(reply).contains("too long"));
}
