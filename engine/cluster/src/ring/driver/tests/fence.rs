//! The fence of a range with a single replica, in a cluster of several nodes.

use super::*;

/// Such a range is normally owned by the driver, whose local writes do not stop at the fence.
#[test]
fn a_write_does_not_overtake_a_script_that_waits_for_the_disk() {
    let mut cluster = Cluster::of(2, (1, 1, 1));
    let holder = cluster.leader_of(range_of_key("n"));
    cluster.store_cold_key(holder);
    assert_eq!(cluster.ask(holder, "SET n 0"), Reply::OK);

    cluster.hold_reads(holder);
    let script = cluster.script(holder, "GET n; GET {n}cold; INCR n");
    let scripted = cluster.client(holder, vec![vec![script]]);
    cluster.pass(200);
    let plain = cluster.client(holder, vec![vec![command("INCR n")]]);
    cluster.pass(200);
    assert_eq!(*scripted.lock(), []);

    cluster.release_reads(holder);
    let replies = [scripted, plain].map(|replies| replies.lock().clone());
    assert_eq!(replies, [[Reply::Int(1)], [Reply::Int(2)]]);
    assert_eq!(cluster.ask(holder, "GET n"), bulk("2"));
}
