//! The replica's own checks and assertions detect a corrupted state, and accept every legitimate one.

use std::sync::Arc;

use super::super::leadership::{FollowerProgress, Leadership};
use super::super::{InvariantChecks, Replica, Violations};
use super::*;
use crate::ring::effect::Input;
use crate::ring::entry::{Content, Entry};
use crate::ring::ids::LogId;

const LEADER: u64 = 1;
const FOLLOWER: u64 = 2;

/// A replica with some applied entries. The leader also has a pending write.
fn replica(node: u64) -> Replica {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.run(200);
    cluster.push(LEADER);
    cluster.drain_disks();
    cluster.take_replica(node)
}

fn leadership(replica: &mut Replica) -> &mut Leadership {
    replica.leadership_mut().unwrap()
}

fn progress(replica: &mut Replica) -> &mut FollowerProgress {
    replica.follower_mut(NodeId(FOLLOWER)).unwrap()
}

fn push_in_term(replica: &mut Replica, term: u64) {
    let entry = replica.next_entry(Content::NoOp);
    replica.push(Arc::new(Entry { term, ..entry }));
}

/// Asserts that a change violates the invariant whose text contains `invariant`.
#[track_caller]
fn assert_violates(mut replica: Replica, invariant: &str, change: fn(&mut Replica)) {
    let violations = Violations::default();
    replica.options.checks = InvariantChecks::Report(violations.clone());
    replica.with_checks(|_| ());
    assert_eq!(violations.take(), [""; 0]);
    replica.with_checks(change);
    let messages = violations.take();
    let is_reported = messages.iter().any(|text| text.contains(invariant));
    assert!(is_reported, "{messages:?}");
}

#[test]
fn a_corrupted_follower_is_detected() {
    let check = |invariant, change| assert_violates(replica(FOLLOWER), invariant, change);
    check("committed <= last", |it| it.commit += 1);
    check("applied <= applying", |it| it.applying -= 1);
    check("durable <= last", |it| it.appends.reset(99));
    check("from the applied entry", |it| it.applied.term += 1);
    check("are verified", |it| it.follower_state.matched = 99);
    check("outstanding appends", |it| it.hard_state_append_seq = 99);
    check("terms never decrease", |it| push_in_term(it, 0));
    check("future term", |it| push_in_term(it, 99));
    check("has a nonce", |it| it.state.may_have_lost_entries = true);
    check("a diverged replica", |it| it.state.has_diverged = true);
    check("follow itself", |it| it.follow(it.me));
    check("candidate has voted", |it| it.become_candidate());
}

#[test]
fn a_corrupted_leader_is_detected() {
    let check = |invariant, change| assert_violates(replica(LEADER), invariant, change);
    check("voted for itself", |it| it.state.vote = None);
    check("nor diverged", |it| it.state.has_diverged = true);
    check("has ended", |it| it.is_terminated = true);
    check("entries of its term", |it| leadership(it).term_start = 0);
    check("other members", |it| {
        leadership(it).followers.remove(&NodeId(FOLLOWER));
    });
    check("other members", |it| {
        let duplicate = FollowerProgress::new(progress(it).member, 1);
        leadership(it).followers.insert(NodeId(99), duplicate);
    });
    check("pending change", |it| leadership(it).change = Some((9, 1)));
    check("their sum", |it| leadership(it).writes.bytes += 1);
    check("read-only store", |it| it.is_read_only = true);
    check("has stored only", |it| progress(it).stored = 99);
    check("in flight", |it| progress(it).inflight.push_back(1));
    check("only of commits", |it| progress(it).sent_commit = 99);
    check("only rounds", |it| progress(it).round = u64::MAX);
}

#[test]
fn a_forbidden_transition_is_detected() {
    let check = |node, invariant, change| assert_violates(replica(node), invariant, change);
    check(FOLLOWER, "vote stands", |it| it.state.vote = None);
    check(FOLLOWER, "is logged", |it| it.state.term += 1);
    check(FOLLOWER, "never undone", |it| it.applied = LogId::default());
    check(LEADER, "stay durable", |it| it.appends.reset(it.commit));
    check(LEADER, "a quorum has stored", |it| it.commit += 1);

    let mut ahead = replica(FOLLOWER);
    ahead.enter_term(9);
    assert_violates(ahead, "term never decreases", |it| it.state.term -= 1);

    let mut committed = replica(LEADER);
    committed.commit += 1;
    assert_violates(committed, "revoke a commit", |it| it.commit -= 1);

    let mut paused = replica(LEADER);
    paused.pause_writes(9);
    assert_violates(paused, "passes a closed write gate", |it| {
        it.append(Content::Command("write".into()));
    });
}

/// Tests that expect a panic, which would abort the whole module on WebAssembly.
#[cfg(not(target_family = "wasm"))]
mod panics {
    use super::*;

    #[test]
    #[should_panic(expected = "violates the invariant")]
    fn tests_check_every_step_by_default() {
        let mut replica = replica(FOLLOWER);
        replica.commit += 1;
        replica.step(replica.now, Input::Tick, &mut Vec::new());
    }

    #[test]
    #[should_panic(expected = "commit index decreased")]
    fn the_commit_index_cannot_decrease() {
        replica(FOLLOWER).raise_commit(1);
    }

    #[test]
    #[should_panic(expected = "committed entry truncated")]
    fn a_committed_entry_cannot_be_truncated() {
        replica(FOLLOWER).truncate(2);
    }

    #[test]
    #[should_panic(expected = "applied entry revoked")]
    fn the_commit_of_an_applied_entry_cannot_be_revoked() {
        replica(FOLLOWER).revoke_commit(2);
    }

    #[test]
    #[should_panic(expected = "second vote in a term")]
    fn a_replica_cannot_vote_twice_in_a_term() {
        let mut replica = replica(LEADER);
        replica.set_vote(replica.term(), Some(NodeId(FOLLOWER)));
    }
}

/// With W = 1, a follower may learn of a commit that the next leader lacks.
#[test]
fn a_later_leader_may_replace_a_committed_entry_that_is_not_applied() {
    let mut cluster = cluster((3, 1, 1), 3, None);
    cluster.run(200);
    cluster.stall_disk(FOLLOWER);
    cluster.push(LEADER);
    let is_append = |message: &Message| {
        matches!(message.body, Body::Append(_)) && message.to.node == NodeId(FOLLOWER)
    };
    let mut message = cluster.copy_messages(is_append).pop().unwrap();
    cluster.run(200);
    let mut replica = cluster.take_replica(FOLLOWER);
    let commit = replica.commit();
    assert_eq!(commit, replica.last().index);
    assert_eq!(replica.stored(), commit - 1);

    message.term += 1;
    if let Body::Append(append) = &mut message.body {
        Arc::make_mut(&mut append.entries[0]).term += 1;
    }
    replica.step(replica.now, Input::Message(message), &mut Vec::new());
    assert_eq!(replica.commit(), commit - 1);
    assert_eq!(replica.last().term, replica.term());
    assert!(!replica.state().has_diverged);
}

#[test]
fn an_append_with_a_gap_is_ignored() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.run(200);
    let last = cluster.replica(FOLLOWER).last();
    cluster.push(LEADER);
    for index in [0, last.index + 2, u64::MAX] {
        let mut messages = cluster.copy_messages(|message| message.body.name() == "append");
        assert_eq!(messages.len(), 2);
        for message in &mut messages {
            if let Body::Append(append) = &mut message.body {
                Arc::make_mut(&mut append.entries[0]).index = index;
            }
        }
        cluster.replay(messages);
        assert_eq!(cluster.replica(FOLLOWER).last(), last);
    }
    assert_converges(&mut cluster, 500);
    assert_no_violations(&cluster);
}
