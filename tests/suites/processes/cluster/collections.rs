//! Collections in a cluster: blocked clients on any node, and ranges that move.

use std::process::Command;

use trilith_tests::Client;
use trilith_tests::server::binary;

use super::*;

const ELEMENTS: usize = 3_000;

/// For each type, a command that adds the element `#` and a command that reads all elements.
const TYPES: [(&str, &str); 5] = [
    ("RPUSH list #", "LRANGE list 0 -1"),
    ("HSET hash # value-#", "HGETALL hash"),
    ("SADD set member-#", "SMEMBERS set"),
    ("ZADD zset # member-#", "ZRANGE zset 0 -1 WITHSCORES"),
    ("XADD stream 1-# field #", "XRANGE stream - +"),
];

fn split_args(line: &str) -> Vec<String> {
    line.split(' ').map(Into::into).collect()
}

fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&split_args(line)).unwrap()
}

fn array(line: &str) -> Reply {
    Reply::Array(line.split(' ').map(Reply::bulk).collect())
}

/// Connects to a node and selects a database other than 0.
fn connect(cluster: &Cluster, node: usize) -> Client {
    let mut client = cluster.connect(node).unwrap();
    assert_eq!(call(&mut client, "SELECT 5"), Reply::ok());
    client
}

#[test]
fn clients_block_and_subscribe_on_a_leader_a_follower_and_a_node_without_a_replica() {
    let directory = temp_dir();
    let options = ClusterOptions::default()
        .quorum(2, 2, 1)
        .concurrent_moves(64);
    let cluster = options.start(directory.path()).unwrap();
    for node in 0..3 {
        let [mut waiter, mut observer] = [(); 2].map(|()| connect(&cluster, node));
        let mut producer = connect(&cluster, (node + 1) % 3);
        waiter.send(b"BLPOP queue 0\r\n").unwrap();
        poll_for("a blocked client", TIMEOUT, || {
            let Reply::Bulk(info) = call(&mut observer, "INFO clients") else {
                return None;
            };
            String::from_utf8_lossy(&info).find("blocked_clients:1")
        })
        .unwrap();
        assert_eq!(call(&mut producer, "RPUSH queue job"), Reply::Integer(1));
        assert_eq!(waiter.receive().unwrap(), array("queue job"));

        call(&mut observer, &format!("SSUBSCRIBE news-{node}"));
        call(&mut producer, &format!("SPUBLISH news-{node} rain"));
        assert_eq!(
            observer.receive().unwrap(),
            array(&format!("smessage news-{node} rain"))
        );
    }
}

#[test]
fn large_collections_move_with_their_ranges_and_are_verified() {
    let directory = temp_dir();
    let options = ClusterOptions::default()
        .nodes(1)
        .quorum(1, 1, 1)
        .concurrent_moves(64);
    let mut cluster = options.start(directory.path()).unwrap();
    let read_all =
        |cluster: &Cluster, node| TYPES.map(|(_, read)| call(&mut connect(cluster, node), read));
    for (add, _) in TYPES {
        let adds = (0..ELEMENTS).map(|number| split_args(&add.replace('#', &number.to_string())));
        connect(&cluster, 0)
            .pipeline(&adds.collect::<Vec<_>>())
            .unwrap();
    }
    let before = read_all(&cluster, 0);
    assert!(
        before
            .iter()
            .all(|reply| matches!(reply, Reply::Array(all) if all.len() >= ELEMENTS))
    );

    let new = cluster.add().unwrap();
    cluster.await_converged(TIMEOUT).unwrap();
    for node in [0, new] {
        assert!(read_all(&cluster, node) == before, "at node {node}");
    }
    run(&cluster, new, &["drain", cluster.id(0)]);
    cluster.await_converged(TIMEOUT).unwrap();
    cluster.stop_all().unwrap();
    let verified = Command::new(binary().unwrap())
        .arg("verify")
        .arg(cluster.data_dir(new))
        .output()
        .unwrap();
    assert!(verified.status.success(), "{}", output_text(&verified));

    cluster.restart(new).unwrap();
    assert!(read_all(&cluster, new) == before);
    let mut client = connect(&cluster, new);
    assert_eq!(call(&mut client, "DBSIZE"), Reply::Integer(5));
    assert_eq!(call(&mut client, "ZPOPMIN zset"), array("member-0 0"));
}
