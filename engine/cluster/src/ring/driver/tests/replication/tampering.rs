//! Forwarded writes whose messages are duplicated, withheld or malformed.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use crate::ring::driver::remote::calls::ExportedJob;
use crate::ring::driver::tests::*;
use crate::ring::message::{Body, LogMismatch};
use crate::ring::mux::PeerMessage;

#[test]
fn a_forwarded_request_that_arrives_twice_takes_effect_once() {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    let sent = Arc::<Mutex<Vec<Packet>>>::default();
    let copies = Arc::clone(&sent);
    cluster.network.set_tap(move |packet| {
        let mut copy = packet.clone();
        copy.messages
            .retain(|message| message.forwarded().is_some());
        packet.messages.extend(copy.messages.clone());
        if !copy.messages.is_empty() {
            copies.lock().push(copy);
        }
    });
    assert_eq!(cluster.query(follower, "INCR n"), Reply::Int(1));
    assert_eq!(cluster.eval(follower, "INCR n"), Reply::Int(2));

    // Deliver the requests once more, after their responses.
    let duplicates = sent.lock().clone();
    assert_eq!(duplicates.len(), 2);
    cluster.block_on(cluster.node(leader).receive(duplicates));
    cluster.sleep_ms(100);
    assert_eq!(cluster.query(leader, "GET n"), bulk("2"));
}

#[test]
fn a_forwarded_job_without_commands_is_rejected() {
    let cluster = Cluster::standalone(3);
    let (leader, _) = cluster.leader_and_follower();
    for is_slow in [false, true] {
        let job = ExportedJob::new(&[], Consistency::default(), is_slow, true).unwrap();
        let executor = &cluster.node(leader).inner.executor;
        let future = executor.serve_job(0, job, None, Default::default());
        assert!(cluster.block_on(future).is_err());
    }
    assert_eq!(cluster.eval(leader, "INCR n"), Reply::Int(1));
}

/// A pipeline whose read waits for the local replica to apply a write that the leader has already acknowledged.
struct StalledPipeline {
    cluster: Cluster,
    learner: usize,
    replies: Replies,
    /// When set, the learner's next report is changed to request a snapshot.
    request_snapshot: Arc<AtomicBool>,
}

impl StalledPipeline {
    fn new() -> Self {
        let cluster = Cluster::standalone(4);
        cluster.sleep_ms(500);
        let id = cluster.range(cluster.leader_of(0), 0).unwrap().learners[0];
        let learner = cluster.nodes().position(|node| node.id() == id).unwrap();
        let responses = Arc::<AtomicUsize>::default();
        let request_snapshot = Arc::<AtomicBool>::default();
        let (count, request) = (Arc::clone(&responses), Arc::clone(&request_snapshot));
        cluster.network.set_tap(move |packet| {
            for message in &mut packet.messages {
                match message {
                    PeerMessage::Response { .. } if packet.to == id => {
                        count.fetch_add(1, Relaxed);
                    }
                    PeerMessage::Replica(inner) if inner.range == 0 => match &mut inner.body {
                        Body::Append(append) if packet.to == id => append.entries.clear(),
                        Body::Report(report)
                            if packet.from == id && request.swap(false, Relaxed) =>
                        {
                            report.mismatch = Some(LogMismatch {
                                prev_index: 0,
                                match_hint: 0,
                                needs_snapshot: true,
                            });
                        }
                        _ => {}
                    },
                    _ => {}
                }
            }
        });
        let replies =
            cluster.spawn_client(learner, vec![vec![command("INCR n"), command("GET n")]]);
        cluster.sleep_ms(100);
        assert_eq!((responses.load(Relaxed), replies.lock().len()), (1, 0));
        Self {
            cluster,
            learner,
            replies,
            request_snapshot,
        }
    }

    /// Asserts that the replies arrive long before the request's timeout of five seconds.
    fn assert_prompt_replies(&self) {
        self.cluster.sleep_ms(500);
        assert_eq!(*self.replies.lock(), [Reply::Int(1), bulk("1")]);
    }
}

#[test]
fn a_pipeline_does_not_wait_for_a_replica_that_is_removed() {
    let stalled = StalledPipeline::new();
    let (cluster, learner) = (&stalled.cluster, stalled.learner);
    let start = cluster.runtime.monotonic();
    cluster.propose(Proposal::Drain(cluster.node(learner).id()));
    cluster.wait_until("the replica is removed", |cluster| {
        cluster.range(learner, 0).is_none()
    });
    assert!(cluster.runtime.monotonic() - start < Duration::from_secs(3));
    stalled.assert_prompt_replies();
}

#[test]
fn a_pipeline_does_not_wait_for_an_entry_that_a_snapshot_replaces() {
    let stalled = StalledPipeline::new();
    let (cluster, learner) = (&stalled.cluster, stalled.learner);
    let start = cluster.runtime.monotonic();
    stalled.request_snapshot.store(true, Relaxed);
    // No entry reaches the learner, so only a snapshot can deliver the key.
    cluster.wait_until("the snapshot is installed", |cluster| {
        cluster.node(learner).store().dbsize() == 1
    });
    assert!(cluster.runtime.monotonic() - start < Duration::from_secs(3));
    stalled.assert_prompt_replies();
}
