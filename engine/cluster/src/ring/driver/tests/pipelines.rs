//! Pipelines that alternate between writes and reads.

use super::super::Batch;
use super::*;
use trilith_redis::command::{Transaction, testing::format_reply};

/// Each read follows a write of its key, and is followed by another.
fn alternating(pairs: usize) -> Vec<String> {
    let pair = |n| [format!("SET {{a}}key {n}"), "GET {a}key".to_owned()];
    (0..pairs).flat_map(pair).collect()
}

/// Runs a pipeline at the leader of its range, and checks its replies. Returns how often the node has appended.
fn appends_for(cluster: &Cluster, pairs: usize, how: Consistency) -> u64 {
    let (leader, lines) = (cluster.leader_of(range_of_key("a")), alternating(pairs));
    let appends = || cluster.node(leader).stats().appends;
    let before = appends();
    let replies = cluster.run_with(
        leader,
        &Vec::from_iter(lines.iter().map(String::as_str)),
        how,
    );
    let expected = (0..pairs).flat_map(|n| [Reply::OK, bulk(&n.to_string())]);
    assert_eq!(replies, Vec::from_iter(expected));
    appends() - before
}

#[test]
fn reads_ride_with_the_writes_before_them() {
    for nodes in [1, 3] {
        let cluster = Cluster::of(nodes, BALANCED);
        cluster.pass(500);
        assert_eq!(
            appends_for(&cluster, 20, Consistency::default()),
            1,
            "{nodes} nodes"
        );
    }
}

#[test]
fn a_read_that_needs_more_replicas_than_a_commit_has_is_confirmed_by_itself() {
    for (quorum, r) in [(BALANCED, 3), ((3, 1, 1), 2)] {
        let how = Consistency {
            r,
            ..Consistency::default()
        };
        assert_eq!(
            appends_for(&Cluster::of(3, quorum), 5, how),
            5,
            "{quorum:?}"
        );
    }
}

#[test]
fn a_cold_or_long_read_sees_the_state_at_its_position() {
    for nodes in [1, 3] {
        let mut cluster = Cluster::of(nodes, BALANCED);
        let elements = " element".repeat(20_000);
        cluster.run(
            0,
            &["SET {a}cold before", &format!("RPUSH {{a}}long{elements}")],
        );
        for place in 0..nodes {
            (cluster
                .runtime
                .block_on(cluster.node(place).store().db().flush()))
            .unwrap();
        }
        if nodes == 1 {
            cluster.kill(0);
            super::map::boot_again(&mut cluster, 0);
            cluster.machines[0].storage.set_cold_reads(true);
            cluster.pass(500);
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
fn large_reads_between_writes_wait_until_there_is_room_for_their_replies() {
    let cluster = Cluster::of(1, BALANCED);
    cluster.ask(0, "SETRANGE large 499999 x");
    let pair = |n| {
        [
            command(&format!("SETRANGE large 0 {n:02}")),
            command("GET large"),
        ]
    };
    let mut batch: Batch = (0..30).flat_map(pair).collect();
    let mut values = Vec::new();
    while !batch.is_empty() {
        let running = (cluster.node(0)).execute_some(&mut batch, Consistency::default(), &());
        let replies = cluster.runtime.block_on(running);
        assert!(replies.len() <= 20, "{}", replies.len());
        values.extend(replies.into_iter().filter_map(|reply| match reply {
            Reply::Bulk(value) => Some(value[..2].to_vec()),
            _ => None,
        }));
    }
    assert_eq!(
        values,
        Vec::from_iter((0..30).map(|n| format!("{n:02}").into_bytes()))
    );
}

#[test]
fn a_write_carries_only_a_few_of_the_large_reads_after_it() {
    let cluster = Cluster::of(3, BALANCED);
    cluster.pass(500);
    let leader = cluster.leader_of(range_of_key("a"));
    cluster.ask(leader, "SETRANGE {a}large 299999 x");
    let lines = std::iter::once("INCR {a}n").chain(["GET {a}large"; 200]);
    let (mut batch, mut answered): (Batch, _) = (lines.map(command).collect(), 0);
    while !batch.is_empty() {
        let running = (cluster.node(leader)).execute_some(&mut batch, Consistency::default(), &());
        let replies = cluster.runtime.block_on(running);
        assert!(replies.len() <= 33, "{}", replies.len());
        assert!(!replies.iter().any(|reply| matches!(reply, Reply::Error(_))));
        answered += replies.len();
    }
    assert_eq!(answered, 201);
}

#[test]
fn a_key_that_a_pipeline_has_seen_expired_is_expired_in_the_log() {
    let cluster = Cluster::of(1, BALANCED);
    cluster.node(0).remove_expired(false);
    cluster.ask(0, "SET brief v PX 20");
    let log_time = || {
        let status = cluster
            .node(0)
            .store()
            .ranges()
            .status(range_of_key("brief"));
        status.unwrap().applied.time_ms
    };
    let deadline_ms = log_time() + 20;
    cluster.pass(30);
    assert_eq!(
        cluster.run(0, &["SET other 1", "GET brief"]),
        [Reply::OK, Reply::Null]
    );
    assert!(log_time() >= deadline_ms);
}

#[test]
fn transactions_over_several_slots_share_a_batch() {
    let cluster = Cluster::of(1, BALANCED);
    cluster.pass(500);
    let appends = || cluster.node(0).stats().appends;
    let transaction = |_| {
        let commands = ["INCR apple", "LPUSH apple wrong", "INCR banana"].map(command);
        Command::Exec(Transaction::new(Vec::new(), commands.into()).into())
    };
    let before = appends();
    let running =
        (cluster.node(0)).execute((0..10).map(transaction).collect(), Consistency::default());
    let replies = cluster.runtime.block_on(running);
    assert_eq!(appends() - before, 1);
    for (n, reply) in (1..).zip(replies) {
        let expected = Reply::Array(vec![Reply::Int(n), Reply::WRONG_TYPE, Reply::Int(n)]);
        assert_eq!(format_reply(&reply), format_reply(&expected));
    }
}
