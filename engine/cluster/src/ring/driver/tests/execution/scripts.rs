//! Scripts run at the leader, in log order, whichever node their client is connected to.

use crate::ring::driver::tests::*;

/// Increments one key concurrently on every node, by scripts, slow scripts and plain commands. Returns the sorted replies.
fn increment_concurrently(cluster: &Cluster) -> Vec<Reply> {
    const REQUESTS_PER_CLIENT: usize = 30;
    let mut clients = Vec::new();
    for index in 0..cluster.machines.len() {
        let script = |text| cluster.script(index, text);
        for increment in [script("INCR n"), script("INCR n; SLOW"), command("INCR n")] {
            clients.push(
                cluster.spawn_client(index, vec![vec![increment; 2]; REQUESTS_PER_CLIENT / 2]),
            );
        }
    }
    cluster.await_replies(&clients, REQUESTS_PER_CLIENT);
    let mut all = Vec::from_iter(clients.iter().flat_map(|replies| replies.lock().clone()));
    all.sort_by_key(|reply| match reply {
        Reply::Int(number) => *number,
        _ => 0,
    });
    all
}

fn are_consecutive(replies: &[Reply]) -> bool {
    (replies.iter().zip(1..)).all(|(reply, number)| *reply == Reply::Int(number))
}

#[test]
fn scripts_and_writes_from_all_nodes_are_serialised() {
    for (mode, nodes, quorum) in [
        (Mode::Standalone, 3, MAJORITY),
        (Mode::Standalone, 4, (3, 3, 1)),
        (Mode::Standalone, 3, (3, 1, 1)),
        (Mode::Cluster, 4, MAJORITY),
        (Mode::Cluster, 2, (1, 1, 1)),
    ] {
        let replies = increment_concurrently(&Cluster::in_mode(mode, nodes, quorum));
        assert!(are_consecutive(&replies), "{mode} {quorum:?}: {replies:?}");
    }
}

#[test]
fn a_write_pause_that_does_not_drain_the_log_loses_updates() {
    let mut cluster = Cluster::standalone(3);
    cluster.restart_with_mutation(Some(Mutation::RunBeforeDrain));
    assert!(!are_consecutive(&increment_concurrently(&cluster)));
}

#[test]
fn a_follower_with_a_slow_clock_grants_a_lock_once() {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    cluster.machines[follower].process.step_wall_clock(-60_000);
    assert_eq!(cluster.eval(follower, "SET lock a NX PX 5000"), Reply::OK);
    assert_eq!(cluster.query(leader, "SET lock b NX PX 5000"), Reply::Null);
    cluster.sleep_ms(5_100);
    assert_eq!(cluster.eval(follower, "GET lock"), Reply::Null);
}

#[test]
fn a_script_that_only_reads_is_not_logged() {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    cluster.query(leader, "SET k v");
    let last_index = || cluster.range(leader, 0).unwrap().last;
    let before = last_index();
    assert_eq!(cluster.eval(follower, "GET k"), bulk("v"));
    assert_eq!(last_index(), before);
}

#[test]
fn a_deposed_leader_runs_no_script_on_its_old_state() {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    cluster.query(leader, "SET k old");
    let process = &cluster.machines[leader].process;
    process.pause();
    assert_eq!(cluster.query(follower, "SET k new"), Reply::OK);
    cluster.network.take(cluster.node(leader).id());
    assert!(cluster.node(leader).leads(0));
    let replies = cluster.spawn_client(leader, vec![vec![cluster.script(leader, "GET k")]]);
    process.resume();
    cluster.wait_until("the script has a reply", |_| !replies.lock().is_empty());
    assert_eq!(*replies.lock(), [bulk("new")]);
}

#[test]
fn script_code_that_the_leader_lacks_is_sent_on_request() {
    let cluster = Cluster::standalone(3);
    let (_, follower) = cluster.leader_and_follower();
    let script = |text| cluster.script(follower, text);
    let commands = vec![script("INCR uncached"), command("INCR n"), script("INCR n")];
    let batch = vec![
        script("INCR n"),
        script("INCR uncached"),
        transaction(commands),
    ];
    let array = Reply::Array([2, 2, 3].map(Reply::Int).into());
    let replies = cluster.execute_batch(follower, batch);
    assert_eq!(replies, [Reply::Int(1), Reply::Int(1), array]);
}

#[test]
fn scripts_and_transactions_count_scan_and_flush_all_keys() {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    cluster.query(leader, "MSET a 1 b 2");
    let only_a = Reply::Array(vec![bulk("a")]);
    assert_eq!(cluster.eval(follower, "KEYS a*"), only_a);
    let reply = cluster.execute(follower, request("KEYS a*; SET c 3"));
    assert_eq!(reply, Reply::Array(vec![only_a, Reply::OK]));
    let reply = cluster.eval(follower, "DBSIZE; SET count $; FLUSHALL; SET d 4; DBSIZE");
    assert_eq!(reply, Reply::Int(1));
    assert_eq!(cluster.query(leader, "DBSIZE"), Reply::Int(1));
}
