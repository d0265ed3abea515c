//! Dead members are replaced automatically, but only when that is safe (rule 19).

use super::*;
use crate::ring::META;
use crate::ring::driver::{Cause, Predecessor};
use crate::ring::lineage::AdmissionVerdict;
use crate::ring::mux::PeerMessage;

impl Cluster {
    /// Starts an empty node at a machine's address. Returns the id of the previous node.
    fn wipe(&mut self, index: usize) -> NodeId {
        let dead = self.node(index).id();
        self.kill(index);
        self.machines[index].storage = FaultyStorage::new();
        let contacts = self.nodes().map(Node::id).collect();
        self.boot(index, StartMode::Join { contacts });
        dead
    }

    fn await_map(&self, description: &str, predicate: impl Fn(&ClusterMap) -> bool) {
        self.wait_until(description, |cluster| {
            (cluster.nodes()).all(|node| node.view().map.as_ref().is_some_and(&predicate))
        });
    }
}

/// Replaces each node as soon as the previous one is ready, as an orchestrator would. Returns whether writes continue.
fn survives_replacing_all(mode: Mode, mutation: Option<Mutation>) -> bool {
    let mut cluster = Cluster::start_ready(mode, 3, mutation);
    cluster.replaces_members = true;
    assert_eq!(cluster.query(0, "SET kept v"), Reply::OK);
    let survives = (0..3).all(|index| {
        cluster.wipe(index);
        let is_writable = cluster.acknowledges_write_within((index + 1) % 3, 8_000);
        if is_writable {
            cluster.await_condition(index, Condition::Ready);
            assert_eq!(cluster.map(index).members.len(), 3);
        }
        is_writable
    });
    survives && cluster.query(0, "GET kept") == bulk("v")
}

#[test]
fn all_nodes_can_be_replaced_in_turn_by_waiting_for_readiness() {
    for mode in MODES {
        assert!(survives_replacing_all(mode, None), "{mode:?}");
    }
}

/// Returns the condition of an empty node at a dead member's address, with automatic replacement disabled.
fn condition_of_new_node(mutation: Option<Mutation>) -> Condition {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 3, mutation);
    let dead = cluster.wipe(2);
    cluster.sleep_ms(30_000);
    let diagnosis = cluster.node(2).check_health();
    match diagnosis.cause {
        Cause::Predecessor(found) => assert_eq!(found, Predecessor::NeedsRemoval(dead)),
        cause => assert!(mutation.is_some(), "{cause:?}"),
    }
    cluster.propose(Proposal::Remove(dead));
    cluster.await_all_ready();
    cluster.kill(0);
    assert!(mutation.is_some() || cluster.acknowledges_write_within(1, 8_000));
    diagnosis.condition
}

#[test]
fn a_new_node_is_not_ready_while_its_predecessor_is_a_voter() {
    assert_eq!(condition_of_new_node(None), Condition::Replacing);
    let mutation = Some(Mutation::ReadyBeforeVoting);
    assert_eq!(condition_of_new_node(mutation), Condition::Ready);
}

#[test]
fn a_new_node_is_not_ready_while_an_earlier_predecessor_is_a_voter() {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    cluster.replaces_members = true;
    let rebalancing = cluster.map(0).rebalancing;
    let paused = MoveSettings {
        paused: true,
        ..rebalancing
    };
    cluster.propose(Proposal::MoveSettings(paused));
    let [first, _] = [(); 2].map(|()| {
        let dead = cluster.wipe(2);
        cluster.await_map("the dead node is replaced", |map| {
            map.removed.contains(&dead)
        });
        dead
    });
    cluster.sleep_ms(5_000);
    assert!(cluster.range(0, 0).unwrap().voters.contains(&first));
    assert_eq!(cluster.condition(2), Condition::Replacing);
    cluster.propose(Proposal::MoveSettings(rebalancing));
    cluster.await_all_ready();
    cluster.kill(0);
    assert!(cluster.acknowledges_write_within(1, 8_000));
}

#[test]
fn a_replacement_needs_ten_seconds_of_unreachability_and_a_majority() {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    cluster.replaces_members = true;
    let dead = cluster.wipe(2);
    cluster.sleep_ms(9_000);
    assert!(cluster.map(0).members.contains_key(&dead));
    cluster.kill(1);
    cluster.sleep_ms(40_000);
    assert!(cluster.map(0).members.contains_key(&dead));
    assert_ne!(cluster.condition(2), Condition::Ready);
    cluster.restart(1);
    cluster.await_all_ready();
    assert!(cluster.map(0).removed.contains(&dead));
}

#[test]
fn a_new_node_is_not_ready_while_its_predecessor_votes_in_a_leaderless_meta_range() {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    cluster.replaces_members = true;
    cluster.wipe(2);
    let new_id = cluster.node(2).id();
    cluster.network.set_tap(move |packet| {
        let is_for_meta = |message: &PeerMessage| matches!(message, PeerMessage::Replica(envelope) if envelope.range == META);
        if packet.to == new_id {
            packet.messages.retain(|message| !is_for_meta(message));
        }
    });
    cluster.wait_until("the new node is a voter of the data range", |cluster| {
        (cluster.range(2, 0)).is_some_and(|range| range.voters.contains(&new_id))
    });
    cluster.sleep_ms(1_000);
    cluster.kill(cluster.leader_of(META));
    cluster.sleep_ms(10_000);
    assert_eq!(cluster.condition(2), Condition::Replacing);
}

#[test]
fn a_replaced_node_is_not_admitted_again() {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    cluster.replaces_members = true;
    let claim = cluster.node(2).claim();
    let dead = cluster.wipe(2);
    cluster.await_all_ready();
    for node in cluster.nodes() {
        let verdict = node.verify_peer(dead, "127.0.0.1:7002", &claim);
        assert_eq!(verdict, AdmissionVerdict::Replaced);
    }
}

#[test]
fn a_node_that_was_replaced_while_paused_stops() {
    let cluster = Cluster::start_ready(Mode::Standalone, 4, None);
    cluster.propose(Proposal::ReplaceAfter(10_000));
    cluster.machines[3].process.pause();
    cluster.sleep_ms(20_000);
    cluster.machines[3].process.resume();
    cluster.wait_until("the node is expelled", |cluster| {
        cluster.node(3).fatal_verdict() == Some(&AdmissionVerdict::Replaced)
    });
    (0..3).for_each(|index| assert_eq!(cluster.condition(index), Condition::Ready));
}

#[test]
fn a_cluster_of_four_heals_and_survives_a_second_failure() {
    for mode in MODES {
        let mut cluster = Cluster::start_ready(mode, 4, None);
        cluster.propose(Proposal::ReplaceAfter(20_000));
        assert_eq!(cluster.query(0, "SET kept v"), Reply::OK);
        let first = cluster.leader_of(cluster.test_key_range());
        let dead = cluster.node(first).id();
        cluster.kill(first);
        cluster.sleep_ms(19_000);
        assert!(cluster.map((first + 1) % 4).members.contains_key(&dead));
        cluster.await_convergence(3);

        let second = cluster.leader_of(cluster.test_key_range());
        cluster.kill(second);
        let survivor = (0..4)
            .find(|index| ![first, second].contains(index))
            .unwrap();
        assert!(
            cluster.acknowledges_write_within(survivor, 8_000),
            "{mode:?}"
        );
        assert_eq!(cluster.query(survivor, "GET kept"), bulk("v"));
        // No second replacement: the last two nodes could not hold N replicas.
        cluster.sleep_ms(30_000);
        assert_eq!(cluster.map(survivor).members.len(), 3);
    }
}

/// Kills two of six nodes, and returns the number of members 40 s later.
fn members_after_two_failures(mutation: Option<Mutation>) -> usize {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 6, mutation);
    cluster.propose(Proposal::ReplaceAfter(10_000));
    let is_learner = |index: &usize| {
        let voters = cluster.range(*index, 0).unwrap().voters;
        !voters.contains(&cluster.node(*index).id())
    };
    let dead: Vec<_> = (1..6).filter(is_learner).take(2).collect();
    dead.iter().for_each(|&index| cluster.kill(index));
    cluster.sleep_ms(40_000);
    let member_count = cluster.map(0).members.len();
    if member_count == 6 {
        cluster.restart(dead[0]);
        cluster.await_map("the second dead node is replaced", |map| {
            map.members.len() == 5
        });
    }
    member_count
}

#[test]
fn no_member_is_replaced_while_a_second_one_is_unavailable() {
    assert_eq!(members_after_two_failures(None), 6);
    assert!(members_after_two_failures(Some(Mutation::ReplaceRashly)) < 6);
}

#[test]
fn a_member_that_some_node_reaches_is_not_replaced() {
    let cluster = Cluster::start_ready(Mode::Standalone, 4, None);
    cluster.propose(Proposal::ReplaceAfter(10_000));
    let meta_leader = cluster.leader_of(META);
    let suspect = (meta_leader + 1) % 4;
    cluster.drop_packets(&[(meta_leader, suspect), (suspect, meta_leader)]);
    cluster.sleep_ms(40_000);
    assert_eq!(cluster.map(meta_leader).members.len(), 4);
}
