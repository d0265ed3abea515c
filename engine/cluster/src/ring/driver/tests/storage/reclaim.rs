//! The disk space of deleted data is reclaimed, and deleted keys do not slow down scans.

use trilith_store::random::Random;

use crate::ring::driver::tests::*;

const DATA_BYTES: u64 = 3 << 20;

/// Starts a single node, and runs `template` with incompressible values of `len` bytes until `DATA_BYTES` are written.
fn populated_cluster(template: &str, len: u64) -> Cluster {
    let (cluster, mut rng) = (Cluster::single_standalone_node(), Random::new(len));
    for number in 0..DATA_BYTES / len {
        let value = String::from_iter((0..len).map(|_| char::from(b'0' + rng.below(64) as u8)));
        let line = template.replace('#', &number.to_string());
        assert!(!cluster.query(0, &line.replace('$', &value)).is_error());
    }
    assert!(stored_bytes(&cluster) > DATA_BYTES / 2);
    cluster
}

fn stored_bytes(cluster: &Cluster) -> u64 {
    cluster.node(0).store().ranges().stored_bytes()
}

#[test]
fn tables_shrink_within_a_minute_of_a_removal() {
    let overwrite = format!("MSET {}", expand(0..96, "# short"));
    for (template, len, removal) in [
        ("SET # $", 1 << 10, "FLUSHALL"),
        ("SET # $", 32 << 10, &format!("DEL {}", expand(0..96, "#"))),
        ("SET # $", 32 << 10, &overwrite),
        ("SET # $ EX 20", 1 << 10, "DBSIZE"),
        ("APPEND k $", 128 << 10, "DEL k"),
        ("RPUSH k $", 1 << 10, "LTRIM k 0 99"),
    ] {
        let mut cluster = populated_cluster(template, len);
        assert!(!cluster.query(0, removal).is_error());
        cluster.restart(0);
        cluster.sleep_ms(60_000);
        let stored = stored_bytes(&cluster);
        assert!(stored < DATA_BYTES / 10, "{removal:.9}: {stored}");
    }
}

#[test]
fn manual_compaction_frees_garbage_below_the_automatic_threshold() {
    for len in [1 << 10, 8 << 10] {
        let cluster = populated_cluster("SET # $", len);
        let compact = || cluster.block_on(cluster.node(0).compact()).unwrap();
        compact();
        let before = stored_bytes(&cluster);
        let keys = expand(0..DATA_BYTES / len / 10, "#7");
        cluster.query(0, &format!("DEL {keys}"));
        cluster.sleep_ms(20_000);
        let dead = cluster.node(0).store().ranges().dead_bytes();
        assert!((DATA_BYTES / 25..DATA_BYTES / 5).contains(&dead), "{dead}");
        compact();
        assert!(stored_bytes(&cluster) < before - DATA_BYTES / 12);
    }
}

#[test]
fn a_scan_examines_a_bounded_number_of_deleted_keys_and_seeks_a_prefix() {
    let cluster = Cluster::single_standalone_node();
    for keys in [0..500, 500..1000, 1000..1500] {
        let set = format!("MSET {}", expand(keys.clone(), "a# 1 c# 1"));
        let delete = format!("DEL {}", expand(keys, "a#"));
        cluster.run(0, &[set, delete]);
    }
    let first = cluster.query_text(0, "SCAN 0");
    let rest = first.strip_prefix("[$").unwrap();
    let cursor = rest.strip_suffix(" []]").unwrap();
    let second = cluster.query_text(0, &format!("SCAN {cursor}"));
    assert!(second.contains("[$c0 $c1 "));
    assert_eq!(cluster.query_text(0, "SCAN 0 MATCH c999*"), "[$0 [$c999]]");
}
