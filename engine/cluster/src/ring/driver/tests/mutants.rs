//! Directed tests for mutations of the driver that the simulator detects only with some seeds.

use super::*;

/// Runs a scenario on a single node, first without the mutation and then with it.
fn without_and_with<T>(mutation: Mutation, scenario: impl Fn(&Cluster) -> T) -> [T; 2] {
    [None, Some(mutation)].map(|mutation| {
        let mut cluster = Cluster::in_mode(Mode::Standalone, 1, BALANCED);
        cluster.break_rule(mutation);
        scenario(&cluster)
    })
}

#[test]
fn a_clock_that_steps_back_without_a_sweep_revives_an_expired_key() {
    let replies = without_and_with(Mutation::StepBackUnswept, |cluster| {
        cluster.node(0).remove_expired(false);
        cluster.ask(0, "SET k v PX 100");
        cluster.pass(200);
        assert_eq!(cluster.ask(0, "GET k"), Reply::Null);
        cluster.machines[0].process.skew_wall(-3_600_000);
        cluster.pass(2_000);
        cluster.ask(0, "GET k")
    });
    assert_eq!(replies, [Reply::Null, bulk("v")]);
}

#[test]
fn a_blocked_client_that_is_not_woken_misses_its_element() {
    let states = without_and_with(Mutation::SkipWakeUp, |cluster| {
        let client = cluster.block(0, "BLPOP k 0");
        cluster.ask(0, "RPUSH k job");
        cluster.pass(500);
        client.state()
    });
    assert_eq!(states, ["[$k $job]", "waits"]);
}
