//! Configuration changes (rule 8): changes of W and R, and growth from one voter to three.

use crate::check::{EXHAUSTIVE, assert_holds};
use crate::log::{Log, Payload::Empty, Payload::Joint};
use crate::model::{Bounds, CHANGE_COMMITTED, RingModel};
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
    let log = Log::of(&[(1, Empty)]);
    let leader = state.replica_mut(0);
    *leader = leader.in_term(1, Some(0)).with_log(log);
    leader.role = Role::Leader;
    leader.matched[0] = 1;
    leader.commit = 1;
    state.observed.committed = log;
    state.observed.leaders[1] = ReplicaSet::only(0);
    state
}

const BALANCED: Config = Config::three_voters(2, 2);
const SAFEST: Config = Config::three_voters(3, 1);
const FAST: Config = Config::three_voters(1, 3);

const BOUNDS: Bounds = Bounds {
    max_term: 2,
    writes: 1,
    reads: 1,
    process_crashes: 0,
    machine_crashes: 0,
    config_change: true,
    partial_appends: false,
};

/// An initial state in which all replicas have stored the first leader's joint configuration entry.
fn mid_change(configs: [Config; 2]) -> State {
    let mut state = with_leader(configs);
    let log = Log::of(&[(1, Empty), (1, Joint)]);
    for replica in &mut state.replicas {
        *replica = replica.with_log(log);
    }
    state.send_append(0);
    state
}

fn check_change(start: State, bounds: Bounds, depth: usize) {
    let [from, to] = start.configs;
    let model = RingModel::new(start, bounds);
    let name = format!("{from} to {to}");
    assert_holds(&name, model, depth, &[CHANGE_COMMITTED]);
}

/// Checks every change between two of the settings with strong reads (W + R > N).
fn check_quorum_changes(start: fn([Config; 2]) -> State, bounds: Bounds, depth: usize) {
    for [one, other] in [[BALANCED, SAFEST], [BALANCED, FAST], [SAFEST, FAST]] {
        check_change(start([one, other]), bounds, depth);
        check_change(start([other, one]), bounds, depth);
    }
}

fn check_growth(bounds: Bounds, depth: usize) {
    for to in [BALANCED, SAFEST, FAST] {
        check_change(single_voter(to), bounds, depth);
    }
}

#[test]
fn w_and_r_change_and_no_write_is_lost() {
    let bounds = Bounds { reads: 0, ..BOUNDS };
    check_quorum_changes(with_leader, bounds, 15);
}

#[test]
fn w_and_r_change_under_strong_reads() {
    check_quorum_changes(mid_change, BOUNDS, 10);
}

#[test]
fn one_voter_becomes_three() {
    check_growth(Bounds { reads: 0, ..BOUNDS }, EXHAUSTIVE);
    check_growth(BOUNDS, 13);
}

#[test]
#[ignore = "takes many minutes, even in release"]
fn changes_hold_in_larger_bounds() {
    check_quorum_changes(with_leader, Bounds { reads: 0, ..BOUNDS }, EXHAUSTIVE);
    check_quorum_changes(mid_change, BOUNDS, 15);
    check_growth(BOUNDS, EXHAUSTIVE);
    let with_process_crash = Bounds {
        process_crashes: 1,
        ..BOUNDS
    };
    check_quorum_changes(mid_change, with_process_crash, 12);
    check_growth(with_process_crash, 15);
    let with_machine_crash = Bounds {
        machine_crashes: 1,
        reads: 0,
        ..BOUNDS
    };
    check_change(with_leader([BALANCED, SAFEST]), with_machine_crash, 13);
    check_change(with_leader([SAFEST, BALANCED]), with_machine_crash, 13);
}
