//! Pub/Sub messages and keyspace events.

use trilith_tests::{Cluster, ClusterOptions};

use super::fixture::{Fixture, start_cluster, wait_for};
use crate::support::{ClientExt, is_error};

#[test]
fn subscribers_receive_messages_in_resp2_and_resp3() {
    let fixture = Fixture::new(&[]);
    let (mut resp2, mut resp3) = (fixture.raw(), fixture.raw());
    resp2.send("SUBSCRIBE a b\r\nPSUBSCRIBE x*\r\nPING\r\nGET k\r\n");
    resp2.expect(
        "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\nb\r\n:2\r\n",
    );
    resp2.expect("*3\r\n$10\r\npsubscribe\r\n$2\r\nx*\r\n:3\r\n*2\r\n$4\r\npong\r\n$0\r\n\r\n");
    resp2.expect("-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context\r\n");
    resp3.send("HELLO 3\r\n");
    resp3.expect("%7\r\n$6\r\nserver\r\n$5\r\nredis\r\n$7\r\nversion\r\n$5\r\n8.4.0\r\n$5\r\nproto\r\n:3\r\n$2\r\nid\r\n");
    resp3.read_until("modules\r\n*0\r\n");
    resp3.send("SUBSCRIBE a\r\nGET k\r\n");
    resp3.expect(">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n_\r\n");
    let mut client = fixture.connect();
    client.assert_reply("PUBSUB NUMSUB a b c", "[a 2 b 1 c 0]");
    client.assert_reply("PUBSUB CHANNELS", "[a b]");
    client.assert_reply("PUBSUB NUMPAT", "1");
    client.assert_reply("PUBLISH a hi", "2");
    client.assert_reply("PUBLISH x1 ho", "1");
    client.assert_reply("PUBLISH y1 ho", "0");
    resp2.expect("*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$2\r\nhi\r\n*4\r\n$8\r\npmessage\r\n$2\r\nx*\r\n$2\r\nx1\r\n$2\r\nho\r\n");
    resp3.expect(">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$2\r\nhi\r\n");
    resp2.send("UNSUBSCRIBE\r\nPUNSUBSCRIBE x*\r\nUNSUBSCRIBE\r\nGET k\r\n");
    resp2.expect("*3\r\n$11\r\nunsubscribe\r\n$1\r\na\r\n:2\r\n*3\r\n$11\r\nunsubscribe\r\n$1\r\nb\r\n:1\r\n");
    resp2.expect("*3\r\n$12\r\npunsubscribe\r\n$2\r\nx*\r\n:0\r\n*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n$-1\r\n");
    // A subscription ends with its connection.
    drop(resp3);
    wait_for("the end of a subscription", || {
        client.query("PUBSUB CHANNELS") == "[]"
    });
}

#[test]
fn cross_slot_moves_emit_the_events_of_a_single_command() {
    let fixture = Fixture::new(&["--notify-keyspace-events", "KEA"]);
    let mut subscriber = fixture.connect();
    subscriber.query("PSUBSCRIBE __keyspace@0__:*");
    let mut client = fixture.connect();
    for (line, events) in [
        ("SET a 1 EX 100", &["a set", "a expire"][..]),
        ("RENAME a b", &["a rename_from", "b rename_to"]),
        ("RENAME b a", &["b rename_from", "a rename_to"]),
        ("COPY a c", &["c copy_to"]),
        ("GETEX c PERSIST", &["c persist"]),
        ("SET a 2 KEEPTTL", &["a set"]),
    ] {
        client.query(line);
        for expected in events {
            let message = subscriber.receive_text();
            let (key, event) = expected.split_once(' ').unwrap();
            let expected = format!("[pmessage __keyspace@0__:* __keyspace@0__:{key} {event}]");
            assert_eq!(message, expected, "{line}");
        }
    }
}

#[test]
fn messages_reach_the_subscribers_of_every_node() {
    let cluster = start_cluster(ClusterOptions::default().concurrent_moves(32), &[]);
    let mut subscriber = cluster.connect(1).unwrap();
    subscriber.assert_reply("SUBSCRIBE news", "[subscribe news 1]");
    for node in 0..3 {
        let mut publisher = cluster.connect(node).unwrap();
        let receivers = publisher.query(&format!("PUBLISH news {node}"));
        // PUBLISH counts the subscribers of its own node.
        assert_eq!(receivers, if node == 1 { "1" } else { "0" });
        let message = subscriber.receive_text();
        assert_eq!(message, format!("[message news {node}]"));
    }
    // These checks share the cluster, which is slow to start.
    a_rejected_transaction_publishes_nothing(&cluster);
    a_burst_is_delivered_completely(&cluster);
    subscribers_of_a_stalled_node_are_disconnected(&cluster);
}

fn a_rejected_transaction_publishes_nothing(cluster: &Cluster) {
    let (mut client, mut subscriber) = (cluster.connect(0).unwrap(), cluster.connect(1).unwrap());
    subscriber.query("SUBSCRIBE c");
    let lines = ["MULTI", "SET a 1", "SET b 1", "PUBLISH c refused", "EXEC"];
    assert!(client.pipe(&lines, 5)[4].starts_with("CROSSSLOT"));
    client.query("PUBLISH c end");
    assert_eq!(subscriber.receive_text(), "[message c end]");
}

/// The number of messages in a burst. In total they exceed a node's queue to a peer, but not `pubsub-buffer-limit`.
const BURST_MESSAGES: usize = 200;

/// A transaction that publishes a burst on `feed`, each message beginning with its number.
fn burst() -> Vec<Vec<String>> {
    let text = |number| format!("{number}{}", "x".repeat(100_000));
    let publish = |number| vec!["PUBLISH".into(), "feed".into(), text(number)];
    let mut commands = vec![vec!["MULTI".into()]];
    commands.extend((0..BURST_MESSAGES).map(publish));
    commands.push(vec!["EXEC".into()]);
    commands
}

fn a_burst_is_delivered_completely(cluster: &Cluster) {
    let (mut client, mut subscriber) = (cluster.connect(0).unwrap(), cluster.connect(1).unwrap());
    subscriber.query("SUBSCRIBE feed");
    let script = "for n = 0, ARGV[1] - 1 do redis.call('publish', 'feed', n .. ('x'):rep(1e5)) end";
    let script = ["EVAL", script, "0", &BURST_MESSAGES.to_string()].map(String::from);
    for commands in [burst(), vec![script.into()]] {
        let reply = client.pipeline(&commands).unwrap().pop().unwrap();
        assert!(!is_error(&reply), "{reply:?}");
        for number in 0..BURST_MESSAGES {
            let start = format!("[message feed {number}x");
            assert!(subscriber.receive_text().starts_with(&start), "{number}");
        }
    }
    assert!(client.query("INFO").contains("bus_dropped_messages:0\r\n"));
}

fn subscribers_of_a_stalled_node_are_disconnected(cluster: &Cluster) {
    let subscribe = |line| {
        let mut subscriber = cluster.connect(2).unwrap();
        subscriber.query(line);
        subscriber
    };
    let affected = ["SUBSCRIBE feed", "PSUBSCRIBE f*"].map(subscribe);
    let mut unaffected = ["SUBSCRIBE other", "SSUBSCRIBE feed"].map(subscribe);
    let mut client = cluster.connect(0).unwrap();
    cluster.pause(2).unwrap();
    client.pipeline(&burst()).unwrap();
    assert!(!client.query("INFO").contains("bus_dropped_messages:0\r\n"));
    cluster.resume(2).unwrap();
    let mut observer = cluster.connect(2).unwrap();
    wait_for("two disconnections", || {
        let stats = observer.query("INFO stats");
        stats.contains("pubsub_gap_disconnections:2\r\n")
    });
    for mut subscriber in affected {
        while subscriber.receive().is_ok() {}
    }
    client.pipe(&["PUBLISH other m", "SPUBLISH feed m"], 2);
    assert_eq!(unaffected[0].receive_text(), "[message other m]");
    assert_eq!(unaffected[1].receive_text(), "[smessage feed m]");
}

#[test]
fn keyspace_events_have_the_same_names_as_in_redis() {
    let fixture = Fixture::new(&["--notify-keyspace-events", "KEA"]);
    let (mut subscriber, mut client) = (fixture.connect(), fixture.connect());
    subscriber.assert_reply("PSUBSCRIBE __key*__:*", "[psubscribe __key*__:* 1]");
    let mut next_event = || {
        let message = subscriber.receive_text().replace("@0__", "");
        message.replace("pmessage __key*__:* ", "")
    };
    for (line, events) in [
        ("SET k v", &["set"][..]),
        ("SET k v EX 100", &["set", "expire"]),
        ("DEL k other", &["del"]),
        ("INCR n", &["incrby"]),
        ("APPEND n 1", &["append"]),
        ("PEXPIRE n 20", &["expire"]),
    ] {
        client.query(line);
        let key = line.split(' ').nth(1).unwrap();
        for event in events {
            let on_key = format!("[__keyspace:{key} {event}]");
            assert_eq!(next_event(), on_key, "{line}");
            let on_event = format!("[__keyevent:{event} {key}]");
            assert_eq!(next_event(), on_event, "{line}");
        }
    }
    assert_eq!(next_event(), "[__keyspace:n expired]");
    assert_eq!(next_event(), "[__keyevent:expired n]");
    client.assert_ok("CONFIG SET notify-keyspace-events ");
    client.query("SET k v");
    client.assert_reply("PUBLISH __keyx__:end x", "1");
    assert_eq!(next_event(), "[__keyx__:end x]");
}

#[test]
fn shard_channels_are_separate_from_global_channels() {
    let fixture = Fixture::new(&[]);
    let (mut client, mut other) = (fixture.connect(), fixture.connect());
    client.assert_reply("PSUBSCRIBE *", "[psubscribe * 1]");
    client.assert_reply("SSUBSCRIBE c", "[ssubscribe c 1]");
    assert!(other.query("CLIENT LIST").contains(" sub=0 psub=1 ssub=1 "));
    other.assert_reply("PUBSUB CHANNELS", "[]");
    other.assert_reply("PUBSUB SHARDCHANNELS", "[c]");
    other.assert_reply("PUBSUB SHARDNUMSUB c d", "[c 1 d 0]");
    other.assert_reply("SPUBLISH c first", "1");
    other.assert_reply("PUBLISH c second", "1");
    assert_eq!(client.receive_text(), "[smessage c first]");
    assert_eq!(client.receive_text(), "[pmessage * c second]");
    client.assert_reply("SUNSUBSCRIBE", "[sunsubscribe c 0]");
    other.assert_reply("SPUBLISH c third", "0");
}
