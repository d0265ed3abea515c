//! Write admission for a range with a single replica, in a multi-node cluster.

use crate::ring::driver::tests::*;

/// A range with one replica is normally an owned range, whose local writes bypass the Raft replica's write admission.
#[test]
fn a_write_does_not_overtake_a_script_that_waits_for_the_disk() {
    let mut cluster = Cluster::new(2, (1, 1, 1));
    let leader = cluster.leader_of(range_of_key("n"));
    cluster.store_cold_key(leader);
    assert_eq!(cluster.query(leader, "SET n 0"), Reply::OK);

    cluster.stall_reads(leader);
    let script = cluster.script(leader, "GET n; GET {n}cold; INCR n");
    let script_replies = cluster.spawn_client(leader, vec![vec![script]]);
    cluster.sleep_ms(200);
    let write_replies = cluster.spawn_client(leader, vec![vec![command("INCR n")]]);
    cluster.sleep_ms(200);
    assert_eq!(*script_replies.lock(), []);

    cluster.release_reads(leader);
    let replies = [script_replies, write_replies].map(|replies| replies.lock().clone());
    assert_eq!(replies, [[Reply::Int(1)], [Reply::Int(2)]]);
    assert_eq!(cluster.query(leader, "GET n"), bulk("2"));
}
