//! Wall clock steps, and the expiry of many keys.

use crate::ring::driver::tests::*;

const HOUR_MS: i64 = 3_600_000;
const YEAR_MS: i64 = 365 * 24 * HOUR_MS;

impl Cluster {
    pub(super) fn step_clocks(&self, nodes: impl IntoIterator<Item = usize>, delta_ms: i64) {
        for index in nodes {
            self.machines[index].process.step_wall_clock(delta_ms);
        }
    }

    /// Kills a node, and starts it again with a clock that is off by `skew_ms`.
    fn restart_skewed(&mut self, index: usize, skew_ms: i64) {
        self.kill(index);
        let machine = &mut self.machines[index];
        machine.storage = machine.storage.after_crash(CrashMode::ProcessKilled);
        let process = self.runtime.new_process();
        process.step_wall_clock(skew_ms);
        let contacts = Vec::new();
        self.boot_in(process, index, StartMode::Join { contacts });
    }

    /// Checks that new keys expire after their TTL, for every kind of read and write on every node. `offset_ms` is the skew
    /// of the majority's clocks.
    #[track_caller]
    fn assert_consistent_clock(&self, offset_ms: i64) {
        let in_a_minute_ms = self.runtime.wall_ms() as i64 + offset_ms + 60_000;
        let writes = [
            "SET lock first PX 30000",
            "SET soon x PX 200",
            &format!("SET later x PXAT {in_a_minute_ms}"),
            "DEL stream",
        ];
        assert_eq!(self.run(0, &writes)[..3], [Reply::OK; 3]);
        let Reply::Bulk(id) = self.query(0, "XADD stream * field value") else {
            panic!("no id");
        };
        let id = str::from_utf8(&id[..id.len() - 2]).unwrap();
        let id_ms: i64 = id.parse().unwrap();
        let ahead_ms = in_a_minute_ms - id_ms;
        assert!((59_000..=60_010).contains(&ahead_ms), "{id_ms}");
        self.sleep_ms(210);
        for index in 0..self.machines.len() {
            assert_eq!(self.eval(index, "SET lock second NX PX 30000"), Reply::Null);
            assert_eq!(self.eval(index, "GET soon"), Reply::Null);
            assert_eq!(self.query(index, "GET soon"), Reply::Null);
            let ttls = self.run(index, &["PTTL lock", "PTTL later"]);
            let are_in_range = matches!(
                ttls[..],
                [Reply::Int(28_000..=29_800), Reply::Int(58_000..=59_810)]
            );
            assert!(are_in_range, "{ttls:?} at {index}");
        }
        for scan in ["KEYS *", "SCAN 0 COUNT 100", "SCANRANGE a z"] {
            let replies = (0..self.machines.len()).map(|index| self.query(index, scan));
            let listed = format!("{:?}", replies.collect::<Vec<_>>());
            let has = |key| listed.contains(key);
            assert!(has("lock") && has("later") && !has("soon"), "{listed}");
        }
    }
}

#[test]
fn a_single_node_follows_clock_steps_immediately_and_keeps_new_keys_across_a_restart() {
    let mut cluster = Cluster::single_node(MAJORITY, 2);
    let mut offset_ms = 0;
    for delta_ms in [HOUR_MS, -2 * HOUR_MS, 10 * YEAR_MS, -20 * YEAR_MS, -60_000] {
        cluster.sleep_ms(100);
        offset_ms += delta_ms;
        cluster.step_clocks([0], delta_ms);
        cluster.assert_consistent_clock(offset_ms);
        assert_eq!(cluster.query(0, "MSETNX lock 1 soon 2"), Reply::Int(0));
        cluster.query(0, "DEL stream later");
        assert_eq!(cluster.query(0, "RANDOMKEY"), bulk("lock"));
        cluster.restart_skewed(0, offset_ms);
        assert_eq!(cluster.query(0, "GET lock"), bulk("first"));
    }
}

#[test]
fn a_backward_clock_step_during_downtime_takes_effect_before_the_first_write() {
    let mut cluster = Cluster::single_node(MAJORITY, 2);
    cluster.assert_consistent_clock(0);
    cluster.restart_skewed(0, -YEAR_MS);
    cluster.assert_consistent_clock(-YEAR_MS);
}

/// The logs of idle ranges end before the forward step, so the time after the backward step is still later than their last
/// entries. One of the ranges last served a read at the skewed time.
#[test]
fn idle_ranges_follow_a_backward_clock_step() {
    for cluster in [Cluster::single_node(MAJORITY, 2), Cluster::new(3, MAJORITY)] {
        let all = 0..cluster.machines.len();
        cluster.sleep_ms(100);
        cluster.step_clocks(all.clone(), HOUR_MS);
        cluster.sleep_ms(200);
        assert_eq!(cluster.query(0, "GET idle"), Reply::Null);
        cluster.step_clocks(all, -HOUR_MS);
        cluster.assert_consistent_clock(0);
    }
}

#[test]
fn a_backward_clock_step_does_not_resurrect_expired_keys() {
    for mut cluster in [Cluster::single_node(MAJORITY, 2), Cluster::new(3, MAJORITY)] {
        let all = 0..cluster.machines.len();
        cluster.set_active_expiry(false);
        // More keys than a single entry can remove.
        let sets = Vec::from_iter((0..1_200).map(|n| format!("SET {{a}}{n} x EX 60")));
        cluster.run(0, &sets);
        cluster.query(0, "SET {a}stays x EX 7200");
        cluster.step_clocks(all.clone(), HOUR_MS);
        cluster.sleep_ms(200);
        // `KEYS` appends nothing to the log.
        let keys = cluster.query(cluster.leader_of(range_of_key("a")), "KEYS *");
        assert_eq!(keys, Reply::Array(vec![bulk("{a}stays")]));
        cluster.step_clocks(all, -HOUR_MS);
        assert_eq!(cluster.query(0, "SET {a}0 again NX"), Reply::OK);
        for _ in 0..2 {
            let existing = cluster.query(0, "EXISTS {a}1 {a}999 {a}1199");
            assert_eq!(existing, Reply::Int(0));
            let ttl = cluster.query(0, "TTL {a}stays");
            assert!(matches!(ttl, Reply::Int(7_190..=7_200)));
            cluster.restart_skewed(0, 0);
        }
    }
}

/// A renewed key is still indexed under its old deadline. Garbage collection reindexes the key under the new deadline,
/// which the cursor has already passed while advancing to a key that expires later.
#[test]
fn an_expired_key_whose_ttl_was_renewed_is_not_resurrected() {
    let cluster = Cluster::single_node(MAJORITY, 2);
    cluster.node(0).set_active_expiry(false);
    let writes = [
        "SET {a}renewed x EX 30",
        "EXPIRE {a}renewed 60",
        "SET {a}later x EX 90",
    ];
    cluster.run(0, &writes);
    cluster.step_clocks([0], HOUR_MS);
    cluster.sleep_ms(200);
    assert_eq!(cluster.query(0, "GET {a}renewed"), Reply::Null);
    cluster.step_clocks([0], -HOUR_MS);
    assert_eq!(cluster.query(0, "SET {a}later again NX"), Reply::OK);
    assert_eq!(cluster.query(0, "GET {a}renewed"), Reply::Null);
}

#[test]
fn expiry_observed_by_a_read_survives_a_restart_with_an_earlier_clock() {
    let reads: [fn(&Cluster) -> Reply; 5] = [
        |cluster| cluster.query(0, "EXISTS key"),
        |cluster| cluster.run(0, &["SET other x", "EXISTS key"]).remove(1),
        |cluster| cluster.query(0, "EXISTS key elsewhere"),
        |cluster| cluster.eval(0, "EXISTS key"),
        |cluster| cluster.eval(0, "HEXISTS hash field"),
    ];
    for (number, read) in reads.into_iter().enumerate() {
        let mut cluster = Cluster::single_node(MAJORITY, 2);
        cluster.sleep_ms(100);
        cluster.node(0).set_active_expiry(false);
        let writes = [
            "SET key x PX 100",
            "HSET hash field x other x",
            "HPEXPIRE hash 100 FIELDS 1 field",
        ];
        cluster.run(0, &writes);
        assert_eq!(read(&cluster), Reply::Int(1), "{number}");
        cluster.sleep_ms(200);
        assert_eq!(read(&cluster), Reply::Int(0), "{number}");
        cluster.restart_skewed(0, -HOUR_MS);
        cluster.sleep_ms(1_000);
        assert_eq!(read(&cluster), Reply::Int(0), "{number}");
    }
}

#[test]
fn a_cluster_follows_the_clock_steps_of_a_majority() {
    let cluster = Cluster::new(3, MAJORITY);
    let mut offset_ms = 0;
    for delta_ms in [HOUR_MS, -YEAR_MS] {
        offset_ms += delta_ms;
        cluster.step_clocks([1, 2], delta_ms);
        // The remaining node gets the new time from the next heartbeats.
        cluster.sleep_ms(250);
        cluster.assert_consistent_clock(offset_ms);
    }
    cluster.step_clocks([0], offset_ms);
    for delta_ms in [YEAR_MS, -HOUR_MS] {
        offset_ms += delta_ms;
        cluster.step_clocks(0..3, delta_ms);
        cluster.assert_consistent_clock(offset_ms);
    }
}

#[test]
fn one_skewed_clock_does_not_affect_expiry() {
    let mut cluster = Cluster::new(3, MAJORITY);
    cluster.query(0, "SET {lock}old x EX 600");
    let range = range_of_key("lock");
    for delta_ms in [YEAR_MS, -HOUR_MS] {
        let leader = cluster.leader_of(range);
        cluster.step_clocks([leader], delta_ms);
        assert_eq!(cluster.query(leader, "SET {lock}new x EX 30"), Reply::OK);
        cluster.sleep_ms(2_000);
        assert_eq!(cluster.query(leader, "TTL {lock}new"), Reply::Int(28));
        cluster.assert_consistent_clock(0);
        // The restart loses the range's clock. Make the node leader again regardless.
        cluster.restart_skewed(leader, delta_ms);
        cluster.sleep_ms(1_000);
        let other = cluster.node(cluster.leader_of(range));
        other.hand_over(range, Some(cluster.node(leader).id()));
        cluster.wait_until("the skewed node is the leader", |cluster| {
            cluster.node(leader).leads(range)
        });
        assert_eq!(cluster.query(leader, "SET {lock}new y EX 30"), Reply::OK);
        cluster.step_clocks([leader], -delta_ms);
        cluster.sleep_ms(2_000);
        assert_eq!(cluster.query(0, "TTL {lock}new"), Reply::Int(28));
        assert_eq!(cluster.query(0, "GET {lock}old"), bulk("x"));
    }
}

#[test]
fn resumed_sweeps_miss_no_key() {
    let cluster = Cluster::single_node(MAJORITY, 2);
    // Keys that are written later expire sooner.
    for ttl_ms in [1_500, 700, 100] {
        let set = |n| format!("SET {{a}}{ttl_ms}:{n} x PX {}", ttl_ms + n % 2 * 300);
        cluster.run(0, &Vec::from_iter((0..1_100).map(set)));
        cluster.sleep_ms(300);
    }
    cluster.sleep_ms(1_500);
    assert_eq!(cluster.query(0, "DBSIZE"), Reply::Int(0));
}

#[test]
fn the_clock_for_archiving_libraries_follows_a_backward_step() {
    let cluster = Cluster::single_node(MAJORITY, 1);
    for delta_ms in [YEAR_MS, -YEAR_MS] {
        cluster.step_clocks([0], delta_ms);
        cluster.sleep_ms(3_000);
    }
    let time_ms = cluster.node(0).inner.logs.clocks.data_range_time();
    assert!(time_ms.abs_diff(cluster.runtime.wall_ms()) < 1_000);
}

#[test]
fn a_leader_reports_followers_too_skewed_to_take_over() {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    let node = cluster.node(leader);
    let skewed = || node.inspect(0, replica::Replica::skewed_followers);
    assert_eq!(skewed(), Some(vec![]));
    cluster.machines[follower]
        .process
        .step_wall_clock(3_600_000);
    cluster.sleep_ms(500);
    assert_eq!(skewed(), Some(vec![cluster.node(follower).id()]));
}

#[test]
fn a_write_timestamp_does_not_lag_a_leader_clock_that_is_slightly_ahead() {
    let cluster = Cluster::standalone(3);
    let (leader, _) = cluster.leader_and_follower();
    cluster.step_clocks([leader], 3);
    cluster.sleep_ms(1_000);
    let wall_ms = cluster.machines[leader].process.wall_ms() as i64;
    let replies = cluster.run(leader, &["SET k v PX 10000", "PEXPIRETIME k"]);
    assert!(
        matches!(replies[1], Reply::Int(deadline_ms) if deadline_ms >= wall_ms + 10_000),
        "{replies:?} at {wall_ms}"
    );
}

#[test]
fn a_resumed_follower_reports_accurate_ttls_despite_delayed_leader_timestamps() {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    let deadline_ms = cluster.runtime.wall_ms() + 60_000;
    cluster.query(leader, &format!("SET k v PXAT {deadline_ms}"));
    for pause_ms in [1_300, 2_300, 3_300] {
        cluster.machines[follower].process.pause();
        cluster.sleep_ms(pause_ms);
        cluster.machines[follower].process.resume();
        cluster.sleep_ms(20);
        let remaining_ms = (deadline_ms - cluster.runtime.wall_ms()) as i64;
        let reply = cluster.query(follower, "PTTL k");
        assert!(
            matches!(reply, Reply::Int(ttl_ms) if ttl_ms.abs_diff(remaining_ms) <= 10),
            "{reply:?} instead of {remaining_ms}"
        );
    }
}
