//! The replicas' states are compared, and the one that differs is replaced (rule 13).

use super::*;

fn watched(row: (u8, u8, u8)) -> Cluster {
    let mut cluster = cluster(row, 3, None);
    cluster.watch();
    cluster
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
fn equal_copies_are_left_alone() {
    let mut cluster = watched((3, 2, 2));
    scrub(&mut cluster);
    assert_eq!(cluster.mismatches(), Vec::<u64>::new());
    let snapshots = cluster.copy(|m| matches!(m.body, Body::Chunk(_)));
    assert_eq!((snapshots.len(), cluster.leader()), (0, Some(1)));
    assert!(cluster.agrees());
    assert_sound(&cluster);
}

#[test]
fn a_rotten_copy_is_found_and_replaced() {
    for row in [(3, 2, 2), (3, 3, 1), (3, 1, 3), (3, 1, 1)] {
        let mut cluster = watched(row);
        cluster.rot(2);
        assert!(!cluster.agrees());
        scrub(&mut cluster);
        assert_eq!(cluster.mismatches(), [2]);
        assert!(cluster.agrees(), "{row:?} {}", cluster.describe());
        cluster.check_acknowledged();
    }
}

#[test]
fn a_leader_that_has_rotted_gives_way() {
    for row in [(3, 2, 2), (3, 3, 1), (3, 1, 3)] {
        let mut cluster = watched(row);
        cluster.rot(1);
        scrub(&mut cluster);
        assert_eq!(cluster.mismatches(), [1]);
        assert!(
            cluster.run_until(5_000, Cluster::agrees),
            "{row:?} {}",
            cluster.describe()
        );
        cluster.check_acknowledged();
    }
}

#[test]
fn a_leader_that_has_rotted_is_succeeded_without_an_election_timeout() {
    for row in [(3, 2, 2), (3, 3, 1)] {
        let mut cluster = watched(row);
        cluster.rot(1);
        cluster.scrub(1);
        assert!(cluster.run_until(3_000, |cluster| cluster.leader() != Some(1)));
        cluster.run(50);
        assert!(matches!(cluster.leader(), Some(2 | 3)), "{row:?}");
    }
}

#[test]
fn where_all_copies_differ_none_is_replaced_and_that_is_said() {
    let mut cluster = watched((3, 2, 2));
    cluster.rot(2);
    cluster.rot(3);
    scrub(&mut cluster);
    assert_eq!(cluster.mismatches(), Vec::<u64>::new());
    assert_eq!(cluster.undecided(), 1);
}

#[test]
fn a_follower_that_lags_is_skipped() {
    let mut cluster = watched((3, 2, 2));
    cluster.rot(3);
    cluster.hold_settles(3);
    scrub(&mut cluster);
    assert_eq!(cluster.mismatches(), Vec::<u64>::new());
    assert!(!cluster.range(3).state().void);
    cluster.release(3);
    cluster.run(500);
    scrub(&mut cluster);
    assert_eq!(cluster.mismatches(), [3]);
    assert!(cluster.agrees(), "{}", cluster.describe());
}

#[test]
fn a_node_that_is_told_too_late_says_nothing() {
    let mut cluster = watched((3, 2, 2));
    cluster.rot(2);
    cluster.scrub(1);
    let told = cluster.copy(|m| matches!(m.body, Body::Scrub { .. }));
    cluster.drop_messages(|m| matches!(m.body, Body::Scrub { .. }));
    cluster.run(200);
    cluster.replay(told);
    cluster.run(3_000);
    assert_eq!(cluster.mismatches(), Vec::<u64>::new());
}

#[test]
fn a_copy_that_is_being_replaced_does_not_count_until_it_has_caught_up() {
    let mut cluster = watched((3, 2, 2));
    cluster.rot(2);
    cluster.scrub(1);
    for _ in 0..300 {
        cluster.pass(10);
        for _ in 0..5 {
            cluster.deliver(|m| !matches!(m.body, Body::Chunk(_)));
            cluster.settle_disks();
        }
    }
    let state = cluster.range(2).state();
    assert!(state.void && state.amnesiac);
    assert!(cluster.run_until(5_000, Cluster::agrees));
    let state = cluster.range(2).state();
    assert!(!state.void && !state.amnesiac);
    cluster.check_acknowledged();
}

#[test]
fn a_word_to_replace_that_comes_again_does_no_harm() {
    let mut cluster = watched((3, 2, 2));
    cluster.rot(2);
    cluster.scrub(1);
    let mut kept = Vec::new();
    for _ in 0..400 {
        cluster.pass(10);
        for _ in 0..10 {
            kept.extend(cluster.copy(|m| matches!(m.body, Body::Replace { .. })));
            cluster.deliver(|_| true);
            cluster.settle_disks();
        }
    }
    assert!(!kept.is_empty() && cluster.agrees());
    cluster.replay(kept);
    assert!(!cluster.range(2).state().void);
}

/// A void leader could apply nothing, and no replica would send it a snapshot.
#[test]
fn a_candidate_that_learns_that_it_differs_stops_campaigning() {
    let mut cluster = watched((3, 2, 2));
    cluster.rot(2);
    cluster.scrub(1);
    let is_verdict = |message: &Message| matches!(message.body, Body::Replace { .. });
    while cluster.copy(is_verdict).is_empty() {
        cluster.pass(10);
        cluster.deliver(|_| true);
        cluster.settle_disks();
    }
    let verdict = cluster.copy(is_verdict);
    cluster.drop_messages(|_| true);
    // The leader restarts, so that both other replicas grant their votes.
    cluster.crash(1);
    cluster.restart(1);
    while !cluster.range(2).is_candidate() {
        cluster.tick(2, 20);
    }
    cluster.replay(verdict);
    assert!(cluster.range(2).state().void);
    cluster.settle();
    assert!(!cluster.range(2).is_leader());
    assert!(cluster.run_until(5_000, Cluster::agrees));
}
