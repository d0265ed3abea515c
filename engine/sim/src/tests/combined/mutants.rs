//! Shows that the final checks can fail, by changing records without a log entry.

use std::time::Duration;

use super::run::{Run, options_of};
use super::setup_of;
use crate::Setup;
use crate::machine::poll_now;
use crate::workload::parse_line;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::collection::{ChunkKey, Namespace};
use trilith_redis::command::internal_key;

/// Returns the violations of a three-node standalone cluster after a record is written directly to the followers, and
/// optionally to the leader.
fn violations_after_tampering(key: &[u8], includes_leader: bool) -> String {
    let setup = Setup {
        duration_ms: 500,
        faults: Vec::new(),
        ..setup_of(1)
    };
    let mut options = options_of(&setup);
    // A scrub would repair the difference first.
    options.scrub_interval = Duration::from_secs(3600);
    let mut run = Run::new(options, setup);
    run.run_workload();
    run.simulation.cluster.machines[0].spawn(|node| async move {
        let write = vec![parse_line("SET key right")];
        node.execute(write, Consistency::default()).await;
    });
    run.quiesce();
    assert!(!run.has_failed());
    let cluster = &run.simulation.cluster;
    for replica in cluster.replicas(0) {
        if includes_leader || !replica.is_leader {
            let node = cluster.machines[replica.machine].node.as_ref().unwrap();
            let guard = poll_now(node.store().ranges().begin_apply());
            guard.unwrap().unwrap().tamper(key, b"wrong");
        }
    }
    run.final_checks().violations.join("\n")
}

#[test]
fn a_corrupt_replica_and_its_backup_are_detected() {
    let found = violations_after_tampering(&internal_key(Namespace::default(), b"key"), false);
    assert!(found.contains("replica of"), "{found}");
    assert!(found.contains("backup:"), "{found}");
}

#[test]
fn a_write_missing_from_the_archive_and_feed_is_detected() {
    let found = violations_after_tampering(&internal_key(Namespace::default(), b"key"), true);
    for subject in ["archive of", "AOF of", "feed of"] {
        assert!(found.contains(subject), "{found}");
    }
}

#[test]
fn a_leaked_chunk_is_detected() {
    let chunk = ChunkKey {
        namespace: Namespace::default(),
        collection: 1 << 40,
        chunk: 1,
    };
    let found = violations_after_tampering(&chunk.internal_key(), true);
    assert!(found.contains("5 bytes of chunks have leaked"), "{found}");
}
