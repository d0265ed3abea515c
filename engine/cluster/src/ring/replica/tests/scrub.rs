//! Scrubs, which compare the replicas' states and replace a divergent one (rule 13).

use super::*;

fn traced_cluster(nwr: (u8, u8, u8)) -> Cluster {
    let mut cluster = cluster(nwr, 3, None);
    cluster.start_tracing();
    cluster
}

fn is_replace(message: &Message) -> bool {
    matches!(message.body, Body::Replace { .. })
}

/// Compares the replicas' states while clients write.
fn scrub(cluster: &mut Cluster) {
    let leader = cluster.leader().unwrap();
    cluster.push(leader);
    cluster.scrub(leader);
    cluster.push(leader);
    cluster.run(3_000);
}

#[test]
fn identical_replicas_are_not_replaced() {
    let mut cluster = traced_cluster((3, 2, 2));
    scrub(&mut cluster);
    assert_eq!(cluster.scrub_mismatches(), Vec::<u64>::new());
    assert_eq!(cluster.snapshots_started(), 0);
    assert_eq!(cluster.leader(), Some(1));
    assert!(cluster.has_converged());
    assert_no_violations(&cluster);
}

#[test]
fn a_corrupt_replica_is_detected_and_replaced() {
    for nwr in [(3, 2, 2), (3, 3, 1), (3, 1, 3), (3, 1, 1)] {
        let mut cluster = traced_cluster(nwr);
        cluster.corrupt_state(2);
        assert!(!cluster.has_converged());
        scrub(&mut cluster);
        assert_eq!(cluster.scrub_mismatches(), [2]);
        assert!(cluster.has_converged(), "{nwr:?} {}", cluster.describe());
        cluster.check_acknowledged();
    }
}

#[test]
fn a_corrupt_leader_is_detected_and_replaced() {
    for nwr in [(3, 2, 2), (3, 3, 1), (3, 1, 3)] {
        let mut cluster = traced_cluster(nwr);
        cluster.corrupt_state(1);
        scrub(&mut cluster);
        assert_eq!(cluster.scrub_mismatches(), [1]);
        let has_converged = cluster.run_until(5_000, Cluster::has_converged);
        assert!(has_converged, "{nwr:?} {}", cluster.describe());
        cluster.check_acknowledged();
    }
}

#[test]
fn a_corrupt_leader_is_succeeded_without_an_election_timeout() {
    for nwr in [(3, 2, 2), (3, 3, 1)] {
        let mut cluster = traced_cluster(nwr);
        cluster.corrupt_state(1);
        cluster.scrub(1);
        assert!(cluster.run_until(3_000, |cluster| cluster.leader() != Some(1)));
        cluster.run(50);
        assert!(matches!(cluster.leader(), Some(2 | 3)), "{nwr:?}");
    }
}

#[test]
fn a_scrub_without_a_majority_is_reported_and_replaces_nothing() {
    let mut cluster = traced_cluster((3, 2, 2));
    cluster.corrupt_state(2);
    cluster.corrupt_state(3);
    scrub(&mut cluster);
    assert_eq!(cluster.scrub_mismatches(), Vec::<u64>::new());
    assert_eq!(cluster.inconclusive_scrubs(), 1);
}

#[test]
fn a_follower_that_lags_is_skipped() {
    let mut cluster = traced_cluster((3, 2, 2));
    cluster.corrupt_state(3);
    cluster.stall_disk(3);
    scrub(&mut cluster);
    assert_eq!(cluster.scrub_mismatches(), Vec::<u64>::new());
    assert!(!cluster.replica(3).state().has_diverged);
    cluster.resume_disk(3);
    cluster.run(500);
    scrub(&mut cluster);
    assert_eq!(cluster.scrub_mismatches(), [3]);
    assert!(cluster.has_converged(), "{}", cluster.describe());
}

#[test]
fn a_late_scrub_request_causes_no_mismatch() {
    let mut cluster = traced_cluster((3, 2, 2));
    cluster.corrupt_state(2);
    cluster.scrub(1);
    let requests = cluster.take_messages(|message| matches!(message.body, Body::Scrub { .. }));
    cluster.run(200);
    cluster.replay(requests);
    cluster.run(3_000);
    assert_eq!(cluster.scrub_mismatches(), Vec::<u64>::new());
}

#[test]
fn a_replica_being_replaced_stays_lossy_until_it_has_caught_up() {
    let mut cluster = traced_cluster((3, 2, 2));
    cluster.corrupt_state(2);
    cluster.scrub(1);
    for _ in 0..300 {
        cluster.tick_all(10);
        for _ in 0..5 {
            cluster.deliver(|message| !matches!(message.body, Body::SnapshotPart(_)));
            cluster.drain_disks();
        }
    }
    let state = cluster.replica(2).state();
    assert!(state.has_diverged && state.may_have_lost_entries);
    assert_converges(&mut cluster, 5_000);
    let state = cluster.replica(2).state();
    assert!(!state.has_diverged && !state.may_have_lost_entries);
    cluster.check_acknowledged();
}

#[test]
fn a_duplicate_replace_message_is_ignored() {
    let mut cluster = traced_cluster((3, 2, 2));
    cluster.corrupt_state(2);
    cluster.scrub(1);
    let captured = capture_messages(&mut cluster, 400, 10, is_replace);
    assert!(!captured.is_empty() && cluster.has_converged());
    cluster.replay(captured);
    assert!(!cluster.replica(2).state().has_diverged);
}

/// A leader with diverged state could apply nothing, and no replica would send it a snapshot.
#[test]
fn a_candidate_found_to_be_divergent_stops_campaigning() {
    let mut cluster = traced_cluster((3, 2, 2));
    cluster.corrupt_state(2);
    cluster.scrub(1);
    while cluster.copy_messages(is_replace).is_empty() {
        cluster.tick_all(10);
        cluster.deliver(|_| true);
        cluster.drain_disks();
    }
    let replace = cluster.copy_messages(is_replace);
    cluster.take_messages(|_| true);
    // The leader restarts, so that both other replicas grant their votes.
    cluster.crash(1);
    cluster.restart(1);
    while !cluster.replica(2).is_candidate() {
        cluster.tick(2, 20);
    }
    cluster.replay(replace);
    assert!(cluster.replica(2).state().has_diverged);
    cluster.quiesce();
    assert!(!cluster.replica(2).is_leader());
    assert_converges(&mut cluster, 5_000);
}
