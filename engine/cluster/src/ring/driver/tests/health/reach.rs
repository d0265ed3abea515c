//! A node is ready only if it reaches the leaders, and has a part in the cluster (rule 16).

use super::*;

/// The conditions of the leader and its followers, a while after the first follower has lost these links.
fn conditions_without(
    links: impl Fn(usize, usize) -> Vec<(usize, usize)>,
    mutation: Option<Mutation>,
) -> [Condition; 3] {
    let cluster = Cluster::ready(Mode::Standalone, 3, mutation);
    let roles @ [leader, follower, _] = cluster.roles();
    cluster.lose_packets(&links(leader, follower));
    cluster.pass(3_000);
    assert_eq!(cluster.condition(follower), Condition::Ready);
    cluster.pass(7_000);
    let conditions = roles.map(|place| cluster.condition(place));
    cluster.heal();
    cluster.await_all_ready();
    conditions
}

#[test]
fn only_the_follower_that_is_cut_off_from_the_leader_is_not_ready() {
    use Condition::{CutOff, Ready};
    let both = |leader, follower| vec![(leader, follower), (follower, leader)];
    let inbound = |leader, follower| vec![(leader, follower)];
    let outbound = |leader, follower| vec![(follower, leader)];
    assert_eq!(conditions_without(both, None), [Ready, CutOff, Ready]);
    assert_eq!(conditions_without(inbound, None), [Ready, CutOff, Ready]);
    assert_eq!(conditions_without(outbound, None), [Ready, CutOff, Ready]);
    let mutation = Some(Mutation::ReadyWhenCutOff);
    assert_eq!(conditions_without(both, mutation), [Ready; 3]);
}

#[test]
fn an_election_makes_no_survivor_unready() {
    for mode in MODES {
        let mut cluster = Cluster::ready(mode, 3, None);
        let [leader, survivors @ ..] = cluster.roles();
        cluster.kill(leader);
        for _ in 0..200 {
            cluster.pass(50);
            let conditions = survivors.map(|place| cluster.condition(place));
            assert_eq!(conditions, [Condition::Ready; 2], "{mode:?}");
        }
    }
}

#[test]
fn an_isolated_node_is_not_ready_until_it_has_caught_up() {
    let cluster = Cluster::ready(Mode::Standalone, 3, None);
    let [leader, follower, _] = cluster.roles();
    cluster.isolate(follower);
    cluster.await_condition(follower, Condition::NoMajority);
    assert_eq!(cluster.ask(leader, "SET n missed"), Reply::OK);
    cluster.pass(5_000);
    cluster.heal();
    cluster.await_condition(follower, Condition::Ready);
    let weak = Consistency {
        weak: true,
        ..Consistency::default()
    };
    let replies = cluster.run_with(follower, &["GET n"], weak);
    assert_eq!(replies, [bulk("missed")]);
}

#[test]
fn drained_members_are_not_ready_and_not_missed() {
    for mode in MODES {
        let mut cluster = Cluster::ready(mode, 6, None);
        for place in 3..6 {
            cluster.propose(Proposal::Drain(cluster.node(place).id()));
        }
        (3..6).for_each(|place| cluster.await_condition(place, Condition::Drained));
        cluster.await_that("they hold nothing", |cluster| {
            (3..6).all(|place| cluster.node(place).ranges().is_empty())
        });
        (3..6).for_each(|place| cluster.kill(place));
        cluster.pass(10_000);
        (0..3).for_each(|place| assert_eq!(cluster.condition(place), Condition::Ready));
    }
}

#[test]
fn restarted_voters_become_ready_although_the_meta_range_has_no_majority() {
    let mut cluster = Cluster::ready(Mode::Standalone, 5, None);
    let voters = cluster.range(0, 0).unwrap().voters;
    let (voters, learners): (Vec<_>, Vec<_>) =
        (0..5).partition(|&place| voters.contains(&cluster.node(place).id()));
    for place in [voters[2], learners[0], learners[1]] {
        cluster.kill(place);
    }
    let map = cluster.node(voters[0]).view().map.clone().unwrap();
    for place in [voters[0], voters[1]] {
        cluster.restart(place);
        // As the server does, from its file.
        cluster.node(place).parts.admin.learn_map(&map);
    }
    cluster.await_all_ready();
    assert_eq!(cluster.insist(voters[0], "SET n written"), Reply::OK);
}

#[test]
fn restarted_nodes_become_ready_although_some_ranges_have_no_majority() {
    let mut cluster = Cluster::ready(Mode::Cluster, 5, None);
    (3..5).for_each(|place| cluster.kill(place));
    (0..3).for_each(|place| cluster.restart(place));
    // The other two may only be slow to start.
    cluster.pass(8_000);
    (0..3).for_each(|place| assert_eq!(cluster.condition(place), Condition::CatchingUp));
    cluster.await_all_ready();
}

#[test]
fn a_restarted_node_does_not_give_up_on_voters_that_the_others_reach() {
    let mut cluster = Cluster::ready(Mode::Cluster, 5, None);
    cluster.lose_packets(&[(0, 3), (3, 0), (0, 4), (4, 0)]);
    cluster.restart(0);
    for _ in 0..600 {
        cluster.pass(50);
        assert_ne!(cluster.condition(0), Condition::Ready);
    }
    cluster.heal();
    cluster.await_all_ready();
}

#[test]
fn a_restarted_node_becomes_ready_although_a_stalled_voter_prevents_some_elections() {
    let mut cluster = Cluster::ready(Mode::Cluster, 5, None);
    cluster.kill(4);
    cluster.hang_disk(3, When::any());
    (0..3).for_each(|place| cluster.restart(place));
    (0..3).for_each(|place| cluster.await_condition(place, Condition::Ready));
}

#[test]
fn a_restarted_node_is_not_ready_while_no_key_is_served() {
    let mut cluster = Cluster::ready(Mode::Standalone, 3, None);
    let [leader, stalled, restarted] = cluster.roles();
    let map = cluster.node(leader).view().map.clone().unwrap();
    cluster.hang_disk(stalled, When::any());
    cluster.kill(leader);
    cluster.restart(restarted);
    cluster.node(restarted).parts.admin.learn_map(&map);
    cluster.condition(restarted);
    cluster.pass(40_000);
    assert_eq!(cluster.condition(restarted), Condition::CatchingUp);
}
