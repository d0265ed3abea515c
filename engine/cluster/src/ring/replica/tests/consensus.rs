//! Elections, commits, reads and stepping down (rules 2 to 7).

use super::*;

#[test]
fn a_write_is_acknowledged_once_w_replicas_have_stored_it() {
    for (nwr, needed) in [
        ((3, 1, 1), 1),
        ((3, 1, 3), 1),
        ((3, 2, 2), 2),
        ((3, 3, 1), 3),
    ] {
        let mut cluster = cluster(nwr, 3, None);
        for node in 1..=3 {
            cluster.stall_disk(node);
        }
        let write = cluster.push(1);
        for node in 1..=3 {
            cluster.quiesce();
            assert!(!cluster.is_done(write), "{nwr:?}");
            cluster.resume_disk(node);
            if node == needed {
                break;
            }
        }
        cluster.quiesce();
        assert!(cluster.is_done(write), "{nwr:?}");
        assert_no_violations(&cluster);
    }
}

#[test]
fn a_write_may_require_more_than_w_replicas() {
    let mut cluster = cluster((3, 1, 1), 3, None);
    cluster.stall_disk(2);
    cluster.stall_disk(3);
    let all = cluster.propose_with_acks(1, Command::Push(0), 3);
    let one = cluster.push(1);
    cluster.quiesce();
    assert!(cluster.is_done(one) && !cluster.is_done(all));
    cluster.resume_disk(2);
    cluster.resume_disk(3);
    cluster.quiesce();
    assert!(cluster.is_done(all));
    assert_no_violations(&cluster);
}

#[test]
fn a_write_is_rejected_before_append_if_fewer_than_w_replicas_are_reachable() {
    let mut cluster = cluster((3, 3, 1), 3, None);
    cluster.crash(3);
    cluster.run(1_500);
    let last = cluster.replica(1).last();
    let write = cluster.push(1);
    assert_rejected(&cluster, write, Rejection::TooFewReplicas);
    assert_eq!(cluster.replica(1).last(), last);
    assert_no_violations(&cluster);
}

#[test]
fn an_election_with_quorums_3_1_3_needs_all_replicas() {
    let mut cluster = cluster((3, 1, 3), 3, None);
    cluster.crash(1);
    cluster.run(5_000);
    assert_eq!(cluster.leader(), None);
    cluster.restart(1);
    assert!(cluster.run_until(5_000, |cluster| cluster.leader().is_some()));
    assert_no_violations(&cluster);
}

#[test]
fn election_by_majority_with_quorums_3_1_3_is_detected() {
    let check = "leader completeness";
    assert_detected(Mutation::ElectByMajority, check, |mutation| {
        let mut cluster = cluster((3, 1, 3), 3, mutation);
        cluster.isolate(1);
        let write = cluster.push(1);
        cluster.quiesce();
        assert!(cluster.is_done(write));
        cluster.run(3_000);
        cluster
    });
}

#[test]
fn a_strong_read_on_any_replica_sees_acknowledged_writes() {
    let mut cluster = cluster((3, 3, 1), 3, None);
    for node in 1..=3 {
        let read = cluster.read(node, ReadLevel::Default);
        cluster.run(200);
        assert!(cluster.is_done(read), "{node}: {:?}", cluster.outcome(read));
        assert_eq!(cluster.disk(node).state().length(0), 1);
    }
    assert_no_violations(&cluster);
}

#[test]
fn a_deposed_leader_serves_no_strong_reads() {
    assert_detected(Mutation::ReadUnconfirmed, "stale read", |mutation| {
        let mut cluster = cluster((3, 2, 2), 3, mutation);
        cluster.isolate(1);
        // The old leader gets no ticks, so it does not step down.
        for _ in 0..100 {
            cluster.tick(2, 20);
            cluster.tick(3, 20);
            cluster.quiesce();
        }
        let new_leader = if cluster.replica(2).is_leader() { 2 } else { 3 };
        assert!(cluster.replica(new_leader).is_leader() && cluster.replica(1).is_leader());
        let write = cluster.push(new_leader);
        cluster.quiesce();
        assert!(cluster.is_done(write));
        let read = cluster.read(1, STRONG);
        cluster.quiesce();
        assert!(mutation.is_some() || !cluster.is_done(read));
        cluster
    });
}

/// Regression test, found by a random walk: a restarted replica matched the response to a read index request from before
/// the restart with its newest request, and served a stale read.
#[test]
fn a_read_index_response_from_before_a_restart_is_ignored() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.read(3, STRONG);
    while cluster.copy_messages(is_read_index_response).is_empty() {
        cluster.tick_all(10);
        cluster.deliver(|message| !is_read_index_response(message));
        cluster.drain_disks();
    }
    let responses = cluster.copy_messages(is_read_index_response);
    cluster.crash(3);
    cluster.restart(3);
    cluster.push(1);
    cluster.run(200);
    let read = cluster.read(3, STRONG);
    cluster.replay(responses);
    cluster.drain_disks();
    assert_eq!(cluster.outcome(read), None);
    cluster.run(200);
    assert!(cluster.is_done(read));
    assert_no_violations(&cluster);
}

#[test]
fn a_weak_read_reports_its_staleness() {
    let mut cluster = cluster((3, 1, 1), 3, None);
    cluster.isolate(3);
    cluster.run(300);
    let read = cluster.read(3, ReadLevel::Default);
    let Some(Outcome::Read { behind_ms, .. }) = cluster.outcome(read) else {
        panic!("{:?}", cluster.outcome(read));
    };
    assert!(*behind_ms >= Some(300));
}

#[test]
fn pending_writes_have_an_unknown_outcome_after_leadership_is_lost() {
    assert_detected(Mutation::RejectPendingWrites, "not written", |mutation| {
        let mut cluster = cluster((3, 2, 2), 3, mutation);
        cluster.isolate(1);
        let write = cluster.push(1);
        // The leader is isolated, so it never learns the write's outcome.
        cluster.run(3_000);
        if mutation.is_none() {
            assert_outcome(&cluster, write, Outcome::Unknown);
        }
        cluster
    });
}

#[test]
fn a_leader_without_followers_steps_down() {
    for mutation in [None, Some(Mutation::NeverStepDown)] {
        let mut cluster = cluster((3, 2, 2), 3, mutation);
        cluster.isolate(1);
        cluster.run(1_000);
        assert_eq!(cluster.replica(1).is_leader(), mutation.is_some());
        assert_no_violations(&cluster);
    }
}

#[test]
fn a_leader_with_a_stalled_disk_steps_down() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.stall_disk(1);
    cluster.push(1);
    cluster.run(1_000);
    assert!(!cluster.replica(1).is_leader());
    assert!(cluster.run_until(3_000, has_new_leader));
    assert_no_violations(&cluster);
}

#[test]
fn candidates_stagger_their_retries_after_a_split_vote() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.crash(1);
    // Both election timeouts expire before either node receives a message from the other.
    cluster.tick(2, 1_000);
    cluster.tick(3, 1_000);
    cluster.quiesce();
    assert_eq!(cluster.leader(), None);
    assert!(cluster.run_until(250, |cluster| cluster.leader().is_some()));
    assert_no_violations(&cluster);
}

#[test]
fn log_time_is_monotonic_across_leaders() {
    assert_detected(Mutation::TrustWallClock, "time", |mutation| {
        let mut cluster = cluster((3, 2, 2), 3, mutation);
        cluster.set_clock_skew(2, -400);
        cluster.handover(1, Some(2));
        cluster.run(200);
        cluster.push(2);
        cluster.run(200);
        cluster
    });
}
