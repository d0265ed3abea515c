//! A restarted node detects whether it has caught up.

use crate::ring::RangeId;
use crate::ring::driver::tests::*;

fn lagging_ranges(cluster: &Cluster, index: usize) -> Vec<RangeId> {
    let node = cluster.node(index);
    let ranges = node.ranges().iter().map(|status| status.range).collect();
    cluster.block_on(node.inner.admin.lagging_ranges(ranges))
}

#[test]
fn a_restarted_replica_lags_until_it_has_applied_what_it_missed() {
    let mut cluster = Cluster::new(3, MAJORITY);
    cluster.kill(2);
    assert_eq!(cluster.query_with_retry(0, "SET k missed"), Reply::OK);
    cluster.rejoin(2, 0);
    // No packet reaches the node yet.
    let id = cluster.node(2).id();
    cluster.network.queues.lock().remove(&id);
    assert!(lagging_ranges(&cluster, 2).contains(&range_of_key("k")));
    cluster.network.queues.lock().insert(id, Vec::new());
    cluster.wait_until("the node has caught up", |cluster| {
        lagging_ranges(cluster, 2).is_empty()
    });
    let replies = cluster.run_with(2, &["GET k"], weak_reads());
    assert_eq!(replies, [bulk("missed")]);
}
