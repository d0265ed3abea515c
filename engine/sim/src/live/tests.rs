//! Tests that drive a ring by actions.

use super::*;
use crate::cluster::Controller;
use trilith_redis::command::Reply;
use trilith_redis::command::testing::format_reply;
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_store::random::Random;

fn ring(options: &str) -> Ring {
    Ring::open(options.parse().unwrap()).unwrap()
}

fn act(ring: &mut Ring, action: &str) {
    ring.act(action.parse().unwrap()).unwrap();
}

#[track_caller]
fn assert_rejected(ring: &mut Ring, action: &str, expected: &str) {
    let error = ring.act(action.parse().unwrap()).unwrap_err().to_string();
    assert!(error.contains(expected), "{action}: {error}");
}

/// Executes actions at the given times, in virtual milliseconds from now.
fn play(ring: &mut Ring, actions: &[(u64, &str)]) {
    let since_us = ring.now_us();
    for (at_ms, action) in actions {
        ring.run_until(since_us + at_ms * 1_000);
        act(ring, action);
    }
}

fn assert_consistent(ring: &mut Ring) -> Verdict {
    let verdict = ring.check();
    assert!(verdict.green, "{}\n{verdict:#?}", ring.script());
    assert_eq!(verdict.linearizable, Some(true));
    verdict
}

fn await_healthy(ring: &mut Ring) {
    for _ in 0..600 {
        if ring.is_healthy() {
            return;
        }
        ring.advance(100_000);
    }
    panic!("the cluster did not recover: {}", ring.script());
}

#[test]
fn a_ring_serves_through_any_node() {
    let mut ring = ring("nodes=5 seed=1");
    await_healthy(&mut ring);
    for node in 1..=5 {
        let write = format!("ask {node} 0/0 SET k{node} v{node}");
        play(&mut ring, &[(0, &write)]);
    }
    ring.advance(200_000);
    for node in 1..=5 {
        let read = format!("ask {node} 0/0 MGET k1 k2 k3 k4 k5");
        play(&mut ring, &[(0, &read)]);
    }
    ring.advance(200_000);
    let replies = ring.take_replies();
    assert_eq!(replies.len(), 10);
    let expected = (1..=5).map(|node| Reply::text(format!("v{node}")));
    let expected = Reply::Array(expected.collect());
    let is_expected = |reply: &ClientReply| reply.reply == expected;
    assert!(replies[5..].iter().all(is_expected), "{replies:?}");
    let verdict = assert_consistent(&mut ring);
    assert_eq!((verdict.acknowledged, verdict.completed_reads), (5, 5));
}

#[test]
fn killing_a_leader_loses_no_acknowledged_write() {
    let mut ring = ring("nodes=5 seed=2");
    ring.advance(1_500_000);
    play(
        &mut ring,
        &[
            (0, "load 200 50 uniform 30 16"),
            (1_003, "kill 2"),
            (3_000, "restart 2"),
            (4_001, "kill 4 power"),
            (6_000, "restart 4"),
            (7_000, "load 0"),
        ],
    );
    await_healthy(&mut ring);
    let verdict = assert_consistent(&mut ring);
    assert!(verdict.acknowledged > 500, "{verdict:#?}");
    assert_eq!(verdict.lost + verdict.stale, 0);
}

#[test]
fn partitions_and_network_faults_lose_no_writes() {
    let mut ring = ring("nodes=5 seed=3");
    ring.advance(1_500_000);
    play(
        &mut ring,
        &[
            (0, "load 100 40 hot 50 16"),
            (500, "partition 1,2/3,4,5"),
            (3_500, "heal"),
            (4_000, "delay 30"),
            (4_500, "drop 100 3"),
            (6_500, "delay 0"),
            (6_500, "drop 0 3"),
            (6_600, "skew 1 40000"),
            (6_700, "pause 5"),
            (8_700, "resume 5"),
            (9_000, "load 0"),
        ],
    );
    await_healthy(&mut ring);
    assert!(assert_consistent(&mut ring).acknowledged > 200);
}

#[test]
fn nodes_can_be_added_wiped_and_drained() {
    let mut ring = ring("nodes=4 seed=4");
    ring.advance(1_500_000);
    play(&mut ring, &[(0, "load 50 40 uniform 20 16"), (500, "add")]);
    await_healthy(&mut ring);
    let replicas = |ring: &Ring, number| ring.inspect(number).unwrap().running.unwrap().ranges;
    let count = replicas(&ring, 5).len();
    assert!((150..=156).contains(&count), "{count}");
    play(&mut ring, &[(0, "wipe 2")]);
    await_healthy(&mut ring);
    play(&mut ring, &[(0, "drain 1")]);
    for _ in 0..600 {
        ring.advance(100_000);
        if ring.inspect(1).unwrap().state == "gone" {
            break;
        }
    }
    assert_eq!(ring.inspect(1).unwrap().state, "gone");
    play(&mut ring, &[(0, "quorum 3 3 1"), (2_000, "load 0")]);
    await_healthy(&mut ring);
    for replica in replicas(&ring, 3)
        .iter()
        .filter(|replica| replica.range < 256)
    {
        assert_eq!(replica.quorum, [3, 3, 1]);
    }
    assert!(assert_consistent(&mut ring).acknowledged > 100);
    assert!(ring.act("kill 1".parse().unwrap()).is_err());
}

/// With W = 1 the leader acknowledges without replication, and the partition keeps the write from the followers.
#[test]
fn a_partitioned_leader_loses_acknowledged_writes_at_3_1_1() {
    let mut ring = ring("nodes=3 quorum=3,1,1 seed=5");
    // Wait until leadership has moved to the preferred leaders.
    ring.advance(4_000_000);
    play(&mut ring, &[(0, "ask 1 0/0 SET user:001 first")]);
    ring.advance(200_000);
    let range = range_of_slot(slot_of(b"user:001"));
    let leader = ring.leaderships.all()[usize::from(range)].leader;
    let other = leader % 3 + 1;
    play(
        &mut ring,
        &[
            (0, &format!("partition {leader}")),
            (50, &format!("ask {leader} 0/0 SET user:001 lost")),
            (2_500, &format!("ask {other} 0/0 GET user:001")),
            (2_600, "heal"),
        ],
    );
    // The old leader steps down, and is later re-elected. Lost writes can be checked only once it is established.
    ring.advance(1_000_000);
    await_healthy(&mut ring);
    let verdict = ring.check();
    assert!(!verdict.has_guarantees && !verdict.green, "{verdict:#?}");
    assert_eq!((verdict.lost, verdict.stale), (1, 1), "{verdict:#?}");
    let Finding { value, text, .. } = &verdict.lost_writes[0];
    assert_eq!(value, "lost");
    assert!(text.starts_with("SET user:001 lost was acknowledged by node"));
    assert_eq!(verdict.stale_reads[0].value, "first");
}

#[test]
fn a_replay_matches_the_run_despite_inspections() {
    let mut ring = ring("nodes=5 seed=6");
    let mut inspections = 0;
    let mut run_for = |ring: &mut Ring, ms: u64| {
        for _ in 0..ms / 17 {
            ring.advance(17_003);
            inspections += 1;
            ring.frame(inspections % 2 == 0);
            ring.take_events();
            if inspections % 9 == 0 {
                ring.check();
                ring.inspect(1 + inspections % 5).unwrap();
                ring.is_healthy();
            }
        }
    };
    run_for(&mut ring, 700);
    for action in [
        "load 60 30 hot 30 24",
        "kill 3",
        "ask 1 0/0 SET a%20key value",
        "partition 1,2/4",
        "heal",
        "restart 3",
        "wipe 5",
        "add",
        "pause 1",
        "resume 1",
        "quorum 3 3 1",
        "ask 2 3/3 GET a%20key",
    ] {
        act(&mut ring, action);
        run_for(&mut ring, 400);
    }
    let mut script = ring.script();
    let replayed = Ring::replay(&script.to_string().parse().unwrap()).unwrap();
    assert_eq!(replayed.trace_hash(), ring.trace_hash());
    assert_eq!(replayed.script(), script);
    script.options.seed = 7;
    let reseeded = Ring::replay(&script).unwrap();
    assert_ne!(reseeded.trace_hash(), ring.trace_hash());
}

#[test]
fn an_invalid_action_fails_and_changes_nothing() {
    let mut ring = ring("nodes=3 seed=8");
    ring.advance(1_000_000);
    let script = ring.script();
    for (action, expected) in [
        ("kill 9", "node 9 does not exist"),
        ("kill 0", "node 0 does not exist"),
        ("resume 1", "not paused"),
        ("partition 1/1", "listed twice"),
        ("partition 1,7", "node 7 does not exist"),
        ("drop 1001", "1001"),
        ("delay 99999999", "60000"),
        ("skew 1 999999999999", "one day"),
        ("drain 2", "needs at least 3 nodes"),
        ("quorum 5 3 3", "needs 5 nodes"),
        ("ask 1 0/0 NOSUCH x", "unknown command"),
        ("ask 1 0/0 GET", "wrong number of arguments"),
        ("ask 1 0/0 PING", "connection"),
        ("load 99999 1 uniform 0 1", "10000"),
        ("load 5 0 uniform 0 1", "keys must be at least 1"),
    ] {
        assert_rejected(&mut ring, action, expected);
    }
    assert_eq!(ring.script(), script);
    act(&mut ring, "kill 2");
    assert_rejected(&mut ring, "kill 2", "already down");
    assert_rejected(&mut ring, "pause 2", "not running");
    assert!(ring.inspect(4).is_err());
}

#[test]
fn a_killed_node_refuses_new_writes_and_leaves_pending_ones_unknown() {
    let mut ring = ring("nodes=3 seed=9");
    ring.advance(1_500_000);
    play(
        &mut ring,
        &[
            (0, "ask 2 0/0 SET k v"),
            (0, "kill 2"),
            (1, "ask 2 0/0 SET k w"),
        ],
    );
    let replies = ring.take_replies();
    let text = |index: usize| format!("{:?}", replies[index].reply);
    assert!(text(0).contains("UNKNOWN"), "{replies:?}");
    assert!(text(1).contains("REFUSED"), "{replies:?}");
    let verdict = assert_consistent(&mut ring);
    assert_eq!((verdict.unknown, verdict.rejected), (1, 1));
}

#[test]
fn a_bulk_load_is_flushed_to_sstables_and_archived() {
    let mut ring = ring("nodes=3 seed=10 memtable=8192 archive=yes");
    ring.advance(1_500_000);
    play(&mut ring, &[(0, "load 2000 3000 sequence 0 100")]);
    ring.advance(4_000_000);
    let running = ring.inspect(1).unwrap().running.unwrap();
    assert_eq!(running.keys, 3_000);
    assert!(running.flushes > 3 && running.levels.iter().flatten().count() > 0);
    let table = running.levels.iter().flatten().next().unwrap();
    assert!(table.filter_bytes > 0 && table.entries > 0, "{table:?}");
    assert!(running.hash_table.used > 0 && running.log.appended_bytes > 0);
    let archive = running.archive.unwrap();
    assert!(archive.tail.contains("user:"), "{archive:?}");
    assert_consistent(&mut ring);
    play(&mut ring, &[(0, "ask 1 0/0 EXPLAIN GET user:007")]);
    ring.advance(200_000);
    let reply = format!("{:?}", ring.take_replies());
    assert!(reply.contains("ring position"), "{reply}");
    assert!(reply.contains("found, 100 bytes"), "{reply}");
}

#[test]
fn a_packet_in_flight_can_be_inspected() {
    let mut ring = ring("nodes=3 seed=11");
    ring.advance(1_500_000);
    play(
        &mut ring,
        &[(0, "delay 50"), (100, "ask 1 0/0 SET user:001 Alex")],
    );
    let mut seen = None;
    for _ in 0..200 {
        ring.advance(1_000);
        let frame = ring.frame(false);
        let (nodes, ranges, packets) = (frame[2] as usize, frame[3] as usize, frame[4] as usize);
        let from = 16 + nodes * 8 + ranges * 4;
        assert_eq!(frame.len(), from + packets * 8 + frame[5] as usize * 4);
        let mut rows = frame[from..from + packets * 8].chunks(8);
        let appended = rows.find(|row| message_kinds()[row[3] as usize] == "append");
        if let Some(row) = appended {
            assert!(row[4] <= frame[1] && frame[1] <= row[5], "{row:?}");
            seen = ring.packet(row[0] as u64);
            break;
        }
    }
    let packet = format!("{:?}", seen.expect("an append is in flight"));
    assert!(packet.contains("SET user:001 Alex"), "{packet}");
}

/// The leader steps down because no follower has responded within the election timeout. Its successor then reports the
/// outcomes of the writes that the old leader had appended.
#[test]
fn pausing_followers_during_a_join_leaves_no_write_unknown() {
    let mut ring = ring("nodes=3 seed=12");
    ring.advance(1_500_000);
    play(
        &mut ring,
        &[
            (0, "load 400 400 uniform 0 16"),
            (100, "add"),
            (1_000, "pause 2"),
            (1_000, "pause 3"),
            (1_450, "resume 2"),
            (1_450, "resume 3"),
            (2_500, "load 0"),
        ],
    );
    await_healthy(&mut ring);
    ring.advance(5_000_000);
    let verdict = assert_consistent(&mut ring);
    assert_eq!((verdict.unknown, verdict.rejected), (0, 0), "{verdict:#?}");
}

/// Returns a random action that N = 3, W = 2 and R = 2 are guaranteed to tolerate.
fn random_action(ring: &Ring, rng: &mut Random) -> String {
    let node = 1 + rng.below(ring.cluster.machines.len() as u64);
    match rng.below(16) {
        0 | 1 => format!("kill {node}"),
        2 => format!("kill {node} power"),
        3..=5 => format!("restart {node}"),
        6 => format!("pause {node}"),
        7 | 8 => format!("resume {node}"),
        // Losing a second disk would exceed the guarantees.
        9 if ring.is_healthy() => format!("wipe {node}"),
        10 => format!("partition {node}"),
        11 => "heal".into(),
        12 => format!("delay {} {node}", rng.below(100)),
        13 => format!("drop {} {node}", rng.below(300)),
        14 => format!("skew {node} {}", rng.below(120_000) as i64 - 60_000),
        15 if ring.cluster.machines.len() < 7 => "add".into(),
        _ if rng.coin_flip() => format!("drain {node}"),
        _ => ["quorum 3 2 2", "quorum 3 3 1"][rng.index(2)].into(),
    }
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config {
        cases: 6,
        failure_persistence: None,
        ..Default::default()
    })]

    #[test]
    fn strong_quorums_stay_consistent_under_random_actions(seed in 0_u64..1_000_000) {
        let mut ring = ring(&format!("nodes=5 seed={seed}"));
        let mut rng = Random::new(seed ^ 0x9a9e);
        ring.advance(1_000_000);
        play(&mut ring, &[(0, "load 60 30 uniform 40 16")]);
        for _ in 0..24 {
            ring.advance(50_000 + rng.below(900_000));
            // Impossible actions are rejected, which is fine here.
            let _ = ring.act(random_action(&ring, &mut rng).parse().unwrap());
            assert_consistent(&mut ring);
        }
        play(&mut ring, &[(0, "heal"), (0, "load 0")]);
        assert_consistent(&mut ring);
    }
}

#[test]
fn a_blocking_pop_uses_the_selected_database() {
    let mut ring = ring("nodes=3 seed=1");
    await_healthy(&mut ring);
    play(
        &mut ring,
        &[
            (0, "ask 1 0/0 RPUSH k zero"),
            (100, "ask 1 0/0 SELECT 1"),
            (100, "ask 2 0/0 BLPOP k 0"),
            (300, "ask 3 0/0 RPUSH k one"),
        ],
    );
    ring.advance(200_000);
    let mut replies = ring.take_replies();
    replies.sort_by_key(|reply| reply.id);
    let texts = replies.iter().map(|reply| format_reply(&reply.reply));
    assert_eq!(texts.collect::<Vec<_>>(), [":1", "+OK", "[$k $one]", ":1"]);
    assert!(ring.act("ask 1 0/0 SELECT 16".parse().unwrap()).is_err());
}

#[test]
fn scripts_are_rejected_with_the_reason() {
    assert_rejected(
        &mut ring("nodes=3"),
        "ask 1 0/0 EVAL return 0",
        "has no Lua",
    );
}
