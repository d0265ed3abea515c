//! A node is ready only if it reaches the leaders and has a role in the cluster (rule 16).

use super::*;

/// Cuts `links` between the leader and the first follower. Returns the conditions of the leader and followers 10 s later.
fn conditions_after_partition(
    links: impl Fn(usize, usize) -> Vec<(usize, usize)>,
    mutation: Option<Mutation>,
) -> [Condition; 3] {
    let cluster = Cluster::start_ready(Mode::Standalone, 3, mutation);
    let key_leader_and_followers @ [leader, follower, _] = cluster.key_leader_and_followers();
    cluster.drop_packets(&links(leader, follower));
    cluster.sleep_ms(3_000);
    assert_eq!(cluster.condition(follower), Condition::Ready);
    cluster.sleep_ms(7_000);
    let conditions = key_leader_and_followers.map(|index| cluster.condition(index));
    cluster.heal_network();
    cluster.await_all_ready();
    conditions
}

#[test]
fn only_the_follower_that_is_cut_off_from_the_leader_is_not_ready() {
    use Condition::{CutOff, Ready};
    let both = |leader, follower| vec![(leader, follower), (follower, leader)];
    let inbound = |leader, follower| vec![(leader, follower)];
    let outbound = |leader, follower| vec![(follower, leader)];
    let cut_off = [Ready, CutOff, Ready];
    assert_eq!(conditions_after_partition(both, None), cut_off);
    assert_eq!(conditions_after_partition(inbound, None), cut_off);
    assert_eq!(conditions_after_partition(outbound, None), cut_off);
    let mutation = Some(Mutation::ReadyWhenCutOff);
    assert_eq!(conditions_after_partition(both, mutation), [Ready; 3]);
}

#[test]
fn surviving_nodes_stay_ready_during_an_election() {
    for mode in MODES {
        let mut cluster = Cluster::start_ready(mode, 3, None);
        let [leader, survivors @ ..] = cluster.key_leader_and_followers();
        cluster.kill(leader);
        for _ in 0..200 {
            cluster.sleep_ms(50);
            let conditions = survivors.map(|index| cluster.condition(index));
            assert_eq!(conditions, [Condition::Ready; 2], "{mode:?}");
        }
    }
}

#[test]
fn an_isolated_node_is_not_ready_until_it_has_caught_up() {
    let cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    let [leader, follower, _] = cluster.key_leader_and_followers();
    cluster.isolate(follower);
    cluster.await_condition(follower, Condition::NoMajority);
    assert_eq!(cluster.query(leader, "SET n missed"), Reply::OK);
    cluster.sleep_ms(5_000);
    cluster.heal_network();
    cluster.await_condition(follower, Condition::Ready);
    let replies = cluster.run_with(follower, &["GET n"], weak_reads());
    assert_eq!(replies, [bulk("missed")]);
}

#[test]
fn drained_members_are_not_ready_and_their_loss_does_not_affect_readiness() {
    for mode in MODES {
        let mut cluster = Cluster::start_ready(mode, 6, None);
        for index in 3..6 {
            cluster.propose(Proposal::Drain(cluster.node(index).id()));
        }
        (3..6).for_each(|index| cluster.await_condition(index, Condition::Drained));
        cluster.wait_until("the drained nodes have no replicas", |cluster| {
            (3..6).all(|index| cluster.node(index).ranges().is_empty())
        });
        (3..6).for_each(|index| cluster.kill(index));
        cluster.sleep_ms(10_000);
        (0..3).for_each(|index| assert_eq!(cluster.condition(index), Condition::Ready));
    }
}

#[test]
fn restarted_voters_become_ready_although_the_meta_range_has_no_majority() {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 5, None);
    let voters = cluster.range(0, 0).unwrap().voters;
    let (voters, learners): (Vec<_>, Vec<_>) =
        (0..5).partition(|&index| voters.contains(&cluster.node(index).id()));
    for index in [voters[2], learners[0], learners[1]] {
        cluster.kill(index);
    }
    let map = cluster.map(voters[0]);
    for index in [voters[0], voters[1]] {
        cluster.restart(index);
        // Supply the cluster map, which the server would load from its file.
        cluster.node(index).inner.admin.adopt_map(&map);
    }
    cluster.await_all_ready();
    let reply = cluster.query_with_retry(voters[0], "SET n written");
    assert_eq!(reply, Reply::OK);
}

#[test]
fn restarted_nodes_become_ready_although_some_ranges_have_no_majority() {
    let mut cluster = Cluster::start_ready(Mode::Cluster, 5, None);
    (3..5).for_each(|index| cluster.kill(index));
    (0..3).for_each(|index| cluster.restart(index));
    // The other two nodes might just be slow to start.
    cluster.sleep_ms(8_000);
    (0..3).for_each(|index| assert_eq!(cluster.condition(index), Condition::CatchingUp));
    cluster.await_all_ready();
}

#[test]
fn a_restarted_node_is_not_ready_while_cut_off_from_voters_that_others_reach() {
    let mut cluster = Cluster::start_ready(Mode::Cluster, 5, None);
    cluster.drop_packets(&[(0, 3), (3, 0), (0, 4), (4, 0)]);
    cluster.restart(0);
    for _ in 0..600 {
        cluster.sleep_ms(50);
        assert_ne!(cluster.condition(0), Condition::Ready);
    }
    cluster.heal_network();
    cluster.await_all_ready();
}

#[test]
fn a_restarted_node_becomes_ready_although_a_stalled_voter_prevents_some_elections() {
    let mut cluster = Cluster::start_ready(Mode::Cluster, 5, None);
    cluster.kill(4);
    cluster.hang_disk(3, When::any());
    (0..3).for_each(|index| cluster.restart(index));
    (0..3).for_each(|index| cluster.await_condition(index, Condition::Ready));
}

#[test]
fn a_restarted_node_is_not_ready_while_no_key_is_served() {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    let [leader, stalled, restarted] = cluster.key_leader_and_followers();
    let map = cluster.map(leader);
    cluster.hang_disk(stalled, When::any());
    cluster.kill(leader);
    cluster.restart(restarted);
    cluster.node(restarted).inner.admin.adopt_map(&map);
    cluster.condition(restarted);
    cluster.sleep_ms(40_000);
    assert_eq!(cluster.condition(restarted), Condition::CatchingUp);
}
