//! Disks that are full for a while: nothing is written, everything is read, and all is well when there is room again.

use super::atomic::exec;
use super::*;
use trilith_store::Object;
use trilith_store::storage::faulty::{CrashMode, Fault, OpKind, Plan, When};

impl Cluster {
    fn fill(&self, place: usize) {
        self.machines[place].storage.set_full(true);
    }

    fn make_room(&self, place: usize) {
        self.machines[place].storage.set_full(false);
    }

    /// Writes until the disk has been found to be full.
    fn await_full(&self, place: usize, by: usize) {
        self.await_that("it is seen that the disk is full", |cluster| {
            for n in 0..8 {
                let _any = cluster.ask(by, &format!("SET filler{n} {n}"));
            }
            cluster.node(place).trouble().is_some()
        });
    }

    /// Leaves room for the log, which has set some aside, and none for tables.
    fn fill_but_for_log(&self, place: usize) {
        let tables =
            When::kind(OpKind::Create).matching(|op| matches!(op.objects[..], [Object::Table(_)]));
        let plan = Plan::new().always(tables, Fault::Full);
        self.machines[place].storage.set_plan(plan);
    }

    /// Writes several memtables' worth to one range in one batch, and returns the last reply.
    fn flood(&self, by: usize, key: &str) -> Reply {
        let lines: Vec<String> = (0..800)
            .map(|n| format!("SETRANGE {{{key}}}{n} 3000 x"))
            .collect();
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        self.run(by, &lines).pop().unwrap()
    }

    /// Checks that a lone node answers every kind of request at once. `key0` is in the range of a write that is stuck.
    fn assert_reads_and_rejects_writes(&self) {
        let before = self.runtime.monotonic();
        assert_eq!(self.ask(0, "EXISTS key0 key1"), Reply::Int(2));
        let values = Reply::Array(vec![bulk("a0"), bulk("a1")]);
        assert_eq!(self.ask(0, "MGET key0 key1"), values);
        assert_eq!(exec(self, &["GET key0", "GET key1"]), values);
        for line in [
            "STRLEN key0",
            "DBSIZE",
            "KEYS key1*",
            "SINTER {key0}s other",
            "RANDOMKEY",
        ] {
            assert!(!self.ask(0, line).is_error(), "{line}");
        }
        for line in [
            "SET key0 b",
            "MSET key0 b key1 b",
            "RENAME key0 key1",
            "DEL key0 key1",
            "FLUSHALL",
        ] {
            let error = self.error_of(0, line);
            assert!(
                error.starts_with("READONLY out of disk space"),
                "{line}: {error}"
            );
        }
        assert!(exec(self, &["SET key0 b", "GET key1"]).is_error());
        let backup = self.node(0).store().backup(range_of_key("key0"));
        self.runtime.block_on(backup).unwrap();
        assert!(self.runtime.monotonic() - before < Duration::from_millis(100));
    }

    /// The error that a command is answered with.
    fn error_of(&self, place: usize, line: &str) -> String {
        match self.ask(place, line) {
            Reply::Error(text) => text.to_string(),
            reply => panic!("{line}: {reply:?}"),
        }
    }

    fn led_by(&self, place: usize) -> usize {
        let ranges = self.node(place).ranges();
        ranges.iter().filter(|range| range.role == "master").count()
    }
}

const KEYS: usize = 60;

fn write_all(cluster: &Cluster, by: usize, value: &str) {
    for n in 0..KEYS {
        let reply = cluster.ask(by, &format!("SET key{n} {value}{n}"));
        assert_eq!(reply, Reply::OK, "key{n} at {by}");
    }
}

fn read_all(cluster: &Cluster, by: usize, value: &str) {
    for n in 0..KEYS {
        let reply = cluster.ask(by, &format!("GET key{n}"));
        assert_eq!(reply, bulk(&format!("{value}{n}")), "key{n} at {by}");
    }
}

#[test]
fn a_cluster_of_one_refuses_writes_and_reads_on_until_there_is_room() {
    let mut cluster = Cluster::founded(BALANCED, 2);
    write_all(&cluster, 0, "a");
    cluster.fill(0);
    let first = cluster.error_of(0, "SET doubtful 1");
    // It was in progress when the disk was found to be full.
    assert!(first.starts_with("UNKNOWN"), "{first}");
    cluster.await_full(0, 0);
    let before = cluster.runtime.monotonic();
    for n in 0..KEYS {
        let refused = cluster.error_of(0, &format!("SET key{n} b"));
        assert!(
            refused.starts_with("READONLY out of disk space"),
            "{refused}"
        );
        assert!(refused.contains("nothing was written"), "{refused}");
    }
    assert!(
        cluster.runtime.monotonic() - before < Duration::from_secs(1),
        "refused at once"
    );
    read_all(&cluster, 0, "a");
    cluster.pass(60_000);
    read_all(&cluster, 0, "a");
    assert!(cluster.node(0).failure().is_none());
    cluster.make_room(0);
    cluster.await_that("writes are taken again", |cluster| {
        cluster.ask(0, "SET probe 1") == Reply::OK
    });
    assert!(cluster.node(0).trouble().is_none());
    write_all(&cluster, 0, "c");
    // Its outcome is known now: it was in the log.
    assert_eq!(cluster.ask(0, "GET doubtful"), bulk("1"));
    cluster.pass(2_500);
    cluster.kill(0);
    let machine = &mut cluster.machines[0];
    machine.storage = machine.storage.restart(CrashMode::PowerLoss);
    let quorum = Quorum::new(3, 2, 2).unwrap();
    cluster.boot(0, Start::Found { quorum });
    cluster.await_that("it reads what it had", |cluster| {
        cluster.ask(0, "GET key0") == bulk("c0")
    });
    read_all(&cluster, 0, "c");
}

#[test]
fn a_cluster_of_one_overcomes_a_failed_sync() {
    let cluster = Cluster::founded(BALANCED, 2);
    write_all(&cluster, 0, "a");
    let failing = Plan::new().once(When::kind(OpKind::SettleSynced), Fault::Fail);
    cluster.machines[0].storage.set_plan(failing);
    cluster.pass(5_000);
    write_all(&cluster, 0, "b");
    read_all(&cluster, 0, "b");
    assert!(cluster.node(0).trouble().is_none() && cluster.node(0).failure().is_none());
}

#[test]
fn the_others_lead_while_a_disk_is_full_and_it_comes_back_by_itself() {
    let cluster = Cluster::of(3, BALANCED);
    write_all(&cluster, 0, "a");
    cluster.await_that("each leads its share", |cluster| {
        (0..3).all(|place| cluster.led_by(place) > 80)
    });
    let led = cluster.led_by(1);
    cluster.fill(1);
    cluster.await_full(1, 0);
    cluster.await_that("the others lead everything", |cluster| {
        cluster.led_by(0) + cluster.led_by(2) == 257 && cluster.led_by(1) == 0
    });
    for by in 0..3 {
        write_all(&cluster, by, &format!("b{by}"));
        for at in 0..3 {
            read_all(&cluster, at, &format!("b{by}"));
        }
    }
    let behind = cluster.range(1, range_of_key("key0")).unwrap();
    let leader = cluster
        .range(
            cluster.leader_of(range_of_key("key0")),
            range_of_key("key0"),
        )
        .unwrap();
    assert!(behind.last < leader.last, "it stores nothing: {behind:?}");
    // No node goes on sending it what it cannot take.
    let before = cluster.wire.sent_bytes(cluster.node(1).id());
    cluster.pass(10_000);
    let sent = cluster.wire.sent_bytes(cluster.node(1).id()) - before;
    assert!(sent < 64 * 257 * 200 * 2, "{sent} bytes in ten seconds");
    cluster.make_room(1);
    cluster.await_that("it has caught up, and leads what it led", |cluster| {
        cluster.led_by(1) == led && cluster.are_in_place(3)
    });
    write_all(&cluster, 1, "c");
    for at in 0..3 {
        read_all(&cluster, at, "c");
    }
    assert!(cluster.nodes().all(|node| node.failure().is_none()));
}

#[test]
fn where_all_disks_are_full_everything_is_still_read() {
    let cluster = Cluster::of(3, BALANCED);
    write_all(&cluster, 0, "a");
    for place in 0..3 {
        cluster.fill(place);
    }
    for place in 0..3 {
        cluster.await_full(place, place);
    }
    for at in 0..3 {
        for n in 0..8 {
            let refused = cluster.error_of(at, &format!("SET key{n} b"));
            assert!(refused.starts_with("READONLY"), "{refused}");
            assert!(refused.contains("nothing was written"), "{refused}");
        }
        read_all(&cluster, at, "a");
    }
    cluster.pass(30_000);
    for at in 0..3 {
        read_all(&cluster, at, "a");
        cluster.make_room(at);
    }
    cluster.await_that("writes are taken again", |cluster| {
        (0..KEYS).all(|n| cluster.ask(0, &format!("SET key{n} c{n}")) == Reply::OK)
    });
    for at in 0..3 {
        read_all(&cluster, at, "c");
    }
    cluster.await_that("all is as it was", |cluster| cluster.are_in_place(3));
}

#[test]
fn where_two_of_three_disks_are_full_everything_is_read_and_nothing_written() {
    let cluster = Cluster::of(3, BALANCED);
    write_all(&cluster, 0, "a");
    for place in [1, 2] {
        cluster.fill(place);
        cluster.await_full(place, place);
    }
    cluster.pass(3_000);
    for n in 0..8 {
        let refused = cluster.error_of(0, &format!("SET key{n} b"));
        let is_clear = refused.starts_with("READONLY") || refused.starts_with("NOREPLICAS");
        assert!(is_clear, "{refused}");
    }
    cluster.make_room(2);
    cluster.await_that("two of three have room", |cluster| {
        (0..KEYS).all(|n| cluster.ask(0, &format!("SET key{n} c{n}")) == Reply::OK)
    });
    cluster.make_room(1);
    cluster.await_that("all is as it was", |cluster| cluster.are_in_place(3));
    for at in 0..3 {
        read_all(&cluster, at, "c");
    }
}

#[test]
fn a_follower_with_a_full_disk_sees_new_writes_even_if_reads_may_be_stale() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, (3, 1, 1));
    let (leader, follower) = cluster.leader_and_follower();
    cluster.fill(follower);
    cluster.await_full(follower, leader);
    let client = cluster.block(follower, "BLPOP k 0");
    assert_eq!(cluster.ask(leader, "RPUSH k a b"), Reply::Int(2));
    cluster.pass(500);
    assert_eq!(client.state(), "[$k $a]");
    assert_eq!(cluster.ask(follower, "LLEN k"), Reply::Int(1));
}

#[test]
fn a_disk_that_is_full_for_long_is_caught_up_with_by_snapshots() {
    let mut cluster = Cluster::of(3, BALANCED);
    cluster.wal_retention = 0;
    cluster.break_rule(None);
    write_all(&cluster, 0, "a");
    cluster.fill(2);
    cluster.await_full(2, 0);
    let long = "x".repeat(4_000);
    for round in 0..20 {
        let line = format!("SET key0 {long}{round}");
        cluster.await_that("it is written", |cluster| {
            cluster.ask(0, &line) == Reply::OK
        });
    }
    let before = cluster.node(0).stats().snapshots + cluster.node(1).stats().snapshots;
    cluster.make_room(2);
    let upto = cluster
        .range(
            cluster.leader_of(range_of_key("key0")),
            range_of_key("key0"),
        )
        .unwrap();
    cluster.await_that("it has caught up", |cluster| {
        let copy = cluster.range(2, range_of_key("key0"));
        copy.is_some_and(|copy| copy.applied >= upto.applied)
    });
    let after = cluster.node(0).stats().snapshots + cluster.node(1).stats().snapshots;
    assert!(after > before, "by entries alone: {before}, {after}");
    assert_eq!(cluster.ask(2, "GET key0"), bulk(&format!("{long}19")));
}

#[test]
fn nothing_waits_for_a_write_that_the_log_has_no_room_for() {
    let cluster = Cluster::founded(BALANCED, 2);
    write_all(&cluster, 0, "a");
    cluster.pass(200);
    cluster.fill(0);
    assert!(cluster.error_of(0, "SET {key0}x 1").starts_with("UNKNOWN"));
    cluster.assert_reads_and_rejects_writes();
}

#[test]
fn nothing_waits_for_a_write_that_memory_has_no_room_for_while_flushes_fail() {
    let cluster = Cluster::founded(BALANCED, 2);
    write_all(&cluster, 0, "a");
    cluster.pass(200);
    cluster.fill_but_for_log(0);
    let last = cluster.flood(0, "key0");
    assert!(
        matches!(&last, Reply::Error(text) if text.starts_with("UNKNOWN")),
        "{last:?}"
    );
    cluster.assert_reads_and_rejects_writes();
    cluster.machines[0].storage.set_plan(Plan::new());
    cluster.await_that("writes are taken again", |cluster| {
        cluster.ask(0, "SET probe 1") == Reply::OK
    });
    assert_eq!(cluster.ask(0, "STRLEN {key0}799"), Reply::Int(3001));
    read_all(&cluster, 0, "a");
}

#[test]
fn a_follower_that_cannot_store_or_apply_serves_reads_and_blocked_clients() {
    let cluster = Cluster::of(3, BALANCED);
    let leader = cluster.leader_of(range_of_key("queue"));
    let follower = (leader + 1) % 3;
    let check = |value: &str| {
        let before = cluster.runtime.monotonic();
        assert_eq!(
            cluster.ask(leader, &format!("SET {{queue}}k {value}")),
            Reply::OK
        );
        assert_eq!(cluster.ask(follower, "GET {queue}k"), bulk(value));
        assert!(cluster.runtime.monotonic() - before < Duration::from_secs(1));
        let blocked = cluster.block(follower, "BLPOP queue 0");
        assert_eq!(
            cluster.ask(leader, &format!("RPUSH queue {value}")),
            Reply::Int(1)
        );
        cluster.pass(500);
        assert!(blocked.state().contains(value), "{}", blocked.state());
    };
    cluster.fill(follower);
    check("unstored");
    cluster.make_room(follower);
    cluster.await_that("it has room", |cluster| {
        cluster.node(follower).trouble().is_none()
    });
    cluster.fill_but_for_log(follower);
    assert_eq!(cluster.flood(leader, "queue"), Reply::Int(3001));
    cluster.pass(200);
    let before = cluster.runtime.monotonic();
    assert_eq!(cluster.ask(follower, "STRLEN {queue}799"), Reply::Int(3001));
    assert!(cluster.runtime.monotonic() - before < Duration::from_secs(1));
    check("unapplied");
}

#[test]
fn all_writes_that_a_repair_logs_again_are_applied_before_the_next_transaction() {
    let cluster = Cluster::founded(BALANCED, 2);
    cluster.ask(0, "SET first 1");
    cluster.fill(0);
    // They fill several memtables, so applying them has to pause.
    let lines: Vec<_> = (0..40)
        .map(|n| format!("SETRANGE key{n} 300000 x"))
        .collect();
    cluster.run(0, &lines.iter().map(String::as_str).collect::<Vec<_>>());
    cluster.make_room(0);
    cluster.await_that("it has room", |cluster| cluster.node(0).trouble().is_none());
    cluster.pass(2_000);
    assert_eq!(
        cluster.ask(0, "MSETNX key39 late other late"),
        Reply::Int(0)
    );
    assert_eq!(cluster.ask(0, "DBSIZE"), Reply::Int(41));
}
