//! Steps of the wall clock, and the expiry of many keys.

use super::*;

const HOUR_MS: i64 = 3_600_000;
const YEAR_MS: i64 = 365 * 24 * HOUR_MS;

impl Cluster {
    pub(super) fn step_clocks(&self, places: impl IntoIterator<Item = usize>, by_ms: i64) {
        for place in places {
            self.machines[place].process.skew_wall(by_ms);
        }
    }

    /// Kills a node, and starts it again with a clock that is off by `skew_ms`.
    fn restart_skewed(&mut self, place: usize, skew_ms: i64) {
        self.kill(place);
        let machine = &mut self.machines[place];
        machine.storage = machine.storage.survivor(CrashMode::ProcessKilled);
        let process = self.runtime.process();
        process.skew_wall(skew_ms);
        let contacts = Vec::new();
        self.boot_in(process, place, Start::Join { contacts });
    }

    /// New keys live as long as they are given, for every kind of read and write at any node. `offset_ms` is how far
    /// the majority's clocks are off.
    #[track_caller]
    fn assert_one_clock(&self, offset_ms: i64) {
        let in_a_minute_ms = self.runtime.wall_ms() as i64 + offset_ms + 60_000;
        let writes = [
            "SET lock first PX 30000",
            "SET soon x PX 200",
            &format!("SET later x PXAT {in_a_minute_ms}"),
            "DEL stream",
        ];
        assert_eq!(self.run(0, &writes)[..3], [Reply::OK; 3]);
        let Reply::Bulk(id) = self.ask(0, "XADD stream * field value") else {
            panic!("no id");
        };
        let id_ms: i64 = str::from_utf8(&id[..id.len() - 2])
            .unwrap()
            .parse()
            .unwrap();
        assert!(
            (59_000..=60_010).contains(&(in_a_minute_ms - id_ms)),
            "{id_ms}"
        );
        self.pass(210);
        for place in 0..self.machines.len() {
            assert_eq!(self.eval(place, "SET lock second NX PX 30000"), Reply::Null);
            assert_eq!(self.eval(place, "GET soon"), Reply::Null);
            assert_eq!(self.ask(place, "GET soon"), Reply::Null);
            let left = self.run(place, &["PTTL lock", "PTTL later"]);
            let are_right = matches!(
                left[..],
                [Reply::Int(28_000..=29_800), Reply::Int(58_000..=59_810)]
            );
            assert!(are_right, "{left:?} at {place}");
        }
        for scan in ["KEYS *", "SCAN 0 COUNT 100", "SCANRANGE a z"] {
            let replies = (0..self.machines.len()).map(|place| self.ask(place, scan));
            let listed = format!("{:?}", replies.collect::<Vec<_>>());
            let has = |key| listed.contains(key);
            assert!(has("lock") && has("later") && !has("soon"), "{listed}");
        }
    }
}

#[test]
fn a_lone_node_follows_steps_at_once_and_keeps_new_keys_over_a_restart() {
    let mut cluster = Cluster::founded(BALANCED, 2);
    let mut offset_ms = 0;
    for by_ms in [HOUR_MS, -2 * HOUR_MS, 10 * YEAR_MS, -20 * YEAR_MS, -60_000] {
        cluster.pass(100);
        offset_ms += by_ms;
        cluster.step_clocks([0], by_ms);
        cluster.assert_one_clock(offset_ms);
        assert_eq!(cluster.ask(0, "MSETNX lock 1 soon 2"), Reply::Int(0));
        cluster.ask(0, "DEL stream later");
        assert_eq!(cluster.ask(0, "RANDOMKEY"), bulk("lock"));
        cluster.restart_skewed(0, offset_ms);
        assert_eq!(cluster.ask(0, "GET lock"), bulk("first"));
    }
}

#[test]
fn a_step_back_while_the_node_is_down_is_followed_before_its_first_write() {
    let mut cluster = Cluster::founded(BALANCED, 2);
    cluster.assert_one_clock(0);
    cluster.restart_skewed(0, -YEAR_MS);
    cluster.assert_one_clock(-YEAR_MS);
}

/// Their logs end before the step forward, so the step back is later than their last entries. A read has shown one of
/// them the wrong time last.
#[test]
fn idle_ranges_step_back_too() {
    for cluster in [Cluster::founded(BALANCED, 2), Cluster::of(3, BALANCED)] {
        let all = 0..cluster.machines.len();
        cluster.pass(100);
        cluster.step_clocks(all.clone(), HOUR_MS);
        cluster.pass(200);
        assert_eq!(cluster.ask(0, "GET idle"), Reply::Null);
        cluster.step_clocks(all, -HOUR_MS);
        cluster.assert_one_clock(0);
    }
}

#[test]
fn no_expired_key_comes_back_with_a_step_back() {
    for mut cluster in [Cluster::founded(BALANCED, 2), Cluster::of(3, BALANCED)] {
        let all = 0..cluster.machines.len();
        cluster.nodes().for_each(|node| node.remove_expired(false));
        // More than one entry removes.
        let sets: Vec<String> = (0..1_200)
            .map(|n| format!("SET {{a}}{n} x EX 60"))
            .collect();
        cluster.run(0, &sets.iter().map(String::as_str).collect::<Vec<_>>());
        cluster.ask(0, "SET {a}stays x EX 7200");
        cluster.step_clocks(all.clone(), HOUR_MS);
        cluster.pass(200);
        // This logs nothing.
        let only = Reply::Array(vec![bulk("{a}stays")]);
        assert_eq!(
            cluster.ask(cluster.leader_of(range_of_key("a")), "KEYS *"),
            only
        );
        cluster.step_clocks(all, -HOUR_MS);
        assert_eq!(cluster.ask(0, "SET {a}0 again NX"), Reply::OK);
        for _ in 0..2 {
            assert_eq!(cluster.ask(0, "EXISTS {a}1 {a}999 {a}1199"), Reply::Int(0));
            assert!(matches!(
                cluster.ask(0, "TTL {a}stays"),
                Reply::Int(7_190..=7_200)
            ));
            cluster.restart_skewed(0, 0);
        }
    }
}

/// A renewed key is listed early. The sweep moves it to its deadline, which it has passed on its way to the later key.
#[test]
fn an_expired_key_whose_ttl_was_renewed_does_not_come_back() {
    let cluster = Cluster::founded(BALANCED, 2);
    cluster.node(0).remove_expired(false);
    cluster.run(
        0,
        &[
            "SET {a}renewed x EX 30",
            "EXPIRE {a}renewed 60",
            "SET {a}later x EX 90",
        ],
    );
    cluster.step_clocks([0], HOUR_MS);
    cluster.pass(200);
    assert_eq!(cluster.ask(0, "GET {a}renewed"), Reply::Null);
    cluster.step_clocks([0], -HOUR_MS);
    assert_eq!(cluster.ask(0, "SET {a}later again NX"), Reply::OK);
    assert_eq!(cluster.ask(0, "GET {a}renewed"), Reply::Null);
}

#[test]
fn what_a_read_has_found_expired_stays_so_after_a_restart_with_an_earlier_clock() {
    let reads: [fn(&Cluster) -> Reply; 5] = [
        |cluster| cluster.ask(0, "EXISTS key"),
        |cluster| cluster.run(0, &["SET other x", "EXISTS key"]).remove(1),
        |cluster| cluster.ask(0, "EXISTS key elsewhere"),
        |cluster| cluster.eval(0, "EXISTS key"),
        |cluster| cluster.eval(0, "HEXISTS hash field"),
    ];
    for (number, read) in reads.into_iter().enumerate() {
        let mut cluster = Cluster::founded(BALANCED, 2);
        cluster.pass(100);
        cluster.node(0).remove_expired(false);
        cluster.run(
            0,
            &[
                "SET key x PX 100",
                "HSET hash field x other x",
                "HPEXPIRE hash 100 FIELDS 1 field",
            ],
        );
        assert_eq!(read(&cluster), Reply::Int(1), "{number}");
        cluster.pass(200);
        assert_eq!(read(&cluster), Reply::Int(0), "{number}");
        cluster.restart_skewed(0, -HOUR_MS);
        cluster.pass(1_000);
        assert_eq!(read(&cluster), Reply::Int(0), "{number}");
    }
}

#[test]
fn a_cluster_follows_the_steps_of_a_majority() {
    let cluster = Cluster::of(3, BALANCED);
    let mut offset_ms = 0;
    for by_ms in [HOUR_MS, -YEAR_MS] {
        offset_ms += by_ms;
        cluster.step_clocks([1, 2], by_ms);
        // The node that is left behind learns it from the next heartbeats.
        cluster.pass(250);
        cluster.assert_one_clock(offset_ms);
    }
    cluster.step_clocks([0], offset_ms);
    for by_ms in [YEAR_MS, -HOUR_MS] {
        offset_ms += by_ms;
        cluster.step_clocks(0..3, by_ms);
        cluster.assert_one_clock(offset_ms);
    }
}

#[test]
fn one_members_clock_changes_nothing() {
    let mut cluster = Cluster::of(3, BALANCED);
    cluster.ask(0, "SET {lock}old x EX 600");
    let range = range_of_key("lock");
    for by_ms in [YEAR_MS, -HOUR_MS] {
        let leader = cluster.leader_of(range);
        cluster.step_clocks([leader], by_ms);
        assert_eq!(cluster.ask(leader, "SET {lock}new x EX 30"), Reply::OK);
        cluster.pass(2_000);
        assert_eq!(cluster.ask(leader, "TTL {lock}new"), Reply::Int(28));
        cluster.assert_one_clock(0);
        // It has forgotten the range's time, and is made the leader all the same.
        cluster.restart_skewed(leader, by_ms);
        cluster.pass(1_000);
        let other = cluster.node(cluster.leader_of(range));
        other.hand_over(range, Some(cluster.node(leader).id()));
        cluster.await_that("it leads", |cluster| cluster.node(leader).leads(range));
        assert_eq!(cluster.ask(leader, "SET {lock}new y EX 30"), Reply::OK);
        cluster.step_clocks([leader], -by_ms);
        cluster.pass(2_000);
        assert_eq!(cluster.ask(0, "TTL {lock}new"), Reply::Int(28));
        assert_eq!(cluster.ask(0, "GET {lock}old"), bulk("x"));
    }
}

#[test]
fn sweeps_that_resume_miss_no_key() {
    let cluster = Cluster::founded(BALANCED, 2);
    // Those that are written later expire sooner.
    for ttl_ms in [1_500, 700, 100] {
        let set = |n| format!("SET {{a}}{ttl_ms}:{n} x PX {}", ttl_ms + n % 2 * 300);
        let sets: Vec<String> = (0..1_100).map(set).collect();
        cluster.run(0, &sets.iter().map(String::as_str).collect::<Vec<_>>());
        cluster.pass(300);
    }
    cluster.pass(1_500);
    assert_eq!(cluster.ask(0, "DBSIZE"), Reply::Int(0));
}

#[test]
fn libraries_are_archived_by_a_clock_that_steps_back() {
    let cluster = Cluster::founded(BALANCED, 1);
    for by_ms in [YEAR_MS, -YEAR_MS] {
        cluster.step_clocks([0], by_ms);
        cluster.pass(3_000);
    }
    let time_ms = cluster.node(0).parts.logs.clocks.time_of_keys();
    assert!(time_ms.abs_diff(cluster.runtime.wall_ms()) < 1_000);
}

#[test]
fn a_leader_names_the_followers_whose_clocks_keep_them_from_taking_over() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, follower) = cluster.leader_and_follower();
    let skewed = || {
        cluster
            .node(leader)
            .inspect(0, replica::Replica::skewed_followers)
    };
    assert_eq!(skewed(), Some(vec![]));
    cluster.machines[follower].process.skew_wall(3_600_000);
    cluster.pass(500);
    assert_eq!(skewed(), Some(vec![cluster.node(follower).id()]));
}

#[test]
fn a_write_is_not_dated_just_before_the_wall_clock_of_its_leader() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, _) = cluster.leader_and_follower();
    cluster.step_clocks([leader], 3);
    cluster.pass(1_000);
    let wall_ms = cluster.machines[leader].process.wall_ms() as i64;
    let replies = cluster.run(leader, &["SET k v PX 10000", "PEXPIRETIME k"]);
    assert!(
        matches!(replies[1], Reply::Int(deadline_ms) if deadline_ms >= wall_ms + 10_000),
        "{replies:?} at {wall_ms}"
    );
}

#[test]
fn a_resumed_follower_does_not_keep_the_time_of_a_report_that_waited() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, follower) = cluster.leader_and_follower();
    let deadline_ms = cluster.runtime.wall_ms() + 60_000;
    cluster.ask(leader, &format!("SET k v PXAT {deadline_ms}"));
    for pause_ms in [1_300, 2_300, 3_300] {
        cluster.machines[follower].process.pause();
        cluster.pass(pause_ms);
        cluster.machines[follower].process.resume();
        cluster.pass(20);
        let left_ms = (deadline_ms - cluster.runtime.wall_ms()) as i64;
        let reply = cluster.ask(follower, "PTTL k");
        assert!(
            matches!(reply, Reply::Int(ttl_ms) if ttl_ms.abs_diff(left_ms) <= 10),
            "{reply:?} instead of {left_ms}"
        );
    }
}
