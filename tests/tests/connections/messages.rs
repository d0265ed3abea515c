//! Messages and keyspace events.

use trilith_tests::{ClusterOptions, ServerOptions};

use super::trial::{Trial, await_that, converse, hear, say};

#[test]
fn subscribers_hear_what_is_published_in_either_protocol() {
    let trial = Trial::new(&[]);
    let (mut old, mut new) = (trial.raw(), trial.raw());
    old.send("SUBSCRIBE a b\r\nPSUBSCRIBE x*\r\nPING\r\nGET k\r\n");
    old.expect(
        "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\nb\r\n:2\r\n",
    );
    old.expect("*3\r\n$10\r\npsubscribe\r\n$2\r\nx*\r\n:3\r\n*2\r\n$4\r\npong\r\n$0\r\n\r\n");
    old.expect("-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context\r\n");
    new.send("HELLO 3\r\n");
    new.expect("%7\r\n$6\r\nserver\r\n$5\r\nredis\r\n$7\r\nversion\r\n$6\r\n7.0.15\r\n$5\r\nproto\r\n:3\r\n$2\r\nid\r\n");
    let mut rest = String::new();
    while !rest.ends_with("modules\r\n*0\r\n") {
        let mut byte = [0];
        std::io::Read::read_exact(&mut new.0, &mut byte).unwrap();
        rest.push(char::from(byte[0]));
    }
    new.send("SUBSCRIBE a\r\nGET k\r\n");
    new.expect(">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n_\r\n");
    let mut client = trial.connect();
    assert_eq!(say(&mut client, "PUBSUB NUMSUB a b c"), "[a 2 b 1 c 0]");
    assert_eq!(say(&mut client, "PUBSUB CHANNELS"), "[a b]");
    assert_eq!(say(&mut client, "PUBSUB NUMPAT"), "1");
    assert_eq!(say(&mut client, "PUBLISH a hi"), "2");
    assert_eq!(say(&mut client, "PUBLISH x1 ho"), "1");
    assert_eq!(say(&mut client, "PUBLISH y1 ho"), "0");
    old.expect("*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$2\r\nhi\r\n*4\r\n$8\r\npmessage\r\n$2\r\nx*\r\n$2\r\nx1\r\n$2\r\nho\r\n");
    new.expect(">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$2\r\nhi\r\n");
    old.send("UNSUBSCRIBE\r\nPUNSUBSCRIBE x*\r\nUNSUBSCRIBE\r\nGET k\r\n");
    old.expect("*3\r\n$11\r\nunsubscribe\r\n$1\r\na\r\n:2\r\n*3\r\n$11\r\nunsubscribe\r\n$1\r\nb\r\n:1\r\n");
    old.expect("*3\r\n$12\r\npunsubscribe\r\n$2\r\nx*\r\n:0\r\n*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n$-1\r\n");
    // A subscription ends with its connection.
    drop(new);
    await_that("the end of a subscription", || {
        say(&mut client, "PUBSUB CHANNELS") == "[]"
    });
}

#[test]
fn a_key_that_moves_to_another_slot_is_told_of_as_one_command() {
    let trial = Trial::new(&["--notify-keyspace-events", "KEA"]);
    let mut subscriber = trial.connect();
    say(&mut subscriber, "PSUBSCRIBE __keyspace@0__:*");
    let mut client = trial.connect();
    for (line, told) in [
        ("SET a 1 EX 100", &["a set", "a expire"][..]),
        ("RENAME a b", &["a rename_from", "b rename_to"]),
        ("RENAME b a", &["b rename_from", "a rename_to"]),
        ("COPY a c", &["c copy_to"]),
        ("GETEX c PERSIST", &["c persist"]),
        ("SET a 2 KEEPTTL", &["a set"]),
    ] {
        say(&mut client, line);
        for expected in told {
            let message = super::trial::shown(subscriber.receive().unwrap());
            let (key, event) = expected.split_once(' ').unwrap();
            let expected = format!("[pmessage __keyspace@0__:* __keyspace@0__:{key} {event}]");
            assert_eq!(message, expected, "{line}");
        }
    }
}

#[test]
fn messages_reach_the_subscribers_of_every_node() {
    let directory = tempfile::tempdir().unwrap();
    let server = ServerOptions::default().arguments(["--memory", "64mb"]);
    let options = ClusterOptions::default().server(server).moves_at_once(32);
    let cluster = options.start(directory.path()).unwrap();
    let mut subscriber = cluster.connect(1).unwrap();
    assert_eq!(say(&mut subscriber, "SUBSCRIBE news"), "[subscribe news 1]");
    for node in 0..3 {
        let mut publisher = cluster.connect(node).unwrap();
        let heard = say(&mut publisher, &format!("PUBLISH news {node}"));
        // PUBLISH counts the subscribers of its own node.
        assert_eq!(heard, if node == 1 { "1" } else { "0" });
        let message = super::trial::shown(subscriber.receive().unwrap());
        assert_eq!(message, format!("[message news {node}]"));
    }
}

#[test]
fn changes_of_keys_are_told_by_the_names_of_redis() {
    let trial = Trial::new(&["--notify-keyspace-events", "KEA"]);
    let (mut subscriber, mut client) = (trial.connect(), trial.connect());
    assert_eq!(
        say(&mut subscriber, "PSUBSCRIBE __key*__:*"),
        "[psubscribe __key*__:* 1]"
    );
    let mut told = || {
        let message = super::trial::shown(subscriber.receive().unwrap());
        message
            .replace("pmessage __key*__:* ", "")
            .replace("@0__", "")
    };
    for (line, events) in [
        ("SET k v", &["set"][..]),
        ("SET k v EX 100", &["set", "expire"]),
        ("DEL k other", &["del"]),
        ("INCR n", &["incrby"]),
        ("APPEND n 1", &["append"]),
        ("PEXPIRE n 20", &["expire"]),
    ] {
        say(&mut client, line);
        let key = line.split(' ').nth(1).unwrap();
        for event in events {
            assert_eq!(told(), format!("[__keyspace:{key} {event}]"), "{line}");
            assert_eq!(told(), format!("[__keyevent:{event} {key}]"), "{line}");
        }
    }
    assert_eq!(told(), "[__keyspace:n expired]");
    assert_eq!(told(), "[__keyevent:expired n]");
    assert_eq!(say(&mut client, "CONFIG SET notify-keyspace-events "), "OK");
    say(&mut client, "SET k v");
    assert_eq!(say(&mut client, "PUBLISH __keyx__:end x"), "1");
    assert_eq!(told(), "[__keyx__:end x]");
}

#[test]
fn shard_channels_are_others_than_plain_ones() {
    let trial = Trial::new(&[]);
    let (mut client, mut other) = (trial.connect(), trial.connect());
    converse(
        &mut client,
        &[
            ("PSUBSCRIBE *", "[psubscribe * 1]"),
            ("SSUBSCRIBE c", "[ssubscribe c 1]"),
        ],
    );
    assert!(say(&mut other, "CLIENT LIST").contains(" sub=0 psub=1 ssub=1 "));
    converse(
        &mut other,
        &[
            ("PUBSUB CHANNELS", "[]"),
            ("PUBSUB SHARDCHANNELS", "[c]"),
            ("PUBSUB SHARDNUMSUB c d", "[c 1 d 0]"),
            ("SPUBLISH c first", "1"),
            ("PUBLISH c second", "1"),
        ],
    );
    assert_eq!(hear(&mut client), "[smessage c first]");
    assert_eq!(hear(&mut client), "[pmessage * c second]");
    assert_eq!(say(&mut client, "SUNSUBSCRIBE"), "[sunsubscribe c 0]");
    assert_eq!(say(&mut other, "SPUBLISH c third"), "0");
}
