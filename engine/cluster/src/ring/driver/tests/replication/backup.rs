//! Tests of range backups: a backup from any replica contains every acknowledged write.

use crate::ring::META;
use crate::ring::driver::tests::*;
use trilith_store::ErrorKind;

/// Takes a backup of a key's range on a node, and returns the key's value in it.
fn value_in_backup(cluster: &Cluster, index: usize, key: &str) -> Option<Vec<u8>> {
    cluster.block_on(async {
        let mut backup = cluster.node(index).backup(range_of_key(key)).await.unwrap();
        loop {
            let part = backup.next(100).await.unwrap();
            if part.is_empty() {
                return None;
            }
            if let Some(entry) = part.into_iter().find(|entry| entry.key == key) {
                return Some(entry.value.to_vec());
            }
        }
    })
}

fn backup_error(cluster: &Cluster, index: usize, range: u32) -> Option<ErrorKind> {
    let backup = cluster.block_on(cluster.node(index).backup(range));
    backup.err().map(|error| error.kind())
}

#[test]
fn a_backup_from_any_replica_has_all_acknowledged_writes() {
    let cluster = Cluster::new(3, MAJORITY);
    for n in 0..60 {
        let key = format!("key{}", n % 20);
        let value = n.to_string();
        let set = format!("SET {key} {value}");
        assert_eq!(cluster.query(n % 3, &set), Reply::OK);
        let backed_up = value_in_backup(&cluster, (n / 20 + n) % 3, &key);
        assert_eq!(backed_up, Some(value.into_bytes()));
    }
    assert_eq!(backup_error(&cluster, 0, META), Some(ErrorKind::Invalid));
}

#[test]
fn a_single_node_backup_keeps_its_ranges_owned() {
    let cluster = Cluster::single_node(MAJORITY, 3);
    let range = range_of_key("key");
    let is_owned = |cluster: &Cluster| cluster.node(0).inner.logs.solo.owns(range);
    cluster.wait_until("the range is owned exclusively", is_owned);
    for n in 0..50 {
        let value = n.to_string();
        assert_eq!(cluster.query(0, &format!("SET key {value}")), Reply::OK);
        let backed_up = value_in_backup(&cluster, 0, "key");
        assert_eq!(backed_up, Some(value.into_bytes()));
        assert!(is_owned(&cluster));
    }
}

#[test]
fn a_possibly_stale_replica_rejects_backups() {
    let mut cluster = Cluster::new(3, MAJORITY);
    assert_eq!(cluster.query(0, "SET key 1"), Reply::OK);
    cluster.kill(1);
    cluster.kill(2);
    let error = backup_error(&cluster, 0, range_of_key("key"));
    assert_eq!(error, Some(ErrorKind::Failed));
}

#[test]
fn a_node_without_a_replica_rejects_backups() {
    let cluster = Cluster::new(4, MAJORITY);
    let range = range_of_key("key");
    let index = (0..4).find(|&index| cluster.range(index, range).is_none());
    let index = index.expect("only three of the four nodes have a replica");
    let error = backup_error(&cluster, index, range);
    assert_eq!(error, Some(ErrorKind::Invalid));
}

#[test]
fn only_a_single_node_pins_all_ranges_atomically() {
    let cluster = Cluster::single_node(MAJORITY, 3);
    assert_eq!(cluster.query(0, "SET apple 1"), Reply::OK);
    let pinned = cluster.block_on(cluster.node(0).backup_all());
    let pinned = pinned.unwrap().unwrap();
    assert_eq!(cluster.query(0, "RENAME apple banana"), Reply::OK);
    for (key, count) in [("banana", 0), ("apple", 1)] {
        let mut range = pinned.range(range_of_key(key)).unwrap();
        let part = cluster.block_on(range.next(100)).unwrap();
        assert_eq!(part.len(), count, "{key}");
    }
    assert!(pinned.range(META).is_err());

    let cluster = Cluster::new(2, MAJORITY);
    let pinned = cluster.block_on(cluster.node(0).backup_all());
    assert!(pinned.unwrap().is_none());
}
