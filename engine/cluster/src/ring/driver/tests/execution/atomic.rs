//! Tests of commands and transactions that span slots.

use crate::ring::driver::tests::*;

/// Keys in five different slots and ranges.
const KEYS: [&str; 5] = ["apple", "banana", "cherry", "date", "elder"];

fn mset(value: usize) -> String {
    format!(
        "MSET {}",
        KEYS.map(|key| format!("{key} {value}")).join(" ")
    )
}

fn mget(cluster: &Cluster) -> Vec<Reply> {
    match cluster.query(0, &format!("MGET {}", KEYS.join(" "))) {
        Reply::Array(values) => values,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_keys_are_in_several_ranges() {
    let ranges: std::collections::BTreeSet<u32> = KEYS.into_iter().map(range_of_key).collect();
    assert_eq!(ranges.len(), KEYS.len());
}

#[test]
fn a_single_node_accepts_cross_slot_commands() {
    let cluster = Cluster::single_node(MAJORITY, 3);
    for (line, reply) in [
        ("MSETNX apple 1 banana 2", Reply::Int(1)),
        ("MSETNX cherry 1 banana 2", Reply::Int(0)),
        ("RENAME apple cherry", Reply::OK),
        ("RENAMENX banana cherry", Reply::Int(0)),
        ("COPY cherry date", Reply::Int(1)),
        ("BITOP OR elder banana cherry", Reply::Int(1)),
        ("LCS date cherry LEN", Reply::Int(1)),
        ("EXISTS apple banana cherry date elder", Reply::Int(4)),
        ("GET elder", bulk("3")),
        ("DBSIZE", Reply::Int(4)),
        ("DEL banana cherry date elder", Reply::Int(4)),
        ("DBSIZE", Reply::Int(0)),
    ] {
        assert_eq!(cluster.query(0, line), reply, "{line}");
    }
}

#[test]
fn a_transaction_may_contain_keyspace_commands() {
    let cluster = Cluster::single_node(MAJORITY, 3);
    cluster.query(0, "MSET apple 1 banana 2 cherry 3");
    let text = "DEL apple; SET date 4; DBSIZE; FLUSHALL; SET elder 5; KEYS *; DBSIZE";
    let only_elder = Reply::Array(vec![bulk("elder")]);
    let expected = vec![
        Reply::Int(1),
        Reply::OK,
        Reply::Int(3),
        Reply::OK,
        Reply::OK,
        only_elder.clone(),
        Reply::Int(1),
    ];
    assert_eq!(cluster.execute(0, request(text)), Reply::Array(expected));
    assert_eq!(cluster.query(0, "KEYS *"), only_elder);
    assert_eq!(cluster.query(0, "DBSIZE"), Reply::Int(1));
}

#[test]
fn a_multi_node_cluster_rejects_cross_slot_commands() {
    let mut cluster = Cluster::single_node(MAJORITY, 1);
    cluster.join();
    cluster.wait_until("the second node is a member", |cluster| {
        let view = cluster.node(0).view();
        view.map.as_ref().is_some_and(|map| map.members.len() == 2)
    });
    let crossslot = Reply::error("CROSSSLOT Keys in request don't hash to the same slot");
    assert_eq!(cluster.query(0, "RENAME apple banana"), crossslot);
    let two_slots = cluster.execute(0, request("SET apple 1; SET banana 1"));
    assert_eq!(two_slots, crossslot);
    let split = cluster.query_with_retry(0, "MSET apple 1 banana 2");
    assert_eq!(split, Reply::OK);
    let one_slot = cluster.execute(0, request("SET {x}a 1; INCR {x}a"));
    assert_eq!(one_slot, Reply::Array(vec![Reply::OK, Reply::Int(2)]));
}

#[test]
fn continuous_writes_do_not_starve_transactions() {
    const ROUNDS: i64 = 40;
    let cluster = Cluster::single_node(MAJORITY, 3);
    for writer in 0..8 {
        let (node, runtime) = (cluster.node(0).clone(), cluster.runtime.clone());
        cluster.runtime.spawn(Work::Ring, async move {
            for _ in 0..ROUNDS {
                let batch = match writer {
                    // The other writers keep writing both of the transaction's keys.
                    0 | 1 => vec![request("INCR apple; INCR banana")],
                    writer => vec![command(&format!("INCR {}", KEYS[writer % 2]))],
                };
                let replies = node.execute(batch, Consistency::default()).await;
                assert!(!replies[0].is_error(), "{replies:?}");
                runtime.sleep(Duration::from_micros(50)).await;
            }
        });
    }
    let sum = bulk(&(2 * ROUNDS + 3 * ROUNDS).to_string());
    cluster.wait_until("all writers have finished", |cluster| {
        ["GET apple", "GET banana"].map(|line| cluster.query(0, line)) == [sum.clone(), sum.clone()]
    });
}

#[test]
fn cross_slot_writes_are_atomic_across_a_crash() {
    for (mode, kill_after_ms) in [
        (CrashMode::ProcessKilled, 3),
        (CrashMode::ProcessKilled, 17),
        (CrashMode::PowerLoss, 900),
        (CrashMode::PowerLoss, 1_350),
    ] {
        let mut cluster = Cluster::single_node(MAJORITY, 3);
        cluster.query(0, &mset(0));
        let (node, runtime) = (cluster.node(0).clone(), cluster.runtime.clone());
        cluster.runtime.spawn(Work::Ring, async move {
            for value in 1.. {
                let batch = vec![
                    command(&mset(value)),
                    request("RENAME apple fig; RENAME fig apple"),
                ];
                node.execute(batch, Consistency::default()).await;
                runtime.sleep(Duration::from_micros(300)).await;
            }
        });
        cluster.sleep_ms(kill_after_ms);
        cluster.restart_single_node(mode);
        let values = mget(&cluster);
        let are_equal = values.iter().all(|value| *value == values[0]);
        assert!(are_equal, "{mode:?}: {values:?}");
        assert_eq!(cluster.query(0, "DBSIZE"), Reply::Int(5));
    }
}
