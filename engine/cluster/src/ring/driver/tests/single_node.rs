//! Tests of a single-node cluster.

use super::*;
use trilith_redis::command::{Encoder, Protocol};

fn single_node_cluster() -> Cluster {
    Cluster::single_node(MAJORITY, 3)
}

// In a browser there is only one thread, and futures are not `Send`.
#[cfg(not(target_family = "wasm"))]
#[test]
fn driver_futures_are_send() {
    fn assert_send<T: Send>(future: T) -> T {
        future
    }
    let cluster = single_node_cluster();
    let node = cluster.node(0);
    let batch = vec![command("SET a 1")];
    let executing = assert_send(node.execute(batch, Consistency::default()));
    assert_eq!(cluster.block_on(executing), [Reply::OK]);
    drop(assert_send(node.propose(Proposal::Drain(node.id()))));
    drop(assert_send(node.recover(1)));
    drop(assert_send(node.close()));
}

#[test]
fn a_single_node_serves_writes_and_reads() {
    let cluster = single_node_cluster();
    assert_eq!(cluster.query(0, "SET a 1"), Reply::OK);
    assert_eq!(cluster.query(0, "INCR a"), Reply::Int(2));
    assert_eq!(cluster.query(0, "GET a"), bulk("2"));
    assert_eq!(cluster.query(0, "GET b"), Reply::Null);
    let status = cluster.range(0, range_of_key("a")).unwrap();
    assert_eq!(status.role, "master");
    assert_eq!((status.writes, status.reads), (2, 1));
}

#[test]
fn commands_of_one_batch_take_effect_in_their_order() {
    let cluster = single_node_cluster();
    let lines = [
        "GET k", "SET k 1", "GET k", "SET x 9", "INCR k", "GET k", "DEL k", "GET k", "GET x",
    ];
    let expected = [
        Reply::Null,
        Reply::OK,
        bulk("1"),
        Reply::OK,
        Reply::Int(2),
        bulk("2"),
        Reply::Int(1),
        Reply::Null,
        bulk("9"),
    ];
    assert_eq!(cluster.run(0, &lines), expected);
}

#[test]
fn writes_survive_a_restart() {
    for mode in [CrashMode::ProcessKilled, CrashMode::PowerLoss] {
        let mut cluster = single_node_cluster();
        let id = cluster.node(0).id();
        for n in 0..40 {
            assert_eq!(cluster.query(0, &format!("SET key{n} {n}")), Reply::OK);
        }
        // Wait for the periodic sync, because a power loss drops unsynced writes.
        cluster.sleep_ms(2_500);
        cluster.restart_single_node(mode);
        assert_eq!(cluster.node(0).id(), id);
        for n in 0..40 {
            let reply = cluster.query(0, &format!("GET key{n}"));
            assert_eq!(reply, bulk(&n.to_string()));
        }
        assert_eq!(cluster.query(0, "DBSIZE"), Reply::Int(40));
        let view = cluster.node(0).view();
        assert_eq!(view.map.as_ref().unwrap().version, 1);
        assert!(view.routes.iter().all(|&route| route == id) && view.routes.len() == 256);
    }
}

#[test]
fn multi_key_commands_work_across_slots() {
    let cluster = single_node_cluster();
    assert_eq!(cluster.query(0, "MSET a 1 b 2 c 3"), Reply::OK);
    let values = vec![bulk("3"), Reply::Null, bulk("1"), bulk("2")];
    assert_eq!(cluster.query(0, "MGET c none a b"), Reply::Array(values));
    assert_eq!(cluster.query(0, "EXISTS a b none"), Reply::Int(2));
    assert_eq!(cluster.query(0, "DEL a c none"), Reply::Int(2));
    assert_eq!(cluster.query(0, "MSET {x}a 1 {x}b 2"), Reply::OK);
    let values = vec![bulk("1"), bulk("2")];
    assert_eq!(cluster.query(0, "MGET {x}a {x}b"), Reply::Array(values));
}

#[test]
fn keyspace_commands_cover_all_ranges() {
    let cluster = single_node_cluster();
    for n in 0..100 {
        cluster.query(0, &format!("SET key{n} {n}"));
    }
    assert_eq!(cluster.query(0, "DBSIZE"), Reply::Int(100));
    let mut found = std::collections::BTreeSet::new();
    let mut cursor = "0".to_owned();
    loop {
        let (next, keys) = cluster.scan_page(0, &format!("SCAN {cursor} COUNT 7"));
        found.extend(keys.iter().map(|key| format!("{key:?}")));
        cursor = next;
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(found.len(), 100);
    let Reply::Array(keys) = cluster.query(0, "KEYS key1*") else {
        panic!("no keys");
    };
    assert_eq!(keys.len(), 11);
    let lines = ["SET last 1", "FLUSHALL", "DBSIZE", "SET next 1", "DBSIZE"];
    let expected = [
        Reply::OK,
        Reply::OK,
        Reply::Int(0),
        Reply::OK,
        Reply::Int(1),
    ];
    assert_eq!(cluster.run(0, &lines), expected);
    let Reply::Array(lines) = cluster.query(0, "EXPLAIN GET next") else {
        panic!("no explanation");
    };
    assert!(lines.len() > 3, "{lines:?}");
}

/// Returns the value of a field in a map reply.
fn field<'a>(reply: &'a Reply, name: &'static str) -> &'a Reply {
    let Reply::Map(fields) = reply else {
        panic!("no fields: {reply:?}");
    };
    let found = fields.iter().find(|(key, _)| *key == Reply::fixed(name));
    &found.unwrap_or_else(|| panic!("no {name}: {reply:?}")).1
}

#[test]
fn explain_fields_returns_a_map_for_each_key() {
    let cluster = single_node_cluster();
    cluster.run(0, &["SET name Alex"]);
    let Reply::Array(keys) = cluster.query(0, "EXPLAIN FIELDS MGET name none") else {
        panic!("no explanation");
    };
    let [name, none] = &keys[..] else {
        panic!("two keys: {keys:?}");
    };
    assert_eq!(*field(name, "key"), Reply::fixed("name"));
    assert_eq!(*field(name, "slot"), Reply::Int(5798));
    assert_eq!(*field(name, "range"), Reply::Int(90));
    let Reply::Array(nodes) = field(name, "nodes") else {
        panic!("no nodes");
    };
    assert_eq!(field(&nodes[0], "id"), field(name, "leader"));
    assert_eq!(*field(&nodes[0], "role"), Reply::fixed("leader"));
    assert_eq!(*field(name, "found"), Reply::Int(1));
    assert_eq!(*field(name, "bytes"), Reply::Int(4));
    let Reply::Array(steps) = field(name, "steps") else {
        panic!("no steps");
    };
    assert_eq!(*field(&steps[0], "layer"), Reply::fixed("hash-table"));
    assert_eq!(*field(&steps[0], "answer"), Reply::fixed("hit"));
    assert_eq!(*field(none, "found"), Reply::Int(0));
    // EXPLAIN does not execute a write.
    let explained = cluster.query(0, "EXPLAIN FIELDS DEL name");
    assert!(matches!(explained, Reply::Array(keys) if *field(&keys[0], "index") == Reply::Null));
    assert_eq!(cluster.query(0, "GET name"), Reply::fixed("Alex"));
}

fn try_get(cluster: &Cluster, key: &str) -> Option<String> {
    try_read(cluster, &format!("GET {key}"))
}

/// Returns the encoded reply to a read, if the synchronous fast path can serve it.
fn try_read(cluster: &Cluster, line: &str) -> Option<String> {
    let mut out = Vec::new();
    let mut encoder = Encoder::new(&mut out, Protocol::Resp2);
    let node = cluster.node(0);
    node.try_execute_sync(&command(line), Consistency::default(), &mut encoder)
        .then(|| String::from_utf8(out).unwrap())
}

#[test]
fn a_single_node_reads_without_a_read_index() {
    let cluster = single_node_cluster();
    cluster.query(0, "SET k v");
    assert_eq!(try_get(&cluster, "k").unwrap(), "$1\r\nv\r\n");
    assert_eq!(try_get(&cluster, "none").unwrap(), "$-1\r\n");
    // Once a key may have expired, only the range's clock can decide whether it has, so the synchronous fast path
    // declines the read.
    cluster.query(0, "SET k v PX 1000");
    assert!(try_get(&cluster, "k").is_some());
    cluster.sleep_ms(1_000);
    assert_eq!(try_get(&cluster, "k"), None);
    assert_eq!(cluster.query(0, "GET k"), Reply::Null);
}

#[test]
fn a_single_node_reads_several_ranges_synchronously() {
    let cluster = single_node_cluster();
    assert_ne!(range_of_key("a"), range_of_key("b"));
    cluster.run(0, &["SET a 1", "SET b 2 PX 1000"]);
    let reply = try_read(&cluster, "MGET a none b");
    assert_eq!(reply.unwrap(), "*3\r\n$1\r\n1\r\n$-1\r\n$1\r\n2\r\n");
    assert_eq!(try_read(&cluster, "DEL a b"), None);
    cluster.set_active_expiry(false);
    cluster.sleep_ms(1_000);
    assert_eq!(try_read(&cluster, "MGET a b"), None);
    assert_eq!(cluster.query(0, "EXISTS a b"), Reply::Int(1));
}

#[test]
fn a_replicated_range_has_no_fast_path_for_reads() {
    let cluster = Cluster::new(3, MAJORITY);
    cluster.query(0, "SET k v");
    assert_eq!(try_get(&cluster, "k"), None);
    assert_eq!(try_read(&cluster, "MGET k other"), None);
}

#[test]
fn keys_expire_through_the_log() {
    let cluster = single_node_cluster();
    cluster.query(0, "SET k v PX 1000");
    cluster.query(0, "SET stays v");
    cluster.sleep_ms(400);
    let Reply::Int(ttl_ms) = cluster.query(0, "PTTL k") else {
        panic!("PTTL did not return an integer");
    };
    assert!((500..=600).contains(&ttl_ms), "{ttl_ms}");
    cluster.sleep_ms(599);
    cluster.sleep_ms(1);
    // Read exactly at the deadline, with no intervening log entry.
    assert_eq!(cluster.query(0, "GET k"), Reply::Null);
    cluster.sleep_ms(2_000);
    assert_eq!(cluster.query(0, "DBSIZE"), Reply::Int(1));
    assert_eq!(cluster.node(0).stats().store.expired, 1);
    assert_eq!(cluster.node(0).stats().store.keys_with_deadline, 0);
}

#[test]
fn stats_count_elections_appends_and_reads() {
    let cluster = single_node_cluster();
    cluster.query(0, "SET a 1");
    cluster.query(0, "GET a");
    cluster.query(0, "GET none");
    let stats = cluster.node(0).stats();
    assert_eq!(stats.elections, 257);
    assert!(stats.appends > 257);
    assert_eq!((stats.store.hits, stats.store.misses), (1, 1));
    assert_eq!((stats.unknown, stats.forwards), (0, 0));
}
