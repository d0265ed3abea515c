//! Heartbeats are sent only to the followers that need them.

use super::*;

fn is_heartbeat_to(node: u64) -> impl Fn(&Message) -> bool {
    move |message| {
        let is_empty = matches!(&message.body, Body::Append(append) if append.entries.is_empty());
        is_empty && message.to.node == NodeId(node)
    }
}

/// Counts the heartbeats that node 1 sends to each follower in one second, optionally with a write every 10 ms.
fn heartbeats_per_second(cluster: &mut Cluster, with_writes: bool) -> [usize; 2] {
    let mut sent = [0, 0];
    for _ in 0..100 {
        if with_writes {
            cluster.push(1);
        }
        cluster.quiesce();
        cluster.tick_all(10);
        for (node, sent) in [2, 3].into_iter().zip(&mut sent) {
            *sent += cluster.copy_messages(is_heartbeat_to(node)).len();
        }
    }
    cluster.quiesce();
    sent
}

#[test]
fn continuous_appends_suppress_heartbeats() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.run(300);
    assert_eq!(heartbeats_per_second(&mut cluster, false), [10, 10]);
    assert_eq!(heartbeats_per_second(&mut cluster, true), [0, 0]);
    // The next scheduled heartbeat carries the last write's commit index to the followers.
    cluster.run(200);
    let last = cluster.replica(1).last();
    assert_eq!(cluster.replica(2).applied(), last);
    assert_eq!(cluster.replica(3).applied(), last);
    assert_eq!(cluster.leader(), Some(1));
    assert_no_violations(&cluster);
}

#[test]
fn an_unresponsive_follower_gets_heartbeats_despite_appends() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.run(300);
    cluster.stall_disk(3);
    assert_eq!(heartbeats_per_second(&mut cluster, true), [0, 10]);
    assert_eq!(cluster.leader(), Some(1));
    assert_no_violations(&cluster);
}
