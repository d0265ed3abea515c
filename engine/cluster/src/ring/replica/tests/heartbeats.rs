//! Which followers are sent heartbeats, and which need none.

use super::*;

fn is_heartbeat_to(node: u64) -> impl Fn(&Message) -> bool {
    move |message| {
        let is_empty = matches!(&message.body, Body::Append(append) if append.entries.is_empty());
        is_empty && message.to.node == NodeId(node)
    }
}

/// The heartbeats that node 1 sends to each of the others in a second, with a write every 10 ms or none.
fn heartbeats_of_a_second(cluster: &mut Cluster, writes: bool) -> [usize; 2] {
    let mut sent = [0, 0];
    for _ in 0..100 {
        if writes {
            cluster.push(1);
        }
        cluster.settle();
        cluster.pass(10);
        for (node, sent) in [2, 3].into_iter().zip(&mut sent) {
            *sent += cluster.copy(is_heartbeat_to(node)).len();
        }
    }
    cluster.settle();
    sent
}

#[test]
fn a_follower_that_is_sent_entries_all_the_time_is_sent_no_heartbeats() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.run(300);
    assert_eq!(heartbeats_of_a_second(&mut cluster, false), [10, 10]);
    assert_eq!(heartbeats_of_a_second(&mut cluster, true), [0, 0]);
    // The followers learn from the next heartbeat that is due that the last write is committed.
    cluster.run(200);
    let last = cluster.range(1).last();
    assert_eq!([2, 3].map(|node| cluster.range(node).applied()), [last; 2]);
    assert_eq!(cluster.leader(), Some(1));
    assert_sound(&cluster);
}

#[test]
fn a_follower_that_does_not_answer_is_sent_heartbeats_however_many_entries_there_are() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.run(300);
    cluster.hold_settles(3);
    assert_eq!(heartbeats_of_a_second(&mut cluster, true), [0, 10]);
    assert_eq!(cluster.leader(), Some(1));
    assert_sound(&cluster);
}
