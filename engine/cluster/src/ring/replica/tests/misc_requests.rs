//! Other inputs to a range: advancing log time, storage failures, forwarded reads and semantics upgrades.

use super::*;

#[test]
fn concurrent_requests_to_advance_log_time_share_one_entry() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.run(300);
    let last = cluster.replica(1).last().index;
    let before_ms = cluster.replica(1).applied_time_ms();
    let requests = [(); 3].map(|()| cluster.advance_log_time(1));
    cluster.run(100);
    for request in requests {
        let outcome = cluster.outcome(request);
        assert!(matches!(outcome, Some(Outcome::Read { index, .. }) if *index == last + 1));
    }
    assert_eq!(cluster.replica(1).last().index, last + 1);
    assert!(cluster.replica(1).applied_time_ms() >= before_ms + 300);
    let on_follower = cluster.advance_log_time(2);
    assert_outcome(&cluster, on_follower, Outcome::NotLeader(Some(NodeId(1))));
    assert_no_violations(&cluster);
}

#[test]
fn a_storage_failure_ends_leadership_and_makes_pending_writes_unknown() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.isolate(1);
    let write = cluster.push(1);
    let read = cluster.read(1, STRONG);
    cluster.fail_storage(1);
    assert_outcome(&cluster, write, Outcome::Unknown);
    assert_outcome(&cluster, read, Outcome::NotLeader(None));
    assert!(cluster.replica(1).is_terminated() && !cluster.replica(1).is_leader());
    let late = cluster.push(1);
    assert_outcome(&cluster, late, Outcome::NotLeader(None));
    cluster.heal();
    assert!(cluster.run_until(3_000, has_new_leader));
    assert!(!cluster.replica(1).is_leader());
    assert_no_violations(&cluster);
}

#[test]
fn a_follower_read_times_out_if_its_read_index_messages_are_lost() {
    for drops_request in [true, false] {
        let mut cluster = cluster((3, 2, 2), 3, None);
        let read = cluster.read(2, STRONG);
        for _ in 0..250 {
            // Drop either the request or its response.
            cluster.take_messages(|message| match message.body {
                Body::ReadIndexRequest { .. } => drops_request,
                Body::ReadIndexResponse { .. } => !drops_request,
                _ => false,
            });
            cluster.tick_all(10);
            for _ in 0..5 {
                cluster.deliver(|message| !is_read_index_response(message));
                cluster.drain_disks();
            }
        }
        assert_outcome(&cluster, read, Outcome::NotLeader(None));
        cluster.run(100);
        let retry = cluster.read(2, STRONG);
        cluster.run(200);
        assert!(cluster.is_done(retry));
        assert_no_violations(&cluster);
    }
}

#[test]
fn a_duplicate_read_index_response_is_ignored() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    let read = cluster.read(2, STRONG);
    let captured = capture_messages(&mut cluster, 20, 5, is_read_index_response);
    assert!(cluster.is_done(read) && !captured.is_empty());
    cluster.replay(captured);
    assert_no_violations(&cluster);
}

#[test]
fn the_semantics_version_never_decreases() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    let raised = cluster.change(1, ConfigChange::Semantics(4));
    cluster.run(300);
    assert!(cluster.is_done(raised));
    for node in 1..=3 {
        assert_eq!(cluster.replica(node).configuration().semantics, 4);
    }
    let last = cluster.replica(1).last();
    let lowered = cluster.change(1, ConfigChange::Semantics(3));
    cluster.run(300);
    assert!(cluster.is_done(lowered));
    assert_eq!(cluster.replica(1).configuration().semantics, 4);
    assert_eq!(cluster.replica(1).last(), last);
    let on_follower = cluster.change(2, ConfigChange::Semantics(5));
    assert_outcome(&cluster, on_follower, Outcome::NotLeader(Some(NodeId(1))));
    assert_no_violations(&cluster);
}
