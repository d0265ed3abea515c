//! Mutation tests: each broken rule must violate a property, in the setting and initial state that expose it soonest. The
//! unmodified model must pass to the same depth.

use std::collections::BTreeSet;

use stateright::HasDiscoveries;

use crate::check::explore;
use crate::log::{Log, Payload::Noop, Payload::WriteOne, Payload::WriteTwo};
use crate::model::{
    LEADERS_COMPLETE, LINEARIZABLE, Limits, NO_LOST_WRITES, ON_W_DISKS, ONE_LEADER, RingModel,
    STATES_AGREE,
};
use crate::mutation::Mutation::{self, *};
use crate::quorum::{Config, ReplicaSet};
use crate::settings::{elected_state, fixed_config, with_leader};
use crate::state::{Message, Role, State};

/// Deep enough for every mutant. The search stops at the first counterexample.
const MAX_DEPTH: usize = 16;

fn assert_caught(mutation: Mutation, start: State, limits: Limits, property: &'static str) {
    let name = format!("{mutation:?}");
    let original = RingModel::new(start, limits);
    let mutant = RingModel {
        mutation: Some(mutation),
        ..original.clone()
    };
    let caught = HasDiscoveries::AllOf(BTreeSet::from([property]));
    let report = explore(&name, mutant, MAX_DEPTH, caught);
    assert!(report.violated.contains(property), "{name} was not caught");
    let depth = report.trace_lengths[property];
    let report = explore("  unmodified", original, depth, HasDiscoveries::AnyFailures);
    assert!(report.violated.is_empty(), "{}", report.counterexamples);
}

/// Limits an execution to two leaders, one write and one read.
const SMALL_LIMITS: Limits = Limits {
    max_term: 2,
    writes: 1,
    reads: 1,
    process_crashes: 0,
    machine_crashes: 0,
    config_change: false,
    partial_appends: false,
};

const NO_READS: Limits = Limits {
    reads: 0,
    ..SMALL_LIMITS
};

#[test]
fn rule_1_a_vote_is_synced_before_it_is_sent() {
    let limits = Limits {
        max_term: 1,
        process_crashes: 1,
        ..Limits::default()
    };
    let start = State::new(fixed_config(2, 2));
    assert_caught(VoteBeforeSync, start, limits, ONE_LEADER);
}

#[test]
fn rule_1_an_entry_is_stored_before_it_counts() {
    let limits = Limits {
        process_crashes: 1,
        ..NO_READS
    };
    assert_caught(
        AckBeforeStoring,
        elected_state(2, 2),
        limits,
        NO_LOST_WRITES,
    );
}

#[test]
fn rule_2_an_election_needs_an_election_quorum() {
    assert_caught(
        ElectByMajority,
        elected_state(1, 3),
        NO_READS,
        NO_LOST_WRITES,
    );
}

#[test]
fn rule_2_an_acknowledgement_needs_w_replicas() {
    assert_caught(AckAtCommitQuorum, elected_state(3, 1), NO_READS, ON_W_DISKS);
}

/// As in figure 8 of the Raft paper: one replica alone has an entry of term 1, and another alone has an entry of term 2.
#[test]
fn rule_3_only_entries_of_the_current_term_are_committed_by_counting() {
    let mut start = State::new(fixed_config(2, 2));
    let replica = start.replicas[0];
    start.replicas = [
        replica.in_term(2, None).with_log(Log::of(&[(1, WriteOne)])),
        replica.in_term(2, None),
        replica.in_term(2, None).with_log(Log::of(&[(2, WriteTwo)])),
    ];
    let limits = Limits {
        max_term: 4,
        partial_appends: true,
        ..Limits::default()
    };
    assert_caught(CountOlderTerms, start, limits, LEADERS_COMPLETE);
}

#[test]
fn rule_3_a_leader_commits_in_its_term_before_it_reads() {
    assert_caught(
        ReadBeforeOwnTerm,
        elected_state(2, 2),
        SMALL_LIMITS,
        LINEARIZABLE,
    );
}

#[test]
fn rule_4_only_committed_entries_are_applied() {
    assert_caught(
        ApplyBeforeCommit,
        elected_state(2, 2),
        SMALL_LIMITS,
        STATES_AGREE,
    );
}

#[test]
fn rule_4_reads_are_not_dirty() {
    let limits = Limits {
        reads: 2,
        ..SMALL_LIMITS
    };
    assert_caught(ApplyBeforeCommit, elected_state(2, 2), limits, LINEARIZABLE);
}

#[test]
fn rule_5_a_strong_read_is_confirmed() {
    assert_caught(
        ReadUnconfirmed,
        elected_state(2, 2),
        SMALL_LIMITS,
        LINEARIZABLE,
    );
}

#[test]
fn rule_5_only_confirmations_after_the_read_count() {
    assert_caught(
        OldConfirmation,
        elected_state(2, 2),
        SMALL_LIMITS,
        LINEARIZABLE,
    );
}

const CONFIG_CHANGE: Limits = Limits {
    config_change: true,
    ..NO_READS
};

/// A change of W from 2 to 1: an election quorum of one configuration need not intersect a commit quorum of the other.
fn lowering_w() -> State {
    with_leader([Config::three_voters(2, 2), Config::three_voters(1, 3)])
}

#[test]
fn rule_8_a_change_goes_through_a_joint_configuration() {
    assert_caught(SkipJointConfig, lowering_w(), CONFIG_CHANGE, NO_LOST_WRITES);
}

#[test]
fn rule_8_a_joint_configuration_needs_both_quorums() {
    assert_caught(NewConfigOnly, lowering_w(), CONFIG_CHANGE, NO_LOST_WRITES);
}

/// A replica that has both entries of the change must obey them even after a crash has reset its commit index.
#[test]
fn rule_8_a_configuration_is_in_effect_when_it_is_appended() {
    let limits = Limits {
        process_crashes: 1,
        ..CONFIG_CHANGE
    };
    assert_caught(ConfigOnCommit, lowering_w(), limits, NO_LOST_WRITES);
}

const MACHINE_CRASH: Limits = Limits {
    machine_crashes: 1,
    ..NO_READS
};

#[test]
fn rule_9_a_lossy_replica_does_not_vote() {
    assert_caught(
        CountLossyVotes,
        elected_state(2, 2),
        MACHINE_CRASH,
        NO_LOST_WRITES,
    );
}

/// Initially, one replica is lossy, and the response to its probe is in flight.
#[test]
fn rule_9_only_a_response_with_the_current_nonce_clears_the_loss_flag() {
    let mut start = elected_state(2, 2);
    start.replicas[2].nonce = 1;
    start.replicas[2].may_have_lost_entries = true;
    start.send(Message::ProbeResponse {
        term: 1,
        to: 2,
        nonce: 1,
        last: 1,
    });
    assert_caught(AnyNonce, start, MACHINE_CRASH, NO_LOST_WRITES);
}

/// The leader of term 2 truncates a write of term 1 from a replica's log, and a crash undoes the truncation.
#[test]
fn rule_9_only_the_leaders_own_log_clears_the_loss_flag() {
    let mut start = State::new(fixed_config(2, 2));
    start.replicas = start.replicas.map(|r| r.in_term(2, Some(1)));
    let log = Log::of(&[(2, Noop)]);
    let leader = &mut start.replicas[1];
    *leader = leader.with_log(log);
    leader.role = Role::Leader;
    leader.matched[1] = 1;
    let stale_log = Log::of(&[(1, Noop), (1, WriteTwo)]);
    start.replicas[2] = start.replicas[2].with_log(stale_log);
    start.observed.leaders = [0, 0b100, 0b010, 0, 0, 0, 0, 0].map(ReplicaSet);
    start.send_append(1);
    let limits = Limits {
        max_term: 3,
        ..MACHINE_CRASH
    };
    assert_caught(ClearLossFlagByLength, start, limits, NO_LOST_WRITES);
}
