//! A rolling restart, as an orchestrator does it.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use trilith_tests::cluster::await_some;
use trilith_tests::{Client, Reply};

use super::{ask, start};

const WRITES: [&str; 2] = ["INCR count", "EVAL return(redis.call('incr','count')) 0"];

/// Repeats a write until `is_done`, and returns how often it was acknowledged.
fn write_until(is_done: &AtomicBool, mut client: Client, line: &str) -> u64 {
    let mut count = 0;
    while !is_done.load(SeqCst) {
        let reply = ask(&mut client, line);
        assert!(matches!(reply, Reply::Integer(_)), "{line}: {reply:?}");
        count += 1;
    }
    count
}

#[test]
fn a_rolling_restart_that_waits_only_for_readiness_fails_no_write_at_the_other_nodes() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = start(directory.path(), 3);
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
                    await_some("readiness", Duration::from_secs(30), || {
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
    let stored = ask(&mut cluster.connect(0).unwrap(), "GET count");
    assert_eq!(stored, Reply::bulk(acknowledged.to_string()));
}
