//! Pub/Sub behaves as on a single server, whichever nodes the clients are connected to.

use std::time::Duration;

use super::*;
use crate::support::{TextExt, wait_until};

/// Includes one learner.
const NODES: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(30);

fn subscribe(cluster: &Cluster, node: usize, line: &str) -> Client {
    let mut client = cluster.connect(node).unwrap();
    let confirmation = client.execute(line);
    assert!(matches!(confirmation, Reply::Array(_)), "{confirmation:?}");
    client
}

/// Returns the payload of the next message.
fn next_message(subscriber: &mut Client) -> String {
    match subscriber.receive().unwrap() {
        Reply::Array(mut parts) => text(parts.pop().unwrap()),
        other => panic!("{other:?}"),
    }
}

fn await_receivers(publisher: &mut Client, count: i64) {
    let has_count = || publisher.execute("PUBLISH news probe") == Reply::Integer(count);
    wait_until("the number of receivers", TIMEOUT, has_count);
}

#[test]
fn every_node_counts_subscribers_cluster_wide() {
    let cluster = start(NODES);
    let mut subscribers = [
        subscribe(&cluster, 0, "SUBSCRIBE news"),
        subscribe(&cluster, 1, "SUBSCRIBE news"),
        subscribe(&cluster, 2, "PSUBSCRIBE n*"),
        subscribe(&cluster, 3, "PSUBSCRIBE n*"),
        subscribe(&cluster, 3, "SSUBSCRIBE part"),
    ];
    for node in 0..NODES {
        let client = &mut cluster.connect(node).unwrap();
        let pair = |name, count| Reply::Array(vec![Reply::bulk(name), Reply::Integer(count)]);
        let single = |name| Reply::Array(vec![Reply::bulk(name)]);
        for (line, expected) in [
            ("PUBLISH news m", Reply::Integer(4)),
            ("SPUBLISH part m", Reply::Integer(1)),
            ("PUBSUB CHANNELS", single("news")),
            ("PUBSUB NUMSUB news", pair("news", 2)),
            ("PUBSUB NUMPAT", Reply::Integer(1)),
            ("PUBSUB SHARDCHANNELS", single("part")),
            ("PUBSUB SHARDNUMSUB part", pair("part", 1)),
        ] {
            assert_eq!(client.execute(line), expected, "{line} at node {node}");
        }
        for subscriber in &mut subscribers {
            assert_eq!(next_message(subscriber), "m");
        }
    }
    let publisher = &mut cluster.connect(2).unwrap();
    subscribers[0].execute("UNSUBSCRIBE");
    assert_eq!(publisher.execute("PUBLISH news m"), Reply::Integer(3));
    drop(subscribers);
    await_receivers(publisher, 0);
}

#[test]
fn a_subscription_covers_exactly_the_messages_between_its_confirmations() {
    let cluster = start(NODES);
    let connect = |node| cluster.connect(node).unwrap();
    for (from, to) in (0..NODES).map(|node| (node, (node + 1) % NODES)) {
        let (publisher, subscriber) = (&mut connect(from), &mut connect(to));
        for _ in 0..10 {
            assert_eq!(publisher.execute("PUBLISH news before"), Reply::Integer(0));
            subscriber.execute("SUBSCRIBE news");
            assert_eq!(publisher.execute("PUBLISH news within"), Reply::Integer(1));
            let first = subscriber.execute("UNSUBSCRIBE");
            let message = ["message", "news", "within"].map(Reply::bulk);
            assert_eq!(first, Reply::Array(message.into()));
            subscriber.receive().unwrap();
        }
    }
}

#[test]
fn commands_transactions_and_scripts_publish_in_commit_order_on_every_node() {
    const ROUNDS: usize = 25;
    const SCRIPT: &str = "return redis.call('PUBLISH', 'news', 'n' .. redis.call('INCR', 'count'))";
    let cluster = start(NODES);
    let listen = |node| subscribe(&cluster, node, "SUBSCRIBE news");
    let mut subscribers: Vec<_> = (0..NODES).map(listen).collect();
    let receivers = &Reply::Integer(NODES as i64);
    std::thread::scope(|scope| {
        for mut client in (0..NODES).map(|node| cluster.connect(node).unwrap()) {
            scope.spawn(move || {
                for round in 0..ROUNDS {
                    let plain = client.execute(&format!("PUBLISH news plain{round}"));
                    assert_eq!(&plain, receivers);
                    assert_eq!(&client.call(&["EVAL", SCRIPT, "0"]).unwrap(), receivers);
                    // With `WATCH` the log records the transaction's resulting writes, and otherwise its commands.
                    client.execute(["UNWATCH", "WATCH unused"][round % 2]);
                    for line in ["MULTI", "PUBLISH news begin", "PUBLISH news end"] {
                        client.execute(line);
                    }
                    let expected = Reply::Array(vec![receivers.clone(); 2]);
                    assert_eq!(client.execute("EXEC"), expected);
                }
            });
        }
    });
    let drain = |subscriber: &mut Client| {
        Vec::from_iter((0..4 * ROUNDS * NODES).map(|_| next_message(subscriber)))
    };
    let received: Vec<_> = subscribers.iter_mut().map(drain).collect();
    assert!(received.iter().all(|messages| *messages == received[0]));
    let numbers = received[0].iter().filter_map(|text| text.strip_prefix('n'));
    assert!(numbers.eq((1..=ROUNDS * NODES).map(|number| number.to_string())));
    let is_atomic = |pair: &[String]| (pair[0] == "begin") == (pair[1] == "end");
    assert!(received[0].windows(2).all(is_atomic));

    let client = &mut cluster.connect(1).unwrap();
    for line in ["WATCH count", "INCR count", "MULTI", "PUBLISH news aborted"] {
        client.execute(line);
    }
    client.execute("EXEC");
    let only_publishes = "return redis.call('PUBLISH', 'news', 'last')";
    client.call(&["EVAL", only_publishes, "0"]).unwrap();
    for subscriber in &mut subscribers {
        assert_eq!(next_message(subscriber), "last");
    }
}

#[test]
fn a_restarted_node_replays_no_message_and_recounts_subscribers() {
    let mut cluster = start(3);
    let _surviving = subscribe(&cluster, 1, "SUBSCRIBE news");
    let _lost = subscribe(&cluster, 2, "SUBSCRIBE news");
    let publisher = &mut cluster.connect(0).unwrap();
    assert_eq!(publisher.execute("PUBLISH news old"), Reply::Integer(2));
    cluster.kill(2).unwrap();
    await_receivers(publisher, 1);
    cluster.restart(2).unwrap();
    let subscriber = &mut subscribe(&cluster, 2, "SUBSCRIBE news");
    publisher.execute("PUBLISH news new");
    assert_eq!(next_message(subscriber), "new");
    await_receivers(publisher, 2);
    await_receivers(&mut cluster.connect(2).unwrap(), 2);
}

#[test]
fn a_drained_node_disconnects_its_subscribers_and_still_publishes_and_counts_keys() {
    let cluster = start(NODES);
    let subscriber = &mut subscribe(&cluster, 3, "SUBSCRIBE news");
    let other = &mut subscribe(&cluster, 1, "SUBSCRIBE news");
    let client = &mut cluster.connect(3).unwrap();
    for line in ["SET a 1", "SELECT 2", "SET b 1 EX 1000", "SET c 1"] {
        client.execute(line);
    }
    let drained = cluster.run_cli(0, &["drain", cluster.id(3)]).unwrap();
    assert!(drained.status.success(), "{drained:?}");
    subscriber.set_timeout(TIMEOUT).unwrap();
    let error = subscriber.receive().unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::UnexpectedEof);

    await_receivers(client, 1);
    assert_eq!(next_message(other), "probe");
    let rejected = client.execute("SUBSCRIBE news");
    assert!(matches!(rejected, Reply::Error(text) if text.starts_with("TRYAGAIN")));
    let keyspace = text(client.execute("INFO keyspace"));
    keyspace.assert_contains(&["db0:keys=1,expires=0,", "db2:keys=2,expires=1,"]);
}
