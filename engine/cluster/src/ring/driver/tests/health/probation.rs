//! A preferred leader that keeps failing waits longer each time to regain its ranges (rule 20).

use super::*;

/// Stops the preferred leader four times. Returns the delay until it leads again each time, in whole periods of 5 s.
fn probation_periods(mutation: Option<Mutation>, stop: impl Fn(&mut Cluster, usize)) -> [u64; 4] {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    let [preferred, ..] = cluster.key_leader_and_followers();
    if mutation.is_some() {
        cluster.mutation = mutation;
        for index in [1, 2].map(|offset| (preferred + offset) % 3) {
            cluster.restart(index);
            cluster.await_all_ready();
        }
    }
    std::array::from_fn(|_| {
        stop(&mut cluster, preferred);
        cluster.sleep_ms(3_000);
        cluster.restart(preferred);
        let mut waited_ms = 0;
        while !cluster.node(preferred).leads(0) {
            cluster.sleep_ms(100);
            waited_ms += 100;
        }
        cluster.sleep_ms(1_000);
        waited_ms / 5_000
    })
}

#[test]
fn probation_doubles_from_the_second_crash_of_a_leader() {
    assert_eq!(probation_periods(None, Cluster::kill), [0, 1, 2, 4]);
    let mutation = Some(Mutation::SkipProbation);
    assert_eq!(probation_periods(mutation, Cluster::kill), [0; 4]);
}

#[test]
fn graceful_shutdowns_cause_no_probation() {
    let shut_down = |cluster: &mut Cluster, index| {
        cluster.block_on(cluster.node(index).close()).unwrap();
        cluster.kill(index);
    };
    assert_eq!(probation_periods(None, shut_down), [0; 4]);
}

#[test]
fn a_node_on_probation_takes_over_if_no_other_can() {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    let [preferred, follower, _] = cluster.key_leader_and_followers();
    for _ in 0..6 {
        cluster.kill(preferred);
        cluster.sleep_ms(3_000);
        cluster.restart(preferred);
        cluster.await_all_ready();
    }
    let id = cluster.node(preferred).id();
    assert!(cluster.node(follower).view().on_probation.contains(&id));
    let [leader, ..] = cluster.key_leader_and_followers();
    cluster.kill(3 - leader - preferred);
    cluster.block_on(cluster.node(leader).step_down());
    assert_eq!(cluster.key_leader_and_followers()[0], preferred);
}
