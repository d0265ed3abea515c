//! A preferred leader that keeps failing has to earn its ranges back (rule 20).

use super::*;

/// Stops the preferred leader four times. Returns how many whole periods of 5 s pass each time until it leads again.
fn waits(mutation: Option<Mutation>, stop: impl Fn(&mut Cluster, usize)) -> [u64; 4] {
    let mut cluster = Cluster::ready(Mode::Standalone, 3, None);
    let [preferred, ..] = cluster.roles();
    if mutation.is_some() {
        cluster.mutation = mutation;
        for place in [1, 2].map(|it| (preferred + it) % 3) {
            cluster.restart(place);
            cluster.await_all_ready();
        }
    }
    std::array::from_fn(|_| {
        stop(&mut cluster, preferred);
        cluster.pass(3_000);
        cluster.restart(preferred);
        let mut waited_ms = 0;
        while !cluster.node(preferred).leads(0) {
            cluster.pass(100);
            waited_ms += 100;
        }
        cluster.pass(1_000);
        waited_ms / 5_000
    })
}

#[test]
fn the_wait_of_a_crashing_leader_doubles_from_its_second_crash() {
    assert_eq!(waits(None, Cluster::kill), [0, 1, 2, 4]);
    assert_eq!(waits(Some(Mutation::SkipProbation), Cluster::kill), [0; 4]);
}

#[test]
fn planned_stops_cause_no_wait() {
    let shut_down = |cluster: &mut Cluster, place| {
        cluster
            .runtime
            .block_on(cluster.node(place).close())
            .unwrap();
        cluster.kill(place);
    };
    assert_eq!(waits(None, shut_down), [0; 4]);
}

#[test]
fn a_node_on_probation_takes_over_if_no_other_can() {
    let mut cluster = Cluster::ready(Mode::Standalone, 3, None);
    let [preferred, follower, _] = cluster.roles();
    for _ in 0..6 {
        cluster.kill(preferred);
        cluster.pass(3_000);
        cluster.restart(preferred);
        cluster.await_all_ready();
    }
    let id = cluster.node(preferred).id();
    assert!(cluster.node(follower).view().on_probation.contains(&id));
    let [leader, ..] = cluster.roles();
    cluster.kill(3 - leader - preferred);
    let leaving = cluster.node(leader).step_down();
    cluster.runtime.block_on(leaving);
    assert_eq!(cluster.roles()[0], preferred);
}
