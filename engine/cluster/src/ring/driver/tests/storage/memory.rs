//! Entries that are larger than a node's memory budget, and the quota that keeps such entries rare.

use crate::ring::driver::tests::*;

const KEYS: usize = 30_000;

/// Sets, in one transaction, more keys than a test node's hash table has slots and more bytes than its arena holds.
fn set_all(cluster: &Cluster, value: &str) {
    let value = value.repeat(100);
    let sets = (0..KEYS).map(|key| command(&format!("SET {{a}}{key} {value}")));
    let replies = cluster.execute_batch(0, vec![transaction(sets.collect())]);
    assert!(replies == [Reply::Array(vec![Reply::OK; KEYS])]);
}

fn assert_all(cluster: &Cluster, value: &str) {
    for key in (0..KEYS).step_by(499).chain([KEYS - 1]) {
        let reply = cluster.query(0, &format!("GET {{a}}{key}"));
        assert_eq!(reply, bulk(&value.repeat(100)), "key {key}");
    }
    assert_eq!(cluster.query(0, "DBSIZE"), Reply::Int(KEYS as i64));
}

#[test]
fn an_entry_beyond_the_memory_budget_is_applied_and_replayed() {
    let mut cluster = Cluster::single_node(MAJORITY, 1);
    set_all(&cluster, "a");
    // These reads also cache keys, which the next entry must supersede although the hash table has no slots for them.
    assert_all(&cluster, "a");
    cluster.sleep_ms(2_000);
    assert_all(&cluster, "a");
    set_all(&cluster, "b");
    assert_all(&cluster, "b");
    cluster.sleep_ms(2_000);
    assert_all(&cluster, "b");

    let restart_with = |cluster: &mut Cluster, memory_bytes| {
        cluster.memory_bytes = memory_bytes;
        cluster.restart(0);
    };
    restart_with(&mut cluster, 64 << 20);
    assert_all(&cluster, "b");
    set_all(&cluster, "c");
    restart_with(&mut cluster, 1 << 20);
    assert_all(&cluster, "c");
}

#[test]
fn the_smallest_member_memory_budget_sets_the_write_quota() {
    let mut cluster = Cluster::new(3, MAJORITY);
    cluster.memory_bytes = 128 << 20;
    cluster.restart(0);
    cluster.await_convergence(3);
    cluster.query(0, "SETRANGE large 40000000 x");
    let error = cluster.error_of(0, "GETDEL large");
    assert!(error.contains("more than 32768 KiB"), "{error}");
}

#[test]
fn a_batch_of_large_reads_is_split_without_repeating_a_write() {
    for nodes in [1, 3] {
        let cluster = Cluster::new(nodes, MAJORITY);
        cluster.query(0, "SETRANGE large 999999 x");
        let lines = (0..40).flat_map(|n| [format!("MGET large other{n}"), "GET large".to_owned()]);
        let mut batch: Vec<_> = lines.map(|line| command(&line)).collect();
        batch.insert(20, command("INCR n"));
        batch.push(command("SET last 1"));
        let mut batch = CommandBatch::from_iter(batch);
        let mut parts = Vec::new();
        while !batch.is_empty() {
            parts.push(cluster.execute_prefix(0, &mut batch));
        }
        assert!(parts.len() > 4, "{nodes} nodes: {} parts", parts.len());
        let replies = parts.concat();
        assert_eq!(replies.len(), 82);
        assert!(!replies.iter().any(Reply::is_error));
        assert_eq!(cluster.query(0, "GET n"), bulk("1"));
    }
}

/// Runs a batch on node 0, and returns the number of replies from each call of `execute_prefix`.
fn reply_counts(cluster: &Cluster, lines: impl Iterator<Item = String>) -> Vec<usize> {
    let mut batch: CommandBatch = lines.map(|line| command(&line)).collect();
    let mut parts = Vec::new();
    while !batch.is_empty() {
        let replies = cluster.execute_prefix(0, &mut batch);
        assert!(!replies.iter().any(Reply::is_error));
        parts.push(replies.len());
    }
    parts
}

#[test]
fn a_batch_of_writes_that_return_large_values_is_split() {
    for nodes in [1, 3] {
        let cluster = Cluster::new(nodes, MAJORITY);
        cluster.query(0, "SETRANGE large 199999 x");
        let large = (0..100).map(|_| "GETEX large PERSIST".to_owned());
        assert_eq!(reply_counts(&cluster, large), [32, 32, 32, 4]);
        let small = (0..200).flat_map(|n| [format!("RPUSH list {n}"), "LPOP list".to_owned()]);
        assert_eq!(reply_counts(&cluster, small), [400]);
        assert_eq!(cluster.query(0, "LLEN list"), Reply::Int(0));
    }
}

#[test]
fn a_batch_of_large_forwarded_reads_is_split() {
    let cluster = Cluster::new(5, MAJORITY);
    for n in 0..12 {
        cluster.query(0, &format!("SETRANGE large{n} 199999 x"));
        let parts = reply_counts(&cluster, (0..70).map(|_| format!("GET large{n}")));
        assert!(parts.iter().all(|&replies| replies <= 32), "{n}: {parts:?}");
    }
}

#[test]
fn a_page_of_a_scan_is_bounded_by_the_length_of_its_keys() {
    let cluster = Cluster::single_node(MAJORITY, 1);
    let padding = "k".repeat(30_000);
    for n in 0..400 {
        cluster.query(0, &format!("SET {n}{padding} v"));
    }
    let (mut cursor, mut pages) = ("0".to_owned(), Vec::new());
    while pages.is_empty() || cursor != "0" {
        let (next, keys) = cluster.scan_page(0, &format!("SCAN {cursor} COUNT 100000"));
        cursor = next;
        pages.push(keys.len());
    }
    assert_eq!(pages, [280, 120]);
}

#[test]
fn an_mset_across_slots_that_exceeds_the_quota_writes_nothing() {
    let cluster = Cluster::single_node(MAJORITY, 1);
    let pairs: String = (0..220_000).map(|key| format!(" {{t}}{key} v")).collect();
    let batch = [format!("MSET other v{pairs}"), "DBSIZE".to_owned()];
    let batch = batch.map(|line| command(&line).in_database(1));
    let replies = cluster.execute_batch(0, batch.into());
    assert!(matches!(&replies[0], Reply::Error(text) if text.contains("of memory")));
    assert_eq!(replies[1], Reply::Int(0));
}

#[test]
fn xdel_is_not_charged_for_each_new_first_entry() {
    let (cluster, value) = (Cluster::single_node(MAJORITY, 1), "v".repeat(500_000));
    for id in 1..=80 {
        cluster.query(0, &format!("XADD x {id} f {value}"));
    }
    let ids = expand(1..80, "#");
    assert_eq!(cluster.query(0, &format!("XDEL x {ids}")), Reply::Int(79));
}

#[test]
fn a_few_hundred_long_members_are_copied_and_popped() {
    let (cluster, value) = (Cluster::single_standalone_node(), "v".repeat(100_000));
    for number in 0..200 {
        cluster.query(0, &format!("ZADD z {number} {number}{value}"));
    }
    for number in 0..105 {
        cluster.query(0, &format!("SADD s {number}{value}"));
    }
    cluster.query(0, &format!("ZADD z {}", expand(200..9_000, "# #")));
    for (line, check, len) in [
        ("ZRANGESTORE part z 0 99", "ZCARD part", 100),
        ("SORT z BY none LIMIT 0 99 STORE list", "LLEN list", 99),
        ("ZPOPMIN z 190", "ZCARD z", 8_810),
        ("SPOP s 100", "SCARD s", 5),
    ] {
        cluster.run_with(0, &[line], streaming());
        assert_eq!(cluster.query(0, check), Reply::Int(len), "{line}");
    }
}

#[test]
fn huge_members_in_a_shared_leaf_are_removed_without_being_read() {
    let cluster = Cluster::single_standalone_node();
    let value = "v".repeat(4_000_000);
    for number in 0..12 {
        cluster.query(0, &format!("ZADD z {number} {number}{value}"));
    }
    assert_eq!(cluster.query(0, "ZREMRANGEBYRANK z 1 10"), Reply::Int(10));
    assert_eq!(cluster.query(0, "ZCOUNT z 1 11"), Reply::Int(1));
}
