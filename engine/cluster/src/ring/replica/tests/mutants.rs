//! Mutation tests: the checker must detect each broken rule within a bounded number of random walks.

use super::*;
use crate::ring::ids::Index;

/// Returns a walk whose quorums and fault rates are suited to expose `mutation`.
fn walk(mutation: Mutation, seed: u64) -> RandomWalk {
    let nwr = match mutation {
        Mutation::ElectByMajority => (3, 1, 3),
        Mutation::KeepDiverged => (3, 1, 1),
        _ => (3, 2, 2),
    };
    let policy = match mutation {
        Mutation::IgnorePossibleLoss => FsyncPolicy::EverySecond,
        _ => FsyncPolicy::Always,
    };
    let mut faults = FaultRates::default();
    match mutation {
        Mutation::IgnorePossibleLoss => faults.power_loss = 60,
        Mutation::ChangeAtOnce => faults.config_change = 250,
        Mutation::IgnoreIncarnation => faults.config_change = 500,
        Mutation::RunAhead => faults.crash = 60,
        Mutation::CommitOlderTerms => {
            faults = FaultRates {
                disk_stall: 60,
                crash: 40,
                partition: 60,
                config_change: 0,
                ..faults
            };
        }
        _ => {}
    }
    if nwr == (3, 1, 1) {
        faults.config_change = 0;
    }
    RandomWalk {
        policy,
        faults,
        ..RandomWalk::new(nwr, seed)
    }
}

/// Returns the first seed that exposes `mutation`, and the violation. Asserts that the same walk is safe without it.
fn first_detection(mutation: Mutation, seeds: u64) -> Option<(u64, String)> {
    (0..seeds).find_map(|seed| {
        let walk = walk(mutation, seed);
        let mutant = RandomWalk {
            mutation: Some(mutation),
            ..walk
        };
        let mutant = mutant.run();
        if mutant.is_safe() {
            return None;
        }
        let baseline = walk.run();
        assert!(baseline.is_safe(), "{walk:?}: {:#?}", baseline.violations());
        Some((seed, mutant.violations()[0].clone()))
    })
}

#[test]
fn random_walks_detect_every_mutation() {
    // Random walks do not reach the schedules that these mutations need. The first three have their own tests.
    let directed = [
        Mutation::NeverStepDown,
        Mutation::ReadUnconfirmed,
        Mutation::CommitOlderTerms,
        // These affect only expiring keys, which the simulator covers.
        Mutation::IgnoreClockSteps,
        Mutation::FollowOwnClock,
        Mutation::StepBackUnswept,
        // These need a driver, and the driver's tests cover them.
        Mutation::IgnoreReceipts,
        Mutation::RunBeforeDrain,
    ];
    // Rules 16 and later concern whole nodes, so they need a driver too.
    let mutations = Mutation::ALL
        .iter()
        .filter(|mutation| (1..16).contains(&mutation.rule()) && !directed.contains(mutation));
    let mut missed = Vec::new();
    for &mutation in mutations {
        match first_detection(mutation, 150) {
            Some((seed, violation)) => println!("{mutation:?}: seed {seed}: {violation}"),
            None => missed.push(mutation),
        }
    }
    assert!(missed.is_empty(), "{missed:?}");
}

/// Lets a node win an election without replicating its term's first entry: votes are delivered, and entries are not.
fn elect_without_replication(cluster: &mut Cluster, node: u64) {
    for _ in 0..500 {
        cluster.tick(node, 10);
        cluster.drain_disks();
        cluster.take_messages(has_entries);
        cluster.deliver(|_| true);
        cluster.drain_disks();
        if cluster.replica(node).is_leader() {
            cluster.take_messages(|_| true);
            return;
        }
    }
    panic!("{}", cluster.describe());
}

/// Figure 8 of the Raft paper: an entry of an older term is stored on a majority, but the leader of an intermediate term
/// may still overwrite it.
#[test]
fn committing_older_terms_by_counting_is_detected() {
    let check = "leader completeness";
    assert_detected(Mutation::CommitOlderTerms, check, |mutation| {
        let options = Options {
            mutation,
            trace: true,
            // One entry per message, so that the older entry arrives without that of the new term.
            max_message_bytes: 1,
            ..Options::default()
        };
        let mut cluster = Cluster::with_options((3, 2, 2), 3, options, FsyncPolicy::Always, 1);
        cluster.elect(1);
        cluster.run(100);
        cluster.isolate(1);
        cluster.push(1);
        cluster.drain_disks();
        cluster.crash(1);
        elect_without_replication(&mut cluster, 3);
        cluster.crash(3);
        cluster.heal();
        cluster.restart(1);
        elect_without_replication(&mut cluster, 1);
        // The older entry reaches node 2, whose response reaches node 1. The new term's entry is not delivered.
        let older = cluster.replica(1).last().index - 1;
        for _ in 0..40 {
            cluster.tick(1, 20);
            // Node 2 must reject the newest entry once before it is sent the older one.
            if cluster.replica(2).last().index == older {
                cluster.take_messages(|message| has_entry_after(message, older));
            }
            cluster.deliver(|_| true);
            cluster.drain_disks();
        }
        let last = cluster.replica(2).last().index;
        assert_eq!(last, older, "{}", cluster.describe());
        cluster.crash(1);
        cluster.restart(3);
        cluster.elect(3);
        cluster.run(500);
        cluster
    });
}

fn has_entry_after(message: &Message, index: Index) -> bool {
    matches!(&message.body, Body::Append(append) if append.entries.iter().any(|entry| entry.index > index))
}

#[test]
fn committing_or_applying_unsynced_entries_is_detected() {
    for (mutant, name) in [
        (Mutation::CountUnsynced, "stored first"),
        (Mutation::ApplyUncommitted, "invariant"),
    ] {
        assert_detected(mutant, name, |mutation| {
            let mut cluster = cluster((3, 2, 2), 3, mutation);
            (1..=3).for_each(|node| cluster.stall_disk(node));
            cluster.push(1);
            cluster.run(200);
            cluster
        });
    }
}

#[test]
fn counting_the_report_of_another_incarnation_is_detected() {
    let check = "leader completeness";
    assert_detected(Mutation::IgnoreIncarnation, check, |mutation| {
        let mut cluster = cluster((3, 2, 2), 3, mutation);
        let is_report = |message: &Message| matches!(message.body, Body::Report(_));
        while cluster.copy_messages(is_report).is_empty() {
            cluster.tick_all(10);
            cluster.deliver(|message| !is_report(message));
        }
        let mut message = cluster.copy_messages(is_report).remove(0);
        cluster.isolate(1);
        cluster.push(1);
        cluster.quiesce();
        let last = cluster.replica(1).last();
        message.from.incarnation = last;
        if let Body::Report(report) = &mut message.body {
            report.stored = last.index;
        }
        cluster.replay(vec![message]);
        cluster.run(3_000);
        cluster
    });
}
