//! A forwarded request takes effect once, and its client learns so, whatever becomes of the leader or of a message.

use super::*;
use crate::ring::driver::remote::calls::ExportedJob;
use crate::ring::effect::{Input, Outcome};
use crate::ring::node::Origin;

const CALLS: usize = 60;

/// Starts clients that increment a key at a node, by pipelines of commands and by scripts.
fn start_clients(cluster: &Cluster, place: usize) -> [Arc<Mutex<Vec<Reply>>>; 2] {
    [command("INCR n"), cluster.script(place, "INCR n")]
        .map(|call| cluster.client(place, vec![vec![call; 3]; CALLS / 3]))
}

/// Whether each increment was acknowledged, in its client's order, and has taken effect once.
fn ran_exactly_once(cluster: &Cluster, place: usize, clients: &[Arc<Mutex<Vec<Reply>>>]) -> bool {
    cluster.await_that("all clients are done", |_| {
        clients.iter().all(|replies| replies.lock().len() == CALLS)
    });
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
    let total = 2 * CALLS as i64;
    cluster.ask(place, "GETDEL n") == bulk(&total.to_string()) && all.into_iter().eq(1..=total)
}

/// Kills the leader at each moment of a round trip in turn.
fn survives_failovers(mutation: Option<Mutation>) -> bool {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    cluster.break_rule(mutation);
    (5..17).all(|delay_ms| {
        let (leader, follower) = cluster.leader_and_follower();
        let clients = start_clients(&cluster, follower);
        cluster.pass(delay_ms);
        cluster.kill(leader);
        let is_exact = ran_exactly_once(&cluster, follower, &clients);
        cluster.restart(leader);
        cluster.pass(3_000);
        is_exact
    })
}

#[test]
fn a_failover_neither_fails_nor_repeats_a_forwarded_request() {
    assert!(survives_failovers(None));
    assert!(!survives_failovers(Some(Mutation::IgnoreReceipts)));
}

#[test]
fn requests_to_a_paused_leader_go_to_its_successor() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    for delay_ms in 5..11 {
        let (leader, follower) = cluster.leader_and_follower();
        let clients = start_clients(&cluster, follower);
        cluster.pass(delay_ms);
        cluster.machines[leader].process.pause();
        cluster.pass(1_500);
        // It now reads the requests that were sent again elsewhere.
        cluster.machines[leader].process.resume();
        cluster.pass(3_000);
        assert!(ran_exactly_once(&cluster, follower, &clients));
    }
}

#[test]
fn a_pause_of_their_own_node_does_not_time_requests_out() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    for (delay_ms, is_leader) in (5..9).flat_map(|delay_ms| [(delay_ms, true), (delay_ms, false)]) {
        let (leader, follower) = cluster.leader_and_follower();
        let place = if is_leader { leader } else { follower };
        let clients = start_clients(&cluster, place);
        let reads = cluster.client(place, vec![vec![command("GET absent")]; CALLS]);
        cluster.pass(delay_ms);
        cluster.machines[place].process.pause();
        // Requests that are answered at their first attempt never look at their deadline.
        for to in 0..3 {
            cluster.wire.take(cluster.node(to).id());
        }
        cluster.pass(12_000);
        cluster.wire.take(cluster.node(place).id());
        cluster.machines[place].process.resume();
        cluster.pass(4_000);
        assert!(ran_exactly_once(&cluster, place, &clients));
        assert_eq!(*reads.lock(), vec![Reply::Null; CALLS]);
    }
}

#[test]
fn a_request_or_its_answer_may_be_lost_or_late() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, follower) = cluster.leader_and_follower();
    for (delay_ms, to) in (5..11).flat_map(|delay_ms| [(delay_ms, leader), (delay_ms, follower)]) {
        let clients = start_clients(&cluster, follower);
        cluster.pass(delay_ms);
        let (process, to) = (&cluster.machines[to].process, cluster.node(to).id());
        process.pause();
        cluster.pass(10);
        let late = cluster.wire.take(to);
        process.resume();
        cluster.pass(2_500);
        late.into_iter()
            .for_each(|packet| cluster.wire.send(packet));
        cluster.pass(100);
        assert!(ran_exactly_once(&cluster, follower, &clients));
    }
}

#[test]
fn a_pipeline_of_reads_and_writes_at_a_follower_is_one_request_and_keeps_its_order() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let pipeline = || {
        (0..10)
            .flat_map(|_| [command("INCR n"), command("GET n")])
            .collect()
    };
    for delay_ms in (3..12).chain([100]) {
        let (leader, follower) = cluster.leader_and_follower();
        let appends = cluster.node(leader).stats().appends;
        let replies = cluster.client(follower, (0..5).map(|_| pipeline()).collect());
        cluster.pass(delay_ms);
        // A few are those of scrubs and of the map.
        assert!(cluster.node(leader).stats().appends - appends < 10);
        assert!(delay_ms < 100 || replies.lock().len() == 100);
        cluster.kill(leader);
        cluster.await_that("the client is done", |_| replies.lock().len() == 100);
        let expected = (1..=50).flat_map(|n| [Reply::Int(n), bulk(&n.to_string())]);
        assert_eq!(*replies.lock(), Vec::from_iter(expected));
        assert_eq!(cluster.ask(follower, "DEL n"), Reply::Int(1));
        cluster.restart(leader);
        cluster.pass(3_000);
    }
}

#[test]
fn large_replies_to_forwarded_reads_come_a_few_at_a_time() {
    let cluster = Cluster::of(2, (1, 1, 1));
    let holder = cluster.leader_of(range_of_key("large"));
    cluster.ask(holder, "SETRANGE large 199999 x");
    let node = cluster.node(1 - holder);
    let mut batch: crate::ring::driver::Batch = (0..100).map(|_| command("GET large")).collect();
    while !batch.is_empty() {
        let replies =
            (cluster.runtime).block_on(node.execute_some(&mut batch, Consistency::default(), &()));
        assert!(replies.len() < 25, "{}", replies.len());
        assert!(replies.iter().all(|reply| matches!(reply, Reply::Bulk(_))));
    }
}

/// A script or a build that has started on a leader asks for the fence again, even if the range has moved since.
#[test]
fn a_request_for_a_replica_that_is_gone_is_redirected_at_once() {
    let (cluster, range) = (Cluster::of(4, BALANCED), range_of_key("key"));
    let without = (0..4).find(|&place| cluster.range(place, range).is_none());
    let driver = &cluster.node(without.unwrap()).parts;
    let fence = |request| Input::Fence { request };
    let outcome = cluster
        .runtime
        .block_on(driver.shards.request(range, Outcome::Unknown, fence));
    assert!(
        matches!(outcome, Outcome::NotLeader(Some(_))),
        "{outcome:?}"
    );
}

/// A leader may be elected again while it builds a job's large value. The origin has sent the job again by then.
#[test]
fn a_job_from_an_earlier_term_has_no_effect() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, follower) = cluster.leader_and_follower();
    let driver = &cluster.node(leader).parts;
    let present = driver.shards.term_as_leader(0).unwrap();
    for call in [command("INCR n"), cluster.script(follower, "INCR n")] {
        for (is_slow, is_valid) in [(false, false), (false, true), (true, false), (true, true)] {
            let origin = Origin {
                node: cluster.node(follower).id(),
                request: 1,
                term: present - u64::from(!is_valid),
            };
            let job = ExportedJob::new(
                std::slice::from_ref(&call),
                Consistency::default(),
                is_slow,
                true,
            );
            let served = cluster.runtime.block_on(driver.executor.serve_job(
                0,
                job.unwrap(),
                Some(origin),
                Default::default(),
            ));
            assert_eq!(served.is_ok(), is_valid);
            assert_eq!(
                cluster.ask(leader, "DEL n"),
                Reply::Int(is_valid.into()),
                "slow: {is_slow}"
            );
        }
    }
}
