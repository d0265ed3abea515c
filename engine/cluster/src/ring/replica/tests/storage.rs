//! Durability ordering and crash recovery (rules 1, 9, 10, 12, 13).

use super::*;

#[test]
fn a_vote_is_sent_only_once_it_is_synced() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.crash(1);
    cluster.stall_disk(3);
    // Only node 2 ticks, so that node 3 votes instead of campaigning.
    let has_voted = (0..300).any(|_| {
        cluster.tick(2, 10);
        cluster.quiesce();
        cluster.replica(3).state().vote == Some(NodeId(2))
    });
    assert_eq!((has_voted, cluster.leader()), (true, None));
    cluster.resume_disk(3);
    cluster.quiesce();
    assert_eq!(cluster.leader(), Some(2));
    assert_no_violations(&cluster);
}

#[test]
fn a_process_crash_loses_no_acknowledged_writes() {
    let mut cluster = cluster_with((3, 2, 2), 3, None, FsyncPolicy::EverySecond);
    let write = cluster.push(1);
    cluster.quiesce();
    assert!(cluster.is_done(write));
    for node in 1..=3 {
        cluster.crash(node);
    }
    for node in 1..=3 {
        cluster.restart(node);
        assert!(!cluster.replica(node).state().may_have_lost_entries);
    }
    assert_converges(&mut cluster, 3_000);
    cluster.check_acknowledged();
    assert_no_violations(&cluster);
}

fn with_lost_unsynced_write(mutation: Option<Mutation>) -> Cluster {
    let mut cluster = cluster_with((3, 2, 2), 3, mutation, FsyncPolicy::EverySecond);
    cluster.isolate(3);
    // Node 2 writes and does not sync.
    let write = cluster.push(1);
    for _ in 0..20 {
        cluster.deliver(|_| true);
        cluster.drain_disk(1);
        cluster.write_without_sync(2);
    }
    assert!(cluster.is_done(write), "{:?}", cluster.outcome(write));
    cluster.lose_power(2);
    cluster.heal();
    cluster.isolate(1);
    cluster.restart(2);
    cluster
}

#[test]
fn a_lossy_replica_does_not_vote() {
    assert_detected(
        Mutation::IgnorePossibleLoss,
        "leader completeness",
        |mutation| {
            let mut cluster = with_lost_unsynced_write(mutation);
            assert!(cluster.replica(2).state().may_have_lost_entries);
            cluster.run(4_000);
            cluster
        },
    );
}

#[test]
fn a_lossy_replica_counts_towards_quorums_once_it_has_caught_up() {
    let mut cluster = with_lost_unsynced_write(None);
    cluster.run(2_000);
    assert!(cluster.replica(2).state().may_have_lost_entries);
    cluster.heal();
    assert_converges(&mut cluster, 4_000);
    assert!(!cluster.replica(2).state().may_have_lost_entries);
    cluster.check_acknowledged();
    assert_no_violations(&cluster);
}

#[test]
fn an_election_after_a_total_power_loss_needs_all_replicas() {
    let mut cluster = cluster_with((3, 2, 2), 3, None, FsyncPolicy::EverySecond);
    for node in 1..=3 {
        cluster.lose_power(node);
    }
    cluster.restart(1);
    cluster.restart(2);
    cluster.run(4_000);
    assert_eq!(cluster.leader(), None);
    cluster.restart(3);
    assert_converges(&mut cluster, 4_000);
    assert_no_violations(&cluster);
}

#[test]
fn a_diverged_replica_reports_its_lost_writes() {
    assert_detected(Mutation::KeepDiverged, "equal state", |mutation| {
        let mut cluster = cluster((3, 1, 1), 3, mutation);
        cluster.isolate(1);
        let write = cluster.push(1);
        cluster.quiesce();
        assert!(cluster.is_done(write));
        cluster.run(3_000);
        let new_leader = cluster.leader().unwrap();
        cluster.push(new_leader);
        cluster.run(100);
        cluster.heal();
        cluster.run(3_000);
        if mutation.is_none() {
            assert_eq!(cluster.disk(1).lost().len(), 1);
            assert!(cluster.has_converged(), "{}", cluster.describe());
        }
        cluster.check_acknowledged();
        cluster
    });
}

#[test]
fn replay_after_a_restart_stops_at_the_commit_index() {
    assert_detected(Mutation::RunAhead, "state machine safety", |mutation| {
        let mut cluster = cluster((3, 2, 2), 3, mutation);
        cluster.isolate(1);
        cluster.push(1);
        cluster.quiesce();
        cluster.crash(1);
        cluster.run(3_000);
        let new_leader = cluster.leader().unwrap();
        cluster.push(new_leader);
        cluster.run(100);
        cluster.restart(1);
        cluster.run(1_000);
        cluster
    });
}

#[test]
fn a_single_replica_commits_its_whole_log_after_a_restart() {
    let mut cluster = cluster((1, 1, 1), 1, None);
    cluster.crash(1);
    cluster.restart(1);
    assert!(cluster.run_until(200, |cluster| cluster.disk(1).state().length(0) == 1));
    let write = cluster.push(1);
    cluster.quiesce();
    assert!(cluster.is_done(write));
    assert_no_violations(&cluster);
}

/// Returns a cluster in which node 3 fell so far behind that a snapshot has replaced its state.
fn after_snapshot_catch_up(mutation: Option<Mutation>) -> Cluster {
    let mut cluster = cluster((3, 2, 2), 3, mutation);
    cluster.propose(1, Command::Push(9));
    cluster.run(100);
    cluster.flush(3, 0);
    cluster.crash(3);
    cluster.propose(1, Command::Clear(9));
    for _ in 0..10 {
        cluster.push(1);
        cluster.run(20);
    }
    // After a restart, a node has only the entries that remain in its log.
    for node in [1, 2] {
        cluster.flush(node, 0);
        cluster.crash(node);
    }
    for node in 1..=3 {
        cluster.restart(node);
    }
    cluster.run(4_000);
    cluster
}

#[test]
fn a_snapshot_replaces_the_state_instead_of_merging_with_it() {
    assert_detected(Mutation::MergeSnapshot, "equal state", |mutation| {
        let cluster = after_snapshot_catch_up(mutation);
        if mutation.is_none() {
            assert!(cluster.has_converged(), "{}", cluster.describe());
        }
        cluster
    });
}

/// A leader must keep unreplicated entries in memory, or it could not list them as lost writes.
#[test]
fn an_isolated_leader_reports_lost_writes_beyond_its_retention_limit() {
    let options = Options {
        retained_bytes: 200,
        ..Options::default()
    };
    let mut cluster = Cluster::with_options((3, 1, 1), 3, options, FsyncPolicy::Always, 1);
    cluster.elect(1);
    cluster.run(200);
    cluster.isolate(1);
    for _ in 0..20 {
        let write = cluster.push(1);
        cluster.quiesce();
        assert!(cluster.is_done(write));
    }
    cluster.run(3_000);
    // Node 1 trims its log again, now as a follower.
    assert!(!cluster.replica(1).is_leader());
    cluster.flush(1, 0);
    cluster.push(cluster.leader().unwrap());
    cluster.heal();
    assert_converges(&mut cluster, 3_000);
    let reported = cluster.disk(1).lost().iter().map(|(lost, _)| lost.len());
    assert_eq!(reported.sum::<usize>(), 20);
    cluster.check_acknowledged();
    assert_no_violations(&cluster);
}

/// A replica drops messages while it installs a snapshot, so it must request the read index again afterwards.
#[test]
fn a_read_index_dropped_during_a_snapshot_is_requested_again() {
    let options = Options {
        retained_bytes: 0,
        ..Options::default()
    };
    let mut cluster = Cluster::with_options((3, 2, 2), 3, options, FsyncPolicy::Always, 1);
    cluster.elect(1);
    cluster.crash(3);
    for _ in 0..5 {
        cluster.push(1);
        cluster.run(20);
    }
    cluster.restart(3);
    cluster.stall_disk(3);
    assert!(cluster.run_until(500, |cluster| cluster.replica(3).leader().is_some()));

    let read = cluster.read(3, STRONG);
    let is_installing = |cluster: &Cluster| cluster.replica(3).follower_state.is_installing();
    for _ in 0..100 {
        cluster.tick_all(10);
        cluster.deliver(|message| !is_read_index_response(message));
        cluster.drain_disks();
        if !is_installing(&cluster) {
            cluster.sync_stalled_disk(3);
        } else if cluster.deliver(is_read_index_response) > 0 {
            assert_eq!(cluster.outcome(read), None);
            cluster.resume_disk(3);
            cluster.run(200);
            assert!(cluster.is_done(read), "{:?}", cluster.outcome(read));
            return assert_no_violations(&cluster);
        }
    }
    let state = cluster.describe();
    panic!("no response arrived during a snapshot: {state}");
}
