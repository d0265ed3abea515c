//! Tests of commands and transactions that span slots.

use crate::ring::driver::tests::*;
use trilith_redis::command::Transaction;
use trilith_store::storage::faulty::CrashMode;

/// Keys in five different slots and ranges.
const KEYS: [&str; 5] = ["apple", "banana", "cherry", "date", "elder"];

fn transaction(lines: &[&str]) -> Command {
    let commands = lines.iter().map(|line| command(line)).collect();
    Command::Exec(Transaction::new(Vec::new(), commands).into())
}

pub(crate) fn exec(cluster: &Cluster, lines: &[&str]) -> Reply {
    let batch = vec![transaction(lines)];
    let executing = cluster.node(0).execute(batch, Consistency::default());
    cluster.runtime.block_on(executing).pop().unwrap()
}

fn mset(value: usize) -> String {
    KEYS.iter().fold("MSET".to_owned(), |line, key| {
        line + &format!(" {key} {value}")
    })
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
    let cluster = Cluster::single_node(BALANCED, 3);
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
    let cluster = Cluster::single_node(BALANCED, 3);
    cluster.query(0, "MSET apple 1 banana 2 cherry 3");
    let lines = [
        "DEL apple",
        "SET date 4",
        "DBSIZE",
        "FLUSHALL",
        "SET elder 5",
        "KEYS *",
        "DBSIZE",
    ];
    let expected = vec![
        Reply::Int(1),
        Reply::OK,
        Reply::Int(3),
        Reply::OK,
        Reply::OK,
        Reply::Array(vec![bulk("elder")]),
        Reply::Int(1),
    ];
    assert_eq!(exec(&cluster, &lines), Reply::Array(expected));
    assert_eq!(
        cluster.query(0, "KEYS *"),
        Reply::Array(vec![bulk("elder")])
    );
    assert_eq!(cluster.query(0, "DBSIZE"), Reply::Int(1));
}

#[test]
fn a_multi_node_cluster_rejects_cross_slot_commands() {
    let mut cluster = Cluster::single_node(BALANCED, 1);
    let contacts = vec![cluster.node(0).id()];
    cluster.add(StartMode::Join { contacts });
    cluster.wait_until("the second node is a member", |cluster| {
        let view = cluster.node(0).view();
        view.map.as_ref().is_some_and(|map| map.members.len() == 2)
    });
    let crossslot = Reply::error("CROSSSLOT Keys in request don't hash to the same slot");
    assert_eq!(cluster.query(0, "RENAME apple banana"), crossslot);
    assert_eq!(exec(&cluster, &["SET apple 1", "SET banana 1"]), crossslot);
    assert_eq!(
        cluster.query_with_retry(0, "MSET apple 1 banana 2"),
        Reply::OK
    );
    let one_slot = exec(&cluster, &["SET {x}a 1", "INCR {x}a"]);
    assert_eq!(one_slot, Reply::Array(vec![Reply::OK, Reply::Int(2)]));
}

#[test]
fn continuous_writes_do_not_starve_transactions() {
    const ROUNDS: i64 = 40;
    let cluster = Cluster::single_node(BALANCED, 3);
    for writer in 0..8 {
        let (node, runtime) = (cluster.node(0).clone(), cluster.runtime.clone());
        cluster.runtime.spawn(Work::Ring, async move {
            for _ in 0..ROUNDS {
                let batch = match writer {
                    // The other writers keep writing both of the transaction's keys.
                    0 | 1 => vec![transaction(&["INCR apple", "INCR banana"])],
                    writer => vec![command(&format!("INCR {}", KEYS[writer % 2]))],
                };
                let replies = node.execute(batch, Consistency::default()).await;
                assert!(!replies[0].is_error(), "{replies:?}");
                runtime.sleep(Duration::from_micros(50)).await;
            }
        });
    }
    let sum = 2 * ROUNDS + 3 * ROUNDS;
    cluster.wait_until("all writers have finished", |cluster| {
        [0, 1].map(|key| cluster.query(0, &format!("GET {}", KEYS[key])))
            == [bulk(&sum.to_string()), bulk(&sum.to_string())]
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
        let mut cluster = Cluster::single_node(BALANCED, 3);
        cluster.query(0, &mset(0));
        let (node, runtime) = (cluster.node(0).clone(), cluster.runtime.clone());
        cluster.runtime.spawn(Work::Ring, async move {
            for value in 1.. {
                let batch = vec![
                    command(&mset(value)),
                    transaction(&["RENAME apple fig", "RENAME fig apple"]),
                ];
                node.execute(batch, Consistency::default()).await;
                runtime.sleep(Duration::from_micros(300)).await;
            }
        });
        cluster.sleep_ms(kill_after_ms);
        cluster.kill(0);
        let machine = &mut cluster.machines[0];
        machine.storage = machine.storage.restart(mode);
        let quorum = Quorum::new(3, 2, 2).unwrap();
        cluster.boot(0, StartMode::Bootstrap { quorum });
        let values = mget(&cluster);
        assert!(
            values.iter().all(|value| *value == values[0]),
            "{mode:?}: {values:?}"
        );
        assert_eq!(cluster.query(0, "DBSIZE"), Reply::Int(5));
    }
}
