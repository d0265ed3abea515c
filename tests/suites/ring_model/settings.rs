//! Checks the four settings of W and R for N = 3.

use std::collections::BTreeSet;

use stateright::HasDiscoveries;

use crate::check::{EXHAUSTIVE, assert_holds, explore};
use crate::log::{Log, Payload::Noop, Term};
use crate::model::{
    LINEARIZABLE, LOGS_MATCH, LOSS_FLAG_CLEARED, Limits, NO_LOST_WRITES, ONE_LEADER,
    READ_AFTER_FAILOVER, RingModel,
};
use crate::quorum::{Config, ReplicaSet};
use crate::state::{Role, State};

/// An initial state in which the first leader has just been elected, and all three replicas have stored its no-op entry.
pub fn with_leader(configs: [Config; 2]) -> State {
    let mut state = State::new(configs);
    let log = Log::of(&[(1, Noop)]);
    for replica in &mut state.replicas {
        *replica = replica.in_term(1, Some(0)).with_log(log);
    }
    let leader = state.replica_mut(0);
    leader.role = Role::Leader;
    leader.matched = [1; 3];
    leader.commit = 1;
    state.observed.committed = log;
    state.observed.leaders[1] = ReplicaSet::only(0);
    state.send_append(0);
    state
}

pub fn fixed_config(w: u8, r: u8) -> [Config; 2] {
    [Config::three_voters(w, r); 2]
}

/// [`with_leader`], for a configuration that does not change.
pub fn elected_state(w: u8, r: u8) -> State {
    with_leader(fixed_config(w, r))
}

/// Returns limits with the given numbers of writes, reads, process crashes and machine crashes.
const fn limits(
    max_term: Term,
    [writes, reads, process_crashes, machine_crashes]: [u8; 4],
) -> Limits {
    Limits {
        max_term,
        writes,
        reads,
        process_crashes,
        machine_crashes,
        config_change: false,
        partial_appends: false,
    }
}

/// Checks elections without client operations, starting from empty replicas.
fn check_elections(w: u8, r: u8) {
    let model = RingModel::new(State::new(fixed_config(w, r)), limits(3, [0, 0, 1, 0]));
    assert_holds(&format!("3 {w} {r}"), model, EXHAUSTIVE, &[]);
}

/// Checks the properties, starting from an elected leader.
fn check_from_leader(w: u8, r: u8, limits: Limits, depth: usize) {
    let model = RingModel::new(elected_state(w, r), limits);
    let mut to_reach = Vec::new();
    to_reach.extend((limits.reads > 0).then_some(READ_AFTER_FAILOVER));
    to_reach.extend((limits.machine_crashes > 0).then_some(LOSS_FLAG_CLEARED));
    assert_holds(&format!("3 {w} {r}"), model, depth, &to_reach);
}

/// Checks the guarantees of a setting that stores acknowledged writes on more than one disk (W > 1).
fn check_durable_setting(w: u8, r: u8) {
    check_elections(w, r);
    check_from_leader(w, r, limits(2, [1, 2, 0, 0]), 14);
    check_from_leader(w, r, limits(2, [2, 0, 0, 0]), EXHAUSTIVE);
    check_from_leader(w, r, limits(2, [1, 1, 1, 0]), EXHAUSTIVE);
    check_from_leader(w, r, limits(2, [1, 0, 0, 1]), EXHAUSTIVE);
    check_from_leader(w, r, limits(3, [1, 1, 0, 0]), 13);
    check_from_leader(w, r, limits(2, [1, 0, 0, 2]), 10);
}

#[test]
fn n3_w2_r2_is_safe() {
    check_durable_setting(2, 2);
}

#[test]
fn n3_w3_r1_is_safe() {
    check_durable_setting(3, 1);
}

/// W = 1 is safe only while no machine loses unsynced data, so the limits exclude machine crashes.
#[test]
fn n3_w1_r3_is_safe_without_machine_crashes() {
    check_elections(1, 3);
    check_from_leader(1, 3, limits(2, [1, 2, 0, 0]), EXHAUSTIVE);
    check_from_leader(1, 3, limits(2, [2, 1, 0, 0]), 12);
    check_from_leader(1, 3, limits(2, [1, 1, 1, 0]), EXHAUSTIVE);
    check_from_leader(1, 3, limits(3, [1, 1, 0, 0]), 14);
}

/// Only the leader had the write, and its machine crashed before the write was synced.
#[test]
fn n3_w1_r3_loses_writes_when_the_leaders_machine_crashes() {
    let model = RingModel::new(elected_state(1, 3), limits(2, [1, 0, 0, 1]));
    let lost = HasDiscoveries::AllOf(BTreeSet::from([NO_LOST_WRITES]));
    let report = explore("3 1 3, with a machine crash", model, EXHAUSTIVE, lost);
    assert!(report.violated.contains(NO_LOST_WRITES));
}

/// This setting guarantees neither durability nor linearizability, and the checker must find both violations.
#[test]
fn n3_w1_r1_loses_acknowledged_writes_and_reads_stale_values() {
    let model = RingModel::new(elected_state(1, 1), limits(2, [1, 1, 0, 0]));
    // `ONE_LEADER` is never violated, so this explores every state.
    let until = HasDiscoveries::AllOf(BTreeSet::from([ONE_LEADER]));
    let failed = explore("3 1 1", model, EXHAUSTIVE, until).violated;
    assert!(failed.contains(NO_LOST_WRITES), "{failed:?}");
    assert!(failed.contains(LINEARIZABLE), "{failed:?}");
    assert!(!failed.contains(ONE_LEADER), "{failed:?}");
    assert!(!failed.contains(LOGS_MATCH), "{failed:?}");
}

/// The crashes may be consecutive or overlap. Even if they overlap, W = 3 loses no acknowledged write.
#[test]
#[ignore = "takes many minutes, even in release"]
fn properties_hold_with_two_machine_crashes() {
    check_from_leader(3, 1, limits(2, [1, 0, 0, 2]), EXHAUSTIVE);
    check_from_leader(2, 2, limits(2, [1, 0, 0, 2]), EXHAUSTIVE);
}

#[test]
#[ignore = "takes many minutes, even in release"]
fn settings_are_safe_with_larger_limits() {
    for (w, r) in [(2, 2), (3, 1)] {
        check_from_leader(w, r, limits(3, [1, 1, 0, 0]), EXHAUSTIVE);
        check_from_leader(w, r, limits(2, [2, 1, 0, 0]), EXHAUSTIVE);
        check_from_leader(w, r, limits(2, [1, 2, 1, 0]), 18);
        check_from_leader(w, r, limits(2, [1, 1, 0, 1]), EXHAUSTIVE);
        check_from_leader(w, r, limits(3, [1, 0, 0, 1]), 16);
        let with_partial_appends = Limits {
            partial_appends: true,
            ..limits(3, [1, 0, 1, 0])
        };
        check_from_leader(w, r, with_partial_appends, 16);
    }
    check_from_leader(1, 3, limits(3, [1, 1, 1, 0]), EXHAUSTIVE);
    check_from_leader(1, 3, limits(2, [2, 2, 0, 0]), EXHAUSTIVE);
}
