//! Configuration changes (rule 8): changes of W and R, and growth from one voter to three.

use crate::check::{EXHAUSTIVE, assert_holds};
use crate::log::{Log, Payload::EnterJoint, Payload::Noop};
use crate::model::{CHANGE_COMMITTED, Limits, RingModel};
use crate::quorum::{Config, ReplicaSet};
use crate::settings::with_leader;
use crate::state::{Role, State};

/// An initial state with one voter, which is the leader, and two empty learners.
pub fn single_voter(to: Config) -> State {
    let initial = Config {
        members: ReplicaSet::only(0),
        w: 1,
        r: 1,
    };
    let mut state = State::new([initial, to]);
    let log = Log::of(&[(1, Noop)]);
    let leader = state.replica_mut(0);
    *leader = leader.in_term(1, Some(0)).with_log(log);
    leader.role = Role::Leader;
    leader.matched[0] = 1;
    leader.commit = 1;
    state.observed.committed = log;
    state.observed.leaders[1] = ReplicaSet::only(0);
    state
}

const W2_R2: Config = Config::three_voters(2, 2);
const W3_R1: Config = Config::three_voters(3, 1);
const W1_R3: Config = Config::three_voters(1, 3);

const LIMITS: Limits = Limits {
    max_term: 2,
    writes: 1,
    reads: 1,
    process_crashes: 0,
    machine_crashes: 0,
    config_change: true,
    partial_appends: false,
};

/// An initial state in which all replicas have stored the first leader's joint configuration entry.
fn in_joint_config(configs: [Config; 2]) -> State {
    let mut state = with_leader(configs);
    let log = Log::of(&[(1, Noop), (1, EnterJoint)]);
    for replica in &mut state.replicas {
        *replica = replica.with_log(log);
    }
    state.send_append(0);
    state
}

fn check_change(start: State, limits: Limits, depth: usize) {
    let [from, to] = start.configs;
    let model = RingModel::new(start, limits);
    let name = format!("{from} to {to}");
    assert_holds(&name, model, depth, &[CHANGE_COMMITTED]);
}

/// Checks every change between two of the settings with strong reads (W + R > N).
fn check_quorum_changes(start: fn([Config; 2]) -> State, limits: Limits, depth: usize) {
    for [one, other] in [[W2_R2, W3_R1], [W2_R2, W1_R3], [W3_R1, W1_R3]] {
        check_change(start([one, other]), limits, depth);
        check_change(start([other, one]), limits, depth);
    }
}

fn check_growth(limits: Limits, depth: usize) {
    for to in [W2_R2, W3_R1, W1_R3] {
        check_change(single_voter(to), limits, depth);
    }
}

#[test]
fn w_and_r_change_and_no_write_is_lost() {
    let limits = Limits { reads: 0, ..LIMITS };
    check_quorum_changes(with_leader, limits, 15);
}

#[test]
fn w_and_r_change_under_strong_reads() {
    check_quorum_changes(in_joint_config, LIMITS, 10);
}

#[test]
fn one_voter_becomes_three() {
    check_growth(Limits { reads: 0, ..LIMITS }, EXHAUSTIVE);
    check_growth(LIMITS, 13);
}

#[test]
#[ignore = "takes many minutes, even in release"]
fn changes_are_safe_with_larger_limits() {
    check_quorum_changes(with_leader, Limits { reads: 0, ..LIMITS }, EXHAUSTIVE);
    check_quorum_changes(in_joint_config, LIMITS, 15);
    check_growth(LIMITS, EXHAUSTIVE);
    let with_process_crash = Limits {
        process_crashes: 1,
        ..LIMITS
    };
    check_quorum_changes(in_joint_config, with_process_crash, 12);
    check_growth(with_process_crash, 15);
    let with_machine_crash = Limits {
        machine_crashes: 1,
        reads: 0,
        ..LIMITS
    };
    check_change(with_leader([W2_R2, W3_R1]), with_machine_crash, 13);
    check_change(with_leader([W3_R1, W2_R2]), with_machine_crash, 13);
}
