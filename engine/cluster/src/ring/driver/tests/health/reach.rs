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
