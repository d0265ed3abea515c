//! Forwarded writes whose messages are duplicated, withheld or malformed.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use super::super::remote::calls::ExportedJob;
use super::*;
use crate::ring::message::{Body, Missing};
use crate::ring::node::Said;

#[test]
fn a_forwarded_request_that_arrives_twice_takes_effect_once() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, follower) = cluster.leader_and_follower();
    let sent = Arc::<Mutex<Vec<Packet>>>::default();
    let copies = Arc::clone(&sent);
    cluster.wire.set_tap(move |packet| {
        let mut copy = packet.clone();
        copy.said.retain(|said| said.forwarded().is_some());
        packet.said.extend(copy.said.clone());
        copies
            .lock()
            .extend((!copy.said.is_empty()).then_some(copy));
    });
    assert_eq!(cluster.ask(follower, "INCR n"), Reply::Int(1));
    assert_eq!(cluster.eval(follower, "INCR n"), Reply::Int(2));

    // They arrive once more after they have been answered.
    let late = sent.lock().clone();
    assert_eq!(late.len(), 2);
    (cluster.runtime).block_on(cluster.node(leader).receive(late));
    cluster.pass(100);
    assert_eq!(cluster.ask(leader, "GET n"), bulk("2"));
}

#[test]
fn a_forwarded_job_without_commands_is_rejected() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, _) = cluster.leader_and_follower();
    for is_slow in [false, true] {
        let job = ExportedJob::new(&[], Consistency::default(), is_slow, true).unwrap();
        let serving =
            cluster
                .node(leader)
                .parts
                .executor
                .serve_job(0, job, None, Default::default());
        assert!(cluster.runtime.block_on(serving).is_err());
    }
    assert_eq!(cluster.eval(leader, "INCR n"), Reply::Int(1));
}

/// A pipeline whose read waits for the local replica to apply a write that the leader has already acknowledged.
struct Stalled {
    cluster: Cluster,
    learner: usize,
    replies: Arc<Mutex<Vec<Reply>>>,
    /// Makes the learner's next report ask for a snapshot.
    wants_snapshot: Arc<AtomicBool>,
}

impl Stalled {
    fn new() -> Self {
        let cluster = Cluster::in_mode(Mode::Standalone, 4, BALANCED);
        cluster.pass(500);
        let id = cluster.range(cluster.leader_of(0), 0).unwrap().learners[0];
        let learner = cluster.nodes().position(|node| node.id() == id).unwrap();
        let (answers, wants_snapshot) = (Arc::<AtomicUsize>::default(), Arc::default());
        let (seen, wants): (_, Arc<AtomicBool>) = (answers.clone(), Arc::clone(&wants_snapshot));
        cluster.wire.set_tap(move |packet| {
            for said in &mut packet.said {
                match said {
                    Said::Answered { .. } if packet.to == id => drop(seen.fetch_add(1, Relaxed)),
                    Said::Replica(message) if message.range == 0 => match &mut message.body {
                        Body::Append(append) if packet.to == id => append.entries.clear(),
                        Body::Report(report) if packet.from == id && wants.swap(false, Relaxed) => {
                            report.missing = Some(Missing {
                                before: 0,
                                behind: 0,
                                snapshot: true,
                            });
                        }
                        _ => {}
                    },
                    _ => {}
                }
            }
        });
        let replies = cluster.client(learner, vec![vec![command("INCR n"), command("GET n")]]);
        cluster.pass(100);
        assert_eq!((answers.load(Relaxed), replies.lock().len()), (1, 0));
        Self {
            cluster,
            learner,
            replies,
            wants_snapshot,
        }
    }

    /// Asserts that the replies come long before the request's timeout of five seconds.
    fn assert_prompt_replies(&self) {
        self.cluster.pass(500);
        assert_eq!(*self.replies.lock(), [Reply::Int(1), bulk("1")]);
    }
}

#[test]
fn a_pipeline_does_not_wait_for_a_replica_that_is_removed() {
    let stalled = Stalled::new();
    let (cluster, learner) = (&stalled.cluster, stalled.learner);
    let began = cluster.runtime.monotonic();
    cluster.propose(Proposal::Drain(cluster.node(learner).id()));
    cluster.await_that("the replica is gone", |cluster| {
        cluster.range(learner, 0).is_none()
    });
    assert!(cluster.runtime.monotonic() - began < Duration::from_secs(3));
    stalled.assert_prompt_replies();
}

#[test]
fn a_pipeline_does_not_wait_for_an_entry_that_a_snapshot_replaces() {
    let stalled = Stalled::new();
    let (cluster, learner) = (&stalled.cluster, stalled.learner);
    let began = cluster.runtime.monotonic();
    stalled.wants_snapshot.store(true, Relaxed);
    // No entry reaches the learner, so only a snapshot can bring the key.
    cluster.await_that("the snapshot is installed", |cluster| {
        cluster.node(learner).store().dbsize() == 1
    });
    assert!(cluster.runtime.monotonic() - began < Duration::from_secs(3));
    stalled.assert_prompt_replies();
}
