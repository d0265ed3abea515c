//! Readiness, and rolling restarts as an orchestrator performs them.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use trilith_tests::cluster::poll_for;
use trilith_tests::{Client, Cluster, Reply};

use super::start;
use crate::support::ClientExt;

const WRITES: [&str; 2] = ["INCR count", "EVAL return(redis.call('incr','count')) 0"];

/// Repeats a write until `is_done`, and returns how often it was acknowledged.
fn write_until(is_done: &AtomicBool, mut client: Client, line: &str) -> u64 {
    let mut count = 0;
    while !is_done.load(SeqCst) {
        let reply = client.execute(line);
        assert!(matches!(reply, Reply::Integer(_)), "{line}: {reply:?}");
        count += 1;
    }
    count
}

#[test]
fn a_rolling_restart_that_waits_only_for_readiness_fails_no_write_at_the_other_nodes() {
    let mut cluster = start(3);
    let mut acknowledged = 0;
    for node in [0, 1, 2, 2, 1, 0] {
        let is_done = &AtomicBool::new(false);
        std::thread::scope(|scope| {
            let others = (0..3).filter(|&other| other != node);
            let writers: Vec<_> = others
                .flat_map(|other| WRITES.map(|line| (cluster.connect(other).unwrap(), line)))
                .map(|(client, line)| scope.spawn(move || write_until(is_done, client, line)))
                .collect();
            let restarted =
                (cluster.stop(node).and_then(|()| cluster.restart(node))).and_then(|()| {
                    poll_for("readiness", Duration::from_secs(30), || {
                        (cluster.readiness(node).ok()?.trim() == "ready").then_some(())
                    })
                });
            is_done.store(true, SeqCst);
            restarted.unwrap();
            for writer in writers {
                let count = writer.join().unwrap();
                assert!(count > 0);
                acknowledged += count;
            }
        });
    }
    let stored = cluster.connect(0).unwrap().execute("GET count");
    assert_eq!(stored, Reply::bulk(acknowledged.to_string()));
}

#[test]
fn readiness_counts_voters_and_not_learners() {
    let mut cluster = start(5);
    let (learners, voters): (Vec<usize>, Vec<usize>) =
        (0..5).partition(|&node| cluster.ranges(node).unwrap()[0]["role"] == "learner");
    assert_eq!(voters.len(), 3);
    let await_readiness = |cluster: &Cluster, node, body: &str| {
        let has_body = || (cluster.readiness(node).ok()? == body).then_some(());
        poll_for(body, Duration::from_secs(30), has_body).unwrap();
    };
    let no_majority = "no majority: 1 of 3 voters are reachable";

    await_readiness(&cluster, voters[0], "ready");
    cluster.kill(voters[1]).unwrap();
    cluster.kill(voters[2]).unwrap();
    await_readiness(&cluster, voters[0], no_majority);
    await_readiness(&cluster, learners[0], no_majority);

    for learner in learners {
        cluster.kill(learner).unwrap();
    }
    // The voters become ready although the meta range, in which all five nodes vote, still has no majority.
    cluster.restart(voters[1]).unwrap();
    await_readiness(&cluster, voters[0], "ready");
    await_readiness(&cluster, voters[1], "ready");
}
