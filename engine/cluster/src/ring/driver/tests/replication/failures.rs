//! Error replies and status during failures.

use crate::ring::driver::tests::*;
use trilith_store::ErrorKind;
use trilith_store::storage::faulty::{Fault, OpKind, Plan, When};

fn failing_writes() -> Plan {
    let writes = When::kind(OpKind::SettleWritten).or_kind(OpKind::SettleSynced);
    Plan::new().always(writes, Fault::Fail)
}

#[test]
fn a_write_with_too_few_replicas_is_rejected_before_it_is_logged() {
    let mut cluster = Cluster::new(3, (3, 3, 1));
    assert_eq!(cluster.query(0, "SET k 1"), Reply::OK);
    let victim = (cluster.leader_of(range_of_key("k")) + 1) % 3;
    let survivor = (victim + 1) % 3;
    cluster.kill(victim);
    cluster.sleep_ms(3_000);
    assert_eq!(
        cluster.query(survivor, "SET k 2"),
        Reply::error("NOREPLICAS not enough replicas to write")
    );
    assert_eq!(cluster.query(survivor, "GET k"), bulk("1"));
    assert!(cluster.node(survivor).stats().rejected > 0);
}

#[test]
fn a_flush_that_some_ranges_reject_has_an_unknown_outcome() {
    // Writes need all three replicas, and only some ranges have a replica on the dead node.
    let mut cluster = Cluster::new(4, (3, 3, 1));
    cluster.kill(3);
    cluster.sleep_ms(3_000);
    let error = cluster.error_of(0, "FLUSHALL");
    assert!(error.starts_with("UNKNOWN"), "{error}");
}

#[test]
fn a_write_never_sent_to_a_dead_leader_is_retried_on_the_new_leader() {
    let mut cluster = Cluster::new(3, MAJORITY);
    assert_eq!(cluster.query(0, "SET k 1"), Reply::OK);
    let leader = cluster.leader_of(range_of_key("k"));
    cluster.kill(leader);
    assert_eq!(cluster.query((leader + 1) % 3, "SET k 2"), Reply::OK);
    assert_eq!(cluster.query((leader + 2) % 3, "GET k"), bulk("2"));
}

/// Regression: a new leader has no response from any follower at first, so it rejected a write that had waited a second for
/// the election.
#[test]
fn a_request_that_waited_for_an_election_does_not_get_noreplicas() {
    let mut cluster = Cluster::new(3, MAJORITY);
    for n in 0..15 {
        let leader = cluster.leader_of(range_of_key("k"));
        let (survivor, other) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.kill(leader);
        cluster.kill(other);
        let (node, reply) = (cluster.node(survivor).clone(), Arc::new(Mutex::new(None)));
        let shared_reply = Arc::clone(&reply);
        cluster.runtime.spawn(Work::Ring, async move {
            let replies = node.execute(vec![command("SET k v")], Consistency::default());
            *shared_reply.lock() = replies.await.pop();
        });
        cluster.sleep_ms(1_100 + n);
        cluster.rejoin(other, survivor);
        cluster.wait_until("the write has a reply", |_| reply.lock().is_some());
        assert_eq!(*reply.lock(), Some(Reply::OK), "after {n} others");
        cluster.rejoin(leader, survivor);
        cluster.sleep_ms(3_000);
    }
}

#[test]
fn a_node_reports_its_lost_writes() {
    let mut cluster = Cluster::new(3, (3, 1, 1));
    assert_eq!(cluster.query(0, "SET k 1"), Reply::OK);
    let leader = cluster.leader_of(range_of_key("k"));
    let other = (leader + 1) % 3;
    // The next write reaches no other node, which W = 1 allows.
    let queues = std::mem::take(&mut *cluster.network.queues.lock());
    assert_eq!(cluster.query(leader, "SET k 2"), Reply::OK);
    *cluster.network.queues.lock() = queues;
    cluster.kill(leader);
    assert_eq!(cluster.query(other, "SET k 3"), Reply::OK);

    cluster.rejoin(leader, other);
    cluster.wait_until("the old leader detects its lost write", |cluster| {
        cluster.node(leader).stats().lost_writes > 0
    });
    assert_eq!(cluster.query_with_retry(leader, "GET k"), bulk("3"));
}

#[test]
fn without_a_majority_a_request_times_out_with_tryagain() {
    let mut cluster = Cluster::new(3, MAJORITY);
    cluster.query(0, "SET k 1");
    cluster.kill(1);
    cluster.kill(2);
    cluster.sleep_ms(3_000);
    let before = cluster.runtime.monotonic();
    let text = cluster.error_of(0, "SET k 2");
    assert!(
        text.starts_with("TRYAGAIN") || text.starts_with("NOREPLICAS"),
        "{text}"
    );
    let text = cluster.error_of(0, "GET k");
    assert!(text.starts_with("TRYAGAIN"), "{text}");
    let elapsed = cluster.runtime.monotonic() - before;
    assert!(elapsed < Duration::from_secs(12), "{elapsed:?}");
    // An operator can still recover the range.
    let recover = || cluster.block_on(cluster.node(0).recover(range_of_key("k")));
    recover().unwrap();
    assert_eq!(cluster.query(0, "SET k 3"), Reply::OK);
    assert_eq!(cluster.query(0, "GET k"), bulk("3"));
    assert_eq!(recover().unwrap_err().kind(), ErrorKind::Invalid);
}

#[test]
fn a_node_whose_disk_fails_stops_and_reports_the_cause() {
    let cluster = Cluster::single_node(MAJORITY, 2);
    assert_eq!(cluster.query(0, "SET k 1"), Reply::OK);
    assert!(cluster.node(0).failure().is_none());
    cluster.machines[0].storage.set_plan(failing_writes());
    let text = cluster.error_of(0, "SET k 2");
    assert!(text.starts_with("UNKNOWN"), "{text}");
    cluster.wait_until("the node gives up repairing its WAL", |cluster| {
        cluster.node(0).failure().is_some()
    });
    for line in ["GET k", "SET k 3"] {
        let text = cluster.error_of(0, line);
        assert!(text.starts_with("CLUSTERDOWN"), "{text}");
        assert!(text.contains("nothing was written"), "{text}");
    }
}

#[test]
fn a_stopped_node_redirects_its_clients() {
    let cluster = Cluster::new(3, MAJORITY);
    cluster.machines[1].storage.set_plan(failing_writes());
    cluster.wait_until("the node stops", |cluster| {
        let _reply = cluster.query(0, "INCR k");
        let _reply = cluster.query(0, "INCR other");
        cluster.node(1).failure().is_some()
    });
    let stopped = cluster.node(1).id();
    cluster.wait_until(
        "no node, including itself, routes to the stopped node",
        |_| (0..3).all(|index| !cluster.node(index).view().routes.contains(&stopped)),
    );
    assert!(cluster.node(1).view().unreachable.contains(&stopped));
}

#[test]
fn a_write_quorum_above_the_replica_count_is_rejected() {
    let cluster = Cluster::single_node(MAJORITY, 1);
    let consistency = Consistency {
        w: 2,
        ..Consistency::default()
    };
    let replies = cluster.run_with(0, &["SET k 1"], consistency);
    assert!(matches!(&replies[..], [Reply::Error(text)] if text.starts_with("ERR")));
}

#[test]
fn a_rejected_proposal_reports_the_reason() {
    let cluster = Cluster::single_node(MAJORITY, 1);
    let node = cluster.node(0);
    let result = cluster.block_on(node.propose(Proposal::Drain(node.id())));
    let error = result.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert!(error.to_string().contains("last active member"), "{error}");
}
