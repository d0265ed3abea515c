//! Dead members are replaced without an operator, but never rashly (rule 19).

use super::*;
use crate::ring::META;
use crate::ring::driver::{Cause, Predecessor};
use crate::ring::lineage::Verdict;
use crate::ring::node::Said;

impl Cluster {
    /// Starts an empty node at a machine's address. Returns the id of the node that was there.
    fn wipe(&mut self, place: usize) -> NodeId {
        let dead = self.node(place).id();
        self.kill(place);
        self.machines[place].storage = FaultyStorage::new();
        let contacts = self.nodes().map(Node::id).collect();
        self.boot(place, Start::Join { contacts });
        dead
    }

    fn map(&self, place: usize) -> Map {
        Map::clone(self.node(place).view().map.as_ref().unwrap())
    }

    fn await_map(&self, what: &str, holds: impl Fn(&Map) -> bool) {
        self.await_that(what, |cluster| {
            (cluster.nodes()).all(|node| node.view().map.as_ref().is_some_and(&holds))
        });
    }
}

/// Replaces each node in turn as soon as the last is ready, as an orchestrator would. Returns whether writes go on.
fn survives_replacing_all(mode: Mode, mutation: Option<Mutation>) -> bool {
    let mut cluster = Cluster::ready(mode, 3, mutation);
    cluster.replaces = true;
    assert_eq!(cluster.ask(0, "SET kept v"), Reply::OK);
    let survives = (0..3).all(|place| {
        cluster.wipe(place);
        let goes_on = cluster.writes_within((place + 1) % 3, 8_000);
        if goes_on {
            cluster.await_condition(place, Condition::Ready);
            assert_eq!(cluster.map(place).members.len(), 3);
        }
        goes_on
    });
    survives && cluster.ask(0, "GET kept") == bulk("v")
}

#[test]
fn all_nodes_can_be_replaced_in_turn_by_waiting_for_readiness() {
    for mode in MODES {
        assert!(survives_replacing_all(mode, None), "{mode:?}");
    }
}

/// The condition of an empty node at a dead member's address, which may not replace it.
fn condition_of_newcomer(mutation: Option<Mutation>) -> Condition {
    let mut cluster = Cluster::ready(Mode::Standalone, 3, mutation);
    let dead = cluster.wipe(2);
    cluster.pass(30_000);
    let diagnosis = cluster.node(2).check_health();
    if let Cause::Predecessor(predecessor) = diagnosis.cause {
        assert_eq!(predecessor, Predecessor::NeedsRemoval(dead));
    }
    cluster.propose(Proposal::Remove(dead));
    cluster.await_all_ready();
    cluster.kill(0);
    assert!(mutation.is_some() || cluster.writes_within(1, 8_000));
    diagnosis.condition
}

#[test]
fn a_new_node_is_not_ready_while_its_predecessor_has_the_vote() {
    assert_eq!(condition_of_newcomer(None), Condition::Replacing);
    let mutation = Some(Mutation::ReadyBeforeVoting);
    assert_eq!(condition_of_newcomer(mutation), Condition::Ready);
}

#[test]
fn a_new_node_is_not_ready_while_the_predecessor_of_its_predecessor_has_the_vote() {
    let mut cluster = Cluster::ready(Mode::Standalone, 3, None);
    cluster.replaces = true;
    let moving = cluster.map(0).moving;
    let paused = true;
    cluster.propose(Proposal::Moving(crate::ring::meta::Moving {
        paused,
        ..moving
    }));
    let [first, _] = [(); 2].map(|()| {
        let dead = cluster.wipe(2);
        cluster.await_map("it is replaced", |map| map.removed.contains(&dead));
        dead
    });
    cluster.pass(5_000);
    assert!(cluster.range(0, 0).unwrap().voters.contains(&first));
    assert_eq!(cluster.condition(2), Condition::Replacing);
    cluster.propose(Proposal::Moving(moving));
    cluster.await_all_ready();
    cluster.kill(0);
    assert!(cluster.writes_within(1, 8_000));
}

#[test]
fn a_replacement_needs_ten_seconds_of_silence_and_a_majority() {
    let mut cluster = Cluster::ready(Mode::Standalone, 3, None);
    cluster.replaces = true;
    let dead = cluster.wipe(2);
    cluster.pass(9_000);
    assert!(cluster.map(0).members.contains_key(&dead));
    cluster.kill(1);
    cluster.pass(40_000);
    assert!(cluster.map(0).members.contains_key(&dead));
    assert_ne!(cluster.condition(2), Condition::Ready);
    cluster.restart(1);
    cluster.await_all_ready();
    assert!(cluster.map(0).removed.contains(&dead));
}

#[test]
fn a_new_node_is_not_ready_while_its_predecessor_votes_in_a_leaderless_meta_range() {
    let mut cluster = Cluster::ready(Mode::Standalone, 3, None);
    cluster.replaces = true;
    cluster.wipe(2);
    let new = cluster.node(2).id();
    cluster.wire.set_tap(move |packet| {
        let is_for_meta = |said: &Said| matches!(said, Said::Replica(it) if it.range == META);
        if packet.to == new {
            packet.said.retain(|said| !is_for_meta(said));
        }
    });
    cluster.await_that("it votes in the data range", |cluster| {
        (cluster.range(2, 0)).is_some_and(|range| range.voters.contains(&new))
    });
    cluster.pass(1_000);
    cluster.kill(cluster.leader_of(META));
    cluster.pass(10_000);
    assert_eq!(cluster.condition(2), Condition::Replacing);
}

#[test]
fn a_replaced_node_is_not_admitted_again() {
    let mut cluster = Cluster::ready(Mode::Standalone, 3, None);
    cluster.replaces = true;
    let claim = cluster.node(2).claim();
    let dead = cluster.wipe(2);
    cluster.await_all_ready();
    for node in cluster.nodes() {
        let verdict = node.judge(dead, "127.0.0.1:7002", &claim);
        assert_eq!(verdict, Verdict::Replaced);
    }
}

#[test]
fn a_node_that_was_replaced_while_it_was_frozen_stops() {
    let cluster = Cluster::ready(Mode::Standalone, 4, None);
    cluster.propose(Proposal::ReplaceAfter(10_000));
    cluster.machines[3].process.pause();
    cluster.pass(20_000);
    cluster.machines[3].process.resume();
    cluster.await_that("it is expelled", |cluster| {
        cluster.node(3).expulsion() == Some(&Verdict::Replaced)
    });
    (0..3).for_each(|place| assert_eq!(cluster.condition(place), Condition::Ready));
}

#[test]
fn a_cluster_of_four_heals_and_survives_a_second_failure() {
    for mode in MODES {
        let mut cluster = Cluster::ready(mode, 4, None);
        cluster.propose(Proposal::ReplaceAfter(20_000));
        assert_eq!(cluster.ask(0, "SET kept v"), Reply::OK);
        let first = cluster.leader_of(cluster.range_of_key());
        let dead = cluster.node(first).id();
        cluster.kill(first);
        cluster.pass(19_000);
        assert!(cluster.map((first + 1) % 4).members.contains_key(&dead));
        cluster.await_that("it has healed", |cluster| cluster.are_in_place(3));

        let second = cluster.leader_of(cluster.range_of_key());
        cluster.kill(second);
        let survivor = (0..4).find(|it| ![first, second].contains(it)).unwrap();
        assert!(cluster.writes_within(survivor, 8_000), "{mode:?}");
        assert_eq!(cluster.ask(survivor, "GET kept"), bulk("v"));
        // The last two could not hold N replicas.
        cluster.pass(30_000);
        assert_eq!(cluster.map(survivor).members.len(), 3);
    }
}

/// The number of members that is left a while after two of six have died.
fn members_after_two_failures(mutation: Option<Mutation>) -> usize {
    let mut cluster = Cluster::ready(Mode::Standalone, 6, mutation);
    cluster.propose(Proposal::ReplaceAfter(10_000));
    let is_learner = |place: &usize| {
        let voters = cluster.range(*place, 0).unwrap().voters;
        !voters.contains(&cluster.node(*place).id())
    };
    let dead: Vec<_> = (1..6).filter(is_learner).take(2).collect();
    dead.iter().for_each(|&place| cluster.kill(place));
    cluster.pass(40_000);
    let left = cluster.map(0).members.len();
    if left == 6 {
        cluster.restart(dead[0]);
        cluster.await_map("the other is replaced", |map| map.members.len() == 5);
    }
    left
}

#[test]
fn no_member_is_replaced_while_a_second_one_is_missing() {
    assert_eq!(members_after_two_failures(None), 6);
    assert!(members_after_two_failures(Some(Mutation::ReplaceRashly)) < 6);
}

#[test]
fn a_member_that_some_node_reaches_is_not_replaced() {
    let cluster = Cluster::ready(Mode::Standalone, 4, None);
    cluster.propose(Proposal::ReplaceAfter(10_000));
    let judge = cluster.leader_of(META);
    let suspect = (judge + 1) % 4;
    cluster.lose_packets(&[(judge, suspect), (suspect, judge)]);
    cluster.pass(40_000);
    assert_eq!(cluster.map(judge).members.len(), 4);
}
