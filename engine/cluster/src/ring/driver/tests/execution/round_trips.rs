//! The number of round trips between nodes that commands wait for, in virtual time.

use std::future::pending;

use crate::ring::driver::tests::*;
use crate::ring::meta::ReadMode;

const ONE_WAY: Duration = Duration::from_millis(20);

fn distant_nodes(mode: Mode) -> Cluster {
    let cluster = Cluster::in_mode(mode, 3, MAJORITY);
    *cluster.network.delay.lock() = ONE_WAY;
    cluster.sleep_ms(1_000);
    cluster
}

fn round_trips(cluster: &Cluster, action: impl FnOnce()) -> u32 {
    let start = cluster.runtime.now();
    action();
    let elapsed = cluster.runtime.now() - start;
    cluster.sleep_ms(200);
    elapsed.div_duration_f64(2 * ONE_WAY).round() as u32
}

/// The round trips of an action at the leader, and at a follower.
fn at_each_role(cluster: &Cluster, action: impl Fn(usize)) -> [u32; 2] {
    let (leader, follower) = cluster.leader_and_follower();
    [leader, follower].map(|index| round_trips(cluster, || action(index)))
}

#[track_caller]
fn run_ok(cluster: &Cluster, index: usize, lines: &[&str]) {
    let replies = cluster.execute_batch(index, cluster.pipeline(index, lines));
    assert!(!replies.iter().any(Reply::is_error), "{replies:?}");
}

#[test]
fn a_pipeline_takes_one_round() {
    let cluster = distant_nodes(Mode::Standalone);
    for lines in [
        &["SET k 1"][..],
        &["GET k", "SET k 1", "GET k"],
        &["GET k", "EVAL INCR n", "GET n"],
        &["SET k 1", "EVAL INCR n"].repeat(4),
        &["INCR a; INCR b", "EVAL GET a", "GET b", "DEL a"],
    ] {
        let counts = at_each_role(&cluster, |index| run_ok(&cluster, index, lines));
        assert_eq!(counts, [1, 2], "{lines:?}");
    }
}

#[test]
fn reads_that_leave_the_fast_path_keep_their_read_index() {
    let cluster = distant_nodes(Mode::Standalone);
    run_ok(&cluster, 0, &["SET k v", "HSET h f 1"]);
    cluster.sleep_ms(200);
    let read = |index| {
        // Neither an error nor a reply that depends on the time is served by the fast path.
        let replies = cluster.run(index, &["GET k", "HGET h f", "TTL k", "GET h", "GET k"]);
        let expected = [
            bulk("v"),
            bulk("1"),
            Reply::Int(-1),
            Reply::WRONG_TYPE,
            bulk("v"),
        ];
        assert_eq!(replies, expected);
        assert_eq!(cluster.range(index, 0).unwrap().reads, 5);
    };
    assert_eq!(at_each_role(&cluster, read), [1, 1]);
}

#[test]
fn scripts_on_different_ranges_share_their_round_trips() {
    let cluster = distant_nodes(Mode::Cluster);
    let lines = Vec::from_iter((0..20).map(|n| format!("EVAL INCR key{}", n % 10)));
    let lines = Vec::from_iter(lines.iter().map(String::as_str));
    let expected = Vec::from_iter((0..20).map(|n| Reply::Int(1 + n / 10)));
    let run = || {
        assert_eq!(
            cluster.execute_batch(0, cluster.pipeline(0, &lines)),
            expected
        )
    };
    assert_eq!(round_trips(&cluster, run), 2);
}

#[test]
fn a_blocking_pop_that_finds_an_element_costs_a_pop() {
    let cluster = distant_nodes(Mode::Standalone);
    let push_and_pop = |index| {
        cluster.query(index, "LPUSH queue job");
        cluster.sleep_ms(1);
        let pop = command("BRPOP queue 1");
        let reply = cluster.block_on(cluster.node(index).execute_blocking(
            pop,
            Consistency::default(),
            pending(),
        ));
        assert_eq!(format_reply(&reply), "[$queue $job]");
    };
    assert_eq!(at_each_role(&cluster, push_and_pop), [2, 4]);
}

#[test]
fn watch_waits_for_no_confirmation() {
    let cluster = distant_nodes(Mode::Standalone);
    let watch = |index| {
        let watched = cluster.node(index).watch_keys(0, vec!["k".into()]);
        cluster.block_on(watched).unwrap();
    };
    assert_eq!(at_each_role(&cluster, watch), [0, 1]);
}

#[test]
fn a_lease_saves_the_confirmation_of_default_reads_only() {
    let cluster = distant_nodes(Mode::Standalone);
    let get = |index| run_ok(&cluster, index, &["GET k"]);
    assert_eq!(at_each_role(&cluster, get), [1, 1]);
    cluster.propose(Proposal::Reads(ReadMode::Lease));
    cluster.sleep_ms(500);
    assert_eq!(at_each_role(&cluster, get), [0, 1]);
    let script = |index| run_ok(&cluster, index, &["EVAL GET k"]);
    assert_eq!(at_each_role(&cluster, script), [0, 1]);
    let with_quorum =
        |index| drop(cluster.run_with(index, &["GET k"], Consistency::default().strong()));
    assert_eq!(at_each_role(&cluster, with_quorum), [1, 1]);
    cluster.propose(Proposal::Reads(ReadMode::Quorum));
    cluster.sleep_ms(500);
    assert_eq!(at_each_role(&cluster, get), [1, 1]);
}
