//! The data limit of a node: size accounting and eviction policies.

use std::ops::Range;

use crate::ring::driver::tests::*;
use crate::ring::driver::{DataLimit, EvictionPolicy};

const LIMIT_BYTES: u64 = 100_000;

impl Cluster {
    fn set_data_limit(&self, bytes: u64, policy: EvictionPolicy) {
        self.nodes()
            .for_each(|node| node.set_data_limit(DataLimit { bytes, policy }));
        self.sleep_ms(200);
    }

    /// Runs `template` once per number, with `#` replaced by the number and `$` by a 100-byte value.
    fn run_each(&self, numbers: Range<u64>, template: &str) -> Vec<Reply> {
        let template = template.replace('$', &"v".repeat(100));
        let lines = numbers.map(|number| template.replace('#', &number.to_string()));
        self.run(0, &Vec::from_iter(lines))
    }

    fn count_existing(&self, numbers: Range<u64>, template: &str) -> usize {
        let replies = self.run_each(numbers, &format!("EXISTS {template}"));
        let exists = |reply: &&Reply| **reply == Reply::Int(1);
        replies.iter().filter(exists).count()
    }

    #[track_caller]
    fn assert_at_limit(&self, limit: u64) {
        self.sleep_ms(1_000);
        for node in self.nodes() {
            let bytes = node.data_bytes();
            assert!((limit / 10 * 9..=limit).contains(&bytes), "{bytes}");
        }
    }
}

#[test]
fn the_incrementally_tracked_size_matches_a_full_measurement() {
    let cluster = Cluster::single_node(MAJORITY, 1);
    cluster.use_tiny_limits();
    cluster.set_data_limit(u64::MAX, EvictionPolicy::NoEviction);
    for line in [
        "MSET a 1 b 2 c 3",
        "EXPIRE a 999",
        &format!("SET long {}", "v".repeat(9_000)),
        &format!("ZADD z {}", expand(0..300, "# m#")),
        "COPY z copy DB 2",
        "ZREMRANGEBYRANK z 9 200",
        "SET b 22; RENAME b d; APPEND d 333",
        "HSETEX h PX 10 FIELDS 1 f v",
        "FLUSHDB; SET a 1",
    ] {
        cluster.block_on(cluster.node(0).compact()).unwrap();
        assert!(!cluster.execute(0, request(line)).is_error(), "{line}");
        cluster.sleep_ms(2_000);
        let tracked = cluster.node(0).data_bytes();
        cluster.set_data_limit(0, EvictionPolicy::NoEviction);
        cluster.set_data_limit(u64::MAX, EvictionPolicy::NoEviction);
        let measured = cluster.node(0).data_bytes();
        assert!(tracked > 0 && tracked == measured, "{line:.30}");
    }
    cluster.query(0, "FLUSHALL");
    assert_eq!(cluster.node(0).data_bytes(), 0);
}

#[test]
fn each_policy_evicts_down_to_the_limit_and_volatile_ones_spare_other_keys() {
    for policy in &EvictionPolicy::ALL[1..] {
        let cluster = Cluster::single_node(MAJORITY, 1);
        cluster.run_each(0..300, "SET plain# $");
        cluster.run_each(1000..2500, "SET volatile# $ EX #");
        cluster.set_data_limit(0, *policy);
        assert_eq!(cluster.query(0, "DBSIZE"), Reply::Int(1800));
        cluster.set_data_limit(LIMIT_BYTES, *policy);
        cluster.assert_at_limit(LIMIT_BYTES);
        let commands = cluster.node(0).store().commands();
        assert_eq!(commands.keys() + commands.evicted_keys(), 1800);
        assert_eq!(
            cluster.count_existing(0..300, "plain#") == 300,
            policy.name().starts_with("volatile")
        );
        if *policy == EvictionPolicy::VolatileTtl {
            let count = |keys| cluster.count_existing(keys, "volatile#");
            assert_eq!([1000..2050, 2200..2500].map(count), [0, 300]);
        }
    }
}

#[test]
fn a_node_is_full_while_its_policy_has_nothing_to_evict() {
    let cluster = Cluster::single_node(MAJORITY, 1);
    cluster.run_each(0..1000, "SET # $");
    for policy in [EvictionPolicy::VolatileLru, EvictionPolicy::NoEviction] {
        cluster.set_data_limit(LIMIT_BYTES, policy);
        assert!(cluster.node(0).is_full() && cluster.count_existing(0..1000, "#") == 1000);
    }
    cluster.run_each(0..500, "DEL #");
    assert!(!cluster.node(0).is_full());
}

#[test]
fn lru_keeps_hot_keys_whether_or_not_the_data_fits_in_memory() {
    for (limit, new_keys, units) in [(LIMIT_BYTES, 50, 1), (2 << 20, 1000, 1), (3 << 20, 30, 50)] {
        let value = "$".repeat(units);
        let mut cluster = Cluster::single_standalone_node();
        cluster.memory_bytes = 2 << 20;
        cluster.restart(0);
        cluster.set_data_limit(limit, EvictionPolicy::AllKeysLru);
        cluster.run_each(0..100, &format!("SET hot# {value}"));
        for iteration in 0..50 {
            cluster.run_each(0..100, "GET hot#");
            let first = iteration * new_keys;
            cluster.run_each(first..first + new_keys, &format!("SET cold# {value}"));
            cluster.sleep_ms(50);
        }
        cluster.assert_at_limit(limit);
        // Random eviction would leave about ten.
        assert_eq!(cluster.count_existing(0..100, "hot#"), 100, "{limit}");
    }
}

/// Starts a node whose limit fits about 1,500 values of `units` × 100 bytes, all in memory if they are short. Also
/// returns the `SET` template for such values.
fn cluster_limited_to_1500_values(policy: EvictionPolicy, units: usize) -> (Cluster, String) {
    let mut cluster = Cluster::single_standalone_node();
    cluster.memory_bytes = 8 << 20;
    cluster.restart(0);
    cluster.set_data_limit(1500 * (100 * units as u64 + 25), policy);
    (cluster, format!("SET key# {}", "$".repeat(units)))
}

#[test]
fn keys_read_once_outlast_older_unread_keys() {
    for units in [1, 45] {
        let (cluster, set) = cluster_limited_to_1500_values(EvictionPolicy::AllKeysLru, units);
        cluster.run_each(0..1400, &set);
        cluster.run_each(0..140, "GET key#0");
        cluster.run_each(1..140, "GET key#");
        for first in (2000..2800).step_by(50) {
            cluster.run_each(first..first + 50, &set);
            cluster.sleep_ms(50);
        }
        assert!(cluster.node(0).store().commands().evicted_keys() > 600);
        assert_eq!(cluster.count_existing(1..140, "key#0"), 139, "{units}");
        assert_eq!(cluster.count_existing(1..140, "key#"), 139, "{units}");
        assert_eq!(cluster.count_existing(2000..2800, "key#"), 800, "{units}");
    }
}

#[test]
fn only_lfu_keeps_popular_keys_through_a_flood_of_new_ones() {
    for (policy, survivors) in [
        (EvictionPolicy::AllKeysLfu, 100),
        (EvictionPolicy::AllKeysLru, 0),
    ] {
        let (cluster, set) = cluster_limited_to_1500_values(policy, 1);
        cluster.run_each(0..1400, &set);
        (0..10).for_each(|_| drop(cluster.run_each(0..100, "GET key#")));
        for first in (2000..6000).step_by(100) {
            cluster.run_each(first..first + 100, &set);
            cluster.sleep_ms(50);
        }
        let existing = cluster.count_existing(0..100, "key#");
        assert_eq!(existing, survivors, "{policy:?}");
    }
}

#[test]
fn eviction_does_not_overshoot_with_a_few_large_keys_among_small_ones() {
    let cluster = Cluster::single_standalone_node();
    let push = format!("RPUSH large# {}", "$ ".repeat(100).trim_end());
    cluster.run_each(0..100, &push);
    cluster.run_each(0..5000, "SET small# v");
    cluster.set_data_limit(1_100_000, EvictionPolicy::AllKeysRandom);
    cluster.assert_at_limit(1_100_000);
}

#[test]
fn leaders_share_the_evictions_and_replicas_agree() {
    let cluster = Cluster::new(3, MAJORITY);
    cluster.run_each(0..2500, "SET # $");
    cluster.set_data_limit(LIMIT_BYTES, EvictionPolicy::AllKeysRandom);
    cluster.assert_at_limit(LIMIT_BYTES);
    let mut bytes_by_leader = [0; 3];
    for range in 0..256 {
        let size = |index| {
            let sizes = cluster.node(index).store().commands().data_size();
            sizes.range_size(range).unwrap()
        };
        assert!(size(0) == size(1) && size(1) == size(2));
        bytes_by_leader[cluster.leader_of(range.into())] += size(0);
    }
    assert!(
        bytes_by_leader.iter().all(|&bytes| bytes > LIMIT_BYTES / 5),
        "{bytes_by_leader:?}"
    );
}

#[test]
fn large_keys_in_many_ranges_are_evicted_one_by_one() {
    let cluster = Cluster::single_node(MAJORITY, 1);
    cluster.run_each(0..50, &format!("SET large# {} EX 999", "$".repeat(200)));
    cluster.run_each(0..2000, "SET small# v EX 9999");
    cluster.set_data_limit(1_050_000, EvictionPolicy::VolatileTtl);
    cluster.assert_at_limit(1_050_000);
}

#[test]
fn a_single_volatile_key_does_not_make_a_full_node_accept_writes() {
    let cluster = Cluster::single_node(MAJORITY, 1);
    cluster.run_each(0..1000, "SET # $");
    cluster.set_data_limit(LIMIT_BYTES, EvictionPolicy::VolatileLru);
    cluster.query(0, "EXPIRE 1 999");
    assert!(cluster.node(0).is_full());
}
