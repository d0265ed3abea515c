//! Pipelines that alternate between writes and reads.

use crate::ring::driver::tests::*;

/// Returns `pairs` pairs of `SET` and `GET`, all on one key.
fn set_get_pairs(pairs: usize) -> Vec<String> {
    let pair = |n| [format!("SET {{a}}key {n}"), "GET {a}key".to_owned()];
    (0..pairs).flat_map(pair).collect()
}

/// Runs a pipeline on the leader of its range, and checks the replies. Returns the number of log appends.
fn count_appends(cluster: &Cluster, pairs: usize, consistency: Consistency) -> u64 {
    let (leader, lines) = (cluster.leader_of(range_of_key("a")), set_get_pairs(pairs));
    let appends = || cluster.node(leader).stats().appends;
    let before = appends();
    let replies = cluster.run_with(leader, &lines, consistency);
    let expected = (0..pairs).flat_map(|n| [Reply::OK, bulk(&n.to_string())]);
    assert_eq!(replies, Vec::from_iter(expected));
    appends() - before
}

#[test]
fn reads_are_piggybacked_on_preceding_writes() {
    for nodes in [1, 3] {
        let cluster = Cluster::new(nodes, MAJORITY);
        cluster.sleep_ms(500);
        let appends = count_appends(&cluster, 20, Consistency::default());
        assert_eq!(appends, 1, "{nodes} nodes");
    }
}

#[test]
fn a_read_whose_quorum_exceeds_the_commit_quorum_is_not_piggybacked() {
    for (quorum, r) in [(MAJORITY, 3), ((3, 1, 1), 2)] {
        let consistency = Consistency {
            r,
            ..Consistency::default()
        };
        let appends = count_appends(&Cluster::new(3, quorum), 5, consistency);
        assert_eq!(appends, 5, "{quorum:?}");
    }
}

#[test]
fn an_uncached_or_long_read_sees_the_state_at_its_pipeline_position() {
    for nodes in [1, 3] {
        let mut cluster = Cluster::new(nodes, MAJORITY);
        let push = format!("RPUSH {{a}}long{}", " element".repeat(20_000));
        cluster.run(0, &["SET {a}cold before", &push]);
        (0..nodes).for_each(|index| cluster.flush(index));
        if nodes == 1 {
            cluster.restart(0);
            cluster.machines[0].storage.set_cold_reads(true);
            cluster.sleep_ms(500);
        }
        let lines = [
            "SET {a}other 1",
            "GET {a}cold",
            "LRANGE {a}long 0 -1",
            "LLEN {a}cold",
            "SET {a}cold after",
            "LTRIM {a}long 0 0",
            "GET {a}cold",
            "LLEN {a}long",
        ];
        let replies = cluster.run(cluster.leader_of(range_of_key("a")), &lines);
        assert_eq!(replies[1], bulk("before"));
        assert!(matches!(&replies[2], Reply::Array(all) if all.len() == 20_000));
        assert_eq!(replies[3], Reply::WRONG_TYPE);
        assert_eq!(replies[6..], [bulk("after"), Reply::Int(1)]);
    }
}

#[test]
fn large_reads_between_writes_wait_for_reply_buffer_capacity() {
    let cluster = Cluster::new(1, MAJORITY);
    cluster.query(0, "SETRANGE large 499999 x");
    let pair = |n| [&format!("SETRANGE large 0 {n:02}"), "GET large"].map(command);
    let mut batch: CommandBatch = (0..30).flat_map(pair).collect();
    let mut values = Vec::new();
    while !batch.is_empty() {
        let replies = cluster.execute_prefix(0, &mut batch);
        assert!(replies.len() <= 20, "{}", replies.len());
        values.extend(replies.into_iter().filter_map(|reply| match reply {
            Reply::Bulk(value) => Some(value[..2].to_vec()),
            _ => None,
        }));
    }
    let expected = (0..30).map(|n| format!("{n:02}").into_bytes());
    assert_eq!(values, Vec::from_iter(expected));
}

#[test]
fn only_a_few_large_reads_are_piggybacked_on_one_write() {
    let cluster = Cluster::new(3, MAJORITY);
    cluster.sleep_ms(500);
    let leader = cluster.leader_of(range_of_key("a"));
    cluster.query(leader, "SETRANGE {a}large 299999 x");
    let lines = std::iter::once("INCR {a}n").chain(["GET {a}large"; 200]);
    let (mut batch, mut reply_count): (CommandBatch, _) = (lines.map(command).collect(), 0);
    while !batch.is_empty() {
        let replies = cluster.execute_prefix(leader, &mut batch);
        assert!(replies.len() <= 33, "{}", replies.len());
        assert!(!replies.iter().any(|reply| matches!(reply, Reply::Error(_))));
        reply_count += replies.len();
    }
    assert_eq!(reply_count, 201);
}

#[test]
fn expiry_observed_by_a_pipeline_advances_the_log_time() {
    let cluster = Cluster::new(1, MAJORITY);
    cluster.node(0).set_active_expiry(false);
    cluster.query(0, "SET brief v PX 20");
    let ranges = cluster.node(0).store().ranges();
    let range = range_of_key("brief");
    let log_time = || ranges.status(range).unwrap().applied.time_ms;
    let deadline_ms = log_time() + 20;
    cluster.sleep_ms(30);
    let replies = cluster.run(0, &["SET other 1", "GET brief"]);
    assert_eq!(replies, [Reply::OK, Reply::Null]);
    assert!(log_time() >= deadline_ms);
}

#[test]
fn transactions_over_several_slots_share_a_batch() {
    let cluster = Cluster::new(1, MAJORITY);
    cluster.sleep_ms(500);
    let appends = || cluster.node(0).stats().appends;
    let text = "INCR apple; LPUSH apple wrong; INCR banana";
    let before = appends();
    let replies = cluster.execute_batch(0, (0..10).map(|_| request(text)).collect());
    assert_eq!(appends() - before, 1);
    for (n, reply) in (1..).zip(replies) {
        let expected = Reply::Array(vec![Reply::Int(n), Reply::WRONG_TYPE, Reply::Int(n)]);
        assert_eq!(format_reply(&reply), format_reply(&expected));
    }
}
