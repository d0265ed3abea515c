//! Directed tests for mutations of the driver that the simulator detects only with some seeds.

use super::*;

/// Runs a scenario on a single node, first without the mutation and then with it.
fn run_without_and_with_mutation<T>(
    mutation: Mutation,
    scenario: impl Fn(&Cluster) -> T,
) -> [T; 2] {
    [None, Some(mutation)].map(|mutation| {
        let mut cluster = Cluster::standalone(1);
        cluster.restart_with_mutation(mutation);
        scenario(&cluster)
    })
}

#[test]
fn a_clock_that_steps_back_without_a_sweep_revives_an_expired_key() {
    let replies = run_without_and_with_mutation(Mutation::StepBackUnswept, |cluster| {
        cluster.node(0).set_active_expiry(false);
        cluster.query(0, "SET k v PX 100");
        cluster.sleep_ms(200);
        assert_eq!(cluster.query(0, "GET k"), Reply::Null);
        cluster.machines[0].process.step_wall_clock(-3_600_000);
        cluster.sleep_ms(2_000);
        cluster.query(0, "GET k")
    });
    assert_eq!(replies, [Reply::Null, bulk("v")]);
}

#[test]
fn a_blocked_client_that_is_not_woken_misses_its_element() {
    let statuses = run_without_and_with_mutation(Mutation::SkipWakeUp, |cluster| {
        let client = cluster.start_blocked_client(0, "BLPOP k 0");
        cluster.query(0, "RPUSH k job");
        cluster.sleep_ms(500);
        client.status()
    });
    assert_eq!(statuses, ["[$k $job]", "waits"]);
}
