//! Temporarily full disks: writes are rejected, reads continue, and the node recovers once there is free space.

use crate::ring::driver::tests::*;
use trilith_store::Object;
use trilith_store::storage::faulty::{Fault, OpKind, Plan, When};

impl Cluster {
    fn fill_disk(&self, index: usize) {
        self.machines[index].storage.set_full(true);
    }

    fn free_disk_space(&self, index: usize) {
        self.machines[index].storage.set_full(false);
    }

    /// Writes through node `via` until node `index` detects that its disk is full.
    fn await_full(&self, index: usize, via: usize) {
        self.wait_until("the node detects its full disk", |cluster| {
            for n in 0..8 {
                let _reply = cluster.query(via, &format!("SET filler{n} {n}"));
            }
            cluster.node(index).transient_error().is_some()
        });
    }

    fn await_writable(&self) {
        self.wait_until("writes are accepted again", |cluster| {
            cluster.query(0, "SET probe 1") == Reply::OK
        });
    }

    /// Makes SSTable creation fail with a full disk. The WAL still works, as with preallocated space.
    fn fill_disk_except_wal(&self, index: usize) {
        let tables =
            When::kind(OpKind::Create).matching(|op| matches!(op.objects[..], [Object::Table(_)]));
        let plan = Plan::new().always(tables, Fault::Full);
        self.machines[index].storage.set_plan(plan);
    }

    /// Writes several memtables' worth to one range in one batch, and returns the last reply.
    fn overflow_memtables(&self, via: usize, key: &str) -> Reply {
        let lines = (0..800).map(|n| format!("SETRANGE {{{key}}}{n} 3000 x"));
        self.run(via, &Vec::from_iter(lines)).pop().unwrap()
    }

    /// Checks that a single node replies immediately to every kind of request. `key0` is in the range of a stalled write.
    fn assert_reads_and_rejects_writes(&self) {
        let before = self.runtime.monotonic();
        assert_eq!(self.query(0, "EXISTS key0 key1"), Reply::Int(2));
        let values = Reply::Array(vec![bulk("a0"), bulk("a1")]);
        assert_eq!(self.query(0, "MGET key0 key1"), values);
        assert_eq!(self.execute(0, request("GET key0; GET key1")), values);
        for line in [
            "STRLEN key0",
            "DBSIZE",
            "KEYS key1*",
            "SINTER {key0}s other",
            "RANDOMKEY",
        ] {
            assert!(!self.query(0, line).is_error(), "{line}");
        }
        for line in [
            "SET key0 b",
            "MSET key0 b key1 b",
            "RENAME key0 key1",
            "DEL key0 key1",
            "FLUSHALL",
        ] {
            let error = self.error_of(0, line);
            let is_rejection = error.starts_with("READONLY out of disk space");
            assert!(is_rejection, "{line}: {error}");
        }
        assert!(self.execute(0, request("SET key0 b; GET key1")).is_error());
        let backup = self.node(0).store().backup(range_of_key("key0"));
        self.block_on(backup).unwrap();
        assert!(self.runtime.monotonic() - before < Duration::from_millis(100));
    }

    fn count_led_ranges(&self, index: usize) -> usize {
        let ranges = self.node(index).ranges();
        ranges.iter().filter(|range| range.role == "master").count()
    }
}

const KEYS: usize = 60;

fn write_all(cluster: &Cluster, via: usize, value: &str) {
    for n in 0..KEYS {
        let reply = cluster.query(via, &format!("SET key{n} {value}{n}"));
        assert_eq!(reply, Reply::OK, "key{n} at {via}");
    }
}

fn assert_all_values(cluster: &Cluster, via: usize, value: &str) {
    for n in 0..KEYS {
        let reply = cluster.query(via, &format!("GET key{n}"));
        assert_eq!(reply, bulk(&format!("{value}{n}")), "key{n} at {via}");
    }
}

#[test]
fn a_single_node_with_a_full_disk_rejects_writes_and_serves_reads() {
    let mut cluster = Cluster::single_node(MAJORITY, 2);
    write_all(&cluster, 0, "a");
    cluster.fill_disk(0);
    let first_error = cluster.error_of(0, "SET doubtful 1");
    // This write was in flight when the full disk was detected.
    assert!(first_error.starts_with("UNKNOWN"), "{first_error}");
    cluster.await_full(0, 0);
    let before = cluster.runtime.monotonic();
    for n in 0..KEYS {
        let error = cluster.error_of(0, &format!("SET key{n} b"));
        assert!(error.starts_with("READONLY out of disk space"), "{error}");
        assert!(error.contains("nothing was written"), "{error}");
    }
    assert!(
        cluster.runtime.monotonic() - before < Duration::from_secs(1),
        "writes should be rejected immediately"
    );
    assert_all_values(&cluster, 0, "a");
    cluster.sleep_ms(60_000);
    assert_all_values(&cluster, 0, "a");
    assert!(cluster.node(0).failure().is_none());
    cluster.free_disk_space(0);
    cluster.await_writable();
    assert!(cluster.node(0).transient_error().is_none());
    write_all(&cluster, 0, "c");
    // The write whose outcome was unknown was in the log, so it has taken effect.
    assert_eq!(cluster.query(0, "GET doubtful"), bulk("1"));
    cluster.sleep_ms(2_500);
    cluster.restart_single_node(CrashMode::PowerLoss);
    cluster.wait_until("the node serves its data after the restart", |cluster| {
        cluster.query(0, "GET key0") == bulk("c0")
    });
    assert_all_values(&cluster, 0, "c");
}

#[test]
fn a_single_node_recovers_from_a_failed_fsync() {
    let cluster = Cluster::single_node(MAJORITY, 2);
    write_all(&cluster, 0, "a");
    let plan = Plan::new().once(When::kind(OpKind::SettleSynced), Fault::Fail);
    cluster.machines[0].storage.set_plan(plan);
    cluster.sleep_ms(5_000);
    write_all(&cluster, 0, "b");
    assert_all_values(&cluster, 0, "b");
    assert!(cluster.node(0).transient_error().is_none() && cluster.node(0).failure().is_none());
}

#[test]
fn a_node_with_a_full_disk_gives_up_leadership_and_recovers_automatically() {
    let cluster = Cluster::new(3, MAJORITY);
    write_all(&cluster, 0, "a");
    cluster.wait_until("leadership is balanced", |cluster| {
        (0..3).all(|index| cluster.count_led_ranges(index) > 80)
    });
    let led_before = cluster.count_led_ranges(1);
    cluster.fill_disk(1);
    cluster.await_full(1, 0);
    cluster.wait_until("the other nodes lead all ranges", |cluster| {
        cluster.count_led_ranges(0) + cluster.count_led_ranges(2) == 257
            && cluster.count_led_ranges(1) == 0
    });
    for writer in 0..3 {
        write_all(&cluster, writer, &format!("b{writer}"));
        for reader in 0..3 {
            assert_all_values(&cluster, reader, &format!("b{writer}"));
        }
    }
    let follower = cluster.range(1, range_of_key("key0")).unwrap();
    let leader = cluster.range_at_leader(range_of_key("key0"));
    assert!(
        follower.last < leader.last,
        "the full node should not append: {follower:?}"
    );
    // The leaders stop sending entries that the full node cannot store.
    let before = cluster.network.sent_bytes(cluster.node(1).id());
    cluster.sleep_ms(10_000);
    let sent = cluster.network.sent_bytes(cluster.node(1).id()) - before;
    assert!(sent < 64 * 257 * 200 * 2, "{sent} bytes in ten seconds");
    cluster.free_disk_space(1);
    cluster.wait_until("the node has caught up and leads its ranges again", |_| {
        cluster.count_led_ranges(1) == led_before && cluster.has_converged(3)
    });
    write_all(&cluster, 1, "c");
    for via in 0..3 {
        assert_all_values(&cluster, via, "c");
    }
    assert!(cluster.nodes().all(|node| node.failure().is_none()));
}

#[test]
fn reads_continue_when_all_disks_are_full() {
    let cluster = Cluster::new(3, MAJORITY);
    write_all(&cluster, 0, "a");
    for index in 0..3 {
        cluster.fill_disk(index);
    }
    for index in 0..3 {
        cluster.await_full(index, index);
    }
    for via in 0..3 {
        for n in 0..8 {
            let error = cluster.error_of(via, &format!("SET key{n} b"));
            assert!(error.starts_with("READONLY"), "{error}");
            assert!(error.contains("nothing was written"), "{error}");
        }
        assert_all_values(&cluster, via, "a");
    }
    cluster.sleep_ms(30_000);
    for via in 0..3 {
        assert_all_values(&cluster, via, "a");
        cluster.free_disk_space(via);
    }
    cluster.wait_until("writes are accepted again", |cluster| {
        (0..KEYS).all(|n| cluster.query(0, &format!("SET key{n} c{n}")) == Reply::OK)
    });
    for via in 0..3 {
        assert_all_values(&cluster, via, "c");
    }
    cluster.await_convergence(3);
}

#[test]
fn scripts_that_only_read_do_not_fail_with_the_writes_of_their_batch() {
    let single_node = Cluster::single_node(MAJORITY, 1);
    let replicated = Cluster::in_mode(Mode::Standalone, 3, MAJORITY);
    for (cluster, nodes) in [(single_node, 1), (replicated, 3)] {
        assert_eq!(cluster.query(0, "SET k 1"), Reply::OK);
        (0..nodes).for_each(|index| cluster.fill_disk(index));
        (0..nodes).for_each(|index| cluster.await_full(index, index));
        let (read, write) = ("EVAL GET k", "EVAL INCR k");
        let lines = [read, write, write, read, "GET k", read, write];
        for via in 0..nodes {
            let replies = cluster.run_pipeline(via, &lines);
            assert_eq!(replies.len(), lines.len());
            for (line, reply) in lines.into_iter().zip(replies) {
                let expected = if line == write { "-READONLY" } else { "$1" };
                assert!(reply.starts_with(expected), "{line} at {via}: {reply}");
            }
        }
    }
}

#[test]
fn writes_are_rejected_when_two_of_three_disks_are_full() {
    let cluster = Cluster::new(3, MAJORITY);
    write_all(&cluster, 0, "a");
    for index in [1, 2] {
        cluster.fill_disk(index);
        cluster.await_full(index, index);
    }
    cluster.sleep_ms(3_000);
    for n in 0..8 {
        let error = cluster.error_of(0, &format!("SET key{n} b"));
        let is_rejection = error.starts_with("READONLY") || error.starts_with("NOREPLICAS");
        assert!(is_rejection, "{error}");
    }
    cluster.free_disk_space(2);
    cluster.wait_until("writes succeed with two usable disks", |cluster| {
        (0..KEYS).all(|n| cluster.query(0, &format!("SET key{n} c{n}")) == Reply::OK)
    });
    cluster.free_disk_space(1);
    cluster.await_convergence(3);
    for via in 0..3 {
        assert_all_values(&cluster, via, "c");
    }
}

#[test]
fn a_follower_with_a_full_disk_sees_new_writes_even_if_reads_may_be_stale() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, (3, 1, 1));
    let (leader, follower) = cluster.leader_and_follower();
    cluster.fill_disk(follower);
    cluster.await_full(follower, leader);
    let client = cluster.start_blocked_client(follower, "BLPOP k 0");
    assert_eq!(cluster.query(leader, "RPUSH k a b"), Reply::Int(2));
    cluster.sleep_ms(500);
    assert_eq!(client.status(), "[$k $a]");
    assert_eq!(cluster.query(follower, "LLEN k"), Reply::Int(1));
}

#[test]
fn a_node_whose_disk_stays_full_catches_up_by_snapshot() {
    let mut cluster = Cluster::new(3, MAJORITY);
    cluster.wal_retention = 0;
    cluster.restart_with_mutation(None);
    write_all(&cluster, 0, "a");
    cluster.fill_disk(2);
    cluster.await_full(2, 0);
    let long_value = "x".repeat(4_000);
    for round in 0..20 {
        let line = format!("SET key0 {long_value}{round}");
        cluster.wait_until("the write succeeds", |cluster| {
            cluster.query(0, &line) == Reply::OK
        });
    }
    let snapshots = || cluster.node(0).stats().snapshots + cluster.node(1).stats().snapshots;
    let before = snapshots();
    cluster.free_disk_space(2);
    let leader = cluster.range_at_leader(range_of_key("key0"));
    cluster.wait_until("the node has caught up", |cluster| {
        let replica = cluster.range(2, range_of_key("key0"));
        replica.is_some_and(|replica| replica.applied >= leader.applied)
    });
    let after = snapshots();
    assert!(
        after > before,
        "caught up without a snapshot: {before}, {after}"
    );
    let value = cluster.query(2, "GET key0");
    assert_eq!(value, bulk(&format!("{long_value}19")));
}

#[test]
fn a_write_stalled_on_a_full_wal_blocks_no_other_request() {
    let cluster = Cluster::single_node(MAJORITY, 2);
    write_all(&cluster, 0, "a");
    cluster.sleep_ms(200);
    cluster.fill_disk(0);
    assert!(cluster.error_of(0, "SET {key0}x 1").starts_with("UNKNOWN"));
    cluster.assert_reads_and_rejects_writes();
}

#[test]
fn a_write_stalled_on_failing_flushes_blocks_no_other_request() {
    let cluster = Cluster::single_node(MAJORITY, 2);
    write_all(&cluster, 0, "a");
    cluster.sleep_ms(200);
    cluster.fill_disk_except_wal(0);
    let last = cluster.overflow_memtables(0, "key0");
    let is_unknown = matches!(&last, Reply::Error(text) if text.starts_with("UNKNOWN"));
    assert!(is_unknown, "{last:?}");
    cluster.assert_reads_and_rejects_writes();
    cluster.machines[0].storage.set_plan(Plan::new());
    cluster.await_writable();
    assert_eq!(cluster.query(0, "STRLEN {key0}799"), Reply::Int(3001));
    assert_all_values(&cluster, 0, "a");
}

#[test]
fn a_follower_that_cannot_store_or_apply_serves_reads_and_blocked_clients() {
    let cluster = Cluster::new(3, MAJORITY);
    let leader = cluster.leader_of(range_of_key("queue"));
    let follower = (leader + 1) % 3;
    let check = |value: &str| {
        let before = cluster.runtime.monotonic();
        let set = format!("SET {{queue}}k {value}");
        assert_eq!(cluster.query(leader, &set), Reply::OK);
        assert_eq!(cluster.query(follower, "GET {queue}k"), bulk(value));
        assert!(cluster.runtime.monotonic() - before < Duration::from_secs(1));
        let blocked = cluster.start_blocked_client(follower, "BLPOP queue 0");
        let push = format!("RPUSH queue {value}");
        assert_eq!(cluster.query(leader, &push), Reply::Int(1));
        cluster.sleep_ms(500);
        assert!(blocked.status().contains(value), "{}", blocked.status());
    };
    cluster.fill_disk(follower);
    check("unstored");
    cluster.free_disk_space(follower);
    cluster.wait_until("the disk error has cleared", |cluster| {
        cluster.node(follower).transient_error().is_none()
    });
    cluster.fill_disk_except_wal(follower);
    assert_eq!(
        cluster.overflow_memtables(leader, "queue"),
        Reply::Int(3001)
    );
    cluster.sleep_ms(200);
    let before = cluster.runtime.monotonic();
    let len = cluster.query(follower, "STRLEN {queue}799");
    assert_eq!(len, Reply::Int(3001));
    assert!(cluster.runtime.monotonic() - before < Duration::from_secs(1));
    check("unapplied");
}

#[test]
fn writes_rewritten_by_a_wal_repair_are_applied_before_the_next_transaction() {
    let cluster = Cluster::single_node(MAJORITY, 2);
    cluster.query(0, "SET first 1");
    cluster.fill_disk(0);
    // These writes fill several memtables, so applying them has to pause.
    let lines = (0..40).map(|n| format!("SETRANGE key{n} 300000 x"));
    cluster.run(0, &Vec::from_iter(lines));
    cluster.free_disk_space(0);
    cluster.wait_until("the disk error has cleared", |cluster| {
        cluster.node(0).transient_error().is_none()
    });
    cluster.sleep_ms(2_000);
    let reply = cluster.query(0, "MSETNX key39 late other late");
    assert_eq!(reply, Reply::Int(0));
    assert_eq!(cluster.query(0, "DBSIZE"), Reply::Int(41));
}
