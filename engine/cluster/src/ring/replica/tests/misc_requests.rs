//! Other inputs to a range: advancing log time, storage failures, forwarded reads and semantics upgrades.

use super::*;

#[test]
fn concurrent_requests_to_advance_log_time_share_one_entry() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.run(300);
    let (last, before_ms) = (
        cluster.replica(1).last().index,
        cluster.replica(1).applied_time_ms(),
    );
    let requests = [
        cluster.advance_log_time(1),
        cluster.advance_log_time(1),
        cluster.advance_log_time(1),
    ];
    cluster.run(100);
    for request in requests {
        assert!(
            matches!(cluster.outcome(request), Some(Outcome::Read { index, .. }) if *index == last + 1)
        );
    }
    assert_eq!(cluster.replica(1).last().index, last + 1);
    assert!(cluster.replica(1).applied_time_ms() >= before_ms + 300);
    let on_follower = cluster.advance_log_time(2);
    assert_eq!(
        cluster.outcome(on_follower),
        Some(&Outcome::NotLeader(Some(NodeId(1))))
    );
    assert_no_violations(&cluster);
}

#[test]
fn a_storage_failure_ends_leadership_and_makes_pending_writes_unknown() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.isolate(1);
    let write = cluster.push(1);
    let read = cluster.read(1, STRONG);
    cluster.fail_storage(1);
    assert_eq!(cluster.outcome(write), Some(&Outcome::Unknown));
    assert_eq!(cluster.outcome(read), Some(&Outcome::NotLeader(None)));
    assert!(cluster.replica(1).is_terminated() && !cluster.replica(1).is_leader());
    let late = cluster.push(1);
    assert_eq!(cluster.outcome(late), Some(&Outcome::NotLeader(None)));
    cluster.heal();
    assert!(cluster.run_until(3_000, |cluster| cluster.leader().is_some_and(|m| m != 1)));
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
            cluster.drop_messages(|m| match m.body {
                Body::ReadIndexRequest { .. } => drops_request,
                Body::ReadIndexResponse { .. } => !drops_request,
                _ => false,
            });
            cluster.tick_all(10);
            for _ in 0..5 {
                cluster.deliver(|m| !matches!(m.body, Body::ReadIndexResponse { .. }));
                cluster.drain_disks();
            }
        }
        assert_eq!(cluster.outcome(read), Some(&Outcome::NotLeader(None)));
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
    let mut captured = Vec::new();
    for _ in 0..20 {
        cluster.tick_all(10);
        for _ in 0..5 {
            captured.extend(
                cluster.copy_messages(|m| matches!(m.body, Body::ReadIndexResponse { .. })),
            );
            cluster.deliver(|_| true);
            cluster.drain_disks();
        }
    }
    assert!(cluster.is_done(read) && !captured.is_empty());
    cluster.replay(captured);
    assert_no_violations(&cluster);
}

#[test]
fn semantics_are_raised_and_never_lowered() {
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
    assert_eq!(
        cluster.outcome(on_follower),
        Some(&Outcome::NotLeader(Some(NodeId(1))))
    );
    assert_no_violations(&cluster);
}
