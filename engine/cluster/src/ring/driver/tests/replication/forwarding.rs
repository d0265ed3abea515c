//! A forwarded request takes effect exactly once and is acknowledged, despite leader failures and lost or delayed messages.

use crate::ring::driver::remote::calls::ExportedJob;
use crate::ring::driver::tests::*;
use crate::ring::effect::{Input, Outcome};
use crate::ring::mux::CallOrigin;

const REQUESTS_PER_CLIENT: usize = 60;

/// Starts two clients that increment `n` through one node: one pipelines plain commands, the other pipelines scripts.
fn start_clients(cluster: &Cluster, index: usize) -> [Replies; 2] {
    [command("INCR n"), cluster.script(index, "INCR n")].map(|increment| {
        cluster.spawn_client(index, vec![vec![increment; 3]; REQUESTS_PER_CLIENT / 3])
    })
}

/// Whether every increment was acknowledged in its client's order, and took effect exactly once.
fn ran_exactly_once(cluster: &Cluster, index: usize, clients: &[Replies]) -> bool {
    cluster.await_replies(clients, REQUESTS_PER_CLIENT);
    let mut all = Vec::new();
    for replies in clients {
        let number = |reply: &Reply| match reply {
            Reply::Int(number) => *number,
            other => panic!("{other:?}"),
        };
        let numbers: Vec<i64> = replies.lock().iter().map(number).collect();
        assert!(numbers.is_sorted(), "{numbers:?}");
        all.extend(numbers);
    }
    all.sort_unstable();
    let total = 2 * REQUESTS_PER_CLIENT as i64;
    cluster.query(index, "GETDEL n") == bulk(&total.to_string()) && all.into_iter().eq(1..=total)
}

/// Kills the leader at each millisecond of a round trip. Returns whether all requests ran exactly once.
fn survives_failovers(mutation: Option<Mutation>) -> bool {
    let mut cluster = Cluster::standalone(3);
    cluster.restart_with_mutation(mutation);
    (5..17).all(|delay_ms| {
        let (leader, follower) = cluster.leader_and_follower();
        let clients = start_clients(&cluster, follower);
        cluster.sleep_ms(delay_ms);
        cluster.kill(leader);
        let ran_once = ran_exactly_once(&cluster, follower, &clients);
        cluster.restart(leader);
        cluster.sleep_ms(3_000);
        ran_once
    })
}

#[test]
fn a_failover_neither_fails_nor_repeats_a_forwarded_request() {
    assert!(survives_failovers(None));
    assert!(!survives_failovers(Some(Mutation::IgnoreReceipts)));
}

#[test]
fn requests_to_a_paused_leader_are_retried_on_its_successor() {
    let cluster = Cluster::standalone(3);
    for delay_ms in 5..11 {
        let (leader, follower) = cluster.leader_and_follower();
        let clients = start_clients(&cluster, follower);
        cluster.sleep_ms(delay_ms);
        cluster.machines[leader].process.pause();
        cluster.sleep_ms(1_500);
        // The old leader now receives the requests that were already retried on its successor.
        cluster.machines[leader].process.resume();
        cluster.sleep_ms(3_000);
        assert!(ran_exactly_once(&cluster, follower, &clients));
    }
}

#[test]
fn requests_do_not_time_out_while_their_own_node_is_paused() {
    let cluster = Cluster::standalone(3);
    for (delay_ms, is_leader) in (5..9).flat_map(|delay_ms| [(delay_ms, true), (delay_ms, false)]) {
        let (leader, follower) = cluster.leader_and_follower();
        let index = if is_leader { leader } else { follower };
        let clients = start_clients(&cluster, index);
        let gets = vec![vec![command("GET absent")]; REQUESTS_PER_CLIENT];
        let reads = cluster.spawn_client(index, gets);
        cluster.sleep_ms(delay_ms);
        cluster.machines[index].process.pause();
        // Drop the packets in flight: a request that succeeds on its first attempt never checks its deadline.
        for to in 0..3 {
            cluster.network.take(cluster.node(to).id());
        }
        cluster.sleep_ms(12_000);
        cluster.network.take(cluster.node(index).id());
        cluster.machines[index].process.resume();
        cluster.sleep_ms(4_000);
        assert!(ran_exactly_once(&cluster, index, &clients));
        assert_eq!(*reads.lock(), vec![Reply::Null; REQUESTS_PER_CLIENT]);
    }
}

#[test]
fn a_lost_or_delayed_request_or_response_runs_exactly_once() {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    for (delay_ms, to) in (5..11).flat_map(|delay_ms| [(delay_ms, leader), (delay_ms, follower)]) {
        let clients = start_clients(&cluster, follower);
        cluster.sleep_ms(delay_ms);
        let (process, to) = (&cluster.machines[to].process, cluster.node(to).id());
        process.pause();
        cluster.sleep_ms(10);
        let delayed = cluster.network.take(to);
        process.resume();
        cluster.sleep_ms(2_500);
        for packet in delayed {
            cluster.network.send(packet);
        }
        cluster.sleep_ms(100);
        assert!(ran_exactly_once(&cluster, follower, &clients));
    }
}

#[test]
fn a_pipeline_of_reads_and_writes_at_a_follower_is_one_request_and_keeps_its_order() {
    let mut cluster = Cluster::standalone(3);
    let pipeline = || Vec::from_iter((0..10).flat_map(|_| ["INCR n", "GET n"].map(command)));
    for delay_ms in (3..12).chain([100]) {
        let (leader, follower) = cluster.leader_and_follower();
        let appends = cluster.node(leader).stats().appends;
        let replies = cluster.spawn_client(follower, (0..5).map(|_| pipeline()).collect());
        cluster.sleep_ms(delay_ms);
        // Scrubs and the cluster map account for a few of the appends.
        assert!(cluster.node(leader).stats().appends - appends < 10);
        assert!(delay_ms < 100 || replies.lock().len() == 100);
        cluster.kill(leader);
        cluster.wait_until("the client is done", |_| replies.lock().len() == 100);
        let expected = (1..=50).flat_map(|n| [Reply::Int(n), bulk(&n.to_string())]);
        assert_eq!(*replies.lock(), Vec::from_iter(expected));
        assert_eq!(cluster.query(follower, "DEL n"), Reply::Int(1));
        cluster.restart(leader);
        cluster.sleep_ms(3_000);
    }
}

#[test]
fn large_replies_to_forwarded_reads_are_returned_in_small_batches() {
    let cluster = Cluster::new(2, (1, 1, 1));
    let leader = cluster.leader_of(range_of_key("large"));
    cluster.query(leader, "SETRANGE large 199999 x");
    let mut batch: CommandBatch = (0..100).map(|_| command("GET large")).collect();
    while !batch.is_empty() {
        let replies = cluster.execute_prefix(1 - leader, &mut batch);
        assert!(replies.len() < 25, "{}", replies.len());
        assert!(replies.iter().all(|reply| matches!(reply, Reply::Bulk(_))));
    }
}

/// A script or incremental write that started on a leader may request that writes be blocked after the range has moved to
/// other nodes.
#[test]
fn a_request_for_a_removed_replica_is_redirected_immediately() {
    let (cluster, range) = (Cluster::new(4, MAJORITY), range_of_key("key"));
    let non_replica = (0..4).find(|&index| cluster.range(index, range).is_none());
    let driver = &cluster.node(non_replica.unwrap()).inner;
    let pause_writes = |request| Input::PauseWrites { request };
    let outcome = cluster.block_on(driver.shards.request(range, Outcome::Unknown, pause_writes));
    let is_redirected = matches!(outcome, Outcome::NotLeader(Some(_)));
    assert!(is_redirected, "{outcome:?}");
}

/// A leader may be re-elected while it incrementally writes the large result of a forwarded job. By then, the origin node
/// has resent the job.
#[test]
fn a_job_from_an_earlier_term_has_no_effect() {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    let driver = &cluster.node(leader).inner;
    let (executor, current_term) = (&driver.executor, driver.shards.term_as_leader(0).unwrap());
    for increment in [command("INCR n"), cluster.script(follower, "INCR n")] {
        for (is_slow, is_valid) in [(false, false), (false, true), (true, false), (true, true)] {
            let origin = CallOrigin {
                node: cluster.node(follower).id(),
                request: 1,
                term: current_term - u64::from(!is_valid),
            };
            let commands = std::slice::from_ref(&increment);
            let job = ExportedJob::new(commands, Consistency::default(), is_slow, true).unwrap();
            let served = executor.serve_job(0, job, Some(origin), Default::default());
            assert_eq!(cluster.block_on(served).is_ok(), is_valid);
            let deleted = cluster.query(leader, "DEL n");
            assert_eq!(deleted, Reply::Int(is_valid.into()), "slow: {is_slow}");
        }
    }
}
