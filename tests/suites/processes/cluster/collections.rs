//! Collections in a cluster: blocked clients on any node, and ranges that move.

use trilith_tests::Client;

use super::*;
use crate::support::{ClientExt, CommandExt, to_str, tool};

const ELEMENTS: usize = 3_000;

/// For each type, a command that adds the element `#` and a command that reads all elements.
const TYPES: [(&str, &str); 5] = [
    ("RPUSH list #", "LRANGE list 0 -1"),
    ("HSET hash # value-#", "HGETALL hash"),
    ("SADD set member-#", "SMEMBERS set"),
    ("ZADD zset # member-#", "ZRANGE zset 0 -1 WITHSCORES"),
    ("XADD stream 1-# field #", "XRANGE stream - +"),
];

fn array(line: &str) -> Reply {
    Reply::Array(line.split(' ').map(Reply::bulk).collect())
}

/// Connects to a node and selects a database other than 0.
fn connect(cluster: &Cluster, node: usize) -> Client {
    let mut client = cluster.connect(node).unwrap();
    client.assert_ok("SELECT 5");
    client
}

#[test]
fn clients_block_and_subscribe_on_a_leader_a_follower_and_a_node_without_a_replica() {
    let options = ClusterOptions::default().quorum(2, 2, 1);
    let cluster = TempCluster::start(options.concurrent_moves(64));
    for node in 0..3 {
        let [mut waiter, mut observer] = [(); 2].map(|()| connect(&cluster, node));
        let mut producer = connect(&cluster, (node + 1) % 3);
        waiter.send(b"BLPOP queue 0\r\n").unwrap();
        let is_blocked = || observer.query("INFO clients").contains("blocked_clients:1");
        wait_until("a blocked client", TIMEOUT, is_blocked);
        assert_eq!(producer.execute("RPUSH queue job"), Reply::Integer(1));
        assert_eq!(waiter.receive().unwrap(), array("queue job"));

        observer.execute(&format!("SSUBSCRIBE news-{node}"));
        producer.execute(&format!("SPUBLISH news-{node} rain"));
        let message = array(&format!("smessage news-{node} rain"));
        assert_eq!(observer.receive().unwrap(), message);
    }
}

#[test]
fn large_collections_move_with_their_ranges_and_are_verified() {
    let options = ClusterOptions::default().nodes(1).quorum(1, 1, 1);
    let mut cluster = TempCluster::start(options.concurrent_moves(64));
    let read_all =
        |cluster: &Cluster, node| TYPES.map(|(_, read)| connect(cluster, node).execute(read));
    for (add, _) in TYPES {
        let adds = Vec::from_iter((0..ELEMENTS).map(|n| add.replace('#', &n.to_string())));
        let mut client = connect(&cluster, 0);
        client.pipeline_lines(&adds.join("; ")).unwrap();
    }
    let before = read_all(&cluster, 0);
    let is_large = |reply: &Reply| matches!(reply, Reply::Array(all) if all.len() >= ELEMENTS);
    assert!(before.iter().all(is_large));

    let new = cluster.add().unwrap();
    cluster.await_converged(TIMEOUT).unwrap();
    for node in [0, new] {
        assert!(read_all(&cluster, node) == before, "at node {node}");
    }
    run(&cluster, new, &["drain", cluster.id(0)]);
    cluster.await_converged(TIMEOUT).unwrap();
    cluster.stop_all().unwrap();
    tool(&["verify", to_str(&cluster.data_dir(new))]).succeeds();

    cluster.restart(new).unwrap();
    assert!(read_all(&cluster, new) == before);
    let mut client = connect(&cluster, new);
    assert_eq!(client.execute("DBSIZE"), Reply::Integer(5));
    assert_eq!(client.execute("ZPOPMIN zset"), array("member-0 0"));
}
