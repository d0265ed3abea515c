//! `SCAN` with concurrent scans, and after a failover.

use std::collections::BTreeSet;

use crate::ring::driver::tests::*;
use trilith_redis::command::Cursors;

/// Runs a complete scan, calling `on_page` for each page. Returns all keys.
fn scan_all(cluster: &Cluster, max_calls: usize, on_page: impl Fn(&[String])) -> Vec<String> {
    let text = |reply: &Reply| match reply {
        Reply::Bulk(bytes) => String::from_utf8(bytes.to_vec()).unwrap(),
        other => panic!("{other:?}"),
    };
    let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
    for _ in 0..max_calls {
        let (next, page) = cluster.scan_page(0, &format!("SCAN {cursor}"));
        let page: Vec<String> = page.iter().map(text).collect();
        assert!(page.iter().map(String::len).sum::<usize>() < 3 << 20);
        on_page(&page);
        found.extend(page);
        cursor = next;
        if cursor == "0" {
            return found;
        }
    }
    panic!("the scan has not ended after {max_calls} calls");
}

fn populated_cluster(keys: &BTreeSet<String>) -> Cluster {
    let cluster = Cluster::single_node(MAJORITY, 3);
    for key in keys {
        let reply = cluster.query_with_retry(0, &format!("SET {key} x"));
        assert_eq!(reply, Reply::OK);
    }
    cluster
}

#[test]
fn a_scan_keeps_its_position_while_others_scan() {
    let keys = (0..30).map(|number| format!("{{shop}}{number}")).collect();
    let cluster = populated_cluster(&keys);
    let found = scan_all(&cluster, 4, |_| {
        cluster.run(0, &["SCAN 0 COUNT 1"; 4096]);
    });
    assert!(found.iter().eq(&keys));
}

#[test]
fn a_scan_terminates_and_skips_no_key_if_its_cached_cursors_are_evicted() {
    // The first range takes several pages in hash order.
    let padding = "x".repeat(20_000);
    let long = (0..200).map(|number| format!("{{a}}{padding}{number}"));
    let short = (0..100).map(|number| format!("{{b}}{number}"));
    let keys = long.chain(short).collect();
    let cluster = populated_cluster(&keys);
    let found = scan_all(&cluster, 20, |page| {
        *cluster.node(0).inner.dispatcher.keyspace.cursors.lock() = Cursors::default();
        // Deleting returned keys must not shift the position.
        if let Some(key) = page.first() {
            cluster.query(0, &format!("DEL {key}"));
        }
    });
    assert!(found.into_iter().collect::<BTreeSet<_>>() == keys);
}

#[test]
fn a_new_leader_applies_its_log_before_it_scans() {
    let mut cluster = Cluster::new(3, MAJORITY);
    let range = range_of_key("k");
    let old_leader = cluster.leader_of(range);
    assert_eq!(cluster.query(old_leader, "SET k v"), Reply::OK);
    // The followers have the entry, but have not yet received its commit index.
    cluster.kill(old_leader);
    while !cluster.nodes().any(|node| node.leads(range)) {
        cluster.block_on(cluster.runtime.sleep(Duration::from_micros(250)));
    }
    let new_leader = cluster.leader_of(range);
    let stale = cluster.run_with(new_leader, &["DBSIZE"], weak_reads());
    assert_eq!(stale, [Reply::Int(0)]);
    let page = Reply::Array(vec![bulk("0"), Reply::Array(vec![bulk("k")])]);
    let replies = cluster.run(new_leader, &["SCAN 0", "DBSIZE"]);
    assert_eq!(replies, [page, Reply::Int(1)]);
}
