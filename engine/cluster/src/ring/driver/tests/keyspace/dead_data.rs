//! Requests that skip many expired fields or deleted keys, and the expiry counters.

use crate::ring::driver::expiry::MAX_LAZY_REMOVALS;
use crate::ring::driver::tests::*;

/// Starts a standalone cluster with background expiry disabled.
fn cluster_without_active_expiry(nodes: usize) -> Cluster {
    let cluster = match nodes {
        1 => Cluster::single_standalone_node(),
        _ => Cluster::standalone(nodes),
    };
    cluster.set_active_expiry(false);
    cluster
}

/// Creates the hash `h` with the live fields `plain` and `timed`, and so many expired fields that reads must first search
/// for the live ones on a snapshot.
fn expire_most_fields(cluster: &Cluster) {
    cluster.query(0, "HSET h plain 1");
    cluster.query(0, "HSETEX h EX 9999 FIELDS 1 timed 2");
    let pairs = expand(0..5000, "# v");
    cluster.query(0, &format!("HSETEX h PX 5 FIELDS 5000 {pairs}"));
    cluster.sleep_ms(1_000);
}

#[test]
fn reads_transactions_and_scripts_find_live_fields_among_many_expired_ones() {
    for nodes in [1, 3] {
        let cluster = cluster_without_active_expiry(nodes);
        expire_most_fields(&cluster);
        for index in 0..nodes {
            let run = |text| cluster.query_text(index, text);
            assert_eq!(run("HGETALL h"), "{$plain=$1 $timed=$2}");
            assert_eq!(run("SET k v; HKEYS h"), "[+OK [$plain $timed]]");
            assert_eq!(run("COPY h copy REPLACE; HLEN copy"), "[:1 :2]");
            let reply = cluster.eval(index, "HSET h own 3; HDEL h plain; HVALS h");
            assert_eq!(format_reply(&reply), "[$3 $2]");
            run("HDEL h own; HSET h plain 1");
        }
    }
}

/// Sends `slow`, then `write` from a second client, and returns the reply to `slow`.
fn run_with_concurrent_write(cluster: &Cluster, slow: Command, write: &str) -> String {
    let replies = cluster.spawn_client(0, vec![vec![slow]]);
    cluster.spawn_client(0, vec![vec![request(write)]]);
    cluster.wait_until("the slow command has a reply", |_| {
        !replies.lock().is_empty()
    });
    format_reply(&replies.lock()[0])
}

#[test]
fn writes_continue_while_a_transaction_skips_expired_fields() {
    let cluster = cluster_without_active_expiry(1);
    expire_most_fields(&cluster);
    let reply = run_with_concurrent_write(&cluster, request("SET k v; HKEYS h"), "HSET h added 3");
    assert_eq!(reply, "[+OK [$added $plain $timed]]");
}

#[test]
fn a_retried_scan_sees_writes_made_since_its_first_attempt() {
    for (scan, keys) in [
        ("KEYS *", "[$b $c $k]"),
        ("SCANRANGE a k", "[$b $c]"),
        ("SCANRANGE a k LIMIT 1 REV", "[$c]"),
        ("SCANRANGE a k LIMIT 1", "[$b]"),
    ] {
        let cluster = cluster_without_active_expiry(1);
        cluster.query(0, "MSET a 1 c 1");
        for from in (0..6_000).step_by(1_000) {
            let keys = || from..from + 1_000;
            cluster.query(0, &format!("MSET {}", expand(keys(), "b# v")));
            let deleted = cluster.query(0, &format!("DEL {}", expand(keys(), "b#")));
            assert_eq!(deleted, Reply::Int(1_000));
        }
        let slow = request(&format!("SET k v; {scan}"));
        let reply = run_with_concurrent_write(&cluster, slow, "DEL a; SET b 1");
        assert_eq!(reply, format!("[+OK {keys}]"), "{scan}");
    }
}

#[test]
fn scans_omit_a_hash_whose_fields_have_all_expired() {
    let cluster = cluster_without_active_expiry(1);
    cluster.query(0, "HSETEX small PX 5 FIELDS 1 f v");
    let pairs = expand(0..900, "# v");
    cluster.query(0, &format!("HSETEX large PX 5 FIELDS 900 {pairs}"));
    cluster.execute(0, request("HSET live f v; HSETEX live PX 5 FIELDS 1 g v"));
    cluster.sleep_ms(100);
    for (line, reply) in [
        ("KEYS *", "[$live]"),
        ("SCAN 0", "[$0 [$live]]"),
        ("SCANRANGE a z REV", "[$live]"),
        ("RANDOMKEY", "$live"),
    ] {
        assert_eq!(cluster.query_text(0, line), reply, "{line}");
    }
}

#[test]
fn a_field_that_is_read_after_its_expiry_and_then_set_counts_as_expired() {
    for nodes in [1, 3] {
        let cluster = cluster_without_active_expiry(nodes);
        for index in 0..nodes {
            cluster.execute(index, request("HSET h keep 1; HSETEX h PX 5 FIELDS 1 f v"));
            cluster.sleep_ms(100);
            assert_eq!(cluster.query(index, "HGET h f"), Reply::Null);
            cluster.query(index, "HSET h f w");
        }
        cluster.sleep_ms(500);
        for node in cluster.nodes() {
            assert_eq!(node.store().commands().expired_fields(), nodes as u64);
        }
    }
}

#[test]
fn many_reads_of_an_expired_field_log_a_bounded_number_of_removals() {
    let cluster = cluster_without_active_expiry(3);
    let leader = cluster.leader_of(0);
    cluster.run(leader, &["HSET h keep 1", "HSETEX h PX 5 FIELDS 1 f v"]);
    cluster.sleep_ms(100);
    cluster.query(leader, "SET k v");
    let before = cluster.applied_index(leader);
    cluster.run(leader, &["HGET h f"; 8 * MAX_LAZY_REMOVALS]);
    cluster.sleep_ms(1_000);
    let entries = (cluster.applied_index(leader) - before) as usize;
    assert!((1..2 * MAX_LAZY_REMOVALS).contains(&entries), "{entries}");
}

#[test]
fn past_deadlines_update_expiry_stats_as_in_redis() {
    let cluster = cluster_without_active_expiry(1);
    let writes = [
        "SET a v PXAT 1",
        "SET a v PXAT 1 XX",
        "SET a v",
        "PEXPIREAT a 1",
    ];
    cluster.run(0, &writes);
    let script = "SET b v; SET b v PXAT 1; HSETEX h PXAT 1 FIELDS 2 f v g v";
    cluster.eval(0, script);
    let commands = cluster.node(0).store().commands();
    assert_eq!((commands.expired_keys(), commands.expired_fields()), (2, 2));
}

#[test]
fn every_replica_counts_the_hashes_with_field_deadlines() {
    let mut cluster = Cluster::standalone(3);
    let assert_counts = |cluster: &Cluster, expected: [i64; 2], after: &str| {
        cluster.sleep_ms(1_000);
        for node in cluster.nodes() {
            let counts = cluster.block_on(node.store().expiring_hashes());
            assert_eq!(counts.unwrap()[..2], expected, "{after}");
        }
    };
    cluster.execute(0, command("HSETEX a EX 999 FIELDS 1 f v").in_database(1));
    for (line, expected) in [
        (
            "HSETEX a EX 999 FIELDS 2 f v g v; HSETEX b EX 999 FIELDS 1 f v",
            2,
        ),
        ("HEXPIRE a 500 FIELDS 1 f; RENAME b c; COPY c d", 3),
        ("HPERSIST c FIELDS 1 f; SET d v", 1),
        ("HSETEX e PX 5 FIELDS 1 f v", 1),
        (
            "HSETEX e EX 999 FIELDS 1 f v; FLUSHDB; HSETEX a EX 999 FIELDS 1 f v",
            1,
        ),
    ] {
        cluster.execute(0, request(line));
        assert_counts(&cluster, [expected, 1], line);
    }
    let script = "HSETEX s EX 9 FIELDS 1 f v; HEXPIRE s 999 FIELDS 1 f; COPY s t; DEL a";
    cluster.eval(0, script);
    assert_counts(&cluster, [2, 1], "a script");
    (0..3).for_each(|index| cluster.restart(index));
    assert_counts(&cluster, [2, 1], "a restart");
}
