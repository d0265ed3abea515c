//! What a restarted node knows of whether it has caught up.

use super::*;
use crate::ring::RangeId;
use trilith_store::storage::faulty::CrashMode;

fn lagging(cluster: &Cluster, place: usize) -> Vec<RangeId> {
    let node = cluster.node(place);
    let ranges = node.ranges().iter().map(|status| status.range).collect();
    cluster.runtime.block_on(node.parts.admin.lagging(ranges))
}

#[test]
fn a_restarted_replica_lags_until_it_has_applied_what_it_missed() {
    let mut cluster = Cluster::of(3, BALANCED);
    cluster.kill(2);
    assert_eq!(cluster.insist(0, "SET k missed"), Reply::OK);
    let contacts = vec![cluster.node(0).id()];
    let machine = &mut cluster.machines[2];
    machine.storage = machine.storage.restart(CrashMode::ProcessKilled);
    cluster.boot(2, Start::Join { contacts });
    // Nothing reaches it yet.
    let id = cluster.node(2).id();
    cluster.wire.queues.lock().remove(&id);
    assert!(lagging(&cluster, 2).contains(&range_of_key("k")));
    cluster.wire.queues.lock().insert(id, Vec::new());
    cluster.await_that("it has caught up", |cluster| lagging(cluster, 2).is_empty());
    let weak = Consistency {
        weak: true,
        ..Consistency::default()
    };
    assert_eq!(cluster.run_with(2, &["GET k"], weak), [bulk("missed")]);
}
