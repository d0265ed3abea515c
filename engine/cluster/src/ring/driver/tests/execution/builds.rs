//! Commands that build their result incrementally. With tiny limits, a few hundred elements count as a large
//! collection.

use std::collections::BTreeSet;

use trilith_redis::collection::{ChunkKey, Limits};

use crate::ring::driver::tests::*;

const TINY_LIMITS: Limits = Limits {
    packed_bytes: 40,
    chunk_bytes: 48,
};

impl Cluster {
    pub(crate) fn use_tiny_limits(&self) {
        self.nodes()
            .for_each(|node| node.store().set_limits(TINY_LIMITS));
    }

    /// Waits for garbage collection to finish, and returns the number of values that have chunks.
    pub(crate) fn count_chunked_values(&self, index: usize) -> usize {
        self.sleep_ms(4_000);
        let db = self.node(index).store().db();
        let mut records = db.scan(db::Range::between(&[0], &[1])).unwrap();
        let mut values = BTreeSet::new();
        while let Some((key, _)) = self.block_on(records.next()).unwrap() {
            let is_marker = matches!(key[2], 33 | 34 | 48..64);
            assert!(!is_marker, "a sweep marker or deadline record remains");
            values.extend(ChunkKey::parse(key).map(|key| (key.namespace, key.collection)));
        }
        values.len()
    }

    /// Runs `work`, and returns the number of entries that the leader of range 0 applied meanwhile.
    pub(crate) fn count_applied_entries(&self, work: impl FnOnce()) -> u64 {
        let before = self.applied_index(self.leader_of(0));
        work();
        self.applied_index(self.leader_of(0)) - before
    }
}

/// Starts three nodes with a 150-member sorted set `from`, and a one-member sorted set `to` for commands to overwrite.
fn cluster_with_source() -> Cluster {
    let cluster = Cluster::standalone(3);
    cluster.use_tiny_limits();
    let add = format!("ZADD from {}", expand(0..150, "# m#"));
    cluster.run(0, &[&add, "ZADD to 1 old"]);
    cluster
}

/// Runs the incremental command `line` once per log entry that it writes: calls `interfere` after that entry, then `check`
/// with the reply.
fn interfere_after_each_entry(
    line: &str,
    interfere: impl Fn(&mut Cluster, usize),
    check: impl Fn(&Cluster, Option<Reply>),
) {
    for entries in 1.. {
        let mut cluster = cluster_with_source();
        let (leader, follower) = cluster.leader_and_follower();
        let start = cluster.applied_index(leader);
        let replies = cluster.spawn_client(follower, vec![vec![request(line)]]);
        while cluster.applied_index(leader) < start + entries {
            cluster.sleep_ms(1);
            if !replies.lock().is_empty() {
                return assert!(entries > 8, "the build ended after only {entries} steps");
            }
        }
        interfere(&mut cluster, leader);
        cluster.use_tiny_limits();
        cluster.sleep_ms(3_000);
        check(&cluster, replies.lock().pop());
    }
}

#[test]
fn a_build_survives_a_failover_at_any_increment_without_leaks() {
    let line = "ZUNIONSTORE to 1 from";
    interfere_after_each_entry(line, Cluster::restart, |cluster, reply| {
        assert_eq!(reply, Some(Reply::Int(150)));
        assert_eq!(cluster.query(0, "ZINTERCARD 2 from to"), Reply::Int(150));
        assert_eq!(cluster.count_chunked_values(0), 2);
    });
}

#[test]
fn a_crash_at_any_increment_leaves_the_old_or_the_new_value() {
    let crash = |cluster: &mut Cluster, _| {
        (0..3).for_each(|index| cluster.kill(index));
        (0..3).for_each(|index| cluster.restart(index));
    };
    interfere_after_each_entry("COPY from to REPLACE", crash, |cluster, _| {
        let members = |key| cluster.query(0, &format!("ZRANGE {key} 0 -1"));
        let is_old = members("to") == Reply::Array(vec![bulk("old")]);
        assert!(is_old || members("to") == members("from"));
        assert_eq!(cluster.count_chunked_values(0), if is_old { 1 } else { 2 });
    });
}

#[test]
fn a_write_to_the_source_at_any_increment_is_not_lost() {
    // The write bypasses the key lock, like a write that was already in flight.
    let write = |cluster: &mut Cluster, leader: usize| {
        let (parts, write) = (&cluster.node(leader).inner, command("ZADD from 0 late"));
        let written = parts
            .proposer
            .run_on_range(0, &write, Consistency::default());
        assert_eq!(cluster.block_on(written), Ok(Reply::Int(1)));
    };
    interfere_after_each_entry("MOVE from 1", write, |cluster, reply| {
        assert_eq!(reply, Some(Reply::Int(1)));
        let sizes = [0, 1].map(|database| {
            format_reply(&cluster.execute(0, command("ZCARD from").in_database(database)))
        });
        assert!(
            sizes == [":0", ":151"] || sizes == [":1", ":150"],
            "{sizes:?}"
        );
        assert_eq!(cluster.count_chunked_values(0), 1);
    });
}

#[test]
fn flushing_the_target_database_at_any_increment_leaves_no_partial_value() {
    let flush = |cluster: &mut Cluster, leader: usize| {
        let batch = ["SET k v", "FLUSHDB"].map(|line| command(line).in_database(1));
        cluster.spawn_client(leader, vec![batch.into()]);
    };
    interfere_after_each_entry("COPY from to DB 1", flush, |cluster, reply| {
        assert_eq!(reply, Some(Reply::Int(1)));
        let copy = cluster.execute(0, command("ZRANGE to 0 -1").in_database(1));
        let is_flushed = copy == Reply::Array(Vec::new());
        assert!(is_flushed || copy == cluster.query(0, "ZRANGE from 0 -1"));
        let expected = if is_flushed { 1 } else { 2 };
        assert_eq!(cluster.count_chunked_values(0), expected);
    });
}

#[test]
fn only_writers_of_the_source_wait_for_a_build() {
    let cluster = cluster_with_source();
    let (leader, follower) = cluster.leader_and_follower();
    let repeat = |command: Command| cluster.spawn_client(follower, vec![vec![command]; 100]);
    let clients = [
        command("ZINCRBY from 1 m1"),
        cluster.script(follower, "GET other; ZINCRBY from 1 m2"),
        command("INCR other"),
    ]
    .map(repeat);
    let reply = cluster.eval(leader, "INCR runs; ZUNIONSTORE to 1 from");
    assert_eq!(reply, Reply::Int(150));
    let [writes, scripts, others] = clients.each_ref().map(|replies| replies.lock().len());
    assert!(
        writes < 6 && scripts < 6 && others > 10,
        "{writes} {scripts} {others}"
    );
    cluster.sleep_ms(3_000);
    let totals = cluster.query_text(0, "ZMSCORE from m1 m2; GET runs");
    assert_eq!(totals, "[[$101 $102] $1]");
}

#[test]
fn pruning_follows_a_rename_and_does_not_invalidate_watch() {
    let cluster = cluster_with_source();
    cluster.run(0, &["ZREMRANGEBYRANK from 20 120", "RENAME from to"]);
    let fingerprint = || cluster.execute(0, Command::Watch(vec!["to".into()]));
    let size = || cluster.query(0, "OBJECT BYTES to");
    let before = (fingerprint(), size());
    for read in ["ZSCAN to 0 COUNT 1000", "ZRANDMEMBER to 100"] {
        assert_eq!(cluster.query_text(0, read).matches('m').count(), 49);
    }
    assert_eq!(cluster.count_chunked_values(0), 1);
    assert_eq!(fingerprint(), before.0);
    assert!(
        matches!((before.1, size()), (Reply::Int(before), Reply::Int(after)) if after < before / 2)
    );
}

#[test]
fn builds_that_replace_their_source_are_serialised() {
    let (cluster, line) = (cluster_with_source(), "ZUNIONSTORE from 1 from WEIGHTS 2");
    let one_build = cluster.count_applied_entries(|| drop(cluster.query(0, line)));
    let six_builds = cluster.count_applied_entries(|| {
        let start = |index| cluster.spawn_client(index, vec![vec![command(line)]]);
        cluster.await_replies(&[0, 1, 2, 0, 1, 2].map(start), 1);
    });
    let expected = 5 * one_build..8 * one_build;
    assert!(expected.contains(&six_builds), "{one_build} {six_builds}");
    assert_eq!(cluster.query_text(0, "ZSCORE from m1"), "$128");
}

#[test]
fn a_transaction_with_spop_on_a_new_source_key_builds_its_result_once() {
    let cluster = cluster_with_source();
    let baseline =
        cluster.count_applied_entries(|| drop(cluster.query(0, "ZUNIONSTORE to 1 from")));
    let members = expand(0..50, "m#");
    let text = format!("SADD new {members}; SPOP new; ZUNIONSTORE to 2 from new");
    let entries = cluster.count_applied_entries(|| drop(cluster.execute(0, request(&text))));
    assert!(entries.abs_diff(baseline) < 5, "{baseline} {entries}");
}

#[test]
fn only_a_removal_that_exceeds_its_quota_rebuilds_the_collection() {
    let cluster = Cluster::single_standalone_node();
    cluster.use_tiny_limits();
    let push = format!("RPUSH l {}", expand(0..900, "# x"));
    let add = format!("SADD s {}", expand(0..2000, "#"));
    cluster.run(0, &[push, add]);
    for (line, removed, rebuilds) in [
        ("LREM l 0 700", 1, false),
        ("LREM l -898 x", 898, true),
        (&format!("SREM s {}", expand(2..2100, "#")), 1998, true),
    ] {
        let entries = cluster
            .count_applied_entries(|| assert_eq!(cluster.query(0, line), Reply::Int(removed)));
        assert_eq!(entries > 1, rebuilds, "{line:.20}");
    }
    let rest = cluster.query_text(0, "LRANGE l 0 5; SMEMBERS s");
    assert_eq!(rest, "[[$0 $x $1 $x $2 $3] [$0 $1]]");
}

#[test]
fn a_removal_sees_the_size_of_a_list_renamed_in_the_same_batch() {
    let cluster = Cluster::single_standalone_node();
    cluster.use_tiny_limits();
    for texts in [
        &["RENAME new l; LREM l 0 x"][..],
        &["RENAME new l", "LREM l 0 x"],
    ] {
        let push = format!("RPUSH new {}", expand(0..900, "# x"));
        cluster.run(0, &["DEL l", &push]);
        cluster.sleep_ms(4_000);
        let requests = Vec::from_iter(texts.iter().map(|text| request(text)));
        let entries = cluster.count_applied_entries(|| drop(cluster.execute_batch(0, requests)));
        assert!(entries > 2, "{texts:?} took {entries} entries");
        assert_eq!(cluster.query(0, "LLEN l"), Reply::Int(900));
    }
}
