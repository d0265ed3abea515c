//! Voting, committing, reading and stepping down (rules 2 to 7).

use super::*;

#[test]
fn a_write_is_acknowledged_once_enough_have_stored_it() {
    for (row, needed) in [
        ((3, 1, 1), 1),
        ((3, 1, 3), 1),
        ((3, 2, 2), 2),
        ((3, 3, 1), 3),
    ] {
        let mut cluster = cluster(row, 3, None);
        for node in 1..=3 {
            cluster.hold_settles(node);
        }
        let write = cluster.push(1);
        for node in 1..=3 {
            cluster.settle();
            assert!(!cluster.is_done(write), "{row:?}");
            cluster.release(node);
            if node == needed {
                break;
            }
        }
        cluster.settle();
        assert!(cluster.is_done(write), "{row:?}");
        assert_sound(&cluster);
    }
}

#[test]
fn a_request_may_ask_for_more_replicas_than_w() {
    let mut cluster = cluster((3, 1, 1), 3, None);
    cluster.hold_settles(2);
    cluster.hold_settles(3);
    let (all, one) = (cluster.propose_to(1, Command::Push(0), 3), cluster.push(1));
    cluster.settle();
    assert!(cluster.is_done(one) && !cluster.is_done(all));
    cluster.release(2);
    cluster.release(3);
    cluster.settle();
    assert!(cluster.is_done(all));
    assert_sound(&cluster);
}

#[test]
fn with_fewer_than_w_in_reach_a_write_is_refused_and_not_appended() {
    let mut cluster = cluster((3, 3, 1), 3, None);
    cluster.crash(3);
    cluster.run(1_500);
    let last = cluster.range(1).last();
    let write = cluster.push(1);
    assert_eq!(
        cluster.outcome(write),
        Some(&Outcome::Refused(Refusal::TooFewReplicas))
    );
    assert_eq!(cluster.range(1).last(), last);
    assert_sound(&cluster);
}

#[test]
fn in_row_3_1_3_nobody_is_elected_unless_all_are_there() {
    let mut cluster = cluster((3, 1, 3), 3, None);
    cluster.crash(1);
    cluster.run(5_000);
    assert_eq!(cluster.leader(), None);
    cluster.restart(1);
    assert!(cluster.run_until(5_000, |cluster| cluster.leader().is_some()));
    assert_sound(&cluster);
}

#[test]
fn election_by_majority_in_row_3_1_3_is_noticed() {
    assert_noticed(
        Mutation::ElectByMajority,
        "leader completeness",
        |mutation| {
            let mut cluster = cluster((3, 1, 3), 3, mutation);
            cluster.isolate(1);
            let write = cluster.push(1);
            cluster.settle();
            assert!(cluster.is_done(write));
            cluster.run(3_000);
            cluster
        },
    );
}

#[test]
fn a_strong_read_sees_what_was_acknowledged_at_any_replica() {
    let mut cluster = cluster((3, 3, 1), 3, None);
    for node in 1..=3 {
        let read = cluster.read(node, ReadLevel::Configured);
        cluster.run(200);
        assert!(cluster.is_done(read), "{node}: {:?}", cluster.outcome(read));
        assert_eq!(cluster.disk(node).state().length(0), 1);
    }
    assert_sound(&cluster);
}

#[test]
fn a_read_at_a_deposed_leader_is_not_answered() {
    assert_noticed(Mutation::ReadUnconfirmed, "stale read", |mutation| {
        let mut cluster = cluster((3, 2, 2), 3, mutation);
        cluster.isolate(1);
        // Time stands still at the old leader: it does not step down.
        for _ in 0..100 {
            cluster.tick(2, 20);
            cluster.tick(3, 20);
            cluster.settle();
        }
        let new = if cluster.range(2).is_leader() { 2 } else { 3 };
        assert!(cluster.range(new).is_leader() && cluster.range(1).is_leader());
        let write = cluster.push(new);
        cluster.settle();
        assert!(cluster.is_done(write));
        let read = cluster.read(1, STRONG);
        cluster.settle();
        assert!(mutation.is_some() || !cluster.is_done(read));
        cluster
    });
}

/// A replica that had restarted took the leader's answer to a question from before the restart for the answer to its
/// newest one, and read the state from before the newest write. A random walk found it.
#[test]
fn an_answer_to_a_former_life_is_none() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    let is_answer = |message: &Message| matches!(message.body, Body::ReadIndex { .. });
    cluster.read(3, STRONG);
    while cluster.copy(is_answer).is_empty() {
        cluster.pass(10);
        cluster.deliver(|message| !is_answer(message));
        cluster.settle_disks();
    }
    let answers = cluster.copy(is_answer);
    cluster.crash(3);
    cluster.restart(3);
    cluster.push(1);
    cluster.run(200);
    let read = cluster.read(3, STRONG);
    cluster.replay(answers);
    cluster.settle_disks();
    assert_eq!(cluster.outcome(read), None);
    cluster.run(200);
    assert!(cluster.is_done(read));
    assert_sound(&cluster);
}

#[test]
fn a_weak_read_says_how_old_it_may_be() {
    let mut cluster = cluster((3, 1, 1), 3, None);
    cluster.isolate(3);
    cluster.run(300);
    let read = cluster.read(3, ReadLevel::Configured);
    let Some(Outcome::Read {
        behind_ms: Some(behind_ms),
        ..
    }) = cluster.outcome(read)
    else {
        panic!("{:?}", cluster.outcome(read));
    };
    assert!(*behind_ms >= 300);
}

#[test]
fn losing_leadership_makes_pending_writes_unknown() {
    assert_noticed(Mutation::CallItNotWritten, "not written", |mutation| {
        let mut cluster = cluster((3, 2, 2), 3, mutation);
        cluster.isolate(1);
        let write = cluster.push(1);
        // No other node tells it what became of the write.
        cluster.run(3_000);
        let said = cluster.outcome(write).cloned();
        assert!(
            mutation.is_some() || said == Some(Outcome::Unknown),
            "{said:?}"
        );
        cluster
    });
}

#[test]
fn a_leader_without_followers_steps_down() {
    for mutation in [None, Some(Mutation::NeverStepDown)] {
        let mut cluster = cluster((3, 2, 2), 3, mutation);
        cluster.isolate(1);
        cluster.run(1_000);
        assert_eq!(cluster.range(1).is_leader(), mutation.is_some());
        assert_sound(&cluster);
    }
}

#[test]
fn a_leader_whose_disk_stands_still_steps_down() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.hold_settles(1);
    cluster.push(1);
    cluster.run(1_000);
    assert!(!cluster.range(1).is_leader());
    assert!(cluster.run_until(3_000, |cluster| {
        cluster.leader().is_some_and(|leader| leader != 1)
    }));
    assert_sound(&cluster);
}

#[test]
fn candidates_that_split_the_votes_take_turns() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.crash(1);
    // Both election timeouts are over before either node hears of the other.
    cluster.tick(2, 1_000);
    cluster.tick(3, 1_000);
    cluster.settle();
    assert_eq!(cluster.leader(), None);
    assert!(cluster.run_until(250, |cluster| cluster.leader().is_some()));
    assert_sound(&cluster);
}

#[test]
fn time_never_goes_back_over_leaders() {
    assert_noticed(Mutation::TrustWallClock, "time", |mutation| {
        let mut cluster = cluster((3, 2, 2), 3, mutation);
        cluster.skew(2, -400);
        cluster.handover(1, Some(2));
        cluster.run(200);
        cluster.push(2);
        cluster.run(200);
        cluster
    });
}
