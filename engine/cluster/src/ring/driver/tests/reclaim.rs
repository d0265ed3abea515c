//! Deleted data leaves the disk, and does not slow scans down.

use trilith_redis::command::testing::format_reply;
use trilith_store::random::Random;

use super::builds::each;
use super::*;

const BYTES: u64 = 3 << 20;

/// A node that has run `form` for incompressible values of this length.
fn filled(form: &str, len: u64) -> Cluster {
    let (cluster, mut random) = (
        Cluster::founded_in(Mode::Standalone, BALANCED, 1),
        Random::new(len),
    );
    for number in 0..BYTES / len {
        let value: String = (0..len)
            .map(|_| char::from(b'0' + random.below(64) as u8))
            .collect();
        assert!(
            !cluster
                .ask(
                    0,
                    &form.replace('#', &number.to_string()).replace('$', &value)
                )
                .is_error()
        );
    }
    assert!(stored(&cluster) > BYTES / 2);
    cluster
}

fn stored(cluster: &Cluster) -> u64 {
    cluster.node(0).store().ranges().stored_bytes()
}

#[test]
fn tables_shrink_within_a_minute_of_a_removal() {
    for (form, len, removal) in [
        ("SET # $", 1 << 10, "FLUSHALL"),
        ("SET # $", 32 << 10, &format!("DEL {}", each(0..96, "#"))),
        (
            "SET # $",
            32 << 10,
            &format!("MSET {}", each(0..96, "# short")),
        ),
        ("SET # $ EX 20", 1 << 10, "DBSIZE"),
        ("APPEND k $", 128 << 10, "DEL k"),
        ("RPUSH k $", 1 << 10, "LTRIM k 0 99"),
    ] {
        let mut cluster = filled(form, len);
        assert!(!cluster.ask(0, removal).is_error());
        cluster.restart(0);
        cluster.pass(60_000);
        assert!(
            stored(&cluster) < BYTES / 10,
            "{removal:.9}: {}",
            stored(&cluster)
        );
    }
}

#[test]
fn compact_frees_what_is_too_little_to_be_freed_by_itself() {
    for len in [1 << 10, 8 << 10] {
        let cluster = filled("SET # $", len);
        let compact = || cluster.runtime.block_on(cluster.node(0).compact()).unwrap();
        compact();
        let before = stored(&cluster);
        cluster.ask(0, &format!("DEL {}", each(0..BYTES / len / 10, "#7")));
        cluster.pass(20_000);
        let dead = cluster.node(0).store().ranges().dead_bytes();
        assert!((BYTES / 25..BYTES / 5).contains(&dead), "{dead}");
        compact();
        assert!(stored(&cluster) < before - BYTES / 12);
    }
}

#[test]
fn a_scan_examines_a_bounded_number_of_deleted_keys_and_seeks_a_prefix() {
    let cluster = Cluster::founded_in(Mode::Standalone, BALANCED, 1);
    for keys in [0..500, 500..1000, 1000..1500] {
        cluster.run(
            0,
            &[
                &format!("MSET {}", each(keys.clone(), "a# 1 c# 1")),
                &format!("DEL {}", each(keys, "a#")),
            ],
        );
    }
    let first = format_reply(&cluster.ask(0, "SCAN 0"));
    let cursor = first
        .strip_prefix("[$")
        .and_then(|rest| rest.strip_suffix(" []]"))
        .unwrap();
    assert!(format_reply(&cluster.ask(0, &format!("SCAN {cursor}"))).contains("[$c0 $c1 "));
    assert_eq!(
        format_reply(&cluster.ask(0, "SCAN 0 MATCH c999*")),
        "[$0 [$c999]]"
    );
}
